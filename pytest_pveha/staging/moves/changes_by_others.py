"""What people have done to a guest since we moved or stopped it. That stays, even if our undo comes days later.

The evidence is the task history of the guest's node, which is much longer than the cluster's list of recent tasks.
"""

from collections.abc import Collection, Iterable

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.cluster.ha_homes import rightful
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.activity_traces import as_task, read_power_offs
from pytest_pveha.observe.state.same_guest import was_replaced
from pytest_pveha.staging.moves.changes import Moved, Stopped
from pytest_pveha.staging.moves.held_settings import Held, is_held
from pytest_pveha.terms.tasks import ASK_TO_MOVE, BACKUP, MIGRATIONS, REMOVALS, STARTS, ChangeKind, task_type


def interrupted_on_purpose(
    site: Site,
    sid: str,
    node: str,
    since: float,
    but: Collection[str] = (),
    *,
    how: ChangeKind = ChangeKind.INTERRUPTED,
) -> bool:
    """Return whether a task, a backup or the guest itself has stopped, paused or moved it on that node since then.

    Args:
        since: epoch seconds.
        but: types of task that don't count.
        how: what a task must do to count. A snapshot explains a short silence, but not that the guest is down.
    """
    if node not in site.nodes or node not in site.cluster.online_nodes():
        return False
    if (row := site.cluster.guests().get(sid)) is None or row.lock == "backup":  # removed, or being backed up
        return True
    tasks = site.cluster.guest_tasks(sid, node, since)
    if any(task.type not in but and not task.error and task_type(task.type).does & how for task in tasks):
        return True
    now = site.clock.now().utc / SECOND
    other_tasks = [as_task(task, now) for task in tasks if task.type != BACKUP]  # a backup leaves no guest stopped
    # a guest that has powered itself off leaves no task
    return bool(read_power_offs(site, site.nodes[node], [sid], since, other_tasks))


def placed_by_others(site: Site, move: Moved, row: GuestRow) -> bool:
    """Return whether somebody has moved the guest on, or has given its number to a new guest. Raises SiteError."""
    if row.node == move.target:
        return was_replaced(site, move.sid, move.since, [move.target])
    # only HA moves a guest by itself, so without HA a person has
    return not row.ha_state or interrupted_on_purpose(site, move.sid, move.target, move.since, how=ChangeKind.DOWN)


def has_failed_back(site: Site, move: Moved, row: GuestRow, held: Iterable[Held]) -> bool:
    """Return whether HA has moved the guest on, because a node's timer switched its failback on again.

    HA may then choose any node that the guest's rule prefers as much as its home. Raises SiteError.
    """
    failback_settings = []
    for setting in held:
        if setting.moves_guests and move.sid in (setting.sid, *setting.members.split()):
            failback_settings.append(setting)
    if all(is_held(site, setting) for setting in failback_settings):  # failback is still off
        return False
    preferred = rightful(site.cluster.ha_rules(), site.nodes.names).get(move.sid, ())
    # a failback leads from a node that the rule doesn't prefer to one that it does
    if move.target in preferred or move.home not in preferred or row.node not in preferred:
        return False
    return _has_moved_by_itself(site, move)


def _has_moved_by_itself(site: Site, move: Moved) -> bool:
    """Return whether the guest's tasks show at most one migration after ours, and no request of a person."""
    migrations = 0
    for node in site.cluster.online_nodes():
        for task in site.cluster.guest_tasks(move.sid, node, move.since):
            if task.type == ASK_TO_MOVE or task.type in REMOVALS:  # only people cause these tasks
                return False
            if task.type in MIGRATIONS and not task.error:
                migrations += 1
    return migrations <= 2  # our move, and the failback


def stopped_by_others(observer: Observer, stop: Stopped, row: GuestRow) -> bool:
    """Return whether the guest isn't ours to start any more. Raises SiteError.

    That is so if somebody has replaced it, has made it a template, has moved it while it was shut down, or has started
    it and then stopped it again.
    """
    site = observer.site
    if row.template or was_replaced(site, stop.sid, stop.since, {stop.node, row.node}):
        return True
    if site.cluster.guest_status(row.sid, row.node) != "stopped":
        return False
    if stop.stays and row.node != stop.node:
        return True
    if stop.sid in observer.requested:  # we have asked HA to stop it, as the way out of the state `error`
        return False
    return _was_started_and_stopped(site, row, stop.since)


def _was_started_and_stopped(site: Site, row: GuestRow, since: float) -> bool:
    """Return whether a task has started the guest since then, and another has stopped it after its last start."""
    tasks = [task for task in site.cluster.guest_tasks(row.sid, row.node, since) if not task.error]
    last_start = max((task.began for task in tasks if task.type in STARTS), default=None)
    stops = [task.began for task in tasks if ChangeKind.STOPPED in task_type(task.type).does]
    return last_start is not None and any(began > last_start for began in stops)
