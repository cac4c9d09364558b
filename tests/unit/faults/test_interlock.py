"""The interlock's arithmetic: a fault that the site would not survive is never allowed."""

from collections.abc import Mapping
from functools import cache, lru_cache
from itertools import product
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_pveha.base.errors import PreflightRefused, RuledOut, Unreachable
from pytest_pveha.faults.fault import Act, CephLoss, GuestLoss, QuorumLoss, Reach, Restoring
from pytest_pveha.faults.safety.interlock import interlock, losses, objections
from pytest_pveha.faults.safety.objections.backups import RestoreSource
from pytest_pveha.faults.safety.objections.ceph_data import CephState
from pytest_pveha.faults.safety.objections.guests import left_down
from pytest_pveha.faults.safety.objections.manager import busy
from pytest_pveha.faults.safety.objections.own_machine import needs
from pytest_pveha.faults.safety.objections.words import target
from pytest_pveha.faults.shutdown import CleanReboot
from pytest_pveha.handles.cluster.cluster import GuestRow, RunningTask, Totem
from pytest_pveha.handles.node import ClockOffset, Votes
from pytest_pveha.observe.ceph_facts.ceph_prediction import Prediction
from pytest_pveha.terms.finding import Code, carried_by
from tests.support.fuzzing import tries
from tests.support.known_site import KnownSite, Wanted, codes, replace
from tests.support.proof import quick_first

GIB = 1 << 30
NODES = ("n1", "n2", "n3", "n4", "n5")
STATUS = ["running"] * 5 + ["stopped", "paused", "unknown"]


def guest(sid: str, node: str = "n1", size: int = 4, status: str = "running", lock: str = "") -> GuestRow:
    return GuestRow(sid, sid, node, status, None, size * GIB, lock)


def table(*guests: GuestRow) -> Mapping[str, GuestRow]:
    return {one.sid: one for one in guests}


def all_say(votes: Votes, *names: str) -> dict[str, Votes]:
    return dict.fromkeys(names, votes)


HEALTHY = KnownSite(
    votes={"n1": 1, "n2": 1, "n3": 1},
    counted=all_say(Votes(True, 3, 3, 2, frozenset({"Quorate"})), "n1", "n2", "n3"),
    online=frozenset({"n1", "n2", "n3"}),
    quorate=True,
    armed=True,
    totem=Totem(3.125),
    configs=dict.fromkeys(("n1", "n2", "n3"), "config_version: 3"),
    shared_config="config_version: 3",
    free_memory={"n1": 30 * GIB, "n2": 30 * GIB, "n3": 30 * GIB},
    guests=table(guest("vm:101"), guest("vm:102"), guest("vm:103", "n2")),
    moving=frozenset({"vm:101", "vm:102", "vm:103"}),
    permitted=frozenset({"vm:101", "vm:102"}),
    clocks=dict.fromkeys(("n1", "n2", "n3"), ClockOffset(0.0, 0.01)),
    api_answered=frozenset({"n2"}),
    ssh_answered=frozenset({"n1", "n2", "n3"}),
    seen_from=dict.fromkeys(("n1", "n2", "n3"), "192.0.2.9"),
    addresses={f"n{number}": frozenset({f"192.0.2.{number}"}) for number in (1, 2, 3)},
    privileges={
        "/": {"Sys.Audit": True, "Sys.Console": True},
        "/vms": {"VM.Audit": True},
        "/vms/101": {"VM.PowerMgmt": False},
        "/vms/102": {"VM.PowerMgmt": True},
    },
)
ONE = Reach(frozenset({"n1"}))
LEFT = Prediction(
    osds=frozenset({0, 1}),
    undersized=("1.0", "1.1"),
    inactive=(),
    unreadable=(),
    unsure=(),
    no_place=("pool vmdata stays undersized: with one copy per host, replicated_rule can place only 2 of 3",),
    stays_in=frozenset(),
    rebuild_bytes=0,
    receivers=0,
    fill=0.4,
    fullest=0.5,
)
CEPH = CephState(
    clean=True,
    pgs={"active+clean": 128},
    flags=frozenset({"sortbitwise", "purged_snapdirs"}),
    ok_to_stop=True,
    said="",
    osds=(0, 1),
    mons={"n1": ("n1",), "n2": ("n2",), "n3": ("n3",)},
    in_quorum=frozenset({"n1", "n2", "n3"}),
    prediction=LEFT,
    backfillfull=0.9,
)
EVENTFUL = {"active+clean": 120, "active+undersized+degraded": 8}
TWO = replace(
    HEALTHY,
    votes={"n1": 1, "n2": 1},
    counted=all_say(Votes(True, 2, 2, 2), "n1", "n2"),
    online=frozenset({"n1", "n2"}),
)


def test_of_two_halves_ceph_may_lose_either_and_not_both() -> None:
    """Where the cluster decides which side is lost, Ceph is asked about each by itself; a side that it cannot spare is
    named."""
    east = frozenset({"n1"})
    west = frozenset({"n2"})
    halves = Reach(east | west, sides=(east, west), quorum=QuorumLoss(splits=True))
    both = replace(CEPH, ok_to_stop=False, said="would become offline")
    spared = replace(TWO, device_votes=1, ceph=both, ceph_by_side={east: CEPH, west: CEPH})
    assert "ceph-not-ok-to-stop" not in codes(objections(spared, halves))
    lost = replace(spared, ceph_by_side={east: CEPH, west: both})
    told = [one.subject for one in objections(lost, halves) if one.code == "ceph-not-ok-to-stop"]
    assert told == ["n2"]


def test_a_healthy_site_may_lose_one_node() -> None:
    """With votes, memory and time to spare nothing speaks against it, with Ceph or without."""
    assert objections(HEALTHY, ONE) == []
    assert objections(replace(HEALTHY, ceph=CEPH), ONE) == []


