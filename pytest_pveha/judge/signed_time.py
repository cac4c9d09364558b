"""Adds up the time within which a guest is back. It is the longest of the ways in which the loss of a node can end.

Method: contributing/judging.md.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from math import ceil

from pytest_pveha.judge.stored_come_back import TimeTerm
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.come_back import Term

type Terms = tuple[TimeTerm, ...]
"""One way from the loss of a node to a guest's services, in the order of time."""


@dataclass(frozen=True, slots=True)
class GuestTimes:
    """The most seconds of each step in one guest's recovery. ``Term`` explains them."""

    failover: TimeTerm
    lock: float = 0.0
    queue: float = 0.0
    mount: float = 0.0
    boot: float = 0.0
    other_boots: float = 0.0
    crash_boot: float = 0.0
    """Its boot after a real crash."""
    crash: float = 0.0
    """Its whole recovery from that crash."""
    resume: float = 0.0
    needs: Sequence[str] = ()
    """The guests after whose return it resumes."""
    fails_back: bool = False
    fails_back_to_lowest_id: bool = False


def seconds_of(terms: Iterable[TimeTerm]) -> float:
    return round(sum(term.seconds for term in terms), 1)


class Recoveries:
    """The longest recoveries of guests that fail together. A need that isn't among them adds nothing."""

    def __init__(self, guests: Mapping[str, GuestTimes]) -> None:
        self._guests = guests
        self._longest: dict[str, Terms] = {}
        self._all_needs: dict[str, set[str]] = {}

    def longest(self, sid: str) -> Terms:
        """Return the way on which the guest's services are back last."""
        if sid not in self._longest:
            needs = self.of_needs(sid)
            self._longest[sid] = self._own(sid, resumed=(*needs, self._resume(sid)) if needs else ())
        return self._longest[sid]

    def of_needs(self, sid: str) -> Terms:
        """Return the way on which the guests that it needs are back last. They boot side by side."""
        circle = sorted(other for other in self._needed_by(sid) if sid in self._needed_by(other))
        ways = [self.longest(other) for other in sorted(self._needed_by(sid).difference(circle))]
        # we don't know in which order guests resume that need each other, so each does once after the last boot
        ways += [self._own(other) for other in circle]
        resumes = [self._resume(other) for other in circle if other != sid]
        return (*max(ways, key=seconds_of, default=()), *resumes)

    def _needed_by(self, sid: str) -> set[str]:
        """Return the guests that it needs, directly or through others. That may be the guest itself."""
        if sid not in self._all_needs:
            found: set[str] = set()
            waiting = list(self._guests[sid].needs)
            while waiting:
                other = waiting.pop()
                if other in self._guests and other not in found:
                    found.add(other)
                    waiting += self._guests[other].needs
            self._all_needs[sid] = found
        return self._all_needs[sid]

    def _resume(self, sid: str) -> TimeTerm:
        return TimeTerm(Term.RESUME.value, self._guests[sid].resume, measured=True, guest=sid)

    def _own(self, sid: str, resumed: Terms = ()) -> Terms:
        """Return the guest's longest way, whenever its node returns. ``resumed`` is the one through its needs."""
        times = self._guests[sid]
        lock = TimeTerm(Term.LOCK.value, times.lock, guest=sid)
        steps = (
            TimeTerm(Term.QUEUE.value, times.queue, guest=sid),
            TimeTerm(Term.MOUNT.value, times.mount, guest=sid),
            TimeTerm(Term.BOOT.value, times.boot, measured=True, guest=sid),
            TimeTerm(Term.OTHER_BOOTS.value, times.other_boots, guest=sid),
        )
        slower_boot = times.crash_boot - times.boot - times.other_boots
        slower_recovery = times.crash - seconds_of((times.failover, lock, *steps))
        start = (*steps, TimeTerm(Term.CRASH.value, max(0.0, slower_boot, slower_recovery), measured=True, guest=sid))
        ways = [(times.failover, lock, *start), resumed]
        if times.fails_back:
            elsewhere = max((times.failover, *start), resumed, key=seconds_of)
            failback = TimeTerm(Term.FAILBACK.value, _failback(times, stopped=seconds_of(elsewhere)), guest=sid)
            ways.append((*elsewhere, failback))
        return max(ways, key=seconds_of)


def _failback(times: GuestTimes, stopped: float) -> float:
    """Return the seconds until a container has booted on its returned node, if HA stops it just before it is back.

    The CRM took that node's lock for the fence, and the start waits until it has expired. The node with the lowest id
    counts that from its return, and can also delay the fence itself by a second lifetime of the lock.
    """
    lock_ages_from = times.failover.seconds - ha_timers.STARTED[1]
    if times.fails_back_to_lowest_id:
        lock_ages_from = max(stopped, 2 * ha_timers.FENCED[1])
    first_start = max(stopped + ha_timers.RELOCATED, lock_ages_from + ha_timers.LOCK_TAKEN)
    # it was stopped cleanly, so its disks mount at once
    return first_start - stopped + times.queue + times.boot + times.other_boots


def as_signed(sid: str, terms: Terms) -> Terms:
    """Return that guest's terms in whole seconds, without those of none. Only other guests' terms name their guest.

    Each running total is rounded up, so the sum is the rounded time, and no term is a second from its own value.
    """
    signed = []
    total = 0
    for count, term in enumerate(terms, start=1):
        seconds = ceil(seconds_of(terms[:count])) - total
        total += seconds
        if seconds:
            signed.append(replace(term, seconds=seconds, guest="" if term.guest == sid else term.guest))
    return tuple(signed)


def shares_of_others(terms: Terms) -> dict[str, float]:
    """Return the seconds that each other guest adds to a signed time."""
    shares: dict[str, float] = {}
    for term in terms:
        if term.guest:
            shares[term.guest] = shares.get(term.guest, 0) + term.seconds
    return shares
