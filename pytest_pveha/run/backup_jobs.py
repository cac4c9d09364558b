"""Keep the cluster's backups and our faults apart: a fault begins only if no backup runs or begins meanwhile."""

from collections.abc import Callable
from datetime import UTC, datetime
from typing import NamedTuple, NoReturn

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, NotMet, SiteError, StopAsked, Unreachable
from pytest_pveha.handles.cluster.cluster import BackupJob
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.estimates import longest
from pytest_pveha.terms.refusals import TOO_LATE, refusal
from pytest_pveha.terms.tasks import BACKUP

APPEARS = 120.0
"""Seconds after a job's time in which its tasks appear: pvescheduler looks once a minute (pve-manager,
PVE/Service/pvescheduler.pm)."""


LONGEST = 12 * 3600.0
"""Seconds to wait for backups on a site whose consent has no end."""

_UNTIMED = 3600.0
"""Seconds that we allow for a job if no node lists a finished backup."""
_WEEK = 7 * 86400
_MOST_STARTS = 24


def due(observer: Observer, within: float, not_before: float = 0.0) -> BackupJob | None:
    """Return the backup job that begins next, if that is within so many seconds.

    Args:
        not_before: the seconds from now in which backups don't count.

    Raises:
        SiteError: the cluster doesn't tell its jobs.
    """
    cluster = observer.site.cluster
    if not cluster.proxmox:
        return None
    now = observer.site.clock.now().utc / SECOND
    jobs = cluster.backup_jobs_from(now + not_before) if not_before > 0 else cluster.backup_jobs()
    return min((job for job in jobs if job.begins - now < within), key=lambda job: job.begins, default=None)


class ComingBackup(NamedTuple):
    begins_in: float
    lasts: float
    """Both in seconds."""


def coming_backups(observer: Observer, not_before: float, within: float) -> list[ComingBackup]:
    """Return the jobs' starts between these seconds from now. Each may last as long as the longest of the last week.

    Raises:
        SiteError: the cluster doesn't tell its jobs or its tasks.
    """
    cluster = observer.site.cluster
    now = observer.site.clock.now().utc / SECOND
    starts: list[float] = []
    while len(starts) < _MOST_STARTS and (job := due(observer, within, not_before)):
        starts.append(job.begins - now)
        not_before = max(not_before, starts[-1]) + APPEARS
    durations = []
    for node in cluster.online_nodes() if starts else ():
        durations += [task.took for task in cluster.node_tasks(node, now - _WEEK) if task.type == BACKUP and task.took]
    return [ComingBackup(start, APPEARS + max(durations, default=_UNTIMED)) for start in starts]


def wait_for_backups(
    observer: Observer, takes: float, left: float | None, stop_asked: Callable[[], str | None]
) -> None:
    """Return when no backup runs, and none begins within the time that a test takes.

    Args:
        takes: seconds of the test, until all is healed.
        left: seconds until the consent ends; None if it doesn't.
        stop_asked: returns why the run is to end.

    Raises:
        PreflightRefused: after the backup, the test no longer fits into the window.
        StopAsked: the run is to end.
    """
    clock = observer.site.clock
    deadline = clock.deadline(max(0.0, (LONGEST if left is None else left) - takes))
    while True:
        job = _due_if_readable(observer, longest(takes))
        running = _running(observer)
        if job is None and not running:
            return
        name = f"backup job {job}" if job is not None else f"the backup on {running}"
        # 0 means that the backup already runs
        begins = 0.0 if job is None else job.begins
        seconds_to_start = max(0.0, begins - clock.now().utc / SECOND)
        if seconds_to_start >= deadline.remaining():
            _refuse(name)

        def ended(observer: Observer, begins: float = begins) -> Answer:
            if (why := stop_asked()) is not None:
                raise StopAsked(why)
            # the job's tasks may take ``APPEARS`` seconds to show up, so until then an empty list proves nothing
            if begins and clock.now().utc / SECOND < begins + APPEARS:
                return no(f"it begins at {moment(begins)}")
            running = _running(observer)
            return no(f"it runs on {running}") if running else yes("no backup runs")

        try:
            wait_until(Condition(f"{name} has ended", ended), deadline.remaining(), observer, every=5.0, seldom=60.0)
        except NotMet, CantTell:
            _refuse(name)


def own_job_within(observer: Observer, node: str, within: float) -> BackupJob | None:
    """Return a job that runs only on that node, and begins within so many seconds. It skips guests that are away."""
    cluster = observer.site.cluster
    now = observer.site.clock.now().utc / SECOND
    with observer.tolerating("when the cluster's backup jobs begin isn't known", SiteError):
        for job in cluster.backup_jobs() if cluster.proxmox else ():
            if job.node == node and job.begins - now < within:
                return job
    return None


def own_job_before_return(observer: Observer, node: str, returns_in: float, left: float | None) -> BackupJob | None:
    """Return a job of the emptied node alone that may begin before its guests are back.

    Args:
        returns_in: the seconds of the next test and of the return. If a backup delays them, nobody knows for how long.
        left: seconds until the consent ends; None if it doesn't.
    """
    within = longest(returns_in)
    if (job := own_job_within(observer, node, within + (LONGEST if left is None else left))) is None:
        return None
    if _due_if_readable(observer, within) is None and not _running(observer):
        return None
    return job


def _due_if_readable(observer: Observer, within: float) -> BackupJob | None:
    """Return None also if the cluster refuses to tell its jobs. Raises Unreachable if it twice gives no answer."""
    try:
        # an Unreachable only ends this block, and the line after it is the second attempt
        with observer.tolerating("we ask for the backup jobs again", Unreachable):
            return due(observer, within)
        return due(observer, within)
    except Unreachable:
        raise
    except SiteError as error:
        observer.tolerate("when the cluster's backup jobs begin isn't known", error)
        return None


def _refuse(backup: str) -> NoReturn:
    raise refusal(
        TOO_LATE,
        f"{backup} would run during this test, and after it the window is too short; run the test in the next one, or "
        "move the job",
    )


def moment(utc: float) -> str:
    """Return a time of day with its date, in UTC."""
    return f"{datetime.fromtimestamp(utc, UTC):%Y-%m-%d %H:%M} UTC"


def _running(observer: Observer) -> str:
    """Return the nodes on which backups run; empty if there are none."""
    cluster = observer.site.cluster
    tasks = cluster.running_tasks() if cluster.proxmox else ()
    return ", ".join(sorted({task.node for task in tasks if task.type == BACKUP}))