def test_ceph_is_asked_whatever_the_fault_is() -> None:
    """An OSD, or a mon, counts by itself; the flag that we have set is excused, and so is what we have degraded."""
    site = replace(HEALTHY, ceph=CEPH)
    osd = Reach(frozenset(), costs_membership=False, ceph=CephLoss(osds=frozenset({0})))
    assert objections(site, osd) == []
    (told,) = objections(replace(HEALTHY, ceph=replace(CEPH, ok_to_stop=False, said="unsafe")), osd)
    assert (told.code, told.details) == ("ceph-not-ok-to-stop", "unsafe")
    full = replace(LEFT, rebuild_bytes=300 * GIB, fullest=0.93)
    (told,) = objections(replace(HEALTHY, ceph=replace(CEPH, prediction=full)), osd)
    assert Wanted("ceph-rebuild-too-big", fields={"fullest": 0.93, "limit": 0.9}).among([told])
    (told,) = objections(replace(HEALTHY, ceph=replace(CEPH, prediction=None)), osd)
    assert told.code == "ceph-maps-unknown"
    mons = Reach(frozenset(), costs_membership=False, ceph=CephLoss(mons=frozenset({"n1"})))
    (told,) = objections(replace(HEALTHY, ceph=replace(CEPH, in_quorum=frozenset({"n1", "n2"}))), mons)
    assert Wanted("ceph-mons-too-few", "n1", {"left": 1, "needed": 2}).among([told])
    flag = Reach(frozenset(), costs_membership=False, ceph=CephLoss(flags=frozenset({"noout"})))
    set_ = replace(HEALTHY, ceph=replace(CEPH, flags=CEPH.flags | {"noout"}))
    (told,) = objections(set_, osd)
    assert Wanted("ceph-flag-stops-healing", fields={"flag": "noout"}).among([told])
    assert objections(set_, osd, [flag]) == []
    hurt = replace(HEALTHY, ceph=replace(CEPH, clean=False, pgs=EVENTFUL))
    assert len(objections(hurt, osd, [flag])) == 1
    assert objections(hurt, osd, [Reach(frozenset(), costs_membership=False, ceph=CephLoss(osds=frozenset({1})))]) == []
    none = replace(LEFT, inactive=("1.0",))
    (told,) = objections(
        replace(hurt, ceph=replace(CEPH, clean=False, pgs=EVENTFUL, prediction=none)),
        osd,
        [Reach(frozenset(), costs_membership=False, ceph=CephLoss(osds=frozenset({1})))],
    )
    assert told.code == "ceph-last-copies"


def test_what_is_broken_already_counts_with_it() -> None:
    """Votes and memory are those that both leave: a node that is still there and is to fall is as good as lost."""
    five = replace(
        HEALTHY,
        votes=dict.fromkeys(NODES, 1),
        counted=all_say(Votes(True, 5, 5, 3), *NODES),
        online=frozenset(NODES),
        configs=dict.fromkeys(NODES, "config_version: 3"),
        clocks=dict.fromkeys(NODES, ClockOffset(0.0, 0.01)),
        free_memory=dict.fromkeys(NODES, 30 * GIB),
        ssh_answered=frozenset(NODES),
        seen_from=dict.fromkeys(NODES, "192.0.2.9"),
        api_answered=frozenset({"n5"}),
    )
    others = [Reach(frozenset({"n2"})), Reach(frozenset({"n3"}))]
    assert objections(five, ONE, others[:1]) == []
    (told,) = objections(five, ONE, others)
    assert Wanted("votes-too-few", fields={"nodes": ["n1", "n2", "n3"], "left": 2, "needed": 3}).among([told])
    gone = replace(five, online=frozenset({"n1", "n3", "n4", "n5"}))
    assert objections(gone, ONE, others[:1]) == []  # its vote is not taken away twice
    tight = replace(gone, free_memory={"n3": 9 * GIB, "n4": 1 * GIB, "n5": 2 * GIB})
    assert objections(tight, ONE) == []
    (told,) = objections(tight, ONE, others[:1])  # the lost one's guest is still to be placed
    assert told.code == "no-memory-left"


def test_a_node_that_we_emptied_takes_nothing_over_and_refuses_nothing() -> None:
    """Maintenance of our own is meant; what it leaves must hold the victim's guests."""
    emptied = Reach(frozenset(), costs_membership=False, guests=GuestLoss(emptied=frozenset({"n3"})))
    state = replace(HEALTHY, maintenance=frozenset({"n3"}))
    assert objections(state, ONE, [emptied]) == []
    (told,) = objections(replace(state, free_memory={"n2": 7 * GIB, "n3": 30 * GIB}), ONE, [emptied])
    assert told.code == "no-memory-left"
    (told,) = objections(state, ONE)
    assert Wanted("survivor-in-maintenance", "n3").among([told])


def test_a_node_is_emptied_only_if_its_guests_fit_elsewhere_and_may_be_touched() -> None:
    """They are moved alive, and need no less memory for it; one that may run nowhere else stays."""
    emptied = Reach(frozenset(), costs_membership=False, guests=GuestLoss(emptied=frozenset({"n1"})))
    assert objections(HEALTHY, emptied) == []
    full = replace(HEALTHY, free_memory={"n2": 5 * GIB, "n3": 2 * GIB})
    (told,) = objections(full, emptied)
    assert Wanted("no-memory-left", "vm:101").among([told])  # HA puts it on n3, which has fewer guests
    assert objections(replace(full, moving=frozenset({"vm:102"})), emptied) == []
    pinned = replace(HEALTHY, candidates={"vm:102": frozenset({"n1"})}, stay_down=frozenset({"vm:102"}))
    assert codes(objections(pinned, emptied)) == ["ruled-out"]
    (told,) = objections(replace(HEALTHY, never_touch=frozenset({"vm:101", "vm:103"})), emptied)
    assert Wanted("never-touch", "vm:101").among([told])


APART = {"apart": {"type": "resource-affinity", "affinity": "negative", "resources": "vm:101,vm:103,vm:104"}}
KEPT_APART = replace(
    HEALTHY,
    guests={**HEALTHY.guests, "vm:104": guest("vm:104", "n3")},
    moving=HEALTHY.moving | {"vm:104"},
    rules=APART,
)


def test_a_guest_that_stays_down_protects_its_node_until_the_consent_names_it() -> None:
    """The line in the remedy serves for every node."""
    (told,) = objections(KEPT_APART, ONE)
    assert Wanted("no-node-allowed", "vm:101", {"stay_down": ["vm:101", "vm:103", "vm:104"]}).among([told])
    assert codes(objections(replace(KEPT_APART, stay_down=frozenset({"vm:103"})), ONE)) == ["no-node-allowed"]
    accepted = replace(KEPT_APART, stay_down=frozenset({"vm:101", "vm:102", "vm:103"}))
    assert objections(accepted, ONE) == []
    assert left_down(accepted, ONE) == {"vm:101"}  # the others are still waited for


