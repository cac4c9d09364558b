"""Undo a run's changes, each whatever becomes of the others. Idempotent.

Running production comes first, its place second, and test guests last. What can't be undone stays open.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import groupby

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, HealFailed, NotMet, SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.nodes import start_all, system
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.kinds import ChangeLine
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, keep_trying, wait_until
from pytest_pveha.observe.failover.memory import free_memory
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.moves import maintenance, rebalancing
from pytest_pveha.staging.moves.changes import Change, Created, Maintained, Moved, Silent, Stopped, Unproven
from pytest_pveha.staging.moves.changes_by_others import (
    has_failed_back,
    interrupted_on_purpose,
    placed_by_others,
    stopped_by_others,
)
from pytest_pveha.staging.moves.failback import barred_from_home, keep_ha_away
from pytest_pveha.staging.moves.first_arp import before_start, hear_restarted
from pytest_pveha.staging.moves.guarded_moves import GuardedMoves, MoveTrouble
from pytest_pveha.staging.moves.held_settings import Held, is_held, release
from pytest_pveha.staging.moves.liveness import learn
from pytest_pveha.staging.moves.mover import SHOWS, Goal, Mover
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.way_home import WayHome
from pytest_pveha.staging.provision.removal import remove
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.startup import start_delay, start_order
from pytest_pveha.terms.tasks import MIGRATIONS, ChangeKind

RETRY = 60.0
"""Seconds for which a step is repeated if the site doesn't respond."""


def restore_production(
    guarded_moves: GuardedMoves,
    within: float,
    *,
    accept: bool = False,
    barred: str = "",
    ask_moved: Callable[[], object] = lambda: None,
    try_home: Callable[[str], str] = lambda home: "",
) -> None:
    """Start the guests that are down, move all home, and restore the settings. What fails stays an open change.

    Stopped guests are started again after each step that may have found more of them, or brought their node back.

    Args:
        within: seconds to wait for a node that is offline.
        accept: leave the guests where they are, and close their changes as accepted.
        barred: why no guest may move, such as a fault that isn't healed.
        ask_moved: records what the guests have suffered while they were away.
        try_home: tries a node that is in service just before its guests return, and returns why they must not.
    """
    changes = guarded_moves.changes
    with changes.undoing():
        _await_requests(changes)
        start_stopped(changes)
        if _await_nodes(changes, within):
            start_stopped(changes)
        with _trying(changes, []):
            ask_moved()
        maybe_moved_by_others = _leave_to_others(changes)
        start_stopped(changes)
        why_none_may_move = barred or "we can't tell whether the guests that we have started respond"
        with _trying(changes, []):
            why_none_may_move = guarded_moves.confirm_starts().danger or barred
        with _trying(changes, []):  # before a move takes a VM away from the program that listens for it
            hear_restarted(changes.observer)
        barred_by_version = _hold_for_older_homes(changes)
        _end_maintenance(changes, accept=accept)
        left_away = changes.of(Moved) if accept else []
        if accept:
            protecting = [setting for setting in changes.of(Held) if setting.protects]
            _accept(changes, [*changes.of(Moved), *changes.of(Silent), *changes.of(Unproven), *protecting])
        for home in sorted({move.home for move in changes.of(Moved)}):
            with _trying(changes, changes.of(Moved)), _protecting_after_error(changes, home):
                _move_home(guarded_moves, home, why_none_may_move, maybe_moved_by_others | barred_by_version, try_home)
        start_stopped(changes)
        _give_room_back(guarded_moves, {move.target for move in (*left_away, *changes.of(Moved))})
        if accept:
            _accept(changes, changes.of(Stopped))
        _recheck_silent(changes)
        _release_settings(changes, changes.of(Held))
        with _trying(changes, []):
            guarded_moves.restarts.await_boots()


def restore_onboot(changes: OpenChanges, within: float) -> None:
    """Restore ``onboot`` of the stopped guests of nodes that weren't emptied. ``within`` is for an offline node."""
    if settings := [setting for setting in changes.of(Held) if setting.key == "onboot"]:
        with changes.undoing():
            _await_nodes(changes, within)
            _release_settings(changes, settings)


