"""Limit each request of a call to a BMC. One call may need twenty, and some BMCs take seconds for each."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from pytest_pveha.base.clock import SECOND, Clock, Deadline


class RequestLimit:
    """Gives each request as much time as the deadline leaves now.

    Args:
        abort: makes the running request fail at once.
        in_all: keep the deadline for the whole call. An event log may need thousands of requests.
    """

    def __init__(
        self, clock: Clock, deadline: Deadline, abort: Callable[[], None], port: int, *, in_all: bool = False
    ) -> None:
        """Give each request of a BMC call the time that ``deadline`` leaves now; with ``in_all``, all together."""
        self._clock = clock
        self._deadline = deadline
        self._abort = abort  # makes the running request fail
        self._port = port
        self._in_all = in_all
        self._seconds = deadline.remaining()
        self._began = self._last_answer = clock.now().mono
        self._answers = 0
        self._guard = ExitStack()  # holds the timer of the running request

    @contextmanager
    def guarding(self) -> Iterator[None]:
        """Bound the requests in the body. Raises TimedOut."""
        with self._guard:
            self._start()
            yield

    def answered(self) -> None:
        """Count an answer of the BMC, and restart the timer for the next request, unless all share one deadline."""
        if self._deadline.expired():  # the call is being aborted
            return
        self._answers += 1
        self._last_answer = self._clock.now().mono
        if not self._in_all:
            self._guard.close()
            self._deadline = self._clock.deadline(self._seconds)
            self._start()

    def pause(self, seconds: float) -> bool:
        """Wait before a request is repeated. Return False at once if too little time would be left for it."""
        if self._deadline.remaining() < 2 * seconds:
            return False
        self._guard.close()
        self._clock.sleep(seconds)
        self._start()
        return True

    def slowness(self) -> str:
        """Say how far the call came before it timed out; empty if the BMC answered nothing."""
        if not self._answers:
            return ""
        each = (self._last_answer - self._began) / SECOND / self._answers
        missing = "all of them" if self._in_all else "the next one"
        return (
            f"it answered {self._answers} of our requests, in {each:.1f} s each, but not {missing} within "
            f"{self._seconds:.0f} s; restart the BMC if it stays so slow"
        )

    def _start(self) -> None:
        self._guard.enter_context(self._clock.guard(self._deadline, self._abort, peers=[self._port]))