@pytest.mark.parametrize(("policy", "found"), [("conditional", []), ("migrate", ["ruled-out"])])
def test_a_shutdown_that_would_wait_for_a_guest_forever_is_ruled_out(policy: str, found: list[str]) -> None:
    reboot = CleanReboot("n1", "boot id").reach
    privileges = {**HEALTHY.privileges, "/nodes/n1": {"Sys.PowerMgmt": True}}
    site = replace(KEPT_APART, stay_down=frozenset({"vm:101"}), shutdown_policy=policy, privileges=privileges)
    assert (codes(objections(site, reboot)), objections(site, ONE)) == (found, [])


def test_a_loss_that_takes_a_guest_beyond_its_suitable_nodes_is_ruled_out() -> None:
    assert objections(replace(HEALTHY, safe={"vm:101": frozenset({"n1", "n2", "n3"})}), ONE) == []
    with pytest.raises(RuledOut):
        interlock(lambda reach: replace(HEALTHY, safe={"vm:101": frozenset({"n1", "n2"})}), ONE)


def test_a_guest_that_cannot_start_protects_its_node_if_the_gate_did_not_judge_it() -> None:
    """No consent accepts it, because it would end in state error."""
    tied = replace(HEALTHY, configured={"vm:102": {"hostpci0": "3b:00.0"}}, stay_down=frozenset({"vm:102"}))
    assert Wanted("guest-cannot-start", "vm:102").among(objections(tied, ONE))
    assert objections(replace(tied, checked=frozenset({"vm:102"})), ONE) == []


def test_a_guest_whose_mapped_device_may_be_taken_protects_its_node() -> None:
    """The gate doesn't count the users of a device."""
    gpu = {"hostpci0": "mapping=gpu"}
    alone = replace(HEALTHY, configured={"vm:102": gpu}, checked=frozenset({"vm:102"}))
    assert objections(alone, ONE) == []
    shared = replace(alone, configured=dict.fromkeys(HEALTHY.guests, gpu))
    assert Wanted("guest-cannot-start", "vm:102").among(objections(shared, ONE))


def test_a_guest_that_starts_but_cannot_migrate_home_protects_its_node_too() -> None:
    tied = replace(HEALTHY, configured={"vm:102": {"usb0": "host=067b:2303"}})
    assert Wanted("guest-cannot-return", "vm:102").among(objections(tied, ONE))


def test_with_sides_every_way_it_may_go_is_asked() -> None:
    """Where the cluster decides, what is lost is each side with what is lost already."""
    whole = Reach(frozenset({"n1", "n2"}), sides=(frozenset({"n1"}), frozenset({"n2"}))).beside(
        [Reach(frozenset({"n3"}))]
    )
    assert whole.sides == (frozenset({"n1", "n3"}), frozenset({"n2", "n3"}))
    assert whole.nodes == frozenset({"n1", "n2", "n3"})