def recover(guarded_moves: GuardedMoves) -> None:
    """Wait for the guests that we have started again, and end the silence of those that respond."""
    with _trying(guarded_moves.changes, []):
        guarded_moves.confirm_starts()
    _recheck_silent(guarded_moves.changes)


def start_stopped(changes: OpenChanges, only: Collection[str] | None = None) -> None:
    """Start the guests that we stopped, or ``only`` some of them. Those that make room wait for production's return."""
    stopped = [guest for guest in changes.of(Stopped) if only is None or guest.sid in only]
    _start_in_order(changes, [guest for guest in stopped if not guest.makes_room])


def _start_in_order(changes: OpenChanges, stopped: Sequence[Stopped]) -> None:
    """Start the guests in their start order, on each node that is online."""
    observer = changes.observer
    delay = 0
    stopped = sorted(stopped, key=lambda guest: start_order(guest.startup))
    for _, group in groupby(stopped, key=lambda guest: start_order(guest.startup)):
        guests = list(group)
        with _trying(changes, guests):
            ours = _still_ours(changes, _on_live_nodes(changes, guests))
            if not ours:
                continue
            _pause(observer, "the start delay has passed", delay)  # that of the previous group
            before_start(observer, [guest.sid for guest in ours])
            mover = Mover(observer, changes.dead_men, {guest.sid: Goal(state="running") for guest in ours})
            mover.reach("the guests that we stopped run again")
            _close_unless_failed(changes, ours, mover.failed)
            delay = max(start_delay(guest.startup) for guest in ours)


def _give_room_back(guarded_moves: GuardedMoves, crowded: Collection[str]) -> None:
    """Start the guests that we shut down to make room. On nodes still ``crowded`` by moves, only those that fit."""
    changes = guarded_moves.changes
    waiting = [guest for guest in changes.of(Stopped) if guest.makes_room]
    if not waiting:
        return
    _start_in_order(changes, [guest for guest in waiting if guest.node not in crowded])
    if on_crowded_nodes := [guest for guest in waiting if guest.node in crowded]:
        with _trying(changes, on_crowded_nodes):
            _start_in_order(changes, _with_room(changes, on_crowded_nodes))
    with _trying(changes, []):
        guarded_moves.confirm_starts()


def _with_room(changes: OpenChanges, guests: Sequence[Stopped]) -> list[Stopped]:
    """Leave out the guests that would overfill their node, and record that as the reason why they stay down."""
    site = changes.observer.site
    fitting = []
    rows = site.cluster.guests()
    free = free_memory(site.memory())
    for guest in sorted(guests, key=lambda guest: start_order(guest.startup)):
        row = rows.get(guest.sid)
        if row is None or row.status == "running":  # somebody else has seen to it
            fitting.append(guest)
        elif row.memory <= free.get(guest.node, 0):
            free[guest.node] = free.get(guest.node, 0) - row.memory
            fitting.append(guest)
        else:
            changes.failed(guest, f"the guests that we moved to {guest.node} still have its memory")
    return fitting


def remove_test_guests(changes: OpenChanges) -> list[str]:
    """Remove the test guests. Return a sentence about each thing under their numbers that we must not delete."""
    created = changes.of(Created)
    with changes.undoing(), _trying(changes, created):
        left = remove(changes.observer, [change.guest for change in created], changes.dead_men.run)
        changes.close(*created)
        return left
    return []


def require_undone(changes: OpenChanges, *, but_test_guests: bool = False, more_advice: str = "") -> None:
    """Raise HealFailed if a change is open. The message lists each with the command that ends it."""
    now = changes.observer.site.clock.now().utc / SECOND
    left = [line for line in changes.lines if not (but_test_guests and line.type == Created.__name__)]
    if left:
        left.sort(key=lambda line: line.down_since is None)  # guests that are down come first
        remedies = " ".join(f"{line.told(now)}. {line.by_hand}." for line in left)
        raise HealFailed(
            f"the cluster is DIRTY: {remedies} Then type `pveha heal`. "
            f"If the guests should stay where they are, type `pveha heal --accept`.{more_advice}"
        )


@contextmanager
def _trying(changes: OpenChanges, affected: Sequence[Change]) -> Iterator[None]:
    """Let no error of the block stop the other undos. Record it on each ``affected`` change that is open."""
    try:
        yield
    except Exception as error:  # the other undos are as urgent, whatever went wrong
        changes.observer.tolerate("we go on with the other undos", error)
        for change in changes:
            if change in affected:
                changes.failed(change, str(error))


