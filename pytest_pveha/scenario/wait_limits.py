"""How long a test waits for a condition, and when it gives up early so that guests that are down can be healed."""

from collections.abc import Iterator
from contextlib import contextmanager

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import UsageError
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.judge.recovery import longest_failover
from pytest_pveha.observe.answer import Answer, cant_tell, no
from pytest_pveha.observe.condition import Condition, Work
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.progress import STALLED, migrations
from pytest_pveha.scenario.objectives import Objective
from pytest_pveha.terms.durations import limit
from pytest_pveha.terms.placement import Placement

MARGIN = 90.0
"""Seconds without progress after which a test that has failed heals its fault. A slow start shows some each minute."""

EVERY = 15.0
"""Seconds between two looks for that progress."""

FAILOVER = longest_failover()
"""Seconds that HA gets even if the RTO is shorter, so that the report can say what the site does achieve."""


class TimeLimits:
    """The time limits of one test."""

    def __init__(self, observer: Observer, rto: Objective) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._rto = rto
        self._fault_deadlines: list[int] = []
        """Until when (mono ns) each fault in force was declared to last."""
        self._down_since: dict[str, int] = {}
        """A guest's id → since when it is down (mono ns)."""
        self._work: Work | None = None
        """Follows the progress of migrations, to tell whether the recovery has stalled."""
        self._failed_condition = ""
        """The name of a condition that has failed; empty if none has."""
        self._still_down: list[Guest] = []
        """The guests that were still down when the faults of a failed test were healed."""

    def limit_of(self, condition: Condition) -> float:
        """Return the seconds to wait: the condition's own limit, or else twice its guests' longest RTO.

        A limit that comes from the RTO is at least ``STALLED`` seconds.

        Raises:
            UsageError: the condition has no limit, and no guests whose RTO could give one.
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
        """Note that a fault is active during the block, and may last ``at_most`` seconds."""
        self._fault_deadlines.append(self._clock.now().mono + round(at_most * SECOND))
        try:
            yield
        finally:
            self._fault_deadlines.pop()
            if not self._fault_deadlines:
                self._after_last_fault()

    def _after_last_fault(self) -> None:
        """Remember which guests a failed test has left down, and reset the state for the next fault."""
        self._still_down = []
        if self._failed_condition:
            self._still_down = [guest for guest in self._observer.site.guests if guest.sid in self._down_since]
        self._down_since = {}
        self._work = None
        self._failed_condition = ""

    def failed(self, condition: Condition) -> None:
        """Remember the first condition that fails during a fault, so that later waits can end early."""
        if self._fault_deadlines and not self._failed_condition:
            self._failed_condition = condition.name

    @property
    def guests_still_down(self) -> list[str]:
        """The ids of the guests that a failed test has left down, even after its faults were healed."""
        self._still_down = [guest for guest in self._still_down if self._is_down(guest)]
        return [guest.sid for guest in self._still_down]

    def give_up(self, condition: Condition) -> Answer | None:
        """Return the reason to end the wait for this condition now, or None to keep waiting.

        During a fault, a wait ends if a failed test holds guests down, or if the fault must end before the awaited
        guests' RTO. After the heal, it ends if a failed test's guests are still down.
        """
        if condition.patient:  # it awaits a node's boot or shutdown, which healing can't hasten
            return None
        if not self._fault_deadlines:
            still_down = self.guests_still_down
            if still_down:
                return cant_tell(f"not waited for, because the test has failed and {still_down[0]} is still down")
            return None

        now = self._clock.now().mono
        reason = self._reason_to_heal_now(condition, now)
        if reason is not None:
            return reason
        waits_for_rto = condition.limit is None and condition.guests
        fault_ends_soon = now >= min(self._fault_deadlines) - MARGIN * SECOND
        if waits_for_rto and fault_ends_soon:
            return cant_tell("the fault may not last as long as the guests' RTO")
        return None

    def _reason_to_heal_now(self, condition: Condition, now: int) -> Answer | None:
        """Return why to stop waiting for the condition, so that the fault can be healed; None to keep waiting.

        We stop only while guests are down and their recovery has stalled. The answer is then "no" if one of the
        condition's own guests is overdue: down for longer than both its RTO and a normal failover. Otherwise it is
        "can't tell" if an earlier condition has failed, because we cut this wait short. If neither applies, we keep
        waiting.
        """
        overdue = self._track_outages(now)
        has_failed = overdue or self._failed_condition
        if not self._down_since or not has_failed or not self._has_recovery_stalled(now):
            return None
        for guest in condition.guests or ():
            if guest.sid in overdue:
                return no(f"{guest.sid} is down for longer than its RTO of {limit(self._rto.of(guest))}")
        if self._failed_condition:
            return cant_tell(f"not waited for, because guests were down and “{self._failed_condition}” had failed")
        return None

    def _track_outages(self, now: int) -> set[str]:
        """Update since when each guest is down. Return those down for longer than both their RTO and a failover."""
        down_since = {}
        overdue = set()
        for guest in self._observer.awaited(self._observer.site.guests):
            if not self._is_down(guest):
                continue
            down_since[guest.sid] = self._down_since.get(guest.sid, now)
            allowed_seconds = max(self._rto.of(guest), FAILOVER)
            if now - down_since[guest.sid] > allowed_seconds * SECOND:
                overdue.add(guest.sid)
        self._down_since = down_since
        return overdue

    def _has_recovery_stalled(self, now: int) -> bool:
        """Poll the guests' moves and starts, and return whether none has progressed for ``MARGIN`` seconds."""
        if self._work is None:
            self._work = Work(migrations, self._observer, EVERY, now)
        self._work.has_advanced(now)
        return now - self._work.advanced >= MARGIN * SECOND

    def _is_down(self, guest: Guest) -> bool:
        """Return whether the guest doesn't respond, although HA is to run it."""
        state = Placement.of(self._observer.last(f"service/{guest.sid}")).state
        wanted = state not in ("request_stop", "stopped", "freeze")
        return wanted and self._observer.guest_answers.silent(guest)
