"""A clock for tests with real sockets, whose deadlines pass only when the test says so."""

import threading
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager

from pytest_pveha.base.clock import SECOND, Deadline, Instant, LiveClock
from pytest_pveha.base.errors import TimedOut


class SteppedClock(LiveClock):
    """Stands still between the calls of ``advance``, so a busy machine can't make a deadline pass too early."""

    def __init__(self) -> None:
        super().__init__()
        self._mono = super().now().mono
        self._guards: dict[Callable[[], None], Deadline] = {}

    def now(self) -> Instant:
        return Instant(self._mono, self.began + self._mono)

    def advance(self, seconds: float) -> None:
        """Let that time pass, and abort the calls whose deadlines it reaches."""
        self._mono += round(seconds * SECOND)
        for expire, deadline in self._guards.copy().items():
            if deadline.expired():
                expire()

    @contextmanager
    def guard(self, deadline: Deadline, abort: Callable[[], None], peers: Collection[int] = ()) -> Iterator[None]:
        fired = threading.Event()

        def expire() -> None:
            fired.set()
            abort()

        self._guards[expire] = deadline
        if deadline.expired():
            expire()
        try:
            yield
        except Exception as error:
            if fired.is_set():
                raise TimedOut("no answer within the deadline") from error
            raise
        finally:
            del self._guards[expire]
