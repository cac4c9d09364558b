"""Move guests with a fault's safeguards: a test guest goes first, all are watched, and the first harm ends it."""

import math
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_pveha.base.clock import SECOND, heed_interrupt
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.logbook.kinds import AuditLine, Note, Seen
from pytest_pveha.observe.copies import BOOTS
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.observe.site_facts import migration_versions
from pytest_pveha.staging.moves import planned_moves
from pytest_pveha.staging.moves.changes import Created, Moved, Silent, Stopped
from pytest_pveha.staging.moves.held_settings import Held, hold, out_of_ha, release
from pytest_pveha.staging.moves.later_watch import LateHarm, LaterWatch
from pytest_pveha.staging.moves.move_watch import SILENCE, MoveWatch
from pytest_pveha.staging.moves.mover import SHOWS, Goal, Mover
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.planned_moves import PlannedMove
from pytest_pveha.staging.moves.restarts import Restarts
from pytest_pveha.staging.moves.ring_watch import RingWatch, await_calm
from pytest_pveha.terms.finding import Finding, in_words
from pytest_pveha.terms.identity import one_way
from pytest_pveha.terms.move_harm import AUDIT, CRASHED, UNSEEN

FIRST_SETTLES = 20.0
SETTLES = 10.0
"""Seconds for which the first production guest of a route must work on its new node, and any other guest."""

_Ends = dict[str, migration_versions.Software]
"""The two nodes of a route → their software."""


@dataclass(slots=True)
class MoveTrouble:
    """What went wrong while some guests moved."""

    harm: list[Finding] = field(default_factory=list)
    unseen: str = ""
    """Why we can't tell whether a guest works."""
    failed: dict[str, str] = field(default_factory=dict)
    """Guest that didn't arrive → why."""
    not_shut_down: dict[str, str] = field(default_factory=dict)
    """Failed guest that kept running although we asked it to shut down → its task's error."""

    @property
    def danger(self) -> str:
        """Why no other guest may follow; empty if they may."""
        return self.harm[0].text if self.harm else self.unseen

    @property
    def has_occurred(self) -> bool:
        return bool(str(self))

    def __str__(self) -> str:
        return self.danger or "; ".join(dict.fromkeys(self.failed.values()))


@dataclass(slots=True)
class _Journey:
    """The guests that are moved or watched together."""

    mover: Mover
    watches: dict[str, MoveWatch]
    trouble: MoveTrouble
    settle_later: bool
    others_wait: bool
    retreating: dict[str, MoveWatch] = field(default_factory=dict)
    """The watch of the way back, for each guest that we have turned round."""

    @property
    def current_watches(self) -> dict[str, MoveWatch]:
        return self.watches | self.retreating

    def may_settle_later(self, watch: MoveWatch) -> bool:
        """Return whether the journey may end although the guest hasn't responded for long enough yet."""
        return self.settle_later and self.goes_well(watch)

    def goes_well(self, watch: MoveWatch) -> bool:
        return watch.is_settling and not self.trouble.harm

    def is_worth_waiting(self) -> bool:
        return any(watch.gets_more_time for watch in self.current_watches.values())


