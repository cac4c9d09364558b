"""Waits for several things at once, in one thread. Each is a generator that yields the conditions that it waits for."""

from collections import deque
from collections.abc import Generator, Iterable
from contextlib import suppress

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.passes import no_pass
from pytest_pveha.observe.condition import Condition, Met, Wait
from pytest_pveha.observe.observer import Observer

type Steps[Result] = Generator[Condition, Met, Result]
"""Each ``yield`` returns when its condition was met, or raises as ``wait_until`` does. A condition needs a limit."""


class _Strand:
    """One generator, and the wait that it is in."""

    def __init__(self, observer: Observer, steps: Steps[None]) -> None:
        self._observer = observer
        self._steps = steps
        self._wait: Wait | None = None
        self.next_poll = 0

    def advance(self) -> bool:
        """Go on until a condition doesn't hold yet, and return False if the steps have ended instead."""
        with suppress(StopIteration):
            wait = self._wait or self._wait_for(next(self._steps))
            while (condition := self._after_a_poll(wait)) is not None:
                wait = self._wait_for(condition)
            self._wait = wait
            self.next_poll = min(wait.answered_at + round(wait.pause() * SECOND), wait.deadline)
            return True
        return False

    def _after_a_poll(self, wait: Wait) -> Condition | None:
        """Poll once, and return the next condition if that has ended the wait."""
        try:
            met = wait.poll()
        except Exception as error:
            return self._steps.throw(error)
        return None if met is None else self._steps.send(met)

    def _wait_for(self, condition: Condition) -> Wait:
        assert condition.limit is not None
        within = condition.limit(self._observer) if callable(condition.limit) else condition.limit
        return Wait(condition, within, self._observer)


def side_by_side(observer: Observer, all_steps: Iterable[Steps[None]], at_once: int | None = None) -> None:
    """Take all these steps to their ends, at most ``at_once`` generators at a time. An error in one ends them all."""
    clock = observer.site.clock
    waiting = deque(_Strand(observer, steps) for steps in all_steps)
    active: list[_Strand] = []
    with no_pass(), observer.waiting():
        while waiting or active:
            if waiting and (at_once is None or len(active) < at_once):
                active.append(waiting.popleft())
            strand = min(active, key=lambda strand: strand.next_poll)
            clock.sleep_until(max(strand.next_poll, clock.now().mono))
            if not strand.advance():
                active.remove(strand)
            observer.keep_looking()
