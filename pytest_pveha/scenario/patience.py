"""How long a test waits for a condition, and when it gives up early so that guests that are down can be healed."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import UsageError
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe.answer import Answer, cant_tell, no
from pytest_pveha.observe.condition import Condition, Work
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.progress import STALLED, migrations
from pytest_pveha.scenario.objectives import Objective
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.durations import limit
from pytest_pveha.terms.placement import Placement

MARGIN = 90.0
"""Seconds without progress after which a test that has failed heals its fault. A slow start shows some each minute."""

EVERY = 15.0
"""Seconds between two looks for that progress."""

FAILOVER = ha_timers.MASTER_FENCED[1] + ha_timers.STARTED[1]
"""Seconds that HA gets even if the RTO is shorter, so that the report can say what the site does achieve."""


class TimeLimits:
    """The time limits of one test."""

    def __init__(self, observer: Observer, rto: Objective) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._rto = rto
        self._ends: list[int] = []
        """Until when (mono ns) each fault in force was declared to last."""
        self._down_since: dict[str, int] = {}
        self._work: Work | None = None
        self._failed = ""
        self._stranded: list[Guest] = []
        """The guests that were still down when the faults of a failed test were healed."""

    def limit_of(self, condition: Condition) -> float:
        """Return the condition's own limit in seconds.

        Raises:
            UsageError: it has none.
        """
        if callable(condition.limit):
            return round(condition.limit(self._observer))
        if condition.limit is not None:
            return condition.limit
        if condition.guests is None:
            raise UsageError(f'“{condition.name}” has no time limit of its own; add one, such as within="2 min"')
        # beyond the RTO, so that the report can say by how much it was missed; a fault is healed sooner
        return max([STALLED, *(2 * self._rto.of(guest) for guest in condition.guests)])

    @contextmanager
    def broken(self, at_most: float) -> Iterator[None]:
        """While open, a fault is in force, for at most that many seconds."""
        self._ends.append(self._clock.now().mono + round(at_most * SECOND))
        try:
            yield
        finally:
            self._ends.pop()
            if not self._ends:
                guests = self._observer.site.guests if self._failed else ()
                self._stranded = [guest for guest in guests if guest.sid in self._down_since]
                self._down_since, self._work, self._failed = {}, None, ""

    def failed(self, condition: Condition) -> None:
        """Note that an event goes on although all its tests have failed."""
        if self._ends:
            self._failed = self._failed or condition.name

    @property
    def stranded(self) -> list[str]:
        """The guests that the fault's end hasn't brought back. They wait for the test's end, to be moved home."""
        self._stranded = [guest for guest in self._stranded if self._is_down(guest)]
        return [guest.sid for guest in self._stranded]

    def give_up(self, condition: Condition) -> Answer | None:
        """Return the answer with which to end the wait now; None to go on.

        A wait ends early if a fault holds guests down, the test has failed, and no guest has moved or started for
        ``MARGIN``. It fails only if it is about a guest that missed its RTO. Otherwise it didn't have its time.
        """
        if not self._ends and not condition.patient and (stranded := self.stranded):
            return cant_tell(f"not waited for, because the test has failed and {stranded[0]} is still down")
        if not self._ends or condition.patient:
            return None
        now = self._clock.now().mono
        down = [guest for guest in self._observer.awaited(self._observer.site.guests) if self._is_down(guest)]
        self._down_since = {guest.sid: self._down_since.get(guest.sid, now) for guest in down}
        late = {guest.sid for guest in down if now - self._down_since[guest.sid] > self._allowed(guest) * SECOND}
        if late or (down and self._failed):
            self._work = self._work or Work(migrations, self._observer, EVERY, now)
            self._work.has_advanced(now)
            if now - self._work.advanced >= MARGIN * SECOND:
                if guest := next((one for one in condition.guests or () if one.sid in late), None):
                    return no(f"{guest.sid} is down for longer than its RTO of {limit(self._rto.of(guest))}")
                if self._failed:
                    return cant_tell(f"not waited for, because guests were down and “{self._failed}” had failed")
        if condition.limit is None and condition.guests and now >= min(self._ends) - MARGIN * SECOND:
            return cant_tell("the fault may not last as long as the guests' RTO")
        return None

    def _allowed(self, guest: Guest) -> float:
        return max(self._rto.of(guest), FAILOVER)

    def _is_down(self, guest: Guest) -> bool:
        """Return whether the guest doesn't respond, although HA is to run it."""
        state = Placement.of(self._observer.last(f"service/{guest.sid}")).state
        wanted = state not in ("request_stop", "stopped", "freeze")
        return wanted and self._observer.guest_answers.silent(guest)
