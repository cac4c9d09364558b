"""The cluster's tasks during a test. ``judge.rules`` needs them to tell people's work from harm."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from contextlib import suppress

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import SiteError
from pytest_pveha.handles.cluster import RecentTask
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.power_offs import power_offs
from pytest_pveha.observe.observer import READ, Observer, View

EVERY = 60
"""Seconds between two readings. A node lists only 25 tasks (pve-common, RESTEnvironment.pm, active_workers)."""

SLACK = 5
"""Seconds by which a task's times may be off: they are whole seconds of its node's clock."""

SHUTS_DOWN = 90
"""Seconds before its power-off in which a guest may be shutting down: systemd's default time to stop a unit."""

SHOWN = 3
"""Maximum number of failed tasks in the journal."""

QUOTED = 200
"""Maximum length of a task's error."""

_ASKS = re.compile(r"(?:qm|vz)(?:shutdown|stop|reboot)|qmigrate|vzmigrate|stopall|vzdump")
"""Types of tasks that may ask a guest to shut down."""

_COPIES = re.compile(r"vzdump|(?:qm|vz)(?:restore|clone)|(?:qm?|vz)migrate|qmmove|move_volume")
_STARTS_OR_MOVES = r"(?:qm|vz)start|(?:qm?|vz)migrate"

AT_ONCE = 1
"""Seconds within which a task fails that is refused, such as for a lock on its guest."""

_TROUBLE = re.compile(r"ERROR: |failed|can't|unable", re.IGNORECASE)
"""A log line that says what went wrong (pve-guest-common, AbstractMigrate.pm, log)."""


class ClusterTasks:
    """A listener that collects the tasks since its creation."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._since = self._read_at = self._now()
        self._tasks: dict[tuple[str, str, str, int], tuple[RecentTask, float]] = {}
        """Each task as it was seen last, and by when it ends (epoch s)."""

    def __call__(self, view: View) -> None:
        if view.whole and self._now() >= self._read_at + EVERY:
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

            def mono(epoch: float) -> int:
                return now.mono + round(epoch * SECOND) - now.utc

            tasks = [self._tasks[key] for key in sorted(self._tasks) if not _was_refused(self._tasks[key][0])]
            rows = [[task.type, task.id, task.node, mono(task.began - SLACK), mono(end + SLACK)] for task, end in tasks]
            rows += [
                ["poweroff", vmid, node.name, mono(at - SHUTS_DOWN), mono(at + SLACK)]
                for node, sids in ended
                for vmid, at in self._power_offs(node)
                if f"vm:{vmid}" in sids or f"ct:{vmid}" in sids
            ]
            took = sorted([task.type, task.id, task.took] for task, _ in tasks if task.took is not None)
            self._observer.write("tasks", {"tasks": rows, "took": took, "failed": self._failed()})

    def _power_offs(self, node: Node) -> list[tuple[str, int]]:
        """Return the power-offs that no task asked for. A guest that obeys one powers itself off, too."""
        try:
            offs = power_offs(node, self._since, self._observer.site.clock.deadline(READ))
        except SiteError:
            return []
        asking = [(task, end) for task, end in self._tasks.values() if _ASKS.fullmatch(task.type)]
        return [
            (vmid, at)
            for vmid, at in offs
            if not any(
                task.id in ("", vmid) and task.node == node.name and task.began - SLACK <= at <= end + SHUTS_DOWN
                for task, end in asking
            )
        ]

    def _failed(self) -> list[str]:
        """Describe the first failed tasks, one per error. Ignore consoles, which often end with an error."""
        tasks = sorted((task for task, _ in self._tasks.values() if task.error), key=lambda task: task.began)
        first = {task.error: task for task in reversed(tasks) if not task.type.endswith(("proxy", "shell"))}
        return [
            f"{f'{task.type} {task.id}'.strip()} on {task.node}: {_why(self._observer, task)}"
            for task in sorted(first.values(), key=lambda task: task.began)[:SHOWN]
        ]

    def _read(self) -> None:
        site, self._read_at = self._observer.site, self._now()
        for task in site.cluster.recent_tasks(self._since, site.clock.deadline(READ)) if site.cluster.proxmox else ():
            end = self._read_at + EVERY if task.took is None else task.began + task.took
            self._tasks[task.type, task.id, task.node, task.began] = task, end

    def _now(self) -> float:
        return self._observer.site.clock.now().utc / SECOND


def work_under_way(observer: Observer) -> str:
    """Return the backups, restores and other copies that load the cluster now; empty if none is known."""
    site = observer.site
    with suppress(SiteError):
        tasks = site.cluster.running_tasks(site.clock.deadline(READ)) if site.cluster.proxmox else ()
        return ", ".join(f"the task {task.type} on {task.node}" for task in tasks if _COPIES.fullmatch(task.type))
    return ""


def first_failure(observer: Observer, sid: str, since: float) -> str:
    """Return why the guest's first start or migration since then (epoch s) failed; empty if none is known to."""
    site = observer.site
    with suppress(SiteError):
        for task in sorted(site.cluster.recent_tasks(since, site.clock.deadline(READ)), key=lambda task: task.began):
            if task.error and task.id == sid.partition(":")[2] and re.fullmatch(_STARTS_OR_MOVES, task.type):
                return _why(observer, task)
    return ""


def _why(observer: Observer, task: RecentTask) -> str:
    """Return the task's error. That of a migration is only ``migration aborted``, and its log has the cause."""
    site = observer.site
    if "migrat" in task.type:
        with suppress(SiteError):
            log = site.copies.log(task.upid, task.node, site.clock.deadline(READ))
            return next((line for line in log if _TROUBLE.search(line)), task.error)[:QUOTED]
    return task.error[:QUOTED]


def _was_refused(task: RecentTask) -> bool:
    """Return whether the task failed before it could stop or hold up a guest. Then it explains nothing."""
    at_once = bool(task.error) and task.took is not None and task.took <= AT_ONCE
    return at_once and not re.fullmatch(_STARTS_OR_MOVES, task.type)
