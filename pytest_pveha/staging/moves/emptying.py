"""Empty a node. What is easiest to undo comes first: settings, a test guest's trial, moves, restarts, shutdowns.

Only the guests that make room on a target are shut down before the moves.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import groupby

from pytest_pveha.base.clock import SECOND, heed_interrupt
from pytest_pveha.base.errors import PreflightRefused, printable
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.observe.failover.mobility import untried_bridge
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts import avoided_bridges
from pytest_pveha.staging.moves.changes import Stopped
from pytest_pveha.staging.moves.failback import with_versions
from pytest_pveha.staging.moves.first_arp import before_shutdown, shows_its_boot
from pytest_pveha.staging.moves.guarded_moves import GuardedMoves, MoveTrouble
from pytest_pveha.staging.moves.held_settings import hold, onboot_of_stopped, to_hold
from pytest_pveha.staging.moves.mover import SHOWS, Goal, Mover
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.planned_moves import PlannedMove
from pytest_pveha.staging.moves.vm_restart import restart
from pytest_pveha.terms.finding import carrying, some
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.refusals import NOT_EMPTIED, NOT_SHUT_DOWN, RUN_ENDED, refusal
from pytest_pveha.terms.startup import start_order
from pytest_pveha.terms.tasks import ASK_TO_MOVE, starts_or_moves


def hold_settings(changes: OpenChanges, evacuation: Evacuation) -> None:
    """Change the settings that would bring guests back to the node, or take stopped ones away."""
    site = changes.observer.site
    settings = list(to_hold(site, evacuation))
    if any(setting.moves_guests for setting in settings):
        settings = with_versions(changes.observer, settings, evacuation.node, evacuation.moves.values())
    changes.open(*settings)
    heed_interrupt(site.clock)
    for setting in settings:
        hold(site, setting)


def keep_stopped_guests_off(changes: OpenChanges, nodes: Collection[str]) -> bool:
    """Switch ``onboot`` off for the stopped guests of nodes that may boot. Return whether there were any."""
    site = changes.observer.site
    settings = onboot_of_stopped(site, nodes)
    changes.open(*settings)
    heed_interrupt(site.clock)
    for setting in settings:
        hold(site, setting)
    return bool(settings)


def depart(guarded_moves: GuardedMoves, evacuation: Evacuation, may_go: Callable[[], None]) -> None:
    """Move the node's guests away, and shut down those that can't move. ``may_go`` raises if the run is to end.

    Raises:
        PreflightRefused: a guest couldn't leave or was harmed. What was done so far is among the open changes.
    """
    node = evacuation.node
    observer = guarded_moves.changes.observer

    def require(trouble: MoveTrouble) -> None:
        if trouble.not_shut_down and not trouble.danger:
            raise _not_shut_down(evacuation, trouble.not_shut_down)
        if why := str(trouble):
            raise refusal(RUN_ENDED if trouble.harm else NOT_EMPTIED, f"{node} couldn't be emptied", details=why)

    require(guarded_moves.try_routes(node, evacuation.moves.values(), may_go))
    # these guests of the target nodes are shut down to free memory
    if evacuation.elsewhere:
        require(_make_room(guarded_moves, evacuation, may_go))
    moves = _prepare_running(guarded_moves, evacuation, dict(evacuation.moves))
    require(_unseen_on_avoided_bridges(observer, moves))
    restarts = []
    for move in moves:  # a restart proves nothing unless we see the VM boot
        if move.sid in evacuation.restarts and shows_its_boot(observer, move.sid, node, move.liveness):
            restarts.append(move)
    require(guarded_moves.move_all([move for move in moves if move not in restarts], leaving=True, may_go=may_go))
    guarded_moves.restarts.await_boots()
    for move in sorted(restarts, key=_start_position):
        require(restart(guarded_moves, move, may_go))
    staying = _prepare_running(guarded_moves, evacuation, dict.fromkeys(evacuation.staying, node))
    require(_shut_down_in_order(guarded_moves, staying, may_go))


def _unseen_on_avoided_bridges(observer: Observer, moves: Sequence[PlannedMove]) -> MoveTrouble:
    """Return the guests that the plan lets move because of a probe, which doesn't respond now."""
    site = observer.site
    reasons = {}
    for move in moves:
        if move.liveness.by_network or not avoided_bridges.named(site):
            continue
        if bridges := avoided_bridges.used_by(site, site.cluster.hardware(move.sid, move.source)):
            why = untried_bridge(bridges[0])
            reasons[move.sid] = f"{move.sid} stays on {move.source}, because no probe responds, {why}"
    return MoveTrouble(failed=reasons)


