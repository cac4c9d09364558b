"""Slow start tasks lengthen the signed time, and a real failure to come back reopens the guest."""

from dataclasses import replace
from datetime import datetime
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.acceptance.owners_answer import signed_times
from pytest_pveha.handles.cluster.tasks import RecentTask
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.logbook.kinds import GuestOutlook
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.forecast.node_loss import TimedOutcome
from pytest_pveha.run.forecast.outlook import _waits, longest_starts
from pytest_pveha.terms.completeness import State
from tests.unit.acceptance.conftest import Lab, restore_test
from tests.unit.acceptance.test_changing_site import web_now
from tests.unit.acceptance.test_completeness import BACKUP, answers, booted, due, open_, spared, turn, turns

__all__ = ["spared"]

TESTED = "2026-01-03T09:00:00Z"
LATER = "2026-01-03T20:00:00Z"
RETESTED = "2026-01-04T09:00:00Z"


def test_the_first_guest_of_a_node_waits_for_its_own_start_task() -> None:
    first = TimedOutcome("vm:1", "a", "restarts", starts=(120, 280))
    queued = TimedOutcome("vm:2", "b", "restarts", starts=(120, 350), queued=70)
    assert _waits([first, queued], {"1": 70, "2": 70}) == {"vm:1": 67, "vm:2": 137}
    assert _waits([first], {"1": 3}) == _waits([first], {"2": 70}) == {"vm:1": 0}


def test_each_disk_of_a_crashed_container_waits() -> None:
    container = TimedOutcome("ct:1", "a", "restarts", starts=(120, 300), outlook=GuestOutlook(late_mounts=2))
    assert _waits([container], {"1": 3}) == {"ct:1": 92}


@pytest.mark.parametrize(
    ("config", "disks"),
    [
        ({"rootfs": "shared:106/vm-106-disk-0.raw,size=512M", "mp0": "shared:106/vm-106-disk-1.raw,mp=/a"}, 2),
        ({"rootfs": "rbd:base-9-disk-0/vm-106-disk-0", "mp0": "rbd:vm-106-disk-1,mp=/a,ro=1"}, 1),
        ({"rootfs": "tank:basevol-9-disk-0/subvol-106-disk-0", "mp0": "/srv/files,mp=/a"}, 0),
        ({"rootfs": "nas:106/subvol-106-disk-0.subvol", "unused0": "rbd:vm-106-disk-1"}, 0),
        ({"scsi0": "rbd:vm-106-disk-0"}, 0),
    ],
)
def test_only_the_writable_images_of_a_container_mount_late(config: dict[str, str], disks: int) -> None:
    assert hardware(config).late_mounts == disks


@pytest.mark.parametrize(
    ("between", "node", "took", "counted"),
    [
        ("vzdump", "pve2", 52, 6),
        ("vzdump", "pve2", 30, 30),
        ("vzmigrate", "pve2", 48, 48),
        ("vzdump", "pve1", 48, 48),
        ("startall", "pve1", 57, 11),
        ("vzshutdown startall", "pve1", 57, 57),
    ],
)
def test_only_a_start_after_a_crash_contains_the_mounts(between: str, node: str, took: int, counted: int) -> None:
    tasks = [
        RecentTask("vzstart", "1", "root@pam", 3, "pve1", began=1),
        *(RecentTask(kind, "1", "root@pam", 9, "pve1", began=2) for kind in between.split()),
        RecentTask("vzstart", "1", "root@pam", took, node, began=3),
    ]
    cluster = SimpleNamespace(node_tasks=lambda node, since: tasks, recent_tasks=lambda since: ())
    state = ClusterState(SimpleNamespace(cluster=cluster))
    state.online, state.hardware = ["pve1"], lambda sid: hardware({"rootfs": "rbd:vm-1-disk-0"})
    assert longest_starts(state) == {"1": counted}


def test_the_newest_good_starts_in_the_nodes_lists_count() -> None:
    def task(vmid: str, took: int, began: int, kind: str = "qmstart", error: str = "") -> RecentTask:
        return RecentTask(kind, vmid, "root@pam", took, began=began, error=error)

    lists = {
        "pve1": [task("1", 200, 1), task("1", 2, 3), task("1", 2, 4), task("1", 300, 5, error="timeout")],
        "pve2": [task("1", 70, 2), task("2", 90, 1), task("2", 1, 2, "qmdestroy")],
    }
    cluster = SimpleNamespace(node_tasks=lambda node, since: lists[node], recent_tasks=lambda since: ())
    state = ClusterState(SimpleNamespace(cluster=cluster))
    state.online = list(lists)
    assert longest_starts(state) == {"1": 70}


@pytest.mark.parametrize(("waits", "within"), [(0, 225), (10, 225), (70, 285)])
def test_the_signed_time_has_todays_start_tasks(lab: Lab, waits: int, within: int) -> None:
    turns(lab, **answers(web={"waits": 10, **booted(10, 10)}))
    assert lab.record(guests=web_now(waits=waits))["answer"]["within"] == within
    assert max(signed_times(lab.status(guests=web_now(waits=waits))).values()) == within, "the runbook's times"


@pytest.mark.parametrize("is_unseen", [True, False])
def test_a_guest_whose_start_was_never_seen_is_unproven(lab: Lab, is_unseen: bool) -> None:
    copy = {"low": 0, "high": 20, "run": "r0", "by": "copy", "nodes": ["pve2"], "ended": True}
    copy["services"] = {"ports": [22], "compared": True}
    turns(lab, **answers(web={"boot": copy, "start_unseen": True}))
    guests = web_now(start_unseen=is_unseen, starts_together=1)
    assert open_(lab, guests=guests) == ({"vm:102": State.UNPROVABLE} if is_unseen else {})


def failed_on_pve2(at: str) -> dict[str, Any]:
    failed = {"pve2": int(datetime.fromisoformat(at).timestamp())}
    return {sid: replace(guest, failed_starts=failed) for sid, guest in web_now().items()}


def test_a_failed_start_reopens_the_guest_until_it_is_tested_again(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    turns(lab, finished=TESTED)
    assert open_(lab, guests=failed_on_pve2("2026-01-02T09:00:00Z")) == {}
    assert open_(lab, "web", guests=failed_on_pve2(LATER)) == {"vm:102": State.MISSING}
    assert due(lab, "pve1", restore_test("vm:102"), guests=failed_on_pve2(LATER)).reasons
    turn(lab, "pve1", judged={"finished": RETESTED})
    assert open_(lab, guests=failed_on_pve2(LATER)) == {}


def test_a_missed_rto_in_a_real_outage_reopens_the_guest_until_it_is_tested_again(lab: Lab) -> None:
    turns(lab, finished=TESTED)
    lab.incident("1", LATER)
    assert list(open_(lab)) == ["vm:101"]
    turn(lab, "pve1", judged={"started": RETESTED, "finished": RETESTED})
    assert open_(lab) == {}
