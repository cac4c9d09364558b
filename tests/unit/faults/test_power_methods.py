"""A node's power controls decide which fault it gets, which consent that needs, and which tests apply."""

from typing import Any

import pytest

from pytest_pveha.faults.catalogue import Faults, by_kind
from pytest_pveha.faults.power_methods import POWER_CUT, impossible
from pytest_pveha.inventory import Inventory
from pytest_pveha.inventory.power import controls, means_of
from pytest_pveha.scenario.destructive_marker import Declared

BMC = {"bmc": {"driver": "ipmi"}}
PDU = {"pdu": {"off": ("plug", "off"), "on": ("plug", "on")}}
OPERATOR = {"operator": {"who": "night shift"}}


def site(*nodes: dict[str, Any], cluster: dict[str, Any] | None = None, **blocks: Any) -> Inventory:
    named = {f"n{number}": node for number, node in enumerate(nodes, 1)}
    return Inventory.model_validate(
        {
            "site": {"name": "s"},
            "cluster": {"name": "c", **(cluster or {})},
            "nodes": named,
            "objectives": {"tiers": {"gold": {"rto": "5 min"}}},
            **blocks,
        }
    )


@pytest.mark.parametrize(
    ("nodes", "kinds", "families"),
    [
        ((BMC | PDU, BMC), ("power-cut",), ("power",)),
        ((PDU | OPERATOR, PDU), ("mains-cut",), ("power",)),
        ((OPERATOR, OPERATOR), ("cord-pulled",), ("power",)),
        (({}, {}), ("isolation",), ("network",)),
        ((BMC, {}), ("power-cut", "isolation"), ("network", "power")),
    ],
)
def test_a_consent_must_grant_the_fault_that_is_injected(
    nodes: tuple[dict[str, Any], ...], kinds: tuple[str, ...], families: tuple[str, ...]
) -> None:
    declared = Declared(breaks=("power-cut",)).on_site(site(*nodes))
    assert (declared.breaks, declared.families) == (kinds, families)


def test_each_stand_in_has_a_verb_and_names_its_means() -> None:
    assert all(hasattr(Faults, kind.replace("-", "_")) for kind in POWER_CUT.values())
    assert [by_kind()[kind].means for kind in POWER_CUT.values()] == ["bmc", "pdu", "operator", "isolation"]


@pytest.mark.parametrize(
    ("kind", "possible"),
    [
        ("power-cut", [BMC, PDU, OPERATOR, {}]),
        ("daemons-frozen", [BMC, PDU, OPERATOR, {}]),
        ("daemon-killed", [BMC, PDU, OPERATOR, {}]),
        ("kernel-crash", [BMC, PDU, OPERATOR]),
        ("room-power-cut", [BMC, PDU]),
        ("power-cut-by-peer", [BMC]),
        ("clean-power-off", [BMC]),
    ],
)
def test_a_fault_applies_where_it_can_be_undone(kind: str, possible: list[dict[str, Any]]) -> None:
    every = [BMC, PDU, OPERATOR, {}]
    assert [node for node in every if impossible(kind, site(BMC, node), ("n1", "n2")) is None] == possible
    assert impossible(kind, site(BMC, {}), ("n1",)) is None


def test_a_node_that_restarts_by_itself_may_be_crashed() -> None:
    assert impossible("kernel-crash", site({}, {}, cluster={"restarts_after_panic": True}), ("n1",)) is None


def test_isolation_needs_proxmox() -> None:
    assert impossible("power-cut", site({}, {}, cluster={"proxmox": False}), ("n1",)) is not None


@pytest.mark.parametrize(
    ("simulator", "means"),
    [
        ({}, ["bmc", "bmc"]),
        ({"bmcs": ({"state": "absent"},)}, ["none", "none"]),
        ({"bmcs": ({"node": "n2", "state": "absent"},), "pdus": True}, ["bmc", "pdu"]),
        ({"bmcs": ({"state": "absent"},), "operator": {}}, ["operator", "operator"]),
    ],
)
def test_simulated_nodes_can_lack_bmcs(simulator: dict[str, Any], means: list[str]) -> None:
    assert [means_of(node) for node in controls(site({}, {}, simulator=simulator)).values()] == means