def _close_unless_failed(changes: OpenChanges, these: Sequence[Change], failed: dict[str, str]) -> None:
    changes.close(*(change for change in these if change.sid not in failed))
    for change in these:
        if change.sid in failed:
            changes.failed(change, failed[change.sid])


def _accept(changes: OpenChanges, these: Sequence[Change]) -> None:
    for change in these:
        changes.observer.tell("", f"accepted: {change}. {change.by_hand}")
    changes.close(*these, state=ChangeLine.ACCEPTED)


def _pause(observer: Observer, name: str, seconds: float) -> None:
    end = observer.site.clock.deadline(max(seconds, 0.0))
    if not end.expired():
        wait_until(Condition(name, lambda _: yes("") if end.expired() else no("")), 2 * seconds + RETRY, observer)


def _await_requests(changes: OpenChanges) -> None:
    """Wait until our latest request to move or stop a guest must show on the site."""
    latest = max((change.since for change in changes if isinstance(change, Moved | Stopped)), default=0.0)
    age = changes.observer.site.clock.now().utc / SECOND - latest
    _pause(changes.observer, "our last requests show", min(SHOWS, SHOWS - age))


def _await_nodes(changes: OpenChanges, within: float) -> bool:
    """Wait until each node with something to undo responds, or ``within`` ends. Return whether there is such a node."""
    nodes = {move.home for move in changes.of(Moved)}
    nodes.update(change.node for change in changes if isinstance(change, Stopped | Held | Maintained) and change.node)

    def respond(observer: Observer) -> Answer:
        cluster = observer.site.cluster
        if not cluster.is_quorate or not nodes.issubset(cluster.online_nodes()):
            return no("a node is offline")
        for node in nodes:
            cluster.guests_on(node)  # raises if the node doesn't respond
        return yes("it is")

    if nodes:
        with _trying(changes, []):  # each undo says what it lacks
            name = f"{', '.join(sorted(nodes))} is online"
            wait_until(Condition(name, respond), max(within, RETRY), changes.observer, every=5.0)
    return bool(nodes)


def _on_live_nodes(changes: OpenChanges, guests: Sequence[Stopped]) -> list[Stopped]:
    """Leave out the guests whose node is offline, and record that as the reason why they stay down."""
    cluster = changes.observer.site.cluster
    rows = cluster.guests()
    online = cluster.online_nodes()
    lost = [guest for guest in guests if guest.sid in rows and rows[guest.sid].node not in online]
    for guest in lost:
        changes.failed(guest, f"{rows[guest.sid].node} is offline")
    return [guest for guest in guests if guest not in lost]


def _still_ours(changes: OpenChanges, guests: Sequence[Stopped]) -> list[Stopped]:
    """Return the guests that we should start. Close the changes of those that somebody else has stopped or moved."""
    observer = changes.observer
    ours = list(guests)
    for guest in guests:
        with observer.tolerating(f"we start {guest.sid} without having read its tasks", SiteError):
            if not _is_theirs(observer, guest):
                continue
            ours.remove(guest)
            # With its former HA state or `onboot`, HA or the node's next boot would start it.
            settings = [setting for setting in changes.of(Held, guest.sid) if not setting.moves_guests]
            kept = "".join(f", and {setting}" for setting in settings)
            observer.tell("", f"we don't start {guest.sid}, because somebody has stopped, moved or replaced it{kept}")
            changes.close(guest, *changes.of(Silent, guest.sid), *settings, state=ChangeLine.THEIRS)
    return ours


def _is_theirs(observer: Observer, guest: Stopped) -> bool:
    """Return whether a colleague has retired the guest. Raises SiteError.

    A call that fails is repeated only once, because the guest is down meanwhile.
    """

    def ask() -> bool:
        row = observer.site.cluster.guests().get(guest.sid)
        return row is not None and stopped_by_others(observer, guest, row)

    with observer.tolerating(f"we read the tasks of {guest.sid} again", SiteError):
        return ask()
    return ask()