@pytest.mark.parametrize(
    ("state", "wanted"),
    [
        (replace(HEALTHY, online=frozenset({"n1", "n2"})), Wanted("votes-too-few", "n1", {"left": 1, "needed": 2})),
        (replace(HEALTHY, quorate=False), Wanted("not-quorate-now")),
        (replace(HEALTHY, counted={}), Wanted("votes-unknown")),
        (TWO, Wanted("votes-too-few", "n1", {"left": 1, "needed": 2})),
        (
            replace(
                TWO,
                votes={"n1": 2, "n2": 1},
                counted=all_say(Votes(True, 3, 3, 2), "n1", "n2"),
            ),
            Wanted("votes-too-few", "n1", {"left": 1, "needed": 2}),
        ),
        (
            replace(TWO, device_votes=1, qdevice_connected=False, counted=all_say(Votes(True, 3, 2, 2), "n1", "n2")),
            Wanted("votes-too-few", "n1", {"left": 1, "needed": 2}),
        ),
        (
            replace(HEALTHY, counted={**HEALTHY.counted, "n3": Votes(True, 2, 3, 2)}),
            Wanted("expected-votes-overridden", "n3", {"expected": 2, "configured": 3}),
        ),
        (
            replace(
                HEALTHY,
                votes={"n1": 1, "n2": 2, "n3": 2},
                counted=all_say(Votes(True, 6, 6, 4, frozenset({"Qdevice"})), "n1", "n2", "n3"),
            ),
            Wanted("quorum-device-undescribed"),
        ),
        (replace(HEALTHY, shared_config=None), Wanted("cluster-corosync-conf-unknown")),
        (replace(HEALTHY, configs={"n1": "config_version: 3"}), Wanted("node-corosync-conf-unknown", "n3")),
        (
            replace(HEALTHY, configs={**HEALTHY.configs, "n2": "config_version: 2"}),
            Wanted("corosync-conf-differs", "n2"),
        ),
        (replace(HEALTHY, armed=False), Wanted("ha-is-disarmed")),
        (replace(HEALTHY, armed=None), Wanted("ha-armed-unknown")),
        (replace(HEALTHY, maintenance=frozenset({"n3"})), Wanted("survivor-in-maintenance", "n3")),
        (
            replace(HEALTHY, totem=Totem(3.65, 40.0)),
            Wanted("membership-too-slow", fields={"seconds": 53.6}),
        ),
        (replace(HEALTHY, totem=Totem(22.5)), Wanted("membership-too-slow", fields={"seconds": 59.5})),
        (
            replace(
                HEALTHY,
                totem=Totem(5.0),
                votes={"n1": 2, "n2": 2, "n3": 2},
                counted=all_say(Votes(True, 7, 6, 4), "n1", "n2", "n3"),
                device_votes=1,
                qdevice_connected=False,
            ),
            Wanted("membership-too-slow", fields={"seconds": 51.0}),
        ),
        (
            replace(HEALTHY, free_memory={"n2": 3 * GIB, "n3": 4 * GIB}),
            Wanted("no-memory-left", "vm:102"),
        ),
        (
            replace(HEALTHY, guests=table(guest("vm:101", size=40)), free_memory=dict.fromkeys(NODES, 20 * GIB)),
            Wanted("no-memory-left", "vm:101"),
        ),
        (replace(HEALTHY, candidates={"vm:101": frozenset({"n1"})}), Wanted("no-node-allowed", "vm:101")),
        (replace(HEALTHY, permitted=frozenset({"vm:101"})), Wanted("bystander-would-go-down", "vm:102")),
        (
            replace(HEALTHY, permitted=None, never_touch=frozenset({"vm:102"})),
            Wanted("never-touch", "vm:102"),
        ),
        (replace(HEALTHY, never_touch=frozenset({"n1"})), Wanted("never-touch", "n1")),
        (
            replace(HEALTHY, guests=table(guest("vm:101", status="paused"))),
            Wanted("paused-guest-at-risk", "vm:101"),
        ),
        (
            replace(HEALTHY, tasks=(RunningTask("vzdump", "", "n2"),)),
            Wanted("task-under-way", "n2", {"task": "vzdump"}),
        ),
        (
            replace(HEALTHY, guests=table(guest("vm:101", lock="backup"))),
            Wanted("stale-lock", "vm:101", {"tool": "qm", "number": "101"}),
        ),
        (replace(HEALTHY, unsettled={"vm:103": "migrate"}), Wanted("ha-at-work", "vm:103")),
        (replace(HEALTHY, unsettled={"vm:103": "error"}), Wanted("guest-in-error-state", "vm:103")),
        (replace(HEALTHY, clocks={}), Wanted("clock-unknown", "n3")),
        (replace(HEALTHY, clocks={**HEALTHY.clocks, "n2": ClockOffset(5.0, 6.0)}), Wanted("clock-too-vague", "n2")),
        (
            replace(HEALTHY, clocks={**HEALTHY.clocks, "n2": ClockOffset(5.0, 0.1)}),
            Wanted("clocks-apart", fields={"ahead": "n2", "behind": "this machine", "seconds": 4.9}),
        ),
        (
            replace(
                HEALTHY,
                clocks={**HEALTHY.clocks, "n2": ClockOffset(0.7, 0.1), "n3": ClockOffset(-0.7, 0.1)},
            ),
            Wanted("clocks-apart", fields={"ahead": "n2", "behind": "n3", "seconds": 1.2}),
        ),
        (
            replace(HEALTHY, ceph=replace(CEPH, clean=False, pgs=EVENTFUL)),
            Wanted("ceph-still-recovering"),
        ),
        (
            replace(HEALTHY, ceph=replace(CEPH, flags=frozenset({"noout"}))),
            Wanted("ceph-flag-stops-healing", fields={"flag": "noout"}),
        ),
        (
            replace(HEALTHY, ceph=replace(CEPH, ok_to_stop=False, said="3 PGs would become inactive")),
            Wanted("ceph-not-ok-to-stop", "n1", {"osds": [0, 1]}),
        ),
        (
            replace(HEALTHY, ceph=replace(CEPH, ok_to_stop=None, said="nobody answered")),
            Wanted("ceph-ok-to-stop-unknown", "n1"),
        ),
        (
            replace(HEALTHY, ceph=replace(CEPH, in_quorum=frozenset({"n1", "n2"}))),
            Wanted("ceph-mons-too-few", "n1", {"left": 1, "needed": 2}),
        ),
        (replace(HEALTHY, controller_guest="vm:900"), Wanted("run-inside-cluster", "vm:900")),
        (replace(HEALTHY, api_answered=frozenset({"n1"})), Wanted("no-survivor-responds", fields={"protocol": "API"})),
        (replace(HEALTHY, ssh_answered=frozenset()), Wanted("no-survivor-responds", fields={"protocol": "SSH"})),
        (
            replace(HEALTHY, seen_from={**HEALTHY.seen_from, "n2": "192.0.2.1"}),
            Wanted("route-through-victim", "n1", {"node": "n2"}),
        ),
        (replace(HEALTHY, seen_from={"n2": "192.0.2.9"}), Wanted("route-unknown", "n3")),
        (
            replace(HEALTHY, privileges={**HEALTHY.privileges, "/": {"Sys.Audit": True}}),
            Wanted("token-lacks-privilege", fields={"privilege": "Sys.Console", "paths": ["/"]}),
        ),
        (
            replace(HEALTHY, privileges={**HEALTHY.privileges, "/vms": {"VM.Audit": False}}),
            Wanted("token-lacks-privilege", fields={"privilege": "VM.Audit", "paths": ["/vms"]}),
        ),
        (
            replace(HEALTHY, privileges={**HEALTHY.privileges, "/vms/102": {}}),
            Wanted("token-lacks-privilege", fields={"privilege": "VM.PowerMgmt", "paths": ["/vms/102"]}),
        ),
    ],
)
def test_each_refusal_says_what_and_how_much(state: KnownSite, wanted: Wanted) -> None:
    """Each reason not to break it is named with its figures, and alone."""
    found = objections(state, ONE)
    assert codes(found) == [wanted.code]
    assert wanted.among(found), found
    assert {(one.level, one.verdict) for one in found} == {("unsafe", "not proven")}
    assert not any("?" in one.headline + one.remedy for one in found)


@pytest.mark.parametrize(
    ("reach", "what"),
    [
        (Reach(frozenset({"n1"}), act=Act(units=frozenset({("n1", "corosync")}))), "n1"),
        (Reach(frozenset(), act=Act(units=frozenset({("n2", "pve-ha-lrm")}))), "pve-ha-lrm on n2"),
        (Reach(frozenset(), guests=GuestLoss(down=frozenset({"vm:101"}))), "vm:101"),
        (Reach(frozenset(), ceph=CephLoss(osds=frozenset({3}))), "osd.3"),
        (Reach(frozenset(), guests=GuestLoss(hung=frozenset({"vm:101"}))), "the storage of vm:101"),
        (Reach(frozenset(), guests=GuestLoss(emptied=frozenset({"n1"}))), "HA on n1"),
        (Reach(frozenset(), quorum=QuorumLoss(device=True)), "the quorum device"),
        (Reach(frozenset(), costs_membership=False), "anything"),
    ],
)
def test_a_refusal_says_what_would_be_hit(reach: Reach, what: str) -> None:
    """Be it no node at all."""
    assert target(reach) == what


@pytest.mark.parametrize("number", ["", "103"])
def test_a_lock_whose_task_runs_is_waited_for(number: str) -> None:
    """A backup of all guests names none. To unlock what a task works on would break it."""
    state = replace(
        HEALTHY, guests=table(guest("vm:103", "n2", lock="backup")), tasks=(RunningTask("vzdump", number, "n2"),)
    )
    assert codes(busy(state, ONE)) == ["task-under-way", "guest-locked-by-task"]


