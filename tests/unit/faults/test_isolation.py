"""An isolated node is cut off from all that it must not reach, and its fault ends if it doesn't stay out."""

from pathlib import Path
from subprocess import run
from typing import Any
from unittest.mock import Mock

import pytest

from pytest_pveha.base.errors import NoEffect, PreflightRefused
from pytest_pveha.faults import isolation, packet_filter
from pytest_pveha.faults.isolation import Isolation
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.nodes import units

TAG = "pveha-0a1b2c3d-isolation-1"


def scenario(seen_from: str, *, ceph: bool = False) -> Any:
    """Two nodes with two addresses each, and one that both have."""
    nodes = []
    for number in (1, 2):
        node = Mock()
        node.name = f"n{number}"
        node.own_addresses.return_value = frozenset({f"10.0.0.{number}", f"10.1.0.{number}", "172.17.0.1"})
        node.ask.return_value.seen_from = seen_from
        nodes.append(node)
    made = Mock(reached=Nodes(nodes))
    made.site.nodes = made.reached
    made.site.has_ceph = ceph
    made.site.cluster.ring_addresses.return_value = {"n1": ("10.0.0.1",), "n2": ("10.0.0.2",)}
    return made


@pytest.mark.parametrize(("seen_from", "cut"), [("192.0.2.5", ("10.0.0.2", "10.1.0.2")), ("10.0.0.2", ("10.1.0.2",))])
def test_a_node_is_cut_off_neither_from_itself_nor_from_us(seen_from: str, cut: tuple[str, ...]) -> None:
    test = scenario(seen_from)
    assert isolation._addresses(test, test.reached["n1"]) == (cut, ("10.0.0.2",))


def test_with_ceph_a_node_that_we_reach_through_another_is_not_isolated() -> None:
    test = scenario("10.0.0.2", ceph=True)
    with pytest.raises(PreflightRefused):
        isolation._addresses(test, test.reached["n1"])


def test_guests_that_no_watchdog_guards_are_not_isolated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packet_filter, "exist", lambda *_: False)
    test = scenario("192.0.2.5")
    fault = Isolation(TAG, "n1", ("10.0.0.2",), ("10.0.0.2",))
    test.site.cluster.manager.return_value.lrms = {"n1": Mock(guarded=True)}
    fault.preflight(test)
    test.reached["n1"].watchdog_has_clients.return_value = False
    with pytest.raises(PreflightRefused):
        fault.preflight(test)


def test_a_node_that_rejoins_makes_the_test_invalid() -> None:
    test = scenario("192.0.2.5")
    outside = isolation._Outside(test, test.reached["n1"], "boot", None)
    outside(Mock(membership=Mock(quorate=False, online={"n1": True, "n2": False})))  # the node's own view
    with pytest.raises(NoEffect):
        outside(Mock(membership=Mock(quorate=True, online={"n1": True, "n2": True})))


def test_a_boot_adds_no_rules_without_a_dead_man(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(units, "WANTS", str(tmp_path))
    script = ["sh", "-c", f"{units.only_while_armed(TAG)}\necho cut"]
    assert run(script, capture_output=True, text=True, check=True).stdout == ""
    (tmp_path / f"{TAG}.timer").touch()
    assert run(script, capture_output=True, text=True, check=True).stdout == "cut\n"