class GuardedMoves:
    """The guarded moves of one run.

    Args:
        rtos: the seconds in which each guest of the inventory must be back.
    """

    def __init__(self, changes: OpenChanges, rtos: Mapping[str, float]) -> None:
        self.changes = changes
        self._rtos = rtos
        self._observer = changes.observer
        self._site = changes.observer.site
        self.harm: list[Finding] = []
        """All that guests have suffered in this run."""
        self.shaken: list[Finding] = []
        """How migrations have disturbed corosync. No guest leaves its node after that, and they return one by one."""
        self.shut_down: dict[str, PlannedMove] = {}
        """How each guest responded before we shut it down."""
        self.taken_over: set[str] = set()
        """The guests that somebody else has stopped, moved or removed while we moved them."""
        self.moved = LaterWatch(self._observer)
        """Goes on watching the guests that have worked since their move."""
        self.restarts = Restarts(self._observer)
        """Follows the boots of the guests that we have stopped."""
        self.last_arrival = 0.0
        """When the latest guest first responded after its move or start (epoch seconds)."""
        self.passed_routes: dict[frozenset[str], _Ends] = {}
        """Two nodes between which a test guest has migrated in both directions → their software at that time."""

    def prepare(self, row: GuestRow, target: str, group: str = "") -> PlannedMove:
        """Plan how a running guest moves to the target. Raises SiteError if the site doesn't respond."""
        self._observer.keep_lease()
        return planned_moves.prepare(self._observer, row, target, self._rtos.get(row.sid, math.inf), group)

    def try_routes(self, node: str, others: Iterable[str], may_go: Callable[[], None] = lambda: None) -> MoveTrouble:
        """Migrate a test guest from the node to each of the others and back, and stop at the first trouble.

        A route that has passed is left out until an end has other software, or ``forget_routes`` names it.

        HA ignores the guest meanwhile. Raises SiteError.
        """
        tours: dict[str, dict[str, _Ends]] = {}
        for other, ends in self._two_way_routes(node, set(others)).items():
            if self.passed_routes.get(frozenset(ends)) == ends:
                continue
            if sid := self._test_guest_for(node, other):
                tours.setdefault(sid, {})[other] = ends
            else:
                self._note(f"no test guest can try the route between {node} and {other}")
        trouble = MoveTrouble()
        for sid, tour in tours.items():
            held = out_of_ha(sid)
            self.changes.open(held)
            if self._take_out_of_ha(held, node):
                self._make_tour(sid, node, tour, trouble, may_go)
            else:
                self._note(f"{sid} can't try the routes of {node}, because HA hasn't started it again yet")
            release(self._site, held)
            self.changes.close(held)
        return trouble

    def forget_routes(self, nodes: Iterable[str]) -> None:
        """Have the routes from and to these nodes tried again."""
        for node in nodes:
            self.passed_routes = {route: ends for route, ends in self.passed_routes.items() if node not in route}

    def _make_tour(
        self, sid: str, home: str, tour: Mapping[str, _Ends], trouble: MoveTrouble, may_go: Callable[[], None]
    ) -> None:
        """Migrate the test guest to each node of the tour and home again, and note the routes that have passed."""
        ring = RingWatch(self._observer)
        for other, ends in tour.items():
            good_legs = 0
            for target in (other, home):
                may_go()
                row = self._site.cluster.guests().get(sid)
                if row is None or row.node == target or trouble.has_occurred:
                    continue
                watch = self._start_watch(self.prepare(row, target), SETTLES)
                self._move_and_watch([watch], [], trouble)
                self._read_journals(ring)
                if watch.works and {row.node, target} == ends.keys():
                    good_legs += 1
            if good_legs == 2 and not trouble.has_occurred:
                self.passed_routes[frozenset(ends)] = ends

    def move_all(
        self, planned: Sequence[PlannedMove], *, leaving: bool, may_go: Callable[[], None] = lambda: None
    ) -> MoveTrouble:
        """Move production guests in batches, and record that. A harmed guest goes back, and no other follows it.

        Args:
            leaving: whether they leave their home. A failed migration, or a target that has filled up, then stops all.
            may_go: raises if no further guest may move.
        """
        waiting = list(planned)
        watches: list[MoveWatch] = []
        trouble = MoveTrouble()
        nodes = {move.source for move in planned} | {move.target for move in planned}
        at_once = planned_moves.at_once(self._site, nodes, self._observer.tolerate)
        ring = RingWatch(self._observer)
        while waiting and not trouble.danger and not (leaving and trouble.failed):
            may_go()
            if self.shaken:
                at_once = 1
                trouble.unseen = await_calm(self._observer)
                if trouble.unseen:
                    break
            arrived = [watch.move for watch in watches if watch.responds and watch.is_on_target]
            batch = planned_moves.next_batch(waiting, arrived, at_once)
            waiting = [move for move in waiting if move not in batch]
            if refused := self.restarts.before_stop({move.sid: move.source for move in batch if move.restarts}):
                trouble.failed |= refused
                batch = [] if leaving else _without_groups_of(refused, batch)
            if not batch:
                continue
            batch = self._fit_to_move(batch, trouble, leaving=leaving)
            if not batch:
                continue
            heed_interrupt(self._site.clock)  # the checks above may have taken long
            self._record_undos(batch, leaving=leaving)
            is_first = planned_moves.is_first(batch[0], arrived)
            batch_watches = [self._start_watch(move, FIRST_SETTLES if is_first else SETTLES) for move in batch]
            # one at a time is slow, so on a tried route the next guest leaves while this one still settles
            others_wait = bool(waiting) and not is_first
            self._move_and_watch(
                batch_watches, watches, trouble, others_wait=others_wait, settle_later=others_wait and at_once == 1
            )
            watches += batch_watches
            if waiting:
                self._read_journals(ring)
        self._await_settling(watches, trouble)
        if watches:
            self._read_journals(ring)
        return trouble

    def _read_journals(self, ring: RingWatch) -> None:
        """Record what corosync has complained of, once for each node."""
        known = {finding.subject for finding in self.shaken}
        if new := [finding for finding in ring.findings() if finding.subject not in known]:
            self.shaken += new
            AuditLine(AUDIT, "no", in_words(new), new).write_to(self._observer.write)
            self._observer.tell("", in_words(new))

    def _fit_to_move(self, batch: Sequence[PlannedMove], trouble: MoveTrouble, *, leaving: bool) -> list[PlannedMove]:
        """Return the guests of the batch that may move now, and record in ``trouble`` why others must stay.

        If they are leaving their home, one silent guest or one full target keeps the whole batch there.
        """
        longest_boot = max(self._boot_limit(move.sid) for move in batch)
        silent = planned_moves.still_silent(self._observer, batch, longest_boot)
        trouble.failed |= silent
        if silent and leaving:
            return []
        fit = [move for move in batch if move.sid not in silent and self._is_as_planned(move)]
        if fit and leaving and (lacking := planned_moves.without_room(self._site, fit)):
            trouble.failed |= lacking
            return []
        return fit

    def _await_settling(self, watches: Sequence[MoveWatch], trouble: MoveTrouble) -> None:
        """Unless a guest was harmed, watch those that respond until each has done so for long enough."""
        if not trouble.harm and any(watch.is_settling for watch in watches):
            self._move_and_watch([], [watch for watch in watches if watch.responds], trouble)

    def confirm_starts(self) -> MoveTrouble:
        """Wait until the guests that we shut down and started again respond as before. Return any trouble."""
        ours = [sid for sid in self.shut_down if sid not in self._observer.left_to_others]
        # a guest has been started again if its change ``Stopped`` is no longer open
        started = [sid for sid in ours if not self.changes.of(Stopped, sid)]
        watches = [self._start_watch(self.shut_down[sid], 0.0) for sid in started]  # one response is enough
        trouble = MoveTrouble()
        if watches:
            self._move_and_watch([], watches, trouble)
        for sid in started:  # after an error they must be asked again
            del self.shut_down[sid]
        return trouble

    def record_late(self, harm: LateHarm) -> None:
        """Record harm that showed after a guest's move, and open the change that must undo its crash or silence."""
        self._record(harm.finding)
        move = replace(harm.move, source=harm.node, target=harm.node)  # equal nodes mean a start in place
        with self.changes.undoing():
            if harm.finding.code == CRASHED.name:
                self.changes.open(Stopped(move.sid, harm.node, harm.since, move.startup))
                row = self._site.cluster.guests().get(move.sid)
                # so that ``confirm_starts`` checks it once it is started again
                self.shut_down[move.sid] = replace(move, source=row.node, target=row.node) if row else move
            else:
                self.changes.open(Silent(move.sid, harm.node, harm.since, move.liveness.by_network))
                self._record_silence(harm)

    def _record_silence(self, harm: LateHarm) -> None:
        """Write between which moments the guest fell silent, so that the verdict lists its downtime."""
        now = self._site.clock.now()
        low, high = (round(moment * SECOND) - now.utc + now.mono for moment in (harm.since, harm.missed))
        Seen(f"responds/{harm.move.sid}", "yes", "no", low, high, "move").write_to(self._observer.write)

    def _take_out_of_ha(self, held: Held, home: str) -> bool:
        """Take the test guest out of HA, wait until any move that HA had begun is over, and return whether it runs.

        HA drops the guest in the CRM's next round, but its node's LRM may carry out an earlier order one round later.
        The guest doesn't run if HA was still recovering it.
        """
        service = self._site.cluster.manager().services.get(held.sid)
        hold(self._site, held)
        if service is None or (service.state, service.node) == ("started", home):
            return True
        orders_shown = self._site.clock.deadline(SHOWS)
        mover = Mover(self._observer, self.changes.dead_men, {})

        def undecided() -> list[str]:
            if orders_shown.expired():
                return []
            mover.goals[held.sid] = Goal()  # an empty goal only waits until no task works on the guest
            return [f"HA may still move {held.sid}"]

        mover.reach(f"{held.sid} is at rest", watch=undecided)
        row = self._site.cluster.guests().get(held.sid)
        return row is not None and self._site.cluster.guest_status(held.sid, row.node) == "running"

    def _two_way_routes(self, node: str, others: set[str]) -> dict[str, _Ends]:
        """Return those of ``others`` whose software lets a guest migrate there and back, each with both ends."""
        if not others:
            return {}
        software = migration_versions.read_patiently(self._observer, node, *others)
        at_opening = self._observer.found_software
        managers = {name: packages[migration_versions.MANAGER] for name, packages in software.items()}

        def is_open(other: str) -> bool:
            is_older = migration_versions.objection(node, other, software, at_opening) or migration_versions.objection(
                other, node, software, at_opening
            )
            return not is_older and not one_way(managers, node, other)

        return {other: {node: software[node], other: software[other]} for other in sorted(filter(is_open, others))}

    def _test_guest_for(self, node: str, other: str) -> str | None:
        """Return a running test guest that can migrate between both nodes, if possible one on shared storage."""
        rows = self._site.cluster.guests()
        harmed = {finding.subject for finding in self.harm}
        candidates = []
        for change in self.changes.of(Created):
            guest = change.guest
            # the only nodes that have its disks; empty if all have
            limited_to = guest.replicas or guest.only_on
            if guest.node != node or (limited_to and other not in limited_to):
                continue
            if guest.sid in rows and guest.sid not in harmed and self._runs(rows[guest.sid]):
                candidates.append(guest)
        return min(candidates, key=lambda guest: len(guest.replicas)).sid if candidates else None

    def _runs(self, row: GuestRow) -> bool:
        """Return whether the guest runs. Its node is asked too, because the cluster's list lags behind pvestatd."""
        cluster = self._site.cluster
        if row.status == "running":
            return True
        return row.node in cluster.online_nodes() and cluster.guest_status(row.sid, row.node) == "running"

    def _is_as_planned(self, move: PlannedMove) -> bool:
        """Return whether the guest still runs on its node. Somebody may have stopped or moved it while it waited."""
        return self._site.cluster.guests_on(move.source).get(move.sid) == "running"

    def _record_undos(self, batch: Sequence[PlannedMove], *, leaving: bool) -> None:
        """Record the undos of the batch's moves and restarts, and which of its guests we can't see into."""
        now = self._site.clock.now().utc / SECOND
        moves = [Moved(move.sid, move.source, move.target, now, move.group) for move in batch if leaving]
        stops = [Stopped(move.sid, move.source, now, move.startup) for move in batch if move.restarts]
        self.changes.open(*moves, *stops)
        for move in batch:
            self.moved.forget(move.sid)
        # a guest without ``ways`` has no probe that would show whether it still works
        if unseen := [UNSEEN(move.sid) for move in batch if not move.liveness.ways]:
            AuditLine(AUDIT, "no", in_words(unseen), unseen).write_to(self._observer.write)

    def _start_watch(self, move: PlannedMove, settles: float, *, down: bool = False) -> MoveWatch:
        boots = self._boot_limit(move.sid) if move.restarts or down else None
        return MoveWatch(self._observer, move, settles, boots, self._longest_boot(move.sid))

    def _boot_limit(self, sid: str) -> float:
        """Return the guest's RTO, but at least the time after which any work has stalled."""
        return max(STALLED, self._rtos.get(sid, 0.0))

    def _longest_boot(self, sid: str) -> float:
        """Return how long a guest may be silent if we can't tell whether it is still booting."""
        return self._boot_limit(sid) if self._rtos.get(sid) else BOOTS

    def _move_and_watch(
        self,
        going: Sequence[MoveWatch],
        earlier: Sequence[MoveWatch],
        trouble: MoveTrouble,
        *,
        others_wait: bool = False,
        settle_later: bool = False,
    ) -> None:
        """Move these guests, and check that they and the earlier ones work. Record any failure in ``trouble``.

        Args:
            others_wait: don't wait until HA has noted the arrival of a guest that responds on its target.
            settle_later: if all goes well, return when they respond. The caller must then go on watching them.
        """
        goals = {watch.move.sid: _goal(watch.move) for watch in going}
        mover = Mover(self._observer, self.changes.dead_men, goals)
        watches = {watch.move.sid: watch for watch in (*earlier, *going)}
        journey = _Journey(mover, watches, trouble, settle_later, others_wait)
        name = ", ".join(f"{watch.move.sid} works on {watch.move.target}" for watch in going or earlier)
        mover.reach(
            name, self._patience(watches), lambda: self._still_awaited(journey, going), journey.is_worth_waiting
        )
        self._note_outcome(journey)

    def _patience(self, watches: Mapping[str, MoveWatch]) -> float:
        """Return after how many seconds without progress we give up on these guests."""
        longest_boot = max(self._boot_limit(sid) for sid in watches)
        restarts = [watch.move.restarts for watch in watches.values()]
        if any(restarts) and not all(restarts):  # a VM may fall silent at the end of a container's boot
            return 2 * longest_boot + SILENCE
        return longest_boot + SILENCE

    def _still_awaited(self, journey: _Journey, going: Sequence[MoveWatch]) -> list[str]:
        """Look at the guests, and return a sentence about each one that we must still wait for."""
        self._check_guests(journey)
        for watch in going:
            if journey.others_wait and journey.goes_well(watch) and watch.is_on_target:
                journey.mover.goals.pop(watch.move.sid, None)  # HA needs up to two more rounds to note its arrival
        waiting = []
        for sid, watch in journey.current_watches.items():
            if not (watch.is_decided or journey.may_settle_later(watch)):
                waiting.append(f"{sid} is being checked")
        return waiting

    def _note_outcome(self, journey: _Journey) -> None:
        """Put the guests that didn't arrive or can't be seen into the journey's trouble, and conclude the others."""
        mover = journey.mover
        trouble = journey.trouble
        trouble.failed |= mover.failed
        trouble.not_shut_down |= mover.not_shut_down
        # if a request got no answer, we don't know where the guest is, so no other may follow
        for sid in sorted(mover.unanswered & mover.failed.keys()):
            trouble.unseen = mover.failed[sid]
        # a harmed guest that we have sent back didn't arrive there either
        for sid in sorted(journey.retreating.keys() & mover.failed.keys()):
            self._note(mover.failed[sid])
        for sid, watch in journey.current_watches.items():
            # ``theirs``: somebody else has stopped, moved or removed the guest
            if watch.works or watch.theirs:
                self._conclude(watch)
            elif not (watch.harm or sid in mover.failed or journey.may_settle_later(watch)):
                trouble.unseen = watch.unseen or f"we can't tell whether {sid} works on {watch.node}"

    def _conclude(self, watch: MoveWatch) -> None:
        """Close the open outages of a guest that works, or that somebody else has taken over.

        A production guest that is well again stays watched for the rest of the run.
        """
        move = watch.move
        changes = self.changes
        self.last_arrival = max(self.last_arrival, watch.first_good)
        silences = changes.of(Silent, move.sid)
        ended_silences = silences
        if watch.theirs:  # somebody else has stopped, moved or removed it
            self.taken_over.add(move.sid)
        else:  # a guest that fell silent on the network must respond there again; its agent doesn't suffice
            ended_silences = [silence for silence in silences if move.liveness.show_life(by_network=silence.by_network)]
        changes.close(*changes.of(Stopped, move.sid), *ended_silences)
        is_well = watch.works and ended_silences == silences
        # a guest that we have started again after its harm already has its finding, so we watch it no longer
        is_recovering = move.source == move.target and any(harm.subject == move.sid for harm in self.harm)
        if is_well and not is_recovering and not changes.of(Created, move.sid):
            self.moved.add(watch, self._longest_boot(move.sid))

    def _check_guests(self, journey: _Journey) -> None:
        """Check each guest once. Record new harm, and send a harmed production guest back with its group."""
        mover = journey.mover
        trouble = journey.trouble
        rows = self._site.cluster.guests()
        watches = journey.current_watches
        # a guest that restarts may be the router or database of others, so their silence isn't judged meanwhile
        restarting = any(watch.move.restarts and not watch.is_decided for watch in watches.values())
        for sid, watch in watches.items():
            watch.look(rows.get(sid), moving=sid in mover.goals, others_restart=restarting)
            self._follow_boot(watch)
            if watch.theirs:  # somebody else has stopped, moved or removed it, so we leave it alone
                mover.goals.pop(sid, None)
            if watch.harm is None or sid in journey.retreating or watch.harm in trouble.harm:
                continue
            trouble.harm.append(watch.harm)
            self._record(watch.harm)
            if self.changes.of(Created, sid):  # a test guest needs no rescue
                mover.goals.pop(sid, None)
                continue
            self._open_outage(watch)
            for member in _with_group(watch, journey.watches.values()):
                journey.retreating[member.move.sid] = self._turn_round(member, rows, mover)
        self.restarts.look(rows)

    def _follow_boot(self, watch: MoveWatch) -> None:
        """Have the rest of a restarted guest's boot followed from its first response on."""
        if watch.theirs or watch.harm:
            self.restarts.forget(watch.move.sid)
        elif watch.move.restarts and watch.first_good:
            self.restarts.responds(watch.move.sid, watch.node)

    def _turn_round(self, watch: MoveWatch, rows: Mapping[str, GuestRow], mover: Mover) -> MoveWatch:
        """Give the mover the goal of sending the guest back to its source, and return a watch for that move."""
        move = watch.move
        self.moved.forget(move.sid)
        mover.goals[move.sid] = Goal(move.source, "running", rescue=True)
        present_node = rows[move.sid].node if move.sid in rows else watch.node
        has_crashed = watch.harm is not None and watch.harm.code == CRASHED.name
        return self._start_watch(replace(move, source=present_node, target=move.source), SETTLES, down=has_crashed)

    def _open_outage(self, watch: MoveWatch) -> None:
        """Record that the harmed guest is down, and silent if it had probes, so that the undo brings it back."""
        move = watch.move
        since = watch.last_good
        with self.changes.undoing():
            self.changes.open(Stopped(move.sid, move.source, since, move.startup))
            if move.liveness.ways:
                self.changes.open(Silent(move.sid, move.source, since, move.liveness.by_network))

    def _record(self, harm: Finding) -> None:
        self.harm.append(harm)
        AuditLine(AUDIT, "no", harm.text, (harm,)).write_to(self._observer.write)
        self._observer.tell("", harm.text)

    def _note(self, text: str) -> None:
        Note(text).write_to(self._observer.write)
        self._observer.tell("", text)


def _without_groups_of(sids: Collection[str], batch: Sequence[PlannedMove]) -> list[PlannedMove]:
    """Return the batch without these guests, and without those that must stay with them."""
    groups = {move.group for move in batch if move.sid in sids and move.group}
    return [move for move in batch if move.sid not in sids and move.group not in groups]


def _goal(move: PlannedMove) -> Goal:
    return Goal(move.target, "running" if move.restarts else "", restarts_from=move.source if move.timed else "")


def _with_group(harmed: MoveWatch, watches: Iterable[MoveWatch]) -> list[MoveWatch]:
    """Return the guests that must go back with the harmed one. A guest that was only started has nowhere to go."""
    if harmed.move.source == harmed.move.target:
        return []
    group = harmed.move.group
    return [watch for watch in watches if watch is harmed or (group and watch.move.group == group)]