def test_a_stale_lock_refuses_only_what_touches_its_guest() -> None:
    state = replace(HEALTHY, guests=table(guest("vm:103", "n2", lock="backup")))
    assert codes(busy(state, ONE)) == []
    assert codes(busy(state, Reach(frozenset({"n2"})))) == ["stale-lock"]


@pytest.mark.parametrize(
    ("reach", "subjects"),
    [
        (ONE, ["vm:101"]),
        (Reach(frozenset({"n2"})), []),
        (Reach(frozenset({"n3"})), ["n3"]),
        (Reach(frozenset(), guests=GuestLoss(down=frozenset({"vm:101"}))), ["vm:101"]),
        (Reach(frozenset(), guests=GuestLoss(down=frozenset({"vm:102"}))), []),
        (Reach(frozenset(), guests=GuestLoss(emptied=frozenset({"n1"}))), ["vm:101"]),
        (Reach(frozenset(), ceph=CephLoss(osds=frozenset({0}))), []),
    ],
)
def test_a_finding_of_the_gate_refuses_what_takes_its_subject_down(reach: Reach, subjects: list[str]) -> None:
    found = Code("of-the-gate", "{subject} is unfit", "")
    state = replace(HEALTHY, unfit=(found("vm:101"), found("n3")))
    assert [one.subject for one in objections(state, reach) if one.code == found.name] == subjects


def test_two_nodes_may_lose_one_with_a_device_or_in_two_node_mode() -> None:
    """What votes in the place of the second node makes the difference."""
    votes = all_say(Votes(True, 3, 3, 2, frozenset({"Qdevice"})), "n1", "n2")
    assert objections(replace(TWO, device_votes=1, qdevice_connected=True, counted=votes), ONE) == []
    alone = all_say(Votes(True, 2, 2, 1, frozenset({"2Node"})), "n1", "n2")
    assert objections(replace(TWO, counted=alone), ONE) == []
    cut = Reach(frozenset({"n1"}), quorum=QuorumLoss(splits=True))
    assert codes(objections(replace(TWO, counted=alone), cut)) == ["two-node-split"]


def test_two_node_mode_that_was_left_on_is_none() -> None:
    """Of three nodes, as corosync 3.1.7 counts them: the majority is needed, whatever the flag says."""
    left_on = Votes(True, 3, 3, 2, frozenset({"2Node", "Quorate", "WaitForAll"}))
    state = replace(HEALTHY, counted=all_say(left_on, "n1", "n2", "n3"))
    assert codes(objections(state, ONE)) == ["two-node-left-on"]
    lost = replace(state, online=frozenset({"n1", "n2"}))
    assert Wanted("votes-too-few", fields={"needed": 2}).among(objections(lost, ONE))


def test_the_way_to_what_is_broken_may_be_any() -> None:
    """It is the others that must be reached without it; and whoever comes by way of a third one loses nothing."""
    beside = replace(HEALTHY, seen_from={**HEALTHY.seen_from, "n1": "192.0.2.1", "n2": "192.0.2.3"})
    assert objections(beside, ONE) == []
    assert objections(replace(beside, seen_from={**beside.seen_from, "n2": "192.0.2.1"}), Reach(frozenset())) == []


def test_a_privilege_that_only_one_fault_needs() -> None:
    """What a fault asks the API for itself is needed on the path it names, and for nothing else."""
    reboot = replace(ONE, act=Act(privileges=frozenset({("/nodes/n1", "Sys.PowerMgmt")})))
    (told,) = objections(HEALTHY, reboot)
    assert Wanted("token-lacks-privilege", fields={"privilege": "Sys.PowerMgmt", "paths": ["/nodes/n1"]}).among([told])
    assert (
        objections(replace(HEALTHY, privileges={**HEALTHY.privileges, "/nodes/n1": {"Sys.PowerMgmt": True}}), reboot)
        == []
    )
    assert needs(HEALTHY.guests, ONE) == {
        ("/", "Sys.Audit"), ("/", "Sys.Console"), ("/vms", "VM.Audit"),
        ("/vms/101", "VM.PowerMgmt"), ("/vms/102", "VM.PowerMgmt"),
    }  # fmt: skip


@pytest.mark.parametrize(
    ("clients", "refused"), [({"n2": True}, "watchdog-in-use"), ({}, "watchdog-use-unknown"), ({"n2": False}, None)]
)
def test_a_watchdog_with_clients_is_never_ended(clients: Mapping[str, bool], refused: str | None) -> None:
    """Ending watchdog-mux is refused while somebody holds the watchdog open, and where that is not known."""
    reach = Reach(frozenset(), costs_membership=False, act=Act(units=frozenset({("n2", "watchdog-mux.service")})))
    found = objections(replace(HEALTHY, watchdog_clients=clients), reach)
    assert codes(found) == ([refused] if refused else [])


def test_a_watchdog_may_end_where_its_node_is_to_be_reset() -> None:
    """The one fault that is for it may end its victim's watchdog-mux, and nobody else's."""
    held = replace(HEALTHY, watchdog_clients={"n2": True, "n3": True})
    mux = frozenset({("n2", "watchdog-mux")})
    meant = Reach(frozenset({"n2"}), act=Act(units=mux, resets=frozenset({"n2"})))
    assert "watchdog-in-use" not in codes(objections(held, meant))
    for reach in (
        Reach(frozenset({"n2"}), act=Act(units=mux)),
        Reach(frozenset({"n3"}), act=Act(units=mux, resets=frozenset({"n2"}))),
        Reach(frozenset({"n2"}), act=Act(units=mux | {("n3", "watchdog-mux")}, resets=frozenset({"n2"}))),
    ):
        assert "watchdog-in-use" in codes(objections(held, reach))


def test_a_scenario_about_quorum_may_cost_quorum() -> None:
    """What a scenario is for is no objection to it; the rest still is."""
    cut = Reach(frozenset({"n1", "n2"}), quorum=QuorumLoss(intended=True))
    seen = replace(HEALTHY, guests={}, api_answered=frozenset({"n3"}))
    assert objections(seen, cut) == []
    assert objections(replace(seen, armed=False), cut) != []


SITE = Reach(frozenset({"n1", "n2", "n3"}), quorum=QuorumLoss(intended=True))
"""All nodes, for as long as it takes."""
MINE = replace(
    HEALTHY,
    permitted=None,
    api_answered=HEALTHY.online,
    privileges={**HEALTHY.privileges, "/vms/103": {"VM.PowerMgmt": True}},
)
"""Where every guest may fall, and may be started again."""


