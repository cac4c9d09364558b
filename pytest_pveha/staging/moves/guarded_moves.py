"""Move guests with a fault's safeguards: a test guest goes first, all are watched, and the first harm ends it."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_pveha.clock import SECOND, heed_interrupt
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.logbook.kinds import AuditLine, Note, Seen
from pytest_pveha.observe.copies import BOOTS
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.observe.site_facts import routes
from pytest_pveha.staging.moves import planned_moves
from pytest_pveha.staging.moves.changes import Created, Moved, Silent, Stopped
from pytest_pveha.staging.moves.held_settings import Held, hold, out_of_ha, release
from pytest_pveha.staging.moves.later_watch import LateHarm, LaterWatch
from pytest_pveha.staging.moves.move_watch import SILENCE, MoveWatch
from pytest_pveha.staging.moves.mover import SHOWS, Goal, Mover
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.planned_moves import PlannedMove
from pytest_pveha.staging.provision.own_guest import OwnGuest
from pytest_pveha.terms.finding import Finding, in_words
from pytest_pveha.terms.identity import one_way
from pytest_pveha.terms.move_harm import CRASHED, UNSEEN

AUDIT = "moves"
"""The audit that says whether the guests were harmed."""

FIRST_SETTLES, SETTLES = 20.0, 10.0
"""Seconds for which the first production guest of a route must work on its new node, and any other guest."""


@dataclass(slots=True)
class MoveTrouble:
    """What went wrong while some guests moved."""

    harm: list[Finding] = field(default_factory=list)
    unseen: str = ""
    """Why we can't tell whether a guest works."""
    failed: dict[str, str] = field(default_factory=dict)
    """Guest that didn't arrive → why."""

    @property
    def danger(self) -> str:
        """Why no other guest may follow; empty if they may."""
        return self.harm[0].text if self.harm else self.unseen

    def __str__(self) -> str:
        return self.danger or "; ".join(dict.fromkeys(self.failed.values()))


