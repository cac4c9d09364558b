"""Time: instants, deadlines, waiting, and the guard that bounds every call on the wire.

Durations come from one host's monotonic clock: this machine's on a live site, the site's own virtual clock on a
simulated one (reached over a Unix socket, see ``sim_client.clock``). No other module sleeps.
"""

import select
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Protocol

from pytest_pveha.base.errors import Interrupted, TimedOut
from pytest_pveha.base.passes import forget

SECOND = 1_000_000_000
READ = 10.0
"""Seconds that one request or command may take if its caller gives no deadline. Around a membership change the API can
hang for more than five (measured on a PVE 9.1.9 control plane), which is no outage."""

CONNECTION_IS_LOST: ContextVar[Callable[[], bool]] = ContextVar("connection is lost", default=lambda: False)
"""Tells whether an attempt to connect will get no reply. Only a simulated site knows that in advance.

The kernel retries in real time. Without this, a slow computer would reach a booting node that a fast one misses.
"""


@dataclass(frozen=True, slots=True, order=True)
class Instant:
    """A moment: monotonic nanoseconds for durations, and UTC nanoseconds since 1970 for readers and other hosts."""

    mono: int
    utc: int

    def iso(self) -> str:
        """Return the moment as RFC 3339 in UTC, to the microsecond."""
        return datetime.fromtimestamp(self.utc // SECOND, UTC).strftime("%Y-%m-%dT%H:%M:%S") + (
            f".{self.utc % SECOND // 1000:06d}Z"
        )


@dataclass(frozen=True, slots=True)
class Deadline:
    """A moment on a Clock by which an action must end."""

    clock: Clock
    mono: int

    def remaining(self) -> float:
        """Return the seconds left, at least 0."""
        return max(0, self.mono - self.clock.now().mono) / SECOND

    def expired(self) -> bool:
        return self.clock.now().mono >= self.mono

    def sooner(self, seconds: float) -> Deadline:
        """Return the earlier of this deadline and ``seconds`` from now."""
        return Deadline(self.clock, min(self.mono, self.clock.now().mono + round(seconds * SECOND)))


def seconds_left(deadline: Deadline | None) -> float:
    """Return how long a request may take that begins now."""
    return READ if deadline is None else deadline.remaining()


@dataclass(frozen=True, slots=True)
class Decided:
    """The end of a connection attempt: ``mono`` is the latest moment at which it was decided.

    ``connected`` tells whether it was connected then. The connection may have failed since.
    """

    mono: int
    connected: bool


class Task(Protocol):
    """A thread that runs beside the main one."""

    def wake(self) -> None:
        """Cut the thread's present sleep short, so that it sees at once that it should end."""

    def join(self) -> None:
        """Wait on the Clock until the thread has ended; raise the exception that ended it."""


class Clock(Protocol):
    """The time of one run. Every wait and every call on the wire goes through it."""

    simulated: bool

    def now(self) -> Instant:
        """Return the present moment."""

    def catch_up(self, seconds: float) -> None:
        """Put UTC forward by the seconds for which the monotonic clock has stood still."""

    def sleep(self, seconds: float) -> None:
        """Wait; raise Interrupted if a signal asked the run to stop."""

    def sleep_until(self, mono: int) -> None:
        """Wait until that moment on the monotonic clock; return at once if it is past."""

    def deadline(self, seconds: float) -> Deadline:
        """Return the deadline that many seconds from now."""

    def guard(
        self, deadline: Deadline, abort: Callable[[], None], peers: Collection[int] = ()
    ) -> AbstractContextManager[None]:
        """Bound the body: at the deadline another thread calls ``abort``, which must make the body fail at once.

        The guard turns the exception that the body then raises into TimedOut. A body that ends by itself keeps its
        result or its own exception. ``peers`` are the ports on this host that the body may wait for: a simulated site
        lets time pass only while all of them are silent. A live clock ignores them.
        """

    def connected(
        self, pending: Mapping[int, int], until: int, known: Collection[int] = frozenset()
    ) -> dict[int, Decided]:
        """Wait until every pending connection attempt (file descriptor → port) is decided, or until ``until`` (mono).

        Returns the decided ones; the others have no answer yet. ``known`` are descriptors that an earlier call already
        waited for.
        """

    def spawn(self, name: str, body: Callable[[], None]) -> Task:
        """Run ``body`` in a thread of its own."""

    def interrupt(self) -> None:
        """Make the main thread's present or next wait raise Interrupted. Safe in a signal handler."""

    def shielded(self) -> AbstractContextManager[None]:
        """Hold back interrupts while open, so that healing isn't cut short."""


def heed_interrupt(clock: Clock) -> None:
    """Raise Interrupted if a signal came during work that can't be cut short. Call it before anything new begins."""
    clock.sleep(0)


