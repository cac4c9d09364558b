"""Work that advances shows new marks, and work that stands still or repeats itself shows none."""

from types import SimpleNamespace

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import Unreachable
from pytest_pveha.handles.ceph.status import CephStatus
from pytest_pveha.handles.cluster.cluster import GuestRow, HaService, RecentTask
from pytest_pveha.observe import progress
from pytest_pveha.observe.ceph_facts import ceph_map

MEMORY = "2026-03-01 02:00:{:02} migration active, transferred {} GiB of 96.0 GiB VM-state, 112.3 MiB/s"
DISK = "drive-scsi0: transferred {1} GiB of 32.0 GiB (3.00%) in {0}s"
ZFS = "2026-03-01 02:00:{0:02} 02:00:{0:02}   {1}G   rpool/data/subvol-101-disk-0@__migration__"
DD = "2026-03-01 02:00:{0:02} {1}000000000 bytes ({1}.0 GB, 0.9 GiB) copied, {0} s, 112 MB/s"


def task(kind="qmigrate", number="101", **more):
    return RecentTask(kind, number, "root@pam", node="pve1", upid=number, **more)


def marks(*tasks, log=(), at=0, gib=4, state="migrate"):
    def task_log(upid, node):
        if upid == "102":
            raise Unreachable("no answer")
        return log

    cluster = SimpleNamespace(
        proxmox=True,
        recent_tasks=lambda since: tasks,
        manager=lambda: SimpleNamespace(services={"vm:101": HaService(state, "pve1", running=True)}),
        guests=lambda: {"vm:101": GuestRow("vm:101", "", "pve1", "running", None, gib * 2**30)},
        task_log=task_log,
    )
    clock = SimpleNamespace(now=lambda: SimpleNamespace(utc=at * SECOND))
    return set(progress.migrations(SimpleNamespace(site=SimpleNamespace(cluster=cluster, clock=clock), opened=0)))


@pytest.mark.parametrize("line", [MEMORY, DISK, ZFS, DD])
def test_only_a_new_amount_in_the_log_is_progress(line):
    before = marks(task(), log=[line.format(1, 1)])
    assert marks(task(), log=[line.format(1, 1), line.format(2, 2)], at=120) - before
    assert marks(task(), log=[line.format(1, 1), line.format(2, 1)], at=120) == before


def test_a_log_that_cannot_be_read_hides_no_other():
    tasks = task(number="102"), task()
    assert marks(*tasks, log=[MEMORY.format(2, 2)]) - marks(*tasks, log=[MEMORY.format(1, 1)])


def test_a_finished_task_and_a_new_ha_state_are_progress():
    assert marks(task(took=9)) - marks(task())
    assert marks(state="started") - marks()


def test_a_migration_that_keeps_failing_is_no_progress():
    failed = task(took=60, error="migration aborted")
    assert marks(failed, task(), log=[MEMORY.format(1, 1)]) - marks()
    assert marks(failed, failed, task(), log=[MEMORY.format(1, 1)]) == marks()


@pytest.mark.parametrize(("gib", "last"), [(4, 180), (128, 480)])
def test_a_start_is_progress_for_as_long_as_proxmox_waits_for_it(gib, last):
    before, then, later = (marks(task("qmstart"), gib=gib, at=at) for at in (last - 1, last, 3600))
    assert before != then == later


def test_ceph_advances_only_with_a_new_low_of_missing_or_misplaced_copies(monkeypatch):
    recovery = progress.Recovery()
    seen = set()
    new = []
    for degraded, misplaced in [(90, 0), (95, 0), (92, 0), (50, 70), (0, 80), (0, 85), (0, 40)]:
        status = CephStatus("", (), (), 3, 6, 6, 6, {"active": 1}, degraded=degraded, misplaced=misplaced)
        monkeypatch.setattr(ceph_map, "status", lambda _, status=status: status)
        found = set(recovery(None))
        new.append(bool(found - seen))
        seen |= found
    assert new == [True, False, False, True, True, False, True]


def test_a_replication_job_advances_only_in_its_first_runs():
    job = SimpleNamespace(id="101-0", running=True)
    replication = SimpleNamespace(on=lambda node: {job.id: job}, log=lambda *_: [ZFS.format(1, sent)])
    observer = SimpleNamespace(site=SimpleNamespace(nodes=SimpleNamespace(names=["pve1"]), replication=replication))
    replications = progress.Replications()
    seen = set()
    new = []
    for job.last_try, sent in [(1, 1), (1, 1), (1, 2), (2, 1), (3, 5)]:  # noqa: B007
        found = set(replications(observer))
        new.append(bool(found - seen))
        seen |= found
    assert new == [True, False, True, True, False]
