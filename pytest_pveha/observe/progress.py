"""How far the site's slow work has come, as marks for ``Condition.progress``.

Work that only repeats itself has a finite number of marks, so a wait for it ends.
"""

import re
from collections import Counter
from collections.abc import Hashable, Iterable, Iterator
from contextlib import suppress

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.cluster import RecentTask
from pytest_pveha.observe.ceph_facts import ceph_map
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.crashed_disks import mount_wait
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.tasks import LONGEST_TRIM, MIGRATIONS, task_type

STALLED = 5 * 60.0
"""Seconds without a new mark after which work has stalled: the limit of a wait with one of these functions."""

TRIES = 2
"""After so many failed tasks for a guest, another one is no progress: HA repeats a failed migration without end."""

_AMOUNT = re.compile(
    r"transferred (?P<qemu>[\d.]+ \w+) of "
    r"|\b(?P<dd>\d+) bytes .*copied"
    r"|\d\d:\d\d:\d\d +(?P<zfs>[\d.]+[BKMGT]?) +\S+@"
)
"""How much a task has sent: of a VM's memory or disk (qemu-server 9.2.6, QemuMigrate.pm and QemuServer/BlockJob.pm), or
of a volume by ``dd status=progress`` or ``zfs send -v`` (pve-storage 9.1.7, Storage/Plugin.pm and ZFSPoolPlugin.pm)."""

_TRIMS = "issuing guest fstrim"
"""The last line of a migration while its VM trims its disks (qemu-server 9.2.6, QemuMigrate.pm, phase3_cleanup)."""


def migrations(observer: Observer) -> list[Hashable]:
    """Return the progress marks of all guests that migrate, start or stop, with or without HA.

    A wait goes on while new marks appear. They cover the whole cluster, because a guest that waits for a free worker
    advances when any other one does.
    """
    cluster = observer.site.cluster
    if not cluster.proxmox:
        return []
    tasks = [task for task in cluster.recent_tasks(observer.opened) if task_type(task.type).begun == "also by HA"]
    failures = Counter(task.id for task in tasks if task.error)
    marks: list[Hashable] = [(sid, row.state, row.node) for sid, row in cluster.manager().services.items()]
    for task in tasks:
        # HA repeats a failed migration without end, so a running retry counts only up to TRIES
        if not task.error and (task.took is not None or failures[task.id] < TRIES):
            marks += [(task.type, task.id, task.node, mark) for mark in _marks(observer, task)]
    return marks


def _marks(observer: Observer, task: RecentTask) -> Iterator[Hashable]:
    """Yield a task's progress marks: "ended"; or "began", and then how much it has sent.

    Until the task sends data, its age in minutes is the mark, up to the time that Proxmox itself would wait.
    """
    if task.took is not None:
        yield "ended"
        return
    yield "began"
    if task.type in MIGRATIONS:
        with suppress(SiteError):  # one node that doesn't respond must not hide the tasks of the others
            log = observer.site.cluster.task_log(task.upid, task.node)
            if any(_TRIMS in line for line in log):
                yield _TRIMS, _minute_of_trim(observer)
                return
            if sent := _sent(log):
                yield sent
                return
    rows = observer.site.cluster.guests().values()
    memory = sum(row.memory for row in rows if GuestId.of(row.sid).number == task.id)
    longest = ha_timers.start_or_stop(memory)
    if task.type == "vzstart":
        with suppress(SiteError):
            longest += mount_wait(observer.site.cluster.hardware(f"ct:{task.id}", task.node).late_mounts)
    age = observer.site.clock.now().utc / SECOND - task.began
    yield max(0, min(age, longest)) // 60


def _minute_of_trim(observer: Observer) -> int:
    """Return a mark that changes each minute, and repeats itself once Proxmox would have given up a trim."""
    return int(observer.site.clock.now().mono / SECOND % (LONGEST_TRIM + 60)) // 60


def _sent(log: Iterable[str]) -> tuple[int, str] | None:
    """Return how often the amount in the log has changed, and the last one; None if it names none."""
    changes = 0
    last = ""
    for match in filter(None, map(_AMOUNT.search, log)):
        if (amount := match["qemu"] or match["dd"] or match["zfs"]) != last:
            changes = changes + 1
            last = amount
    return (changes, last) if changes else None


class Replications:
    """The marks of the running replication jobs. A node runs one at a time, so all of them count.

    Only the first runs of each job do, because their schedules never end.
    """

    def __init__(self) -> None:
        self._runs: dict[str, set[int]] = {}

    def __call__(self, observer: Observer) -> list[Hashable]:
        """Return a progress mark for each running replication job, with how much it has sent.

        Only a job's first ``TRIES`` runs count, because its schedule would otherwise prolong a wait forever.
        """
        site = observer.site
        marks: list[Hashable] = []
        for node in site.nodes.names:
            with suppress(SiteError):
                for job in (job for job in site.replication.on(node).values() if job.running):
                    runs = self._runs.setdefault(job.id, set())
                    runs.add(job.last_try)
                    if len(runs) <= TRIES:
                        marks.append((job.id, job.last_try, _sent(site.replication.log(job.id, node))))
        return marks


class Recovery:
    """The marks of Ceph's recovery: each new low of the copies that are missing or misplaced.

    These counts rise and fall with the guests' writes while nothing is rebuilt, so a mere change is no progress.
    """

    def __init__(self) -> None:
        self._least: dict[tuple[int, int], tuple[int, int]] = {}

    def __call__(self, observer: Observer) -> list[Hashable]:
        """Return one progress mark: the fewest missing and misplaced copies seen with this many OSDs up and in.

        The counts rise and fall with the guests' writes, so only a new low changes the mark and prolongs a wait.
        """
        status = ceph_map.status(observer)
        if not status.told_all:
            return []
        osd_counts = (status.osds_up, status.osds_in)
        degraded, misplaced = self._least.get(osd_counts, (status.degraded, status.misplaced))
        # backfill of misplaced copies may only begin when the missing ones are rebuilt
        misplaced = status.misplaced if status.degraded < degraded else min(misplaced, status.misplaced)
        self._least[osd_counts] = (min(degraded, status.degraded), misplaced)
        return [(osd_counts, self._least[osd_counts])]