def suspended_seconds() -> float:
    """Return for how long this machine was suspended since its boot. CLOCK_BOOTTIME counts that (clock_gettime(2)).

    A delay between the two readings lowers their difference, so the greatest of three counts.
    """
    return max(time.clock_gettime(time.CLOCK_BOOTTIME) - time.clock_gettime(time.CLOCK_MONOTONIC) for _ in range(3))


class _Thread(threading.Thread):
    def __init__(self, name: str, body: Callable[[], None]) -> None:
        super().__init__(name=name, daemon=True)
        self._error: BaseException | None = None
        self._body = body
        self.woken = threading.Event()
        self.start()

    def run(self) -> None:
        try:
            self._body()
        except BaseException as error:  # join() raises it
            self._error = error

    def wake(self) -> None:
        self.woken.set()

    def join(self, timeout: float | None = None) -> None:
        super().join(timeout)
        if self._error is not None:
            raise self._error


class LiveClock:
    """The real time of this host. Setting the host's clock while this process runs doesn't change any measurement."""

    simulated = False
    began = time.time_ns() - time.monotonic_ns()
    """UTC when the monotonic clock read zero, by the host's calendar at the start of this process."""

    def __init__(self) -> None:
        self._stop = threading.Event()
        self._shields = 0
        self._main = threading.main_thread()

    def now(self) -> Instant:
        mono = time.monotonic_ns()
        return Instant(mono, self.began + mono)

    def catch_up(self, seconds: float) -> None:
        LiveClock.began += round(seconds * SECOND)

    def utc(self) -> datetime:
        """Return the present moment for consent windows and folder names.

        It is the later of the host's calendar now and the calendar at the start of this process plus the time since. So
        setting the clock back doesn't reopen a consent's window.
        """
        return datetime.fromtimestamp(max(time.time_ns(), self.now().utc) / SECOND, UTC)

    def sleep(self, seconds: float) -> None:
        self.sleep_until(time.monotonic_ns() + round(seconds * SECOND))

    def sleep_until(self, mono: int) -> None:
        """Wait until that moment, unless a signal interrupts the main thread, or ``wake`` wakes a spawned one."""
        forget()  # the site changes meanwhile, so the answers that this thread has cached are stale
        thread = threading.current_thread()
        # a signal sets ``_stop``, and has to wait while a ``shielded`` block is open
        interruptible = thread is self._main
        while True:
            if interruptible and self._shields == 0 and self._stop.is_set():
                self._stop.clear()
                raise Interrupted
            remaining = (mono - time.monotonic_ns()) / SECOND
            if remaining <= 0:
                return
            if interruptible and self._shields == 0:
                self._stop.wait(min(remaining, 3600))
            elif not isinstance(thread, _Thread):
                time.sleep(min(remaining, 3600))
            elif thread.woken.wait(min(remaining, 3600)):
                thread.woken.clear()
                return

    def deadline(self, seconds: float) -> Deadline:
        return Deadline(self, self.now().mono + round(seconds * SECOND))

    @contextmanager
    def guard(self, deadline: Deadline, abort: Callable[[], None], peers: Collection[int] = ()) -> Iterator[None]:
        """Call ``abort`` from a timer at the deadline. An exception of the body after that becomes TimedOut."""
        del peers  # only a simulated clock needs them
        fired = threading.Event()

        def expire() -> None:
            fired.set()
            abort()

        timer = threading.Timer(deadline.remaining(), expire)
        timer.daemon = True
        timer.start()
        try:
            yield
        except Exception as error:
            if fired.is_set():
                raise TimedOut("no answer within the deadline") from error
            raise
        finally:
            timer.cancel()

    def connected(
        self, pending: Mapping[int, int], until: int, known: Collection[int] = frozenset()
    ) -> dict[int, Decided]:
        """Poll the sockets until each has connected or failed, or until ``until``. Return the decided ones."""
        poller = select.poll()
        for descriptor in pending:
            poller.register(descriptor, select.POLLOUT | select.POLLERR | select.POLLHUP)
        decided: dict[int, Decided] = {}
        while len(decided) < len(pending):
            milliseconds_left = (until - time.monotonic_ns()) / 1_000_000
            ready = poller.poll(max(0.0, milliseconds_left))
            now = time.monotonic_ns()
            for descriptor, events in ready:
                decided[descriptor] = Decided(now, connected=events == select.POLLOUT)
                poller.unregister(descriptor)
            if not ready and milliseconds_left <= 0:
                break
        return decided

    def spawn(self, name: str, body: Callable[[], None]) -> Task:
        return _Thread(name, body)

    def interrupt(self) -> None:
        self._stop.set()

    @contextmanager
    def shielded(self) -> Iterator[None]:
        self._shields += 1
        try:
            yield
        finally:
            self._shields -= 1
