"""Guests without HA that were stopped, and that run now: either a person or their node's boot has started them."""

from collections.abc import Collection
from contextlib import suppress
from functools import partial
from itertools import takewhile

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster.cluster import RecentTask
from pytest_pveha.handles.nodes import start_all
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.second_try import with_second_try
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.tasks import BACKUP, ChangeKind, task_type
from pytest_pveha.terms.who_changed import SLACK


def without_ha(found: Snapshot) -> dict[str, Placement]:
    """Return the running and the stopped guests that HA doesn't manage."""
    return {
        sid: Placement.of(was)
        for sid, was in found.guests.items()
        if Placement.of(found.services.get(sid, "ignored")).state == "ignored"
        and Placement.of(was).state in ("running", "stopped")
    }


def shutdowns_after_boot(observer: Observer, found: Snapshot, sid: str, node: str) -> list[RecentTask] | None:
    """Return the guest's failed and running shutdowns since its node's boot started it (onboot).

    Return None unless only that boot has started it since somebody last stopped it on purpose.

    Raises:
        SiteError: the node's tasks or journal can't be read.
    """
    tasks, begun_by_node = _since_it_was_stopped(observer, found, sid, node)
    starts = list(filter(_is_start, tasks))
    if not starts or any(task.upid not in begun_by_node for task in starts):
        return None
    return [task for task in tasks if _is_shutdown(task, begun_by_node) and task.began >= starts[0].began]


def started_by_people(observer: Observer, found: Snapshot, now: Snapshot) -> list[str]:
    """Return the guests that were found stopped, and run because a person has started them.

    That needs a task, because a stopped VM also counts as running during its backup.
    """
    stopped = {sid for sid, was in without_ha(found).items() if was.state == "stopped"}
    sids = []
    for sid, (state, node) in without_ha(now).items():
        if sid not in stopped or state != "running" or node not in observer.site.nodes.names:
            continue
        ask = partial(_has_a_persons_start, observer, found, sid, node)
        if with_second_try(ask, observer.tolerate, f"healing may not know that somebody has started {sid}"):
            sids.append(sid)
    return sids


def _has_a_persons_start(observer: Observer, found: Snapshot, sid: str, node: str) -> bool:
    tasks, of_the_node = _since_it_was_stopped(observer, found, sid, node)
    return any(_is_start(task) and not task.error and task.upid not in of_the_node for task in tasks)


def _since_it_was_stopped(
    observer: Observer, found: Snapshot, sid: str, node: str
) -> tuple[list[RecentTask], Collection[str]]:
    """Return the guest's tasks since somebody last stopped it, newest first; and the UPIDs of the node's own tasks.

    The node begins those by itself, such as the starts at its boot, so they show no person's decision.
    """
    _, seen_stopped = observer.placed_by_people.get(sid, ("", 0.0))
    site = observer.site
    since = (max(found.configured_at, seen_stopped) or observer.opened) - SLACK / SECOND
    begun_by_node = start_all.tasks_since(site.nodes[node], since)

    def is_no_completed_stop(task: RecentTask) -> bool:
        return not _is_shutdown(task, begun_by_node) or task.took is None or bool(task.error)

    return list(takewhile(is_no_completed_stop, site.cluster.guest_tasks(sid, node, since))), begun_by_node


def _is_start(task: RecentTask) -> bool:
    return ChangeKind.STARTED in task_type(task.type).does and task.type != BACKUP


def _is_shutdown(task: RecentTask, of_the_node: Collection[str]) -> bool:
    return ChangeKind.STOPPED in task_type(task.type).does and task.upid not in of_the_node


def still_runs(sid: str) -> str:
    """Describe a guest that we can't stop again, because we kill none."""
    return f"guest {sid} still runs, because it started with its node (onboot) and didn't shut down when asked"


def left_running(observer: Observer, found: Snapshot, now: Snapshot) -> list[str]:
    """Return the guests that were found stopped, and are known to run because their node booted."""
    sids = []
    for sid, (state, node) in without_ha(found).items():
        if state == "stopped" and now.guests.get(sid) == str(Placement("running", node)):
            with suppress(SiteError):
                if shutdowns_after_boot(observer, found, sid, node) is not None:
                    sids.append(sid)
    return sids
