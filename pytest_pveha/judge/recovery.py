"""How soon a guest is back after the loss of its node. Runs, records, plans and runbooks all use this one sum.

Method: contributing/judging.md.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from math import ceil, inf
from typing import Any, Final

from pytest_pveha.judge import boot_contention
from pytest_pveha.judge.guest_dependencies import Needs, are_kept_apart
from pytest_pveha.judge.shown_on_nodes import FAILED, PASSED
from pytest_pveha.judge.stored_come_back import ComeBack, GuestComeBack, InTime
from pytest_pveha.logbook.kinds import GuestOutlook, RecoveryTimes, Timed
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.come_back import KEEP_OFF, MAY_MISS_RTO, NO_FAILBACK, SHORTER_WAITS, WOULD_MISS_RTO
from pytest_pveha.terms.crashed_disks import mount_wait
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.grouping import grouped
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


@dataclass(frozen=True, slots=True)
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

    # --- the sum

    @property
    def waits(self) -> float:
        """The seconds that start tasks and mounts add: by the nodes' lists, or by its copy if that was slower."""
        as_its_copy = self.boot.slow_start if self.boot else 0.0
        return max(self.outlook.waits, as_its_copy + mount_wait(self.outlook.late_mounts))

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

    @property
    def latest(self) -> float:
        """The longest expected recovery, if HA restarts it. A boot that was never measured adds nothing."""
        return self._latest(is_stretched=True)

    @property
    def latest_as_timed(self) -> float:
        """The same if HA started the same guests at once as when the boots were timed."""
        return self._latest(is_stretched=False)

    def _latest(self, *, is_stretched: bool) -> float:
        """A guest is back no sooner than what it needs, wherever that runs, because guests move."""
        not_before = self._needs_are_back(is_stretched=is_stretched) + self.needs.resumes if self.needed else 0.0
        return self._own_latest(is_stretched=is_stretched, not_before=not_before)

    def _own_latest(self, *, is_stretched: bool, not_before: float = 0.0) -> float:
        """Return the latest of the ways in which a loss can end, whenever the lost node returns."""
        boot = self.boot.high if self.boot else 0.0
        if is_stretched:
            boot += self.stretch
        booted_elsewhere = longest_failover(self.failovers) + self.waits + boot
        ends = [booted_elsewhere + self.lock_wait, not_before]
        if self.outlook.fails_back_to:
            ends.append(self._starts_at_home(stopped=max(booted_elsewhere, not_before)) + boot)
        return round(max(ends), 1)

    @property
    def _latest_fence(self) -> float:
        return longest_failover(self.failovers) - ha_timers.STARTED[1]

    @property
    def lock_wait(self) -> float:
        """The seconds that the node with the lowest id adds if it rejoins before its fence; 0 if it can't."""
        if not self.outlook.lowest_id or self.outlook.rejoins_after > self._latest_fence:
            return 0.0
        return ha_timers.LOCKS_ANEW

    def _starts_at_home(self, stopped: float) -> float:
        """Return when a container has started on its returned node, if HA stopped it just before it was back.

        The CRM took that node's lock for the fence, and the start waits until it has expired. The node with the lowest
        id counts that from its return, and can also delay the fence itself by a second lifetime of the lock.
        """
        lock_ages_from = self._latest_fence
        if self.outlook.fails_back_to == self.outlook.lowest_id:
            lock_ages_from = max(stopped, 2 * ha_timers.FENCED[1])
        first_start = max(stopped + ha_timers.RELOCATED, lock_ages_from + ha_timers.LOCK_TAKEN)
        return first_start + self.waits - mount_wait(self.outlook.late_mounts)  # it was stopped cleanly

    @property
    def if_node_stays_off(self) -> GuestRecovery:
        """The same guest in a loss that lasts until it is back, as in our own power cuts."""
        return self._without(lowest_id="", fails_back_to="")

    def _without(self, **facts: Any) -> GuestRecovery:
        """Return it with these facts cleared, also for the guests that it needs."""
        needed = {sid: other._without(**facts) for sid, other in self.needed.items()}
        return replace(self, outlook=replace(self.outlook, **facts), needed=needed)

    def remedy(self, rto: float) -> str:
        """Return what would bring a late guest within that RTO, if that isn't a shorter boot."""
        outlook = self.outlook
        if outlook.fails_back_to and self._without(fails_back_to="").latest_as_timed <= rto:
            return NO_FAILBACK.format(subject=self.sid, node=outlook.fails_back_to)
        has_two_other_nodes = len(outlook.hosts) > 2
        if self.lock_wait and has_two_other_nodes and self._without(lowest_id="").latest_as_timed <= rto:
            return KEEP_OFF.format(node=outlook.lowest_id)
        return SHORTER_WAITS if self.mostly_waits else ""

    def _needs_are_back(self, *, is_stretched: bool) -> float:
        others = self.needed.values()
        # one that needs this guest in turn is back only after this one's own boot
        boots = [*others, self] if any(self.sid in other.needs.guests for other in others) else others
        timed = [guest for guest in boots if not (guest.boot and guest.boot.missing)]  # others are never proven
        last_boot = max((guest._own_latest(is_stretched=is_stretched) for guest in timed), default=0.0)
        return last_boot + sum(other.needs.resumes for other in others)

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

    @property
    def mostly_waits(self) -> bool:
        """Whether it waits longer for a free worker and for its mounts than its measured boot takes."""
        return self.boot is not None and not self.was_still_booting and self.waits > self.boot.high

    # --- what it needs

    @property
    def needs(self) -> Needs:
        return Needs.of(self.boot, self.outlook.outside_needs)

    @property
    def lacked(self) -> list[str]:
        """What its copy lacked, unless the inventory names the machines for that, and a restart has brought it back."""
        boot = self.boot
        if boot is None:
            return []
        is_whole = boot.ended and boot.services is not None and boot.services.compared and not boot.missing
        if self.needs.is_declared and boot.by == Timed.RESTART and is_whole:
            return []
        return list(boot.lacked_alone or ())

    @property
    def shows_services(self) -> bool:
        """Whether its time holds for all its services. They wait for what we didn't see of the guests that it needs."""
        return all(guest.boot and guest.boot.leaves_no_doubt for guest in (self, *self.needed.values()))

    @property
    def not_kept_apart(self) -> list[str]:
        """The guests that it needs, and that may fail together with it."""
        return [sid for sid, other in self.needed.items() if not are_kept_apart(self.outlook, sid, other.outlook)]

    @property
    def may_give_up(self) -> bool:
        return self.needs.gives_up and bool(self.not_kept_apart)

    @property
    def may_wait_longer(self) -> bool:
        """Whether it may have to wait for its needs longer than its copy was seen to."""
        if self.needs.gives_up or not self.not_kept_apart:
            return False
        earliest_start = self.earliest - self.shortest_boot
        # a wait for the lock delays all guests of the node alike
        return self._without(lowest_id="")._needs_are_back(is_stretched=True) - earliest_start > self.needs.waited

    @property
    def unproven_needs(self) -> list[str]:
        """The guests that it needs, and whose own facts don't prove them."""
        linked = with_needs([self, *self.needed.values()])
        return [sid for sid in self.needed if not linked[sid]._is_proven_but_for_its_needs]

    @property
    def _is_proven_but_for_its_needs(self) -> bool:
        if not self.outlook.ha or self.outlook.why or self.unseen or self.missing_memory:
            return False
        return self._in_time_by_itself in (InTime.YES, InTime.ONLY_AGENT)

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
        if answer in (InTime.YES, InTime.ONLY_AGENT) and self.needed and self.unproven_needs:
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
        if boot is None or boot.missing or self.lacked or not self.failovers or self.doubt:
            return InTime.UNKNOWN
        if self.latest > rto or self.needs.absent_guests or self.may_give_up or self.may_wait_longer:
            return InTime.UNKNOWN
        return InTime.YES if boot.ended else InTime.ONLY_AGENT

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
        if self.in_time is InTime.ONLY_AGENT or self.unseen or self.missing_memory:
            return Outcome.IN_PART
        return Outcome.ACCEPTED

    def findings(self) -> Iterator[Finding]:
        """Yield a failure if the guest would surely miss its RTO, and a warning if it may."""
        if self.in_time is InTime.NO:
            yield WOULD_MISS_RTO(self.sid, rto=self.outlook.rto, least=round(self.at_least, 1))
        elif self.in_time is InTime.MAYBE:
            late = MAY_MISS_RTO(self.sid, rto=self.outlook.rto, latest=ceil(self.latest))
            if remedy := self.remedy(self.outlook.rto or 0.0):
                late = late.advising(remedy)
            if self.was_still_booting:
                yield late.noting("or longer, because it was still booting when we stopped waiting")
            else:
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
            rto=outlook.rto,
            uses=outlook.uses,
            hosts=outlook.hosts,
            settings=outlook.settings or None,
            waits=self.waits if outlook.settings or self.needed else None,
            late_mounts=outlook.late_mounts,
            start_unseen=outlook.start_unseen,
            lacks_memory=self.missing_memory,
            came_back_lacking=outlook.lacks_memory - self.missing_memory,
            starts_together=outlook.starts_together,
            kept_from=outlook.kept_from,
            confined_to=outlook.confined_to,
            outside_needs=outlook.outside_needs,
            home=outlook.home,
            delay=outlook.delay,
            lowest_id=outlook.lowest_id,
            rejoins_after=outlook.rejoins_after,
            fails_back_to=outlook.fails_back_to,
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
            home=row.home,
            delay=row.delay,
            lowest_id=row.lowest_id,
            rejoins_after=row.rejoins_after,
            fails_back_to=row.fails_back_to,
        )
        recovery = cls(row.guest, outlook, failovers, row.boot, row.shown, row.doubt, bool(row.came_back_lacking))
        # older rows have their waits only in the total
        if row.expected and row.expected[-1] > recovery.latest and not recovery.needs.guests:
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
    """Return a site's guests by id, each with all that it needs. A need that isn't among them is never proven."""
    known = {guest.sid: replace(guest, needed={}) if guest.needed else guest for guest in guests}
    linked = {}
    for sid, guest in known.items():
        needed: dict[str, GuestRecovery] = {}
        waiting = list(guest.needs.guests)
        while waiting:
            other = waiting.pop()
            if other != sid and other not in needed:
                needed[other] = known.get(other) or GuestRecovery(other, GuestOutlook())
                waiting += needed[other].needs.guests
        linked[sid] = replace(guest, needed=dict(sorted(needed.items()))) if needed else guest
    return linked