def test_a_site_that_is_reset_for_want_of_quorum_loses_its_storage_and_says_so() -> None:
    """What was agreed to is no objection, and is told: nodes, guests, OSDs, mons; what is broken is one."""
    held = replace(MINE, ceph=replace(CEPH, ok_to_stop=False))
    assert objections(held, SITE) == []
    assert losses(held, SITE) == (
        "quorum is taken from all nodes: n1, n2, n3 may be reset, and with them vm:101, vm:102, vm:103; "
        "Ceph: OSDs 0 1 and mons n1, n2, n3 go with them, so that no data is served until they are back"
    )
    assert objections(replace(held, ceph=replace(CEPH, clean=False, pgs=EVENTFUL)), SITE) != []
    assert (losses(HEALTHY, SITE) or "").endswith("vm:103")
    assert losses(held, ONE) is None
    assert losses(held, replace(SITE, act=Act(undone_by=38.0))) is None


@pytest.mark.parametrize(
    ("token", "seconds", "refused"),
    [(3.125, 40, False), (3.65, 39.6, False), (3.65, 40, True), (10, 26, False), (10, 27, True)],
)
def test_a_brief_cut_is_over_before_a_watchdog_minds(token: float, seconds: float, refused: bool) -> None:
    """Its end, a consensus and a rejoin later, comes within 50 s of it; else it is refused, with the figures."""
    seen = replace(MINE, totem=Totem(token))
    found = objections(seen, replace(SITE, act=Act(undone_by=seconds)))
    assert bool(found) is refused
    assert all((one.code, one.fields["seconds"]) == ("cut-outlasts-watchdog", seconds) for one in found)


def test_unlisted_guests_may_fall_where_all_are_permitted() -> None:
    """With every bystander permitted none is an objection; templates and stopped guests never are."""
    assert objections(replace(HEALTHY, permitted=None), ONE) == []
    still = table(guest("vm:1", status="stopped"), replace(guest("vm:2", status="unknown"), template=True))
    assert objections(replace(HEALTHY, guests=still, permitted=frozenset()), ONE) == []


def test_a_site_that_cannot_be_seen_is_not_broken() -> None:
    """Where the look itself fails, the refusal says so and why."""

    def look(reach: Reach) -> KnownSite:
        raise Unreachable("nobody answered")

    with pytest.raises(PreflightRefused) as blind:
        interlock(look, ONE)
    assert [(one.code, one.details) for one in carried_by(blind.value)] == [("survival-unknown", "nobody answered")]
    with pytest.raises(PreflightRefused) as disarmed:
        interlock(lambda reach: replace(HEALTHY, armed=False), ONE)
    assert codes(carried_by(disarmed.value)) == ["ha-is-disarmed"]
    assert interlock(lambda reach: HEALTHY, ONE) == HEALTHY


# --- random sites, against an oracle of its own -----------------------------------------------------------------------


# both are kept: Hypothesis takes longer to build a strategy than to draw from it
@lru_cache(maxsize=None, typed=True)
def among(*values: Any) -> st.SearchStrategy[Any]:
    """One of the values."""
    return st.sampled_from(values)


@cache
def some_of(values: tuple[str, ...], least: int = 0, most: int | None = None) -> st.SearchStrategy[frozenset[str]]:
    """A set of some of the values."""
    return st.frozensets(st.sampled_from(values), min_size=least, max_size=most) if values else st.just(frozenset())


@st.composite
def sites(draw: st.DrawFn) -> tuple[KnownSite, Reach]:
    """A random site, for the most part healthy, and a random wish to break it."""
    names = NODES[: draw(st.integers(2, 5))]
    rarely = among(*[True] * 7, False)
    online = frozenset(names) if draw(rarely) else draw(some_of(names, 1))
    votes = {name: draw(st.integers(1, 3)) for name in names}
    device = draw(among(0, 0, 1, sum(votes.values()) - 1))
    expected = sum(votes.values()) + device
    seen = expected if draw(rarely) else draw(st.integers(1, expected + 2))
    two_node = len(names) == 2 and draw(st.booleans())
    quorum = 1 if two_node else seen // 2 + 1
    flags = frozenset({"2Node"} if two_node else ())
    guests = [
        GuestRow(
            f"vm:{100 + 10 * at + k}", "", name, draw(among(*STATUS)), None,
            draw(st.integers(1, 24)) * GIB, draw(among(*[""] * 15, "backup")),
        )
        for at, name in enumerate(names)
        for k in range(draw(st.integers(0, 3)))
    ]  # fmt: skip
    every = tuple(one.sid for one in guests)
    some = some_of(every)
    reached = draw(some_of(names, 1, 2))
    ceph = None
    if draw(st.booleans()):
        where = draw(st.lists(st.sampled_from(names), min_size=1, max_size=5, unique=True))
        ceph = CephState(
            clean=draw(rarely),
            pgs={},
            flags=frozenset() if draw(rarely) else frozenset({"noout"}),
            ok_to_stop=draw(among(True, True, True, False, None)),
            said="",
            osds=tuple(at for at, name in enumerate(names) if name in reached),
            mons={name: (name,) for name in where},
            in_quorum=frozenset(name for name in where if name in online),
        )
    state = replace(
        HEALTHY,
        votes=votes,
        counted=all_say(Votes(True, seen, seen, quorum, flags), *online),
        online=online,
        quorate=draw(rarely),
        armed=draw(among(*[True] * 8, False, None)),
        totem=Totem(draw(among(3.125, 5.0, 22.5))),
        device_votes=device,
        qdevice_connected=draw(st.booleans()) if device else None,
        configs=dict.fromkeys(names, "config_version: 3"),
        free_memory={name: draw(st.integers(0, 60)) * GIB for name in names if draw(rarely)},
        guests=table(*guests),
        moving=draw(some),
        candidates={sid: draw(some_of(names)) for sid in draw(some) if draw(st.booleans())},
        permitted=draw(st.one_of(st.none(), some, st.just(frozenset(every)))),
        never_touch=draw(some) if not draw(rarely) else frozenset(),
        clocks=dict.fromkeys(names, ClockOffset(0.0, 0.01)),
        ceph=ceph,
        api_answered=draw(some_of(names)) if not draw(rarely) else online,
        ssh_answered=online,
        seen_from=dict.fromkeys(names, "192.0.2.9"),
        privileges={
            **HEALTHY.privileges,
            **{f"/vms/{sid.partition(':')[2]}": {"VM.PowerMgmt": True} for sid in every},
        },
    )
    meant = draw(some) if not draw(rarely) else frozenset()
    return state, Reach(reached, guests=GuestLoss(down=meant), quorum=QuorumLoss(intended=not draw(rarely)))