def _leave_to_others(changes: OpenChanges) -> dict[str, str]:
    """Leave the guests that colleagues have moved or stopped as they are. A guest that has crashed is ours to start.

    Returns the guests of which we can't tell that, each with the reason. They must not be moved.
    """
    observer = changes.observer
    unclear = {move.sid: "we can't tell whether somebody has moved it since" for move in changes.of(Moved)}
    for move in changes.of(Moved):
        with _trying(changes, [move]):
            note = partial(_note_what_became_of, changes, move)
            keep_trying(f"we know what has become of {move.sid}", note, RETRY, observer, every=5.0)
            del unclear[move.sid]
    return unclear


def _note_what_became_of(changes: OpenChanges, move: Moved) -> None:
    """Record it if a colleague has moved or stopped the guest since its move, or if it has crashed.

    A change that is closed as ``THEIRS`` is a colleague's, and we don't undo it. A crashed guest gets an open change
    ``Stopped``, so that we start it again.
    """
    site = changes.observer.site
    row = site.cluster.guests().get(move.sid)
    if row is None or row.node == move.home or changes.of(Stopped, move.sid):
        return
    if placed_by_others(site, move, row):
        if not has_failed_back(site, move, row, changes.of(Held)):
            changes.close(move, state=ChangeLine.THEIRS)
    elif row.node == move.target and _is_down(site, row):
        stopped = Stopped(row.sid, row.node, site.clock.now().utc / SECOND)
        # a colleague stopped it
        if interrupted_on_purpose(site, move.sid, move.target, move.since, how=ChangeKind.DOWN):
            changes.close(stopped, state=ChangeLine.THEIRS)  # never opened; this only keeps healing from starting it
        else:
            changes.open(stopped)


def _is_down(site: Site, row: GuestRow) -> bool:
    return row.node not in site.cluster.online_nodes() or site.cluster.guest_status(row.sid, row.node) == "stopped"


def _end_maintenance(changes: OpenChanges, *, accept: bool) -> None:
    """End each node's maintenance. An unproven node stays in it if HA can spare that node, unless we ``accept``."""
    if not accept:
        maintenance.keep_ignored(changes)
    for change in changes.of(Maintained):
        if accept or not maintenance.is_better_kept_out(changes, change.node):
            with _trying(changes, [change]):
                maintenance.leave(changes, change.node)


def _hold_for_older_homes(changes: OpenChanges) -> dict[str, str]:
    """Keep failback off where it would take guests to older software. Return those guests, each with the reason."""
    reasons: dict[str, str] = {}
    for home in sorted({move.home for move in changes.of(Moved)}):
        # all guests of that home stay away if the versions can't be read
        barred = {move.sid: f"we can't tell the versions of {home}" for move in changes.of(Moved) if move.home == home}
        with _trying(changes, []):
            barred = barred_from_home(changes, home)
        if barred:
            keep_ha_away(changes, home, protects=True)
        reasons |= barred
    return reasons


def _move_home(
    guarded_moves: GuardedMoves, home: str, danger: str, staying: Mapping[str, str], try_home: Callable[[str], str]
) -> None:
    """Move the node's guests back, and record why any stays away. Failback stays off if it could then harm them.

    ``danger`` is a reason to move none. ``staying`` has the reasons for single guests.
    """
    changes = guarded_moves.changes
    if Unproven(home) in changes:
        danger = str(Unproven(home))
    trouble = MoveTrouble(unseen=danger)
    moves = _still_away(changes, home)
    free_to_go = [move for move in moves if move.sid not in staying]
    if free_to_go and not danger:
        _require_in_service(changes.observer.site, home)
        unfit = _unfit_at_home(changes.observer, free_to_go, home)
        if unfit:
            keep_ha_away(changes, home, protects=True)
        staying = {**staying, **unfit}
        going = [move for move in free_to_go if move.sid not in unfit]
        if going and (objection := try_home(home)):
            trouble = MoveTrouble(unseen=objection)
        else:
            trouble = _travel_home(guarded_moves, going, home)
        moves = _still_away(changes, home)
    for move in moves:
        changes.failed(move, danger or _why_away(move.sid, trouble, staying))
    must_stay = any(move.sid in staying or trouble.danger for move in moves)
    keep_ha_away(changes, home, protects=must_stay)


