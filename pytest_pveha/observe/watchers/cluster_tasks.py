"""The cluster's tasks during a test. ``judge.rules`` needs them to tell people's work from harm."""

import re
from collections.abc import Collection, Iterable
from contextlib import suppress

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.cluster import RecentTask
from pytest_pveha.handles.node import Node
from pytest_pveha.logbook.kinds import TaskRecord, TasksLine
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.state.activity_traces import as_task, read_power_offs
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.tasks import MIGRATIONS, ChangeKind, PveTask, starts_or_moves, task_type
from pytest_pveha.terms.who_changed import SHUTS_DOWN, SLACK

EVERY = 60
"""Seconds between two readings. A node lists only 25 tasks (pve-common, RESTEnvironment.pm, active_workers)."""

IN_UPDATE = 10
"""The same during an update, in which a node may migrate 25 guests within a minute."""

SHOWN = 3
"""Maximum number of failed tasks in the journal."""

QUOTED = 200
"""Maximum length of a task's error."""

_TROUBLE = re.compile(r"ERROR: |failed|can't|unable", re.IGNORECASE)
"""A log line that says what went wrong (pve-guest-common, AbstractMigrate.pm, log)."""


class ClusterTasks:
    """A listener that collects the tasks since its creation."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self.in_update = False
        self._since = self._read_at = self._now()
        self._tasks: dict[tuple[str, str, str, int], tuple[RecentTask, PveTask]] = {}
        """Each task as it was seen last, and with its moments. One that still ran lasts until the next reading."""

    def __call__(self, view: View) -> None:
        if view.whole and self._now() >= self._read_at + (IN_UPDATE if self.in_update else EVERY):
            with suppress(SiteError):
                self._read()

    def write(self, ended: Iterable[tuple[Node, Collection[str]]] = ()) -> None:
        """Read the tasks a last time, and write them all. If they can't be read now, nothing is written.

        Args:
            ended: nodes, each with guests whose process ended there. One that powered itself off is written like a
                task, of type ``poweroff``.
        """
        with suppress(SiteError):
            self._read()
            now = self._observer.site.clock.now()
            site = self._observer.site
            # pairs of a task as the API lists it, and the same task as a ``PveTask``
            seen = [self._tasks[key] for key in sorted(self._tasks)]
            tasks = [task for _, task in seen if not task.refused]
            power_offs = []
            for node, sids in ended:
                power_offs += read_power_offs(site, node, sids, self._since, tasks, self._observer.tolerate)
            utc_to_mono = now.mono - now.utc

            def record(task: PveTask, margin_before: int) -> TaskRecord:
                # widen its bounds (ns), because a task's times are whole seconds of another clock
                return TaskRecord(
                    task.type,
                    task.id,
                    task.node,
                    task.begin - margin_before + utc_to_mono,
                    task.end + SLACK + utc_to_mono,
                )

            rows = [record(task, SLACK) for task in tasks] + [record(task, SHUTS_DOWN) for task in power_offs]
            durations = sorted(
                (listed.type, listed.id, listed.took)
                for listed, task in seen
                if listed.took is not None and not task.refused
            )
            aborted = []  # the failed migrations, which are recorded only while an update is watched
            if self.in_update:
                aborted = [record(task, SLACK) for task in tasks if task.failed and task.type in MIGRATIONS]
            TasksLine(rows, durations, self._failed(), aborted).write_to(self._observer.write)

    def _failed(self) -> list[str]:
        """Describe the first failed tasks, one per error. Ignore consoles, which often end with an error."""
        tasks = sorted((task for task, _ in self._tasks.values() if task.error), key=lambda task: task.began)
        # the earliest overwrites the others
        first_by_error = {task.error: task for task in reversed(tasks) if not task_type(task.type).console}
        descriptions = []
        for task in sorted(first_by_error.values(), key=lambda task: task.began)[:SHOWN]:
            name = f"{task.type} {task.id}".strip()
            descriptions.append(f"{name} on {task.node}: {_why(self._observer, task)}")
        return descriptions

    def _read(self) -> None:
        site = self._observer.site
        self._read_at = self._now()
        of_trials = self._observer.trial_vmids - {GuestId.of(sid).number for sid in site.guests.sids}
        for task in site.cluster.recent_tasks(self._since) if site.cluster.proxmox else ():
            if task.id not in of_trials:
                self._tasks[task.type, task.id, task.node, task.began] = task, as_task(task, self._read_at + EVERY)

    def _now(self) -> float:
        return self._observer.site.clock.now().utc / SECOND


def work_under_way(observer: Observer) -> str:
    """Return the backups, restores and other copies that load the cluster now; empty if none is known."""
    site = observer.site
    with suppress(SiteError):
        tasks = site.cluster.running_tasks() if site.cluster.proxmox else ()
        return ", ".join(f"the task {task.type} on {task.node}" for task in tasks if task_type(task.type).copies)
    return ""


def first_failure(observer: Observer, sid: str, since: float) -> str:
    """Return why the guest's first start or migration since then (epoch s) failed; empty if none is known to."""
    site = observer.site
    with suppress(SiteError):
        for task in sorted(site.cluster.recent_tasks(since), key=lambda task: task.began):
            if task.error and task.id == GuestId.of(sid).number and starts_or_moves(task.type):
                return _why(observer, task)
    return ""


def _why(observer: Observer, task: RecentTask) -> str:
    """Return the task's error. That of a migration is only ``migration aborted``, and its log has the cause."""
    site = observer.site
    if ChangeKind.MOVED in task_type(task.type).does:
        with suppress(SiteError):
            log = site.copies.log(task.upid, task.node)
            return next((line for line in log if _TROUBLE.search(line)), task.error)[:QUOTED]
    return task.error[:QUOTED]