def would_harm(state: KnownSite, reach: Reach) -> list[str]:
    """What the fault would cost, told by trying: every way to place the guests, every vote counted one by one."""
    harm = []
    left = [name for name in state.votes if name in state.online and name not in reach.nodes]
    ballots = [name for name in left for _ in range(state.votes[name])]
    if state.qdevice_connected:
        ballots += ["device"] * state.device_votes
    of = sum(state.votes.values()) + state.device_votes
    two_node = any("2Node" in one.flags for one in state.counted.values())
    if not reach.quorum.intended and not (two_node and ballots) and len(ballots) <= of - len(ballots):
        harm.append("quorum")
    hit = [one for one in state.guests.values() if one.node in reach.nodes or one.sid in reach.guests.down]
    fallen = [one for one in hit if one.status != "stopped"]
    harm += [f"guest {one.sid}" for one in fallen if state.permitted is not None and one.sid not in state.permitted]
    harm += [f"never {one.sid}" for one in fallen if one.sid in state.never_touch]
    moving = [one for one in fallen if one.sid in state.moving and one.node in reach.nodes]
    if not reach.quorum.intended and not _placeable(state, moving, left):
        harm.append("memory")
    if state.ceph is not None:
        mons = [mon for name, of_node in state.ceph.mons.items() for mon in of_node if name in left]
        every = [mon for of_node in state.ceph.mons.values() for mon in of_node]
        mon_is_hit = any(name in reach.nodes for name in state.ceph.mons)
        stops = state.ceph.osds and not reach.quorum.intended
        if not state.ceph.clean or (stops and state.ceph.ok_to_stop is not True):
            harm.append("data")
        if (
            not reach.quorum.intended
            and mon_is_hit
            and 2 * len([mon for mon in mons if mon in state.ceph.in_quorum]) <= len(every)
        ):
            harm.append("mons")
    return harm


def _placeable(state: KnownSite, moving: list[GuestRow], left: list[str]) -> bool:
    """Whether any of all ways to spread these guests over the survivors fits."""
    for places in product(left, repeat=len(moving)):
        used = dict.fromkeys(left, 0)
        for one, place in zip(moving, places, strict=True):
            used[place] += one.memory
        allowed = all(place in state.candidates.get(one.sid, NODES) for one, place in zip(moving, places, strict=True))
        if allowed and all(used[name] <= state.free_memory.get(name, 0) for name in left):
            return True
    return False


@given(sites())
def test_nothing_that_would_cost_quorum_data_or_a_guest_is_allowed(case: tuple[KnownSite, Reach]) -> None:
    """Whatever the site and the wish: what nothing speaks against costs neither quorum, data, memory nor a guest."""
    state, reach = case
    if not objections(state, reach):
        assert would_harm(state, reach) == []


def test_the_oracle_sees_harm() -> None:
    """The oracle itself can say no: of each kind of harm once."""
    wide = replace(HEALTHY, ceph=CEPH)
    assert would_harm(wide, ONE) == []
    assert would_harm(wide, Reach(frozenset({"n1", "n2"}))) == ["quorum", "guest vm:103", "mons"]
    assert would_harm(replace(wide, free_memory={}), ONE) == ["memory"]
    assert would_harm(replace(wide, never_touch=frozenset({"vm:101"})), ONE) == ["never vm:101"]
    assert would_harm(replace(wide, ceph=replace(CEPH, ok_to_stop=False)), ONE) == ["data"]


# --- the same of faults of Ceph, storages, rooms and restores, one beside another -------------------------------------

COPY = Restoring("vm:101", "vm:9000", "n1", "local-lvm", "pbs1:backup/vm/101/x", 8 * GIB, 4 * GIB)


@st.composite
def further(draw: st.DrawFn) -> tuple[KnownSite, Reach, tuple[Reach, ...]]:
    """A random site, what is broken there already, and a wish of a newer kind."""
    state, old = draw(sites()) if draw(st.integers(0, 9)) == 0 else (replace(MINE, ceph=CEPH), ONE)
    if state.permitted is None:  # else nearly every wish has something else against it
        touched = draw(some_of(tuple(sorted(state.guests)) or ("vm:1",), 0, 1))
        state = replace(state, never_touch=touched if draw(st.booleans()) else frozenset())
        free = draw(among(1, 30, 30, 30))
        state = replace(state, free_memory=dict.fromkeys(state.votes, free * GIB))
    names = tuple(sorted(state.votes))
    every = tuple(sorted(state.guests))
    some_nodes = some_of(names, 0, 2)
    some = some_of(every)
    kind = draw(among("osd", "mon", "storage", "device", "room", "room-cut", "by-hand", "restore", "old"))
    wish = {
        "osd": lambda: Reach(
            frozenset(), costs_membership=False, ceph=CephLoss(osds=frozenset({7}), degraded=draw(st.booleans()))
        ),
        "mon": lambda: Reach(frozenset(), costs_membership=False, ceph=CephLoss(mons=draw(some_nodes))),
        "storage": lambda: Reach(frozenset(), costs_membership=False, guests=GuestLoss(hung=draw(some))),
        "device": lambda: Reach(frozenset(), quorum=QuorumLoss(device=True)),
        "room": lambda: Reach(draw(some_nodes), site_wide=True),
        "room-cut": lambda: Reach(
            frozenset(names),
            sides=(frozenset(names[:1]), frozenset(names[1:])),
            site_wide=True,
            quorum=QuorumLoss(splits=True),
        ),
        "by-hand": lambda: Reach(draw(some_nodes), guests=GuestLoss(moved_by_operator=True)),
        "restore": lambda: Reach(frozenset(), costs_membership=False, restoring=COPY),
        "old": lambda: old,
    }[kind]()
    standing = tuple(Reach(each) for each in draw(st.lists(some_nodes, max_size=2)) if each)
    ceph = state.ceph
    if ceph is not None:
        rarely = among(*[True] * 7, False)
        left = replace(
            LEFT,
            inactive=() if draw(rarely) else ("1.0",),
            rebuild_bytes=draw(among(0, 5 * GIB)),
            fullest=draw(among(0.4, 0.89, 0.9, 0.97)),
        )
        falls = wish.ceph.osds or any(one.nodes for one in (wish, *standing))
        ceph = replace(ceph, osds=(7,) if falls else (), prediction=left if draw(rarely) else None)
        ok = draw(among(True, True, True, False, None))
        up = draw(some_of(tuple(sorted(ceph.in_quorum)) or ("n1",), 1))
        ceph = replace(ceph, clean=draw(rarely), ok_to_stop=ok, in_quorum=ceph.in_quorum if draw(rarely) else up)
    source = RestoreSource(
        draw(among("ok", "", "ok", "failed", None)),
        draw(among(True, True, True, False, None)),
        draw(among(100 * GIB, 100 * GIB, None)),
        draw(among(0, 70 * GIB, 77 * GIB, 90 * GIB, None)),
    )
    return replace(state, ceph=ceph, source=draw(among(source, source, None))), wish, standing


