"""Ask slow devices at the same time, and watch the site meanwhile: a fault may be in force."""

from collections.abc import Callable, Iterable
from contextlib import ExitStack
from functools import partial
from typing import Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.observe.observer import Observer

STEP: Final = 0.1
"""Seconds between two checks whether all have answered. A check sends nothing."""


def ask_beside[T](observer: Observer, names: Iterable[str], ask: Callable[[str], T], *, every: float) -> dict[str, T]:
    """Call ``ask`` for all names concurrently, and return the answers. Meanwhile, poll the site ``every`` seconds.

    ``ask`` needs a deadline of its own. What it raises is raised when all have ended.
    """
    clock = observer.site.clock
    waiting = set(names)
    answers: dict[str, T] = {}

    def collect(name: str) -> None:
        try:
            answers[name] = ask(name)
        finally:
            waiting.discard(name)

    with ExitStack() as tasks:
        for name in sorted(waiting):
            # the block's end joins it, and raises its error
            tasks.callback(clock.spawn(f"beside-{name}", partial(collect, name)).join)
        next_poll = max(observer.looked + round(every * SECOND), clock.now().mono + round(STEP * SECOND))
        while waiting:
            if clock.now().mono >= next_poll:
                observer.look()
                next_poll = clock.now().mono + round(every * SECOND)
            clock.sleep(STEP)
    return dict(sorted(answers.items()))