class GuardedMoves:
    """The guarded moves of one run.

    Args:
        rtos: the seconds in which each guest of the inventory must be back.
    """

    def __init__(self, changes: OpenChanges, rtos: Mapping[str, float]) -> None:
        self.changes, self._rtos = changes, rtos
        self._observer, self._site = changes.observer, changes.observer.site
        self.harm: list[Finding] = []
        """All that guests have suffered in this run."""
        self.shut_down: dict[str, PlannedMove] = {}
        """How each guest responded before we shut it down."""
        self.moved = LaterWatch(self._observer)
        self.passed_routes: set[frozenset[str]] = set()
        """The pairs of nodes between which a test guest has migrated in both directions."""

    def prepare(self, row: GuestRow, target: str, group: str = "") -> PlannedMove:
        """Plan how a running guest moves to the target. Raises SiteError if the site doesn't respond."""
        self._observer.keep_lease()
        return planned_moves.prepare(self._observer, row, target, self._rtos.get(row.sid, math.inf), group)

    def try_routes(self, node: str, others: Iterable[str], may_go: Callable[[], None] = lambda: None) -> MoveTrouble:
        """Migrate a test guest from the node to each of the others and back, until that fails. Raises SiteError."""
        trouble, tours = MoveTrouble(), dict[str, list[str]]()
        for other in self._there_and_back(node, set(others)):
            if sid := self._test_guest_for(node, other):
                tours.setdefault(sid, []).append(other)
            else:
                self._note(f"no test guest can try the route between {node} and {other}")
        for sid, tour in tours.items():
            self.changes.open(held := out_of_ha(sid))
            if not self._take_out_of_ha(held, node):
                self._note(f"{sid} can't try the routes of {node}, because HA hasn't started it again yet")
                tour = []
            legs = []
            for target in (stop for other in tour for stop in (other, node)):
                may_go()
                row = self._site.cluster.guests().get(sid)
                if row is not None and row.node != target and not str(trouble):
                    watch = self._start_watch(self.prepare(row, target), SETTLES)
                    self._travel([watch], [], trouble)
                    if watch.works:
                        legs.append((row.node, target))
            if not str(trouble):
                self.passed_routes.update(frozenset(leg) for leg in legs if leg[::-1] in legs)
            release(self._site, held)
            self.changes.close(held)
        return trouble

    def move_all(
        self, planned: Sequence[PlannedMove], *, leaving: bool, may_go: Callable[[], None] = lambda: None
    ) -> MoveTrouble:
        """Move production guests in batches, and record that. A harmed guest goes back, and no other follows it.

        Args:
            leaving: whether they leave their home. A failed migration, or a target that has filled up, then stops all.
            may_go: raises if no further guest may move.
        """
        waiting, watches, trouble = list(planned), list[MoveWatch](), MoveTrouble()
        nodes = {node for move in planned for node in (move.source, move.target)}
        at_once = planned_moves.at_once(self._site, nodes, self._observer.tolerate)
        while waiting and not trouble.danger and not (leaving and trouble.failed):
            may_go()
            responding = [one for one in watches if one.works or one.is_settling]
            arrived = [one.move for one in responding if one.node == one.move.target]
            batch = planned_moves.next_batch(waiting, arrived, at_once)
            waiting = [move for move in waiting if move not in batch]
            silent = planned_moves.still_silent(
                self._observer, batch, max(self._boot_limit(move.sid) for move in batch)
            )
            trouble.failed |= silent
            if silent and leaving:
                break
            if batch := [move for move in batch if move.sid not in silent and self._is_as_planned(move)]:
                if leaving and (lacking := planned_moves.without_room(self._site, batch)):
                    trouble.failed |= lacking
                    break
                heed_interrupt(self._site.clock)  # the checks above may have taken long
                self._announce(batch, leaving=leaving)
                is_first = planned_moves.is_first(batch[0], arrived)
                going = [self._start_watch(move, FIRST_SETTLES if is_first else SETTLES) for move in batch]
                another_waits = at_once == 1 and bool(waiting)
                self._travel(going, watches, trouble, settle_later=another_waits and not is_first)
                watches += going
        if not trouble.harm and any(one.is_settling for one in watches):
            self._travel([], [one for one in watches if one.works or one.is_settling], trouble)
        return trouble

    def confirm_starts(self) -> MoveTrouble:
        """Wait until the guests that we had shut down and have started respond as before."""
        ours = [sid for sid in self.shut_down if sid not in self._observer.left_to_others]
        started = [sid for sid in ours if not self.changes.of(Stopped, sid)]
        watches, trouble = [self._start_watch(self.shut_down[sid], 0.0) for sid in started], MoveTrouble()
        if watches:
            self._travel([], watches, trouble)
        for sid in started:  # after an error they must be asked again
            del self.shut_down[sid]
        return trouble

    def record_late(self, harm: LateHarm) -> None:
        """Record what a guest has suffered since its move, and that it must run and respond again."""
        self._record(harm.finding)
        move = replace(harm.move, source=harm.node, target=harm.node)
        with self.changes.undoing():
            if harm.finding.code == CRASHED.name:
                self.changes.open(Stopped(move.sid, harm.node, harm.since, move.startup))
                row = self._site.cluster.guests().get(move.sid)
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
        """Hold the test guest's setting, and wait until a move is over that HA may have begun, such as its failback.

        HA drops the guest in the CRM's next round, but its node's LRM may carry out an earlier order one round later.
        Return whether it runs then. It doesn't if HA was still recovering it.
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
            mover.goals[held.sid] = Goal()
            return [f"HA may still move {held.sid}"]

        mover.reach(f"{held.sid} is at rest", watch=undecided)
        row = self._site.cluster.guests().get(held.sid)
        return row is not None and self._site.cluster.guest_status(held.sid, row.node) == "running"

    def _there_and_back(self, node: str, others: set[str]) -> list[str]:
        """Return the nodes to which a guest may go, and from which it may return. A trial tries a one-way route."""
        if not others:
            return []
        now, found = routes.read_patiently(self._observer, node, *others), self._observer.found_software
        managers = {name: packages[routes.MANAGER] for name, packages in now.items()}

        def is_open(other: str) -> bool:
            is_older = routes.objection(node, other, now, found) or routes.objection(other, node, now, found)
            return not is_older and not one_way(managers, node, other)

        return sorted(filter(is_open, others))

    def _test_guest_for(self, node: str, other: str) -> str:
        """Return a running test guest that can migrate between both nodes, if possible one on shared storage."""
        rows, harmed = self._site.cluster.guests(), {finding.subject for finding in self.harm}

        def can_go(guest: OwnGuest) -> bool:
            suits = guest.node == node and other in (guest.replicas or guest.only_on or (other,))
            return suits and guest.sid in rows and guest.sid not in harmed and self._runs(rows[guest.sid])

        able = [change.guest for change in self.changes.of(Created) if can_go(change.guest)]
        return min(able, key=lambda guest: len(guest.replicas)).sid if able else ""

    def _runs(self, row: GuestRow) -> bool:
        """Return whether the guest runs. Its node is asked too, because the cluster's list lags behind pvestatd."""
        cluster = self._site.cluster
        if row.status == "running":
            return True
        return row.node in cluster.online_nodes() and cluster.guest_status(row.sid, row.node) == "running"

    def _is_as_planned(self, move: PlannedMove) -> bool:
        """Return whether the guest still runs on its node. Somebody may have stopped or moved it while it waited."""
        return self._site.cluster.guests_on(move.source).get(move.sid) == "running"

    def _announce(self, batch: Sequence[PlannedMove], *, leaving: bool) -> None:
        now = self._site.clock.now().utc / SECOND
        moves = [Moved(move.sid, move.source, move.target, now, move.group) for move in batch if leaving]
        stops = [Stopped(move.sid, move.source, now, move.startup) for move in batch if move.restarts]
        self.changes.open(*moves, *stops)
        for move in batch:
            self.moved.forget(move.sid)
        if unseen := [UNSEEN(move.sid) for move in batch if not move.liveness.ways]:
            AuditLine(AUDIT, "no", in_words(unseen), unseen).write_to(self._observer.write)

    def _start_watch(self, move: PlannedMove, settles: float, *, down: bool = False) -> MoveWatch:
        boots = self._boot_limit(move.sid) if move.restarts or down else None
        return MoveWatch(self._observer, move, settles, boots, self._longest_boot(move.sid))

    def _boot_limit(self, sid: str) -> float:
        """Return the guest's RTO, but at least the time after which any work has stalled."""
        return max(STALLED, self._rtos.get(sid, 0.0))

    def _longest_boot(self, sid: str) -> float:
        """Return how long a guest may be silent of which we can't tell whether it boots."""
        return self._boot_limit(sid) if self._rtos.get(sid) else BOOTS

    def _travel(
        self,
        going: Sequence[MoveWatch],
        earlier: Sequence[MoveWatch],
        trouble: MoveTrouble,
        *,
        settle_later: bool = False,
    ) -> None:
        """Move these guests, and check that they and the earlier ones work. Record any failure in ``trouble``.

        Args:
            settle_later: if all goes well, return when they respond. The caller must then go on watching them.
        """
        goals = {watch.move.sid: _goal(watch.move) for watch in going}
        mover = Mover(self._observer, self.changes.dead_men, goals)
        watches = {one.move.sid: one for one in (*earlier, *going)}
        retreating: dict[str, MoveWatch] = {}
        kinds = {one.move.restarts for one in watches.values()}  # a VM may fall silent at the end of a container's boot
        within = len(kinds) * max(map(self._boot_limit, watches)) + SILENCE
        name = ", ".join(f"{one.move.sid} works on {one.move.target}" for one in going or earlier)

        def can_wait(watch: MoveWatch) -> bool:
            return settle_later and watch.is_settling and not trouble.harm

        def undecided() -> list[str]:
            self._watch(mover, watches, retreating, trouble)
            for one in going:
                if can_wait(one) and one.node == one.move.target:
                    mover.goals.pop(one.move.sid, None)  # HA needs up to two more rounds to note its arrival
            watched = (watches | retreating).items()
            return [f"{sid} is being checked" for sid, one in watched if not (one.is_decided or can_wait(one))]

        def is_worth_waiting() -> bool:
            return any(watch.gets_more_time for watch in (watches | retreating).values())

        mover.reach(name, within, undecided, is_worth_waiting)
        trouble.failed |= mover.failed
        for sid in sorted(mover.unanswered & mover.failed.keys()):
            trouble.unseen = mover.failed[sid]
        for sid in sorted(retreating.keys() & mover.failed.keys()):
            self._note(mover.failed[sid])
        for sid, watch in (watches | retreating).items():
            if watch.works or watch.theirs:
                self._conclude(watch)
            elif not (watch.harm or sid in mover.failed or can_wait(watch)):
                trouble.unseen = watch.unseen or f"we can't tell whether {sid} works on {watch.node}"

    def _conclude(self, watch: MoveWatch) -> None:
        """End the outage of a guest that works or that a colleague has taken over, and keep watching ours."""
        move, changes = watch.move, self.changes
        silences = changes.of(Silent, move.sid)
        ended = [one for one in silences if watch.theirs or move.liveness.show_life(by_network=one.by_network)]
        changes.close(*changes.of(Stopped, move.sid), *ended)
        is_well = watch.works and ended == silences
        is_recovering = move.source == move.target and any(harm.subject == move.sid for harm in self.harm)
        if is_well and not is_recovering and not changes.of(Created, move.sid):
            self.moved.add(watch, self._longest_boot(move.sid))

    def _watch(
        self, mover: Mover, watches: dict[str, MoveWatch], retreating: dict[str, MoveWatch], trouble: MoveTrouble
    ) -> None:
        """Look at each guest, and turn a harmed one round with its group."""
        rows = self._site.cluster.guests()
        watched = watches | retreating
        restarting = any(one.move.restarts and not one.is_decided for one in watched.values())
        for sid, watch in watched.items():
            watch.look(rows.get(sid), moving=sid in mover.goals, others_restart=restarting)
            if watch.theirs:
                mover.goals.pop(sid, None)
            if watch.harm is None or sid in retreating or watch.harm in trouble.harm:
                continue
            trouble.harm.append(watch.harm)
            self._record(watch.harm)
            if self.changes.of(Created, sid):
                mover.goals.pop(sid, None)
                continue
            self._open_outage(watch)
            for member in _with_group(watch, watches.values()):
                retreating[member.move.sid] = self._turn_round(member, rows, mover)

    def _turn_round(self, watch: MoveWatch, rows: Mapping[str, GuestRow], mover: Mover) -> MoveWatch:
        """Send the guest back to where it worked, and return the watch of that move. It stays if that node is older."""
        move = watch.move
        self.moved.forget(move.sid)
        mover.goals[move.sid] = Goal(move.source, "running", rescue=True)
        back = replace(move, source=rows[move.sid].node if move.sid in rows else watch.node, target=move.source)
        return self._start_watch(back, SETTLES, down=watch.harm is not None and watch.harm.code == CRASHED.name)

    def _open_outage(self, watch: MoveWatch) -> None:
        move, since = watch.move, watch.last_good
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


def _goal(move: PlannedMove) -> Goal:
    return Goal(move.target, "running" if move.restarts else "", restarts_from=move.source if move.timed else "")


def _with_group(harmed: MoveWatch, watches: Iterable[MoveWatch]) -> list[MoveWatch]:
    """Return the guests that must go back with the harmed one. A guest that was only started has nowhere to go."""
    if harmed.move.source == harmed.move.target:
        return []
    return [one for one in watches if one is harmed or (one.move.group and one.move.group == harmed.move.group)]