def would_harm_further(state: KnownSite, wish: Reach, standing: tuple[Reach, ...]) -> list[str]:
    """What it would cost beside what is broken, each side of a cut by itself."""
    gone = frozenset().union(*(one.nodes for one in standing))
    harm = []
    for side in wish.sides or (wish.nodes,):
        lost = side | gone
        ballots = sum(votes for name, votes in state.votes.items() if name in state.online and name not in lost)
        if state.qdevice_connected and not wish.quorum.device:
            ballots += state.device_votes
        of = sum(state.votes.values()) + state.device_votes
        two_node = any("2Node" in one.flags for one in state.counted.values())
        if not wish.quorum.intended and not (two_node and ballots) and 2 * ballots <= of:
            harm.append("quorum")
        if state.ceph is not None and not wish.quorum.intended:
            mons = {mon: name for name, of_node in state.ceph.mons.items() for mon in of_node}
            hit = {mon for mon, name in mons.items() if name in lost | wish.ceph.mons}
            if hit and 2 * len(state.ceph.in_quorum - hit) <= len(mons):
                harm.append("mons")
    for sid in wish.guests.hung | {sid for sid, one in state.guests.items() if one.node in wish.nodes}:
        if sid not in wish.guests.hung and state.guests[sid].status == "stopped":
            continue
        if sid in state.never_touch or (state.permitted is not None and sid not in state.permitted):
            harm.append(f"guest {sid}")
    if state.ceph is not None:
        left = state.ceph.prediction
        degraded = wish.ceph.degraded or bool(gone)
        if not state.ceph.clean and not (degraded and left is not None and left.serves):
            harm.append("data")
        if state.ceph.osds and not wish.quorum.intended:
            if state.ceph.ok_to_stop is not True or left is None:
                harm.append("data")
            elif left.rebuild_bytes and left.fullest >= state.ceph.backfillfull:
                harm.append("room")
    if (copy := wish.restoring) is not None:
        source = state.source
        if source is None or not source.total or source.used is None or source.key_there is not True:
            return [*harm, "unknown backup"]
        if source.verification in (None, "failed"):
            harm.append("backup")
        if (source.used + copy.size) / source.total >= 0.85:
            harm.append("space")
        if copy.memory > state.free_memory.get(copy.node, 0):
            harm.append("memory")
    return harm


@pytest.mark.parametrize("examples", quick_first(1, [300, 1000]))
def test_nothing_newer_costs_quorum_data_or_a_guest_either(examples: int) -> None:
    """Of Ceph, storages, rooms, people and restores, alone and beside others: what is allowed harms nothing."""

    @tries(examples)
    @given(further())
    def holds(case: tuple[KnownSite, Reach, tuple[Reach, ...]]) -> None:
        state, wish, standing = case
        if not objections(state, wish, standing):
            assert would_harm_further(state, wish, standing) == []

    holds()


def test_each_newer_kind_is_allowed_and_sees_harm() -> None:
    """On a healthy site each may be; and the second oracle can say no, of each kind of harm once."""
    good = RestoreSource("ok", True, 100 * GIB, 0)
    site = replace(MINE, ceph=replace(CEPH, osds=()), source=good)
    osd = Reach(frozenset(), costs_membership=False, ceph=CephLoss(osds=frozenset({7})))
    stops = replace(site, ceph=replace(CEPH, osds=(7,)))
    copy = Reach(frozenset(), costs_membership=False, restoring=COPY)
    hung = Reach(frozenset(), costs_membership=False, guests=GuestLoss(hung=frozenset({"vm:101"})))
    mon = Reach(frozenset(), costs_membership=False, ceph=CephLoss(mons=frozenset({"n1"})))
    for state, wish in ((stops, osd), (site, copy), (site, hung), (site, mon)):
        assert objections(state, wish) == []
        assert would_harm_further(state, wish, ()) == []
    full = replace(LEFT, rebuild_bytes=GIB, fullest=0.95)
    told = [
        (replace(stops, ceph=replace(stops.ceph, ok_to_stop=False)), osd, (), "data"),
        (replace(stops, ceph=replace(stops.ceph, prediction=full)), osd, (), "room"),
        (replace(site, source=replace(good, used=80 * GIB)), copy, (), "space"),
        (replace(site, source=replace(good, verification="failed")), copy, (), "backup"),
        (replace(site, never_touch=frozenset({"vm:101"})), hung, (), "guest vm:101"),
        (site, Reach(frozenset({"n1"})), (Reach(frozenset({"n2"})),), "quorum"),
        (site, mon, (Reach(frozenset({"n2"})),), "mons"),
    ]
    for state, wish, standing, harm in told:
        assert harm in would_harm_further(state, wish, standing)
        assert objections(state, wish, standing) != []


@pytest.mark.parametrize("prediction", [None, replace(LEFT, unsure=("1.2",))])
def test_unknown_copies_refuse_a_second_fault_without_blaming_the_site(prediction):
    site = replace(HEALTHY, ceph=replace(CEPH, clean=False, pgs=EVENTFUL, prediction=prediction))
    first, second = (Reach(frozenset(), costs_membership=False, ceph=CephLoss(osds=frozenset({n}))) for n in (0, 1))
    found = codes(objections(site, second, [first]))
    assert "ceph-copies-unknown" in found
    assert "ceph-last-copies" not in found
