"""Move guests with a fault's safeguards: a test guest goes first, all are watched, and the first harm ends it."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_pveha.clock import SECOND, heed_interrupt
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.observe.site_facts import routes
from pytest_pveha.record.kinds import AuditLine, Note, Seen
from pytest_pveha.staging.moves import trips
from pytest_pveha.staging.moves.changes import Created, Moved, Silent, Stopped
from pytest_pveha.staging.moves.escort import SILENCE, Escort
from pytest_pveha.staging.moves.held_settings import hold, out_of_ha, release
from pytest_pveha.staging.moves.later_watch import LateHarm, LaterWatch
from pytest_pveha.staging.moves.mover import Goal, Mover
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.trips import Trip
from pytest_pveha.staging.provision.own_guest import OwnGuest
from pytest_pveha.terms.finding import Finding, in_words
from pytest_pveha.terms.identity import one_way
from pytest_pveha.terms.move_harm import CRASHED, UNSEEN

AUDIT = "moves"
"""The audit that says whether the guests were harmed."""

FIRST_SETTLES, SETTLES = 20.0, 10.0
"""Seconds for which the first production guest of a route must work on its new node, and any other guest."""


@dataclass(slots=True)
class Trouble:
    """What went wrong on some trips."""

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


class Convoy:
    """The guarded moves of one run.

    Args:
        rtos: the seconds in which each guest of the inventory must be back.
    """

    def __init__(self, changes: OpenChanges, rtos: Mapping[str, float]) -> None:
        self.changes, self._rtos = changes, rtos
        self._observer, self._site = changes.observer, changes.observer.site
        self.harm: list[Finding] = []
        """All that guests have suffered in this run."""
        self.shut_down: dict[str, Trip] = {}
        """How each guest responded before we shut it down."""
        self.moved = LaterWatch(self._observer)

    def prepare(self, row: GuestRow, target: str, group: str = "") -> Trip:
        """Return the trip of a running guest. Raises SiteError."""
        self._observer.keep_lease()
        return trips.prepare(self._observer, row, target, self._rtos.get(row.sid, math.inf), group)

    def scout(self, node: str, others: Iterable[str], may_go: Callable[[], None] = lambda: None) -> Trouble:
        """Migrate a test guest from the node to each of the others and back, until that fails. Raises SiteError."""
        trouble, tours = Trouble(), dict[str, list[str]]()
        for other in self._there_and_back(node, set(others)):
            if sid := self._scout_for(node, other):
                tours.setdefault(sid, []).append(other)
            else:
                self._note(f"no test guest can try the route between {node} and {other}")
        for sid, tour in tours.items():
            self.changes.open(held := out_of_ha(sid))
            hold(self._site, held)
            for target in (stop for other in tour for stop in (other, node)):
                may_go()
                row = self._site.cluster.guests().get(sid)
                if row is not None and row.node != target and not str(trouble):
                    self._travel([self._escort(self.prepare(row, target), SETTLES)], [], trouble)
            release(self._site, held)
            self.changes.close(held)
        return trouble

    def carry(self, planned: Sequence[Trip], *, leaving: bool, may_go: Callable[[], None] = lambda: None) -> Trouble:
        """Move production guests in batches, and record that. A harmed guest goes back, and no other follows it.

        Args:
            leaving: whether they leave their home. A failed migration, or a target that has filled up, then stops all.
            may_go: raises if no further guest may move.
        """
        waiting, escorts, trouble = list(planned), list[Escort](), Trouble()
        nodes = {node for trip in planned for node in (trip.source, trip.target)}
        at_once = trips.at_once(self._site, nodes, self._observer.tolerate)
        while waiting and not trouble.danger and not (leaving and trouble.failed):
            may_go()
            responding = [one for one in escorts if one.works or one.is_settling]
            arrived = [one.trip for one in responding if one.node == one.trip.target]
            batch = trips.next_batch(waiting, arrived, at_once)
            waiting = [trip for trip in waiting if trip not in batch]
            silent = trips.still_silent(self._observer, batch, max(self._boot_limit(trip.sid) for trip in batch))
            trouble.failed |= silent
            if silent and leaving:
                break
            if batch := [trip for trip in batch if trip.sid not in silent and self._is_as_planned(trip)]:
                if leaving and (lacking := trips.without_room(self._site, batch)):
                    trouble.failed |= lacking
                    break
                heed_interrupt(self._site.clock)  # the checks above may have taken long
                self._announce(batch, leaving=leaving)
                is_first = trips.is_first(batch[0], arrived)
                going = [self._escort(trip, FIRST_SETTLES if is_first else SETTLES) for trip in batch]
                another_waits = at_once == 1 and bool(waiting)
                self._travel(going, escorts, trouble, settle_later=another_waits and not is_first)
                escorts += going
        if not trouble.harm and any(one.is_settling for one in escorts):
            self._travel([], [one for one in escorts if one.works or one.is_settling], trouble)
        return trouble

    def confirm_starts(self) -> Trouble:
        """Wait until the guests that we had shut down and have started respond as before."""
        ours = [sid for sid in self.shut_down if sid not in self._observer.left_to_others]
        started = [sid for sid in ours if not self.changes.of(Stopped, sid)]
        escorts, trouble = [self._escort(self.shut_down[sid], 0.0) for sid in started], Trouble()
        if escorts:
            self._travel([], escorts, trouble)
        for sid in started:  # after an error they must be asked again
            del self.shut_down[sid]
        return trouble

    def record_late(self, harm: LateHarm) -> None:
        """Record what a guest has suffered since its move, and that it must run and respond again."""
        self._record(harm.finding)
        trip = replace(harm.trip, source=harm.node, target=harm.node)
        with self.changes.undoing():
            if harm.finding.code == CRASHED.name:
                self.changes.open(Stopped(trip.sid, harm.node, harm.since, trip.startup))
                row = self._site.cluster.guests().get(trip.sid)
                self.shut_down[trip.sid] = replace(trip, source=row.node, target=row.node) if row else trip
            else:
                self.changes.open(Silent(trip.sid, harm.node, harm.since, trip.signs.by_network))
                self._record_silence(harm)

    def _record_silence(self, harm: LateHarm) -> None:
        """Write between which moments the guest fell silent, so that the verdict lists its downtime."""
        now = self._site.clock.now()
        low, high = (round(moment * SECOND) - now.utc + now.mono for moment in (harm.since, harm.missed))
        Seen(f"responds/{harm.trip.sid}", "yes", "no", low, high, "move").write_to(self._observer.write)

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

    def _scout_for(self, node: str, other: str) -> str:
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

    def _is_as_planned(self, trip: Trip) -> bool:
        """Return whether the guest still runs on its node. Somebody may have stopped or moved it while it waited."""
        return self._site.cluster.guests_on(trip.source).get(trip.sid) == "running"

    def _announce(self, batch: Sequence[Trip], *, leaving: bool) -> None:
        now = self._site.clock.now().utc / SECOND
        moves = [Moved(trip.sid, trip.source, trip.target, now, trip.group) for trip in batch if leaving]
        stops = [Stopped(trip.sid, trip.source, now, trip.startup) for trip in batch if trip.restarts]
        self.changes.open(*moves, *stops)
        for trip in batch:
            self.moved.forget(trip.sid)
        if unseen := [UNSEEN(trip.sid) for trip in batch if not trip.signs.ways]:
            AuditLine(AUDIT, "no", in_words(unseen), unseen).write_to(self._observer.write)

    def _escort(self, trip: Trip, settles: float, *, down: bool = False) -> Escort:
        limit = self._boot_limit(trip.sid)
        return Escort(self._observer, trip, settles, limit if trip.restarts or down else None, limit)

    def _boot_limit(self, sid: str) -> float:
        """Return the guest's RTO, or the longest one, but at least the time after which any work has stalled."""
        return max(STALLED, self._rtos.get(sid) or max(self._rtos.values(), default=0.0))

    def _travel(
        self, going: Sequence[Escort], earlier: Sequence[Escort], trouble: Trouble, *, settle_later: bool = False
    ) -> None:
        """Move these guests, and check that they and the earlier ones work. Record any failure in ``trouble``.

        Args:
            settle_later: if all goes well, return when they respond. The caller must then go on watching them.
        """
        goals = {one.trip.sid: Goal(one.trip.target, "running" if one.trip.restarts else "") for one in going}
        mover = Mover(self._observer, self.changes.dead_men, goals)
        escorts = {one.trip.sid: one for one in (*earlier, *going)}
        retreating: dict[str, Escort] = {}
        kinds = {one.trip.restarts for one in escorts.values()}  # a VM may fall silent at the end of a container's boot
        within = len(kinds) * max(map(self._boot_limit, escorts)) + SILENCE
        name = ", ".join(f"{one.trip.sid} works on {one.trip.target}" for one in going or earlier)

        def can_wait(escort: Escort) -> bool:
            return settle_later and escort.is_settling and not trouble.harm

        def undecided() -> list[str]:
            self._watch(mover, escorts, retreating, trouble)
            for one in going:
                if can_wait(one) and one.node == one.trip.target:
                    mover.goals.pop(one.trip.sid, None)  # HA needs up to two more rounds to note its arrival
            watched = (escorts | retreating).items()
            return [f"{sid} is being checked" for sid, one in watched if not (one.is_decided or can_wait(one))]

        mover.reach(name, within, undecided)
        trouble.failed |= mover.failed
        for sid in sorted(mover.unanswered & mover.failed.keys()):
            trouble.unseen = mover.failed[sid]
        for sid in sorted(retreating.keys() & mover.failed.keys()):
            self._note(mover.failed[sid])
        for sid, escort in (escorts | retreating).items():
            if escort.works or escort.theirs:
                self._conclude(escort)
            elif not (escort.harm or sid in mover.failed or can_wait(escort)):
                trouble.unseen = escort.unseen or f"we can't tell whether {sid} works on {escort.node}"

    def _conclude(self, escort: Escort) -> None:
        """End the outage of a guest that works or that a colleague has taken over, and keep watching ours."""
        trip, changes = escort.trip, self.changes
        silences = changes.of(Silent, trip.sid)
        ended = [one for one in silences if escort.theirs or trip.signs.show_life(by_network=one.by_network)]
        changes.close(*changes.of(Stopped, trip.sid), *ended)
        is_well = escort.works and ended == silences
        is_recovering = trip.source == trip.target and any(harm.subject == trip.sid for harm in self.harm)
        if is_well and not is_recovering and not changes.of(Created, trip.sid):
            self.moved.add(escort, self._boot_limit(trip.sid))

    def _watch(self, mover: Mover, escorts: dict[str, Escort], retreating: dict[str, Escort], trouble: Trouble) -> None:
        """Look at each guest, and turn a harmed one round with its group."""
        rows = self._site.cluster.guests()
        watched = escorts | retreating
        restarting = any(one.trip.restarts and not one.is_decided for one in watched.values())
        for sid, escort in watched.items():
            escort.look(rows.get(sid), moving=sid in mover.goals, others_restart=restarting)
            if escort.theirs:
                mover.goals.pop(sid, None)
            if escort.harm is None or sid in retreating or escort.harm in trouble.harm:
                continue
            trouble.harm.append(escort.harm)
            self._record(escort.harm)
            if self.changes.of(Created, sid):
                mover.goals.pop(sid, None)
                continue
            self._open_outage(escort)
            for member in _with_group(escort, escorts.values()):
                retreating[member.trip.sid] = self._turn_round(member, rows, mover)

    def _turn_round(self, escort: Escort, rows: Mapping[str, GuestRow], mover: Mover) -> Escort:
        """Send the guest back to where it worked, and return who watches that. It stays if that node is older."""
        trip = escort.trip
        self.moved.forget(trip.sid)
        mover.goals[trip.sid] = Goal(trip.source, "running", rescue=True)
        back = replace(trip, source=rows[trip.sid].node if trip.sid in rows else escort.node, target=trip.source)
        return self._escort(back, SETTLES, down=escort.harm is not None and escort.harm.code == CRASHED.name)

    def _open_outage(self, escort: Escort) -> None:
        trip, since = escort.trip, escort.last_good
        with self.changes.undoing():
            self.changes.open(Stopped(trip.sid, trip.source, since, trip.startup))
            if trip.signs.ways:
                self.changes.open(Silent(trip.sid, trip.source, since, trip.signs.by_network))

    def _record(self, harm: Finding) -> None:
        self.harm.append(harm)
        AuditLine(AUDIT, "no", harm.text, (harm,)).write_to(self._observer.write)
        self._observer.tell("", harm.text)

    def _note(self, text: str) -> None:
        Note(text).write_to(self._observer.write)
        self._observer.tell("", text)


def _with_group(harmed: Escort, escorts: Iterable[Escort]) -> list[Escort]:
    """Return the guests that must go back with the harmed one. A guest that was only started has nowhere to go."""
    if harmed.trip.source == harmed.trip.target:
        return []
    return [one for one in escorts if one is harmed or (one.trip.group and one.trip.group == harmed.trip.group)]
