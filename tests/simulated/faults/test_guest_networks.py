"""Whole runs that take a cable or a switch away, on an inventory without probes, as `pveha init` writes it."""

import json
from textwrap import indent
from typing import Any

import pytest

from tests.support import whole_run
from tests.support.whole_run import Outcome

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("file_in_process")]

BOND = "test_bond_member and other-1"
GUESTS_BOND = {"bond0": {"members": ["eno3", "eno4"], "mode": "active-backup", "carries": ["guest"]}}
SWITCHES = {
    "networks": {
        "corosync0": {"cidr": "10.99.0.0/24", "switch": "sw-a"},
        "corosync1": {"cidr": "10.99.1.0/24", "switch": "sw-b"},
        "guest": {"interface": "vmbr0", "switch": ["sw-a", "sw-b"]},
        "bmc": {"cidr": "10.99.201.0/24", "switch": "sw-m"},
    },
    "switches": {"sw-a": {"operator": {"who": "on call"}}},
}
SECOND_NIC = {"net1": "virtio=BC:24:11:AA:00:01,bridge=vmbr0,tag=30"}

PLANT = """
from pytest_pveha.sim.defects import defect
from pytest_pveha.sim.world.configs import config_of

@defect("something about the cabling")
def cabling(site):
    def is_whole(node):
        return site.world.bonds.up(node, "eno3")
{}
"""
NO_PINGS = 'site.replace("answers_pings", lambda answers, guest: False)'
LACKS_VLAN_30 = """
def reachable(was, guest, node):
    return is_whole(node) or "tag=30" not in config_of(site.world, guest)["net0"]
site.replace("guest_reachable", reachable)
"""
SMALL_MTU = 'site.replace("large_packets_arrive", lambda was, node, other: is_whole(node) and is_whole(other))'


def played(
    guest: dict[str, Any], plant: str = "", only: str = BOND, blocks: dict[str, Any] | None = None, **simulator: Any
) -> Outcome:
    """Run that test on a site that has such a guest on each node."""
    guests = [{"id": f"vm:10{number}", "node": f"pve{number}", **guest} for number in (1, 2, 3)]
    defects = simulator.pop("defects", [])
    with whole_run.place() as here:
        if plant:
            (here.folder / "cabling.py").write_text(PLANT.format(indent(plant, "    ")))
            defects.append("./cabling.py")
        inventory = {
            "site": {"name": "field"},
            "cluster": {"name": "field"},
            "nodes": {"pve1": {}, "pve2": {}, "pve3": {}},
            "find_guests": {"tier": "gold"},
            "production": "all",
            "objectives": {"tiers": {"gold": {"rto": "6 min"}}},
            "simulator": {"links": 2, "guests": guests, "bonds": GUESTS_BOND, "defects": defects, **simulator},
            **(blocks or {}),
        }
        (here.folder / "site.yml").write_text(json.dumps(inventory))
        return whole_run.run(here.folder / "site.yml", here, "-k", only)


def result(outcome: Outcome) -> tuple[str, set[str]]:
    """Return the verdict of the only test with a fault, and the codes of its findings."""
    (test,) = [test for test in outcome.verdict["tests"] if test["claims"]]
    return test["verdict"], {finding["code"] for finding in test["findings"]}


def witnesses(outcome: Outcome) -> dict[str, list[str]]:
    return {line.data["network"]: line.data["witnesses"] for line in outcome.journal if line.kind == "network"}


@pytest.mark.parametrize(
    ("guest", "plant", "expected"),
    [
        ({"vlan": 20, "settings": SECOND_NIC}, "", {"vmbr0 VLAN 20": ["vm:101"], "vmbr0 VLAN 30": ["vm:101"]}),
        ({"vlan": 20, "agent": False}, "", {"vmbr0 VLAN 20": ["vm:101"]}),
        ({}, NO_PINGS, {"vmbr0": ["pve1"]}),
    ],
    ids=["two VLANs", "no agent", "no pings"],
)
def test_a_healthy_site_passes_without_probes(guest: dict[str, Any], plant: str, expected: dict[str, Any]) -> None:
    outcome = played(guest, plant)
    assert result(outcome) == ("accepted", set()), outcome.output
    assert witnesses(outcome) == expected


@pytest.mark.parametrize(
    ("guest", "plant", "defects"),
    [
        ({}, "", ["bond-member-in-wrong-vlan"]),
        ({}, NO_PINGS, ["bond-member-in-wrong-vlan"]),
        ({"vlan": 20, "settings": SECOND_NIC}, LACKS_VLAN_30, []),
        ({"vlan": 20}, SMALL_MTU, []),
    ],
    ids=["all VLANs", "all VLANs, no pings", "the second NIC's VLAN", "the MTU"],
)
def test_a_member_that_lacks_something_is_rejected(guest: dict[str, Any], plant: str, defects: list[str]) -> None:
    outcome = played(guest, plant, defects=defects)
    assert result(outcome) == ("rejected", {"downtime"}), outcome.output
    (row,) = outcome.verdict["downtime"]
    assert (row["guest"], row["observed"]) == ("vm:101", "network")
    assert 20 < row["low"] <= 30 <= row["high"] < 35


@pytest.mark.parametrize(
    ("guest", "plant"),
    [({}, NO_PINGS), ({"agent": False}, 'site.replace("sends_arp", lambda sends, guest: False)')],
    ids=["no pings", "no address"],
)
def test_a_vlan_in_which_nothing_responds_is_not_proven(guest: dict[str, Any], plant: str) -> None:
    outcome = played({"vlan": 20, **guest}, plant)
    assert result(outcome) == ("inconclusive", {"network-not-watched"}), outcome.output


def test_a_probed_port_stands_in_for_pings() -> None:
    listed = [{"id": "vm:101", "tier": "gold", "probes": [{"tcp": {"host": "127.0.1.1", "port": 8080}}]}]
    outcome = played({"vlan": 20}, NO_PINGS, blocks={"guests": listed})
    assert result(outcome) == ("accepted", set()), outcome.output
    assert witnesses(outcome) == {"vmbr0 VLAN 20": ["vm:101"]}


def test_a_bond_without_guests_needs_no_evidence() -> None:
    outcome = played({"vlan": 20}, NO_PINGS, bonds={"bond0": GUESTS_BOND["bond0"] | {"carries": ["corosync1"]}})
    assert result(outcome) == ("accepted", set()), outcome.output
    assert witnesses(outcome) == {}


@pytest.mark.parametrize(
    ("defects", "expected"), [([], ("accepted", set())), (["guests-on-one-switch"], ("rejected", {"downtime"}))]
)
def test_a_pulled_switch_must_leave_every_guest_reachable(defects: list[str], expected: tuple[str, set[str]]) -> None:
    outcome = played({}, only="test_switch_pulled and sw-a", blocks=SWITCHES, defects=defects, operator={})
    assert result(outcome) == expected, outcome.output
    assert {line.data["node"] for line in outcome.journal if line.kind == "network"} == {"pve1", "pve2", "pve3"}


@pytest.mark.parametrize(("bridge", "expected"), [("vmbr0", {}), ("overlay", {"overlay": ["vm:103"]})])
def test_filters_on_the_nodes_can_cut_only_a_tunnel(bridge: str, expected: dict[str, list[str]]) -> None:
    guest = {"settings": {"net0": f"virtio=BC:24:11:AA:00:01,bridge={bridge}"}}
    outcome = played(guest, only="test_switch_loss[ and sw-a", blocks=SWITCHES, vxlan_vnets=["overlay"])
    assert result(outcome) == ("accepted", set()), outcome.output
    assert witnesses(outcome) == expected
