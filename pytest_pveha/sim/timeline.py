"""The world's timeline: a heap of future events, played one by one.

Time is nanoseconds since the site started. Events at the same time are played in the order in which they were entered,
so the same seed plays the same history.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from heapq import heappop, heappush

from pytest_pveha.base.clock import SECOND


@dataclass(order=True, slots=True)
class ScheduledEvent:
    """A future event of the world."""

    when: int
    sequence: int
    what: str = field(compare=False)
    act: Callable[[], None] = field(compare=False)
    cancelled: bool = field(compare=False, default=False)

    def cancel(self) -> None:
        """Keep the event from happening."""
        self.cancelled = True


class Timeline:
    """The heap of future events, and the present moment."""

    def __init__(self) -> None:
        self.now = 0
        self._heap: list[ScheduledEvent] = []
        self._sequence = 0

    def at(self, when: int, act: Callable[[], None], what: str) -> ScheduledEvent:
        """Enter an event; one in the past happens now, after those already entered for now."""
        self._sequence += 1
        event = ScheduledEvent(max(when, self.now), self._sequence, what, act)
        heappush(self._heap, event)
        return event

    def after(self, seconds: float, act: Callable[[], None], what: str) -> ScheduledEvent:
        """Enter an event that many seconds from now."""
        return self.at(self.now + round(seconds * SECOND), act, what)

    def next_time(self) -> int | None:
        """Return when the next event happens, None if there is none."""
        while self._heap and self._heap[0].cancelled:
            heappop(self._heap)
        return self._heap[0].when if self._heap else None

    def run_next(self) -> None:
        """Play the earliest event, and set the time to its moment."""
        if self.next_time() is None:
            return
        event = heappop(self._heap)
        self.now = event.when
        event.act()

    def skip(self, seconds: int) -> None:
        """Let that time pass without an event. All future events happen that much later."""
        self.now += seconds * SECOND
        for event in self._heap:
            event.when += seconds * SECOND

    def run_until(self, when: int) -> None:
        """Play everything up to and including ``when``, and set the time to it."""
        while (upcoming := self.next_time()) is not None and upcoming <= when:
            self.run_next()
        self.now = max(self.now, when)