def _unfit_at_home(observer: Observer, moves: Sequence[Moved], home: str) -> dict[str, str]:
    """Return the running guests that wouldn't work at home now, and the others of their groups, with the reasons.

    A node that has just booted gets a while to mount its storages and to bring its links up.
    """
    site = observer.site
    reasons = {move.sid: f"we can't tell whether it would work on {home}" for move in moves}

    def all_fit(_: Observer) -> Answer:
        with one_pass(site.clock):
            rows = site.cluster.guests()
            online = site.cluster.online_nodes()
            away = [rows[move.sid] for move in moves if move.sid in rows and rows[move.sid].node in online]
            running = [row for row in away if site.cluster.guests_on(row.node).get(row.sid) != "stopped"]
            way_home = WayHome(site, home)
            reasons.clear()
            reasons.update((row.sid, why) for row in running if (why := way_home.objection(row)))
        return no("; ".join(reasons.values())) if reasons else yes("")

    with suppress(NotMet, CantTell):
        wait_until(Condition(f"{home} has what its guests need", all_fit), 2 * RETRY, observer, every=10.0)
    reason_of_group = {move.group: reasons[move.sid] for move in moves if move.group and move.sid in reasons}
    return {move.sid: reason_of_group[move.group] for move in moves if move.group in reason_of_group} | reasons


def _why_away(sid: str, trouble: MoveTrouble, staying: Mapping[str, str]) -> str:
    """Return why the guest isn't back: its own reason, or else the one that has stopped all guests."""
    if own_reason := trouble.failed.get(sid) or staying.get(sid):
        return own_reason
    if trouble.harm:
        return f"{trouble.harm[0].subject} was harmed on its way there"
    return trouble.unseen or "it wasn't running where we had left it"


@contextmanager
def _protecting_after_error(changes: OpenChanges, home: str) -> Iterator[None]:
    """Keep failback off if an error ends the guests' return. HA would move them there, and nobody would watch."""
    try:
        yield
    except Exception:
        keep_ha_away(changes, home, protects=True)
        raise


def _require_in_service(site: Site, home: str) -> None:
    """Raise SiteError if the node can take no guest."""
    if home not in site.cluster.online_nodes():
        raise SiteError(f"{home} is offline")
    if site.cluster.manager().nodes.get(home) == "maintenance":
        raise SiteError(f"{home} is in maintenance")


def _still_away(changes: OpenChanges, home: str) -> list[Moved]:
    """Wait for migrations that are under way. Return the moves that are still to be undone, and close the others."""
    observer = changes.observer
    cluster = changes.observer.site.cluster
    moves = [move for move in changes.of(Moved) if move.home == home]
    # an empty goal only waits
    mover = Mover(observer, changes.dead_men, dict.fromkeys(_under_way(observer.site, moves), Goal()))
    mover.reach("no guest of ours is on its way")
    rows = cluster.guests()
    away = []
    finished = []
    for move in moves:
        is_elsewhere = move.sid in rows and rows[move.sid].node != home
        if is_elsewhere and (move.sid, home) in observer.closed_by_rule:
            observer.tell("", f"{move.sid} doesn't return to {home}, because its HA rule wants it on another node")
            changes.close(move, state=ChangeLine.THEIRS)
        elif is_elsewhere or move.sid in mover.failed:
            away.append(move)
        else:
            finished.append(move)
    changes.close(*finished)
    return away


def _under_way(site: Site, moves: Sequence[Moved]) -> list[str]:
    """Return those of the guests that HA or a task is migrating now."""
    services = site.cluster.manager().services
    moved_by_ha = {sid for sid, service in services.items() if service.state in ("migrate", "relocate")}
    migrating_vmids = {task.id for task in site.cluster.running_tasks() if task.type in MIGRATIONS}
    return [move.sid for move in moves if move.sid in moved_by_ha or GuestId.of(move.sid).number in migrating_vmids]


