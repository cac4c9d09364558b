"""How soon a guest is back after the loss of its node. Runs, records, plans and runbooks all use this one sum.

Method: contributing/judging.md.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from math import inf
from typing import Any, Final

from pytest_pveha.judge import boot_contention
from pytest_pveha.judge.guest_dependencies import Needs, are_kept_apart
from pytest_pveha.judge.shown_on_nodes import FAILED, PASSED
from pytest_pveha.judge.signed_time import GuestTimes, Recoveries, Terms, as_signed, seconds_of, shares_of_others
from pytest_pveha.judge.stored_come_back import ComeBack, GuestComeBack, InTime, TimeTerm
from pytest_pveha.logbook.kinds import GuestOutlook, MeasuredCrash, RecoveryTimes, Timed
from pytest_pveha.terms import ha_timers, words
from pytest_pveha.terms.come_back import (
    MAY_MISS_RTO,
    ONLY_LONGER_RTO,
    SHORTER,
    WAITS_FOR,
    WITH_SHARE,
    WOULD_MISS_RTO,
    Term,
)
from pytest_pveha.terms.crashed_disks import mount_wait
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.verdicts import Outcome

_ELECTION: Final = ha_timers.MASTER_FENCED[1] - ha_timers.FENCED[1]
"""Seconds that the loss of the CRM master adds."""


def longest_failover(measured: Mapping[str, Timed] | None = None) -> float:
    """Return the most seconds from the loss of a node that stays off until HA starts its first guest.

    Any node may be CRM master. HA's timers give the least that this can be, so no guest is proven within a shorter RTO.
    """
    failovers = [ha_timers.MASTER_FENCED[1] + ha_timers.STARTED[1]]
    for role, timed in (measured or {}).items():
        failovers.append(timed.high if role == RecoveryTimes.MASTER else timed.high + _ELECTION)
    return max(failovers)


@dataclass(frozen=True)
class GuestRecovery:
    """The facts about one guest, and the answer that follows from them. Times count from the loss of its node."""

    sid: str
    outlook: GuestOutlook
    failovers: Mapping[str, Timed] = field(default_factory=dict)
    boot: Timed | None = None
    shown: Mapping[str, str] = field(default_factory=dict)
    """What it needs on its recovery nodes → whether that was seen to work."""
    doubt: str = ""
    """A failure of a run that concerns the guest, so that no sum can show its RTO."""
    came_back: bool = False
    """Whether it responded on each of its recovery nodes after a failover."""
    stale: str | None = None
    """In a record: why these facts no longer prove the guest."""
    needed: Mapping[str, GuestRecovery] = field(default_factory=dict)
    """All guests that it needs, directly or through others, each without its own ``needed``. See ``with_needs``."""
    asked: Mapping[str, GuestRecovery] = field(default_factory=dict)
    """Likewise the further HA guests that it or those only ask for, and all that these need."""

    # --- the sum

    @property
    def waits(self) -> float:
        """The seconds that start tasks and mounts add: by the nodes' lists, or by its copy if that was slower."""
        as_its_copy = self.boot.slow_start if self.boot else 0.0
        return max(self.outlook.waits, as_its_copy + mount_wait(self.outlook.late_mounts))

    @property
    def crash(self) -> MeasuredCrash | None:
        """Its last real return after the loss of its node. ``latest`` is never shorter."""
        return self.boot.crash if self.boot else None

    @property
    def shortest_boot(self) -> float:
        return self.boot.low if self.boot else 0.0

    @property
    def at_least(self) -> float:
        """The sum of the measured lower bounds. Any node may be CRM master, so the slower failover counts."""
        return self.shortest_boot + max((timed.low for timed in self.failovers.values()), default=0.0)

    @property
    def earliest(self) -> float:
        """The shortest expected recovery: the lost node isn't CRM master, and the boot is the fastest measured."""
        other = self.failovers.get(RecoveryTimes.OTHER)
        return round(self.shortest_boot + (other.low if other else ha_timers.FENCED[0]), 1)

    @cached_property
    def terms(self) -> Terms:
        """The parts of ``latest``, in whole seconds."""
        terms = self._longest()
        if self.lock_wait:  # it would wait for that lock without the others too
            terms = tuple(replace(term, guest=self.sid) if term.name == Term.LOCK else term for term in terms)
        return as_signed(self.sid, terms)

    @property
    def latest(self) -> int:
        """The longest expected recovery in whole seconds, if HA restarts it. An unmeasured boot adds nothing."""
        return round(seconds_of(self.terms))

    @cached_property
    def latest_as_timed(self) -> float:
        """The same if HA started the same guests at once as when the boots were timed."""
        return seconds_of(as_signed(self.sid, self._longest(other_boots=0.0)))

    def _longest(self, **without: Any) -> Terms:
        """A guest is back no sooner than those that it needs or asks for, wherever they run, because guests move."""
        recoveries = self._recoveries(**without)
        asked = [sid for sid, other in self.asked.items() if other._has_a_time]
        return max(map(recoveries.longest, (self.sid, *asked)), key=seconds_of)

    def _recoveries(self, **without: Any) -> Recoveries:
        """Return the recoveries of this guest and those that it awaits, with other values for these steps."""
        guests = [self, *(other for other in self.awaited.values() if other._has_a_time)]
        return Recoveries({guest.sid: replace(guest._times, **without) for guest in guests})

    @property
    def _has_a_time(self) -> bool:
        """A boot that lacked a service has timed only our patience. Its guest is never proven."""
        return not (self.boot and self.boot.missing)

    @cached_property
    def _times(self) -> GuestTimes:
        outlook = self.outlook
        failover = longest_failover(self.failovers)
        mount = mount_wait(outlook.late_mounts)
        return GuestTimes(
            TimeTerm(Term.FAILOVER.value, failover, measured=failover > longest_failover()),
            lock=self.lock_wait,
            queue=self.waits - mount,
            mount=mount,
            boot=self.boot.high if self.boot else 0.0,
            other_boots=self.stretch,
            crash_boot=self.crash.boot if self.crash else 0.0,
            crash=self.crash.seconds if self.crash else 0.0,
            resume=self.needs.resumes,
            needs=self.needs.guests,
            fails_back=bool(outlook.fails_back_to),
            fails_back_to_lowest_id=outlook.fails_back_to == outlook.lowest_id,
        )

    @property
    def lock_wait(self) -> float:
        """The seconds that the node with the lowest id adds if it rejoins before its fence; 0 if it can't."""
        latest_fence = longest_failover(self.failovers) - ha_timers.STARTED[1]
        if not self.outlook.lowest_id or self.outlook.rejoins_after > latest_fence:
            return 0.0
        return ha_timers.LOCKS_ANEW

    @property
    def if_node_stays_off(self) -> GuestRecovery:
        """The same guest by itself, in a loss that lasts until it is back, as in our own power cuts."""
        return replace(self, outlook=replace(self.outlook, lowest_id="", fails_back_to=""), needed={}, asked={})

    def term_to_shorten(self, rto: float) -> TimeTerm | None:
        """Return the largest term that the owner can change; None if the others alone exceed that RTO."""
        if self._fixed_seconds >= rto:
            return None
        return max(filter(self._can_be_changed, self.terms), key=lambda term: term.seconds, default=None)

    @property
    def _fixed_seconds(self) -> float:
        return seconds_of(term for term in self.terms if not self._can_be_changed(term))

    def _can_be_changed(self, term: TimeTerm) -> bool:
        outlook = self.awaited.get(term.guest, self).outlook
        if term.name == Term.LOCK:  # a guest that is kept off one node still needs two
            return len(outlook.hosts) > 2
        if term.name == Term.MOUNT:
            return outlook.late_mounts > 1
        return term.name != Term.FAILOVER

    def remedy(self, rto: float) -> str:
        """Return what would do most to bring a late guest within that RTO, after the guests that it waits for."""
        term = self.term_to_shorten(rto)
        if term is None:
            return ONLY_LONGER_RTO.format(time=length(self._fixed_seconds))
        shares = shares_of_others(self.terms)
        others = [WITH_SHARE.format(guest=sid, time=length(seconds)) for sid, seconds in shares.items()]
        guest = self.awaited.get(term.guest, self)
        remedy = SHORTER[Term(term.name)].format(
            guest=guest.sid, time=length(term.seconds), node=guest.outlook.lowest_id, home=guest.outlook.fails_back_to
        )
        return words.joined(WAITS_FOR.format(guests=listed(others)) if others else "", remedy)

    @property
    def booted_with(self) -> int:
        """How many copies were started at once when its boot was timed, with its own; 1 also for a restart."""
        return self.boot.shared.copies if self.boot and self.boot.shared else 1

    @property
    def stretch(self) -> float:
        """The seconds by which its boot may be longer, because other or more guests start with it than when timed."""
        boot = self.boot
        load = boot_contention.load_of(self.boot)
        if load is not None and self.outlook.delay is not None:
            return max(0.0, self.outlook.delay - load.delay)
        if boot is None or not boot.starts_together:
            return 0.0
        # without loads, we can only count the guests that have come since
        return boot.high * max(0.0, self.outlook.starts_together / max(self.booted_with, boot.starts_together) - 1)

    @property
    def booted_with_fewer(self) -> bool:
        """Whether HA may start more guests with it than its time allows for. Runs before 0.8 don't know how many."""
        return self.outlook.delay is None and not 0 < self.outlook.starts_together <= self.booted_with

    # --- what it needs

    @cached_property
    def needs(self) -> Needs:
        return Needs.of(self.boot, self.outlook)

    @property
    def awaited(self) -> dict[str, GuestRecovery]:
        """All guests that must be proven for this one to be."""
        return {**self.needed, **self.asked}

    @property
    def lacked(self) -> list[str]:
        """What its copy lacked, unless the inventory names the machines for that, and a restart has brought it back."""
        boot = self.boot
        if boot is None:
            return []
        is_compared = boot.ended and boot.services is not None and boot.services.compared
        if self.needs.is_declared and boot.by == Timed.RESTART and is_compared and not boot.missing:
            return []
        return list(boot.lacked_alone or ())

    @property
    def _only_restarted(self) -> bool:
        """Whether we saw it boot only while the other guests of its node ran."""
        boot = self.boot
        if boot is None or boot.by != Timed.RESTART or boot.lacked_alone is not None:
            return False
        return not (boot.after_failover or self.outlook.has_own_node)

    @property
    def may_need_neighbours(self) -> bool:
        """Whether nothing shows or says that it does without the guests that fail with it."""
        return self._only_restarted and not self.outlook.starts_alone

    @property
    def rests_on_inventory(self) -> bool:
        """Whether only the inventory says that it needs no other guest."""
        return self.outlook.starts_alone and (self._only_restarted or self.needs.is_declared)

    @property
    def not_kept_apart(self) -> list[str]:
        """The guests that it needs, and that may fail together with it."""
        return [sid for sid, other in self.needed.items() if not are_kept_apart(self.outlook, sid, other.outlook)]

    @property
    def leased_by(self) -> Sequence[str]:
        """The guests that give it its address by DHCP. Nobody has seen how it does without them."""
        return self.boot.group.leased_by if self.boot and self.boot.group else ()

    @property
    def may_give_up(self) -> bool:
        return self.needs.gives_up and bool(self.not_kept_apart)

    @property
    def longest_wait(self) -> float:
        """The most seconds from its own start until the guests that it needs are back.

        Guests that fail together share their fence and its wait for a lock, and none starts before that.
        """
        back = seconds_of(self._recoveries(lock=0.0).of_needs(self.sid))
        return max(0.0, back - ha_timers.MASTER_FENCED[1])

    @property
    def may_wait_longer(self) -> bool:
        """Whether it may have to wait for its needs longer than its copy was seen to."""
        if self.needs.gives_up or not self.not_kept_apart:
            return False
        return self.longest_wait > self.needs.waited

    @cached_property
    def unproven_needs(self) -> list[str]:
        """The guests that it awaits, and whose own facts don't prove them."""
        linked = with_needs([self, *self.awaited.values()])
        return [sid for sid in self.awaited if not linked[sid]._is_proven_but_for_its_needs]

    @property
    def _is_proven_but_for_its_needs(self) -> bool:
        if not self.outlook.ha or self.outlook.why or self.unseen or self.missing_memory:
            return False
        return self._in_time_by_itself is InTime.YES

    # --- the answer

    @property
    def was_still_booting(self) -> bool:
        return self.boot is not None and self.boot.unfinished

    @property
    def unseen(self) -> list[str]:
        """What it needs on its recovery nodes, and wasn't seen to work there."""
        return [need for need, outcome in self.shown.items() if outcome != PASSED]

    @property
    def missing_memory(self) -> int:
        """The bytes that its recovery node lacks, unless a failover has shown that it fits all the same."""
        return 0 if self.came_back else self.outlook.lacks_memory

    @property
    def in_time(self) -> InTime:
        """Whether the guest would be back within its RTO. Only measured times can say "yes" or "no"."""
        answer = self._in_time_by_itself
        if answer is InTime.YES and self.awaited and self.unproven_needs:
            return InTime.UNKNOWN
        return answer

    @property
    def _in_time_by_itself(self) -> InTime:
        rto = self.outlook.rto
        boot = self.boot
        if rto is None or not self.outlook.restarts or self.stale is not None:
            return InTime.UNKNOWN
        if self.at_least > rto:
            return InTime.NO
        if self.latest_as_timed > rto or self.was_still_booting:
            return InTime.MAYBE
        if boot is None or not boot.can_prove or self.lacked or self.may_need_neighbours:
            return InTime.UNKNOWN
        if not self.failovers or self.doubt or self.leased_by:
            return InTime.UNKNOWN
        if self.latest > rto or self.needs.absent_guests or self.may_give_up or self.may_wait_longer:
            return InTime.UNKNOWN
        return InTime.YES

    @property
    def outcome(self) -> Outcome:
        """The verdict on the guest. ``IN_PART`` means that it would be in time, but something else is unproven."""
        if not self.outlook.ha:
            return Outcome.NOT_APPLICABLE
        if self.in_time is InTime.NO or FAILED in self.shown.values():
            return Outcome.REJECTED
        if self.in_time is InTime.MAYBE or self.outlook.why or not self.outlook.restarts:
            return Outcome.WARNING
        if self.in_time is InTime.UNKNOWN:
            return Outcome.NOT_SHOWN
        if self.unseen or self.missing_memory:
            return Outcome.IN_PART
        return Outcome.ACCEPTED

    def findings(self) -> Iterator[Finding]:
        """Yield a failure if the guest would surely miss its RTO, and a warning if it may."""
        if self.in_time is InTime.NO:
            yield WOULD_MISS_RTO(self.sid, rto=self.outlook.rto, least=round(self.at_least, 1))
        elif self.in_time is InTime.MAYBE:
            late = MAY_MISS_RTO(self.sid, rto=self.outlook.rto, latest=self.latest)
            if self.was_still_booting:
                yield late.noting("or longer, because it was still booting when we stopped waiting")
            else:
                late = late.advising(self.remedy(self.outlook.rto or 0.0))
                yield late if self.boot else late.noting("plus its boot")

    # --- as verdicts and records store it

    def row(self) -> GuestComeBack:
        outlook = self.outlook
        return GuestComeBack(
            guest=self.sid,
            name=outlook.name,
            ha=outlook.ha,
            result=self.outcome.value,
            in_time=self.in_time.value,
            nodes=outlook.nodes,
            why=outlook.why,
            doubt=self.doubt,
            shown=dict(self.shown),
            boot=self.boot,
            expected=(self.earliest, self.latest) if outlook.restarts else None,
            terms=self.terms if outlook.restarts else (),
            rto=outlook.rto,
            uses=outlook.uses,
            hosts=outlook.hosts,
            settings=outlook.settings or None,
            waits=self.waits if outlook.settings or outlook.restarts else None,
            late_mounts=outlook.late_mounts,
            start_unseen=outlook.start_unseen,
            lacks_memory=self.missing_memory,
            came_back_lacking=outlook.lacks_memory - self.missing_memory,
            starts_together=outlook.starts_together,
            kept_from=outlook.kept_from,
            confined_to=outlook.confined_to,
            outside_needs=outlook.outside_needs,
            starts_alone=outlook.starts_alone,
            has_own_node=outlook.has_own_node,
            home=outlook.home,
            delay=outlook.delay,
            lowest_id=outlook.lowest_id,
            rejoins_after=outlook.rejoins_after,
            fails_back_to=outlook.fails_back_to,
            loses=outlook.loses,
        )

    @classmethod
    def of(cls, row: GuestComeBack, failovers: Mapping[str, Timed]) -> GuestRecovery:
        """Return the facts of a stored row of any version."""
        outlook = GuestOutlook(
            name=row.name,
            ha=row.ha,
            restarts=bool(row.expected),
            why=row.why,
            nodes=row.nodes,
            waits=row.waits or 0.0,
            late_mounts=row.late_mounts,
            rto=row.rto,
            uses=row.uses,
            settings=row.settings,
            hosts=row.hosts,
            start_unseen=row.start_unseen,
            lacks_memory=row.lacks_memory or row.came_back_lacking,
            starts_together=row.starts_together,
            kept_from=row.kept_from,
            confined_to=row.confined_to,
            outside_needs=row.outside_needs,
            starts_alone=row.starts_alone,
            has_own_node=row.has_own_node,
            home=row.home,
            delay=row.delay,
            lowest_id=row.lowest_id,
            rejoins_after=row.rejoins_after,
            fails_back_to=row.fails_back_to,
            loses=row.loses,
        )
        recovery = cls(row.guest, outlook, failovers, row.boot, row.shown, row.doubt, bool(row.came_back_lacking))
        # older rows have their waits only in the total
        if row.expected and not row.terms and not recovery.needs.guests and row.expected[-1] > recovery.latest:
            waits = recovery.waits + row.expected[-1] - recovery.latest
            return replace(recovery, outlook=replace(outlook, waits=waits))
        return recovery


