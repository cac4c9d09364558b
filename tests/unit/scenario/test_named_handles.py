"""Faults, conditions and measures take one guest, node or OSD, several, or their ids alike."""

from types import SimpleNamespace

import pytest

from pytest_pveha.api import (
    Guest,
    Guests,
    Node,
    Nodes,
    ceph_state,
    collateral_resets,
    ha,
    recovery_in_turn,
    recovery_time,
)
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import UsageError
from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.scenario import named_handles
from pytest_pveha.terms.handle_arguments import FIND_HANDLES

WEB, DB = GUESTS = Guests(Guest(sid, "gold", None, ()) for sid in ("vm:101", "ct:102"))
PVE1, PVE2 = NODES = Nodes(Node(name, None, None, LiveClock(), ()) for name in ("pve1", "pve2"))


@pytest.fixture(autouse=True)
def injected(monkeypatch):
    """The test's faults so far."""
    faults = []
    named = [SimpleNamespace(id="vm:101", name="web"), SimpleNamespace(id="ct:102", name=None)]
    inventory = SimpleNamespace(own=[], model=SimpleNamespace(nodes=NODES.names, guests=named))
    observer = SimpleNamespace(site=SimpleNamespace(nodes=NODES, guests=GUESTS, without_ha=()))
    monkeypatch.setattr(named_handles, "osds_on", lambda observer, node: [OsdDaemon(int(node.name[-1]), node.name)])
    token = FIND_HANDLES.set(named_handles.NamedHandles(observer, inventory, lambda: bool(faults)).find)
    yield faults
    FIND_HANDLES.reset(token)


@pytest.mark.parametrize("web", [WEB, [WEB], "vm:101", 101, "101", "web", ("vm:101",), Guests([WEB])])
def test_a_guest_has_many_forms(web):
    assert ha.answering(web).guests.sids == ("vm:101",)
    assert recovery_time(guests=web).guests == (WEB,)


def test_a_condition_about_one_node_must_hold_for_each_of_several():
    assert ha.fenced(["pve1"]).code == ha.fenced(PVE1).code
    assert ha.fenced(NODES).name == "node pve1 is fenced and node pve2 is fenced"
    assert collateral_resets(NODES) == collateral_resets("pve1", PVE2)


def test_a_node_that_fails_twice_counts_twice():
    assert recovery_in_turn(GUESTS, "pve1", PVE1) == recovery_in_turn.__wrapped__(GUESTS, PVE1, PVE1)


@pytest.mark.parametrize(
    ("call", "named"),
    [
        (lambda: ha.answering("vm:1001"), "it has vm:101, ct:102"),
        (lambda: ha.online("pve9"), "pve1, pve2"),
        (lambda: ceph_state.back(7), r"it has osd.[12], osd.[12]"),
        (lambda: ha.answering(PVE1), "not nodes"),
        (lambda: ha.fenced([]), "0 were given"),
        (lambda: Faults(None).power_cut(NODES), "2 were given"),
    ],
)
def test_what_names_nothing_or_too_much_is_refused(call, named):
    with pytest.raises(UsageError, match=named):
        call()


def test_an_osd_is_never_first_read_after_a_fault(injected):
    """Its last start would then be taken for the one before the fault."""
    ceph_state.back(OsdDaemon(1, "pve1"))
    injected.append("osd-killed")
    assert ceph_state.back("osd.1").name == ceph_state.back(1).name
    with pytest.raises(UsageError, match="before the fault"):
        ceph_state.back(2)