def _travel_home(guarded_moves: GuardedMoves, moves: Sequence[Moved], home: str) -> MoveTrouble:
    """Move the stopped guests home, then let a test guest try the routes, then move the running ones."""
    changes = guarded_moves.changes
    cluster = guarded_moves.changes.observer.site.cluster
    rows = cluster.guests()
    online = cluster.online_nodes()
    goals_of_stopped = {}
    moves_of_running = []
    for move in moves:
        if move.sid not in rows or rows[move.sid].node not in online:
            continue
        if cluster.guest_status(move.sid, rows[move.sid].node) == "stopped":
            goals_of_stopped[move.sid] = Goal(home)
        else:
            moves_of_running.append(move)
    mover = Mover(changes.observer, changes.dead_men, goals_of_stopped)
    mover.reach(f"the stopped guests are back on {home}")
    if goals_of_stopped:
        start_stopped(changes)
    trouble = _try_routes_home(guarded_moves, home, [rows[move.sid].node for move in moves_of_running])
    if not trouble.danger:
        planned = [guarded_moves.prepare(rows[move.sid], home, move.group) for move in moves_of_running]
        trouble = guarded_moves.move_all(planned, leaving=False)
    trouble.failed |= mover.failed
    return trouble


def _try_routes_home(guarded_moves: GuardedMoves, home: str, nodes: Sequence[str]) -> MoveTrouble:
    """Let a test guest try the routes, with one retry after an error. Return only harm and what we couldn't see."""
    earlier_harms = len(guarded_moves.harm)
    unseen = ""
    for _ in range(2):
        try:
            unseen = guarded_moves.try_routes(home, nodes).unseen
            break
        except SiteError as error:
            guarded_moves.changes.observer.tolerate(f"the test guest didn't finish its way to {home}", error)
            unseen = f"no test guest could try the way there: {error}"
        if guarded_moves.harm[earlier_harms:]:
            break
    return MoveTrouble(guarded_moves.harm[earlier_harms:], unseen)


def _recheck_silent(changes: OpenChanges) -> None:
    """Close the change ``Silent`` of each guest that responds again, is gone, or was stopped by somebody else."""
    observer = changes.observer
    site = changes.observer.site
    for guest in changes.of(Silent):
        with _trying(changes, [guest]):
            if (row := site.cluster.guests().get(guest.sid)) is None:
                changes.close(guest)
                continue
            if learn(observer, guest.sid, row.node).show_life(by_network=guest.by_network):
                changes.close(guest)
            elif not changes.of(Stopped, guest.sid) and _is_retired(site, row, guest.since):
                changes.close(guest, state=ChangeLine.THEIRS)
            elif row.node != guest.node:  # the advice for the operator names its node
                changes.open(replace(guest, node=row.node))


def _is_retired(site: Site, row: GuestRow, since: float) -> bool:
    return _is_down(site, row) and interrupted_on_purpose(
        site, row.sid, row.node, since, but=MIGRATIONS, how=ChangeKind.DOWN
    )


def _await_start_all(observer: Observer, name: str) -> None:
    """Wait until a booting node has chosen the guests that it starts. It joins the cluster before that."""
    node = observer.site.nodes[name]

    def has_chosen(_: Observer) -> Answer:
        is_early = system.state(node) == system.STARTING and start_all.state(node) != "ended"
        return no("it is still booting") if is_early else yes("")

    if name in observer.site.cluster.online_nodes():  # otherwise the undo fails, and says why
        with suppress(NotMet, CantTell):
            condition = Condition(f"{name} has started its guests", has_chosen)
            wait_until(condition, start_all.MOST_DELAY + RETRY, observer, every=5.0)


def _release_settings(changes: OpenChanges, settings: Sequence[Held]) -> None:
    """Restore these settings, the newest first, apart from those that still protect guests."""
    observer = changes.observer
    nodes_with_onboot_off = {setting.node for setting in settings if setting.key == "onboot"}
    for node in sorted(nodes_with_onboot_off):
        with _trying(changes, []):
            _await_start_all(observer, node)
    released = []
    for setting in reversed(settings):
        with _trying(changes, [setting]):
            is_needed = setting.protects and any(isinstance(change, Moved | Unproven) for change in changes)
            if is_needed and is_held(observer.site, setting):
                changes.failed(setting, f"otherwise HA would move guests to {setting.node}")
                continue
            # rebalancing stays off while the nodes' versions differ, which is no failure of the undo
            if setting.until_alike and is_held(observer.site, setting) and rebalancing.versions_differ(observer):
                observer.tell("", rebalancing.STAYS_OFF)
                changes.close(setting, state=ChangeLine.ACCEPTED)
                continue
            restore = partial(release, observer.site, setting)
            keep_trying(f"{setting.key} is restored", restore, RETRY, observer, every=5.0)
            released.append(setting)
    changes.close(*released)