def recoveries_of(come_back: ComeBack | None) -> list[GuestRecovery]:
    """Return the guests of a verdict."""
    if come_back is None:
        return []
    return list(with_needs(GuestRecovery.of(row, come_back.failovers) for row in come_back.guests).values())


def with_neighbours(guests: Iterable[GuestRecovery]) -> Iterator[GuestRecovery]:
    """Yield a site's guests. Each that has booted in a group gets the delay by the others of its node."""
    guests = list(guests)
    failing_with = grouped((guest for guest in guests if guest.outlook.restarts), lambda guest: guest.outlook.home)
    for guest in guests:
        outlook = guest.outlook
        load = boot_contention.load_of(guest.boot)
        delay = None
        if load is not None and outlook.home and outlook.starts_together:
            others = [_load(other.boot) for other in failing_with.get(outlook.home, ()) if other is not guest]
            delay = boot_contention.delay(load.own, others, outlook.starts_together - 1)
        yield replace(guest, outlook=replace(outlook, delay=delay))


def _load(boot: Timed | None) -> float:
    if load := boot_contention.load_of(boot):
        return load.own
    return boot.high if boot else inf


def with_needs(guests: Iterable[GuestRecovery]) -> dict[str, GuestRecovery]:
    """Return a site's guests by id, each with all that it awaits. A need that isn't among them is never proven.

    What a guest only asks for doesn't hold up those that only ask for it. Otherwise each guest that reports to a
    monitor would await all that the monitor polls.
    """
    known = {guest.sid: replace(guest, needed={}, asked={}) if guest.awaited else guest for guest in guests}
    promised = {sid for sid, guest in known.items() if guest.outlook.ha and guest.outlook.rto is not None}
    linked = {}
    for sid, guest in known.items():
        needed = _with_their_needs(guest.needs.guests, known, without={sid})
        requests = set(guest.needs.asked).union(*(other.needs.asked for other in needed.values()))
        asked = _with_their_needs(requests & promised, known, without={sid, *needed})
        linked[sid] = replace(guest, needed=needed, asked=asked) if needed or asked else guest
    return linked


def _with_their_needs(
    sids: Iterable[str], known: Mapping[str, GuestRecovery], without: Collection[str]
) -> dict[str, GuestRecovery]:
    found: dict[str, GuestRecovery] = {}
    waiting = list(sids)
    while waiting:
        sid = waiting.pop()
        if sid not in without and sid not in found:
            found[sid] = known.get(sid) or GuestRecovery(sid, GuestOutlook())
            waiting += found[sid].needs.guests
    return dict(sorted(found.items()))
