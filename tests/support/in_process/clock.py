"""The clock of a run whose site is in the same process. It behaves as ``handles/sim_client/clock.py`` does."""

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from pytest_pveha.base.clock import SECOND, Deadline, Decided, Instant
from pytest_pveha.base.errors import Interrupted, TimedOut
from pytest_pveha.base.passes import awaiting_answers, forget
from pytest_pveha.handles.sim_client.clock import MAIN_RANK, SIDE_RANK
from tests.support.in_process.kernel import Kernel
from tests.support.in_process.transport import Calls


class Clock:
    """The calling thread becomes the main participant."""

    simulated = True

    def __init__(self, kernel: Kernel, transport: Calls, epoch_utc: int) -> None:
        self.transport = transport
        self.interruptible_waits = 0
        """How often a signal could have taken effect."""
        self._kernel = kernel
        self._timeline = kernel.timeline
        self._epoch = epoch_utc * SECOND
        self._now = Instant(-1, 0)
        self._interrupted = False
        self._shields = 0
        self._main = kernel.admit(MAIN_RANK)

    def now(self) -> Instant:
        if self._now.mono != (mono := self._timeline.now - self._kernel.behind):
            self._now = Instant(mono, self._epoch + mono)
        return self._now

    def catch_up(self, seconds: float) -> None:
        self._epoch += round(seconds * SECOND)
        self._now = Instant(-1, 0)

    def sleep(self, seconds: float) -> None:
        self.sleep_until(self.now().mono + round(seconds * SECOND))

    def sleep_until(self, mono: int) -> None:
        forget()
        sleeper = self._kernel.running
        self._raise_if_interrupted()
        sleeper.sleeps = True
        self._kernel.wait(mono + self._kernel.behind)
        sleeper.sleeps = False
        self._raise_if_interrupted()

    def _raise_if_interrupted(self) -> None:
        if self._kernel.running is not self._main or self._shields:
            return
        self.interruptible_waits += 1
        if self._interrupted:
            self._interrupted = False
            raise Interrupted

    def deadline(self, seconds: float) -> Deadline:
        return Deadline(self, self.now().mono + round(seconds * SECOND))

    def guard(self, deadline: Deadline, abort: Callable[[], None], peers: Collection[int] = ()) -> _Guard:
        return _Guard(self._kernel, deadline, abort)

    def connected(
        self, pending: Mapping[int, int], until: int, known: Collection[int] = frozenset()
    ) -> dict[int, Decided]:
        coming = {descriptor: how for descriptor in pending if (how := self.transport.knocks[descriptor])}
        decided = {}
        for descriptor, how in sorted(coming.items(), key=lambda item: item[1].mono):
            if how.mono > self.now().mono:
                if how.mono >= until:
                    break
                with awaiting_answers():
                    self.sleep_until(how.mono)
            decided[descriptor] = how
        if len(decided) < len(pending):
            with awaiting_answers():
                self.sleep_until(until)
        return decided

    def spawn(self, name: str, body: Callable[[], None]) -> _Side:
        return _Side(self._kernel, body)

    def interrupt(self) -> None:
        self._interrupted = True
        if self._main.sleeps and not self._shields:
            self._kernel.enter(self._main)

    @contextmanager
    def shielded(self) -> Iterator[None]:
        self._shields += 1
        try:
            yield
        finally:
            self._shields -= 1

    def close(self) -> None:
        self._main.alive = False


@dataclass(slots=True)
class _Guard:
    """Turns an error at the deadline into TimedOut. Each request has one, and a generator would be slower."""

    kernel: Kernel
    deadline: Deadline
    abort: Callable[[], None]

    def __enter__(self) -> None:
        self.kernel.running.deadline = self.deadline.mono + self.kernel.behind

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, Exception) and self.kernel.timeline.now - self.kernel.behind >= self.deadline.mono:
            self.abort()
            raise TimedOut("no answer within the deadline") from error


class _Side:
    """A thread beside the main one."""

    def __init__(self, kernel: Kernel, body: Callable[[], None]) -> None:
        self._kernel = kernel
        self._body = body
        self._error: BaseException | None = None
        self._participant = kernel.spawn(SIDE_RANK, self._work)

    def _work(self) -> None:
        try:
            self._body()
        except BaseException as error:  # join() raises it
            self._error = error

    def wake(self) -> None:
        if self._participant.sleeps:
            self._kernel.enter(self._participant)

    def join(self) -> None:
        self._participant.joiners.append(self._kernel.running)
        self._kernel.wait(None if self._participant.alive else 0)
        if self._error is not None:
            raise self._error