def _not_shut_down(evacuation: Evacuation, errors: Mapping[str, str]) -> PreflightRefused:
    """Return the refusal for these guests. Later runs read its finding, so that they don't try the same in vain."""
    sids = sorted(errors)
    if sids[0] in evacuation.restarts:  # VMs restart one at a time
        way_round = f"Remove {sids[0]} from consent.restart_once, so that it migrates live"
    else:
        way_round = f"Shut {', '.join(sids)} down yourself before the next run, and switch onboot off"
    why = NOT_SHUT_DOWN(evacuation.node, printable(some(list(errors.values()))), guests=sids, way_round=way_round)
    return carrying(PreflightRefused(why.text), why)


def _make_room(guarded_moves: GuardedMoves, evacuation: Evacuation, may_go: Callable[[], None]) -> MoveTrouble:
    """Shut down the guests whose memory the targets need, and wait until the cluster's figures show that."""
    observer = guarded_moves.changes.observer
    rows = observer.site.cluster.guests()
    guests = []
    for sid, node in evacuation.elsewhere.items():
        if sid in rows and observer.site.cluster.guests_on(node).get(sid) == "running":
            guests.append(guarded_moves.prepare(rows[sid], node))
    trouble = _shut_down_in_order(guarded_moves, guests, may_go, makes_room=True)
    if not str(trouble):
        observer.pause(SHOWS)
    return trouble


def _shut_down_in_order(
    guarded_moves: GuardedMoves, guests: Sequence[PlannedMove], may_go: Callable[[], None], *, makes_room: bool = False
) -> MoveTrouble:
    """Shut the guests down in the reverse of their start order, until one fails."""
    for _, group in groupby(sorted(guests, key=_start_position, reverse=True), key=_start_position):
        may_go()
        trouble = _shut_down(guarded_moves, list(group), makes_room=makes_room)
        if trouble.failed:
            return trouble
    return MoveTrouble()


def _prepare_running(guarded_moves: GuardedMoves, evacuation: Evacuation, targets: dict[str, str]) -> list[PlannedMove]:
    """Plan the move to its target for each of these guests that still runs on the node."""
    cluster = guarded_moves.changes.observer.site.cluster
    rows = cluster.guests()
    states = cluster.guests_on(evacuation.node)
    # guests that must move together form a group, named after its first member
    group_of_guest = {}
    for group in evacuation.together:
        for sid in group:
            group_of_guest[sid] = group[0]
    moves = []
    for sid, target in targets.items():
        if sid in rows and states.get(sid) == "running":
            moves.append(guarded_moves.prepare(rows[sid], target, group_of_guest.get(sid, "")))
    return moves


def who_brought(observer: Observer, sids: Iterable[str]) -> str:
    """Say who last asked to move or start each of these guests, as far as the cluster's tasks tell."""
    tasks = sorted(observer.site.cluster.recent_tasks(observer.opened), key=lambda task: task.began)
    requests = [task for task in tasks if task.type == ASK_TO_MOVE or starts_or_moves(task.type)]
    sentences = []
    for sid in sorted(sids):
        users = [task.user for task in requests if task.id == GuestId.of(sid).number]
        sentences.append(f"{_likely_requester(users)} moved or started {sid}")
    return "; ".join(sentences)


def _likely_requester(users: Sequence[str]) -> str:
    """Return who asked last. HA and a migration's target act as root, so prefer another user among the last three."""
    for user in reversed(users[-3:]):
        if user != "root@pam":
            return user
    return users[-1] if users else "somebody"


def _start_position(move: PlannedMove) -> float:
    return start_order(move.startup)


def _shut_down(guarded_moves: GuardedMoves, guests: Sequence[PlannedMove], *, makes_room: bool) -> MoveTrouble:
    """Record the undo, then shut these guests down together and wait. The result names those that didn't stop."""
    changes = guarded_moves.changes
    if refused := guarded_moves.restarts.before_stop({guest.sid: guest.source for guest in guests}):
        return MoveTrouble(failed=refused)
    for guest in guests:
        before_shutdown(changes.observer, guest.sid, guest.source, guest.liveness)
    heed_interrupt(changes.observer.site.clock)
    now = changes.observer.site.clock.now().utc / SECOND
    changes.open(
        *(Stopped(move.sid, move.source, now, move.startup, stays=True, makes_room=makes_room) for move in guests)
    )
    for move in guests:
        guarded_moves.moved.forget(move.sid)
    guarded_moves.shut_down |= {move.sid: move for move in guests}
    mover = Mover(changes.observer, changes.dead_men, {move.sid: Goal(state="stopped") for move in guests})
    mover.reach("the guests that can't move are shut down")
    return MoveTrouble(failed=mover.failed, not_shut_down=mover.not_shut_down)
