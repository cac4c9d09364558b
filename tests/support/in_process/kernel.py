"""Decides who runs next, in the order of ``sim/scheduler.py``. Each thread of the run is a greenlet."""

import errno
import os
import traceback
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field
from heapq import heappop, heappush
from itertools import count
from pathlib import Path
from typing import NoReturn

from greenlet import greenlet

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.passes import awaiting_answers
from pytest_pveha.sim.scheduler import Scheduled
from pytest_pveha.sim.thread_access import Gone
from pytest_pveha.sim.timeline import Timeline

SITE_FAILED = 70
"""The exit code after an error in the simulator. The run must not take that error for one of its own."""
_READING = nullcontext()


@dataclass(eq=False, slots=True)
class Participant:
    """One thread of the run."""

    rank: int
    thread: greenlet
    alive: bool = True
    sleeps: bool = False
    ticket: int = 0
    """The number of its entry in the queue. Its older entries are void."""
    deadline: int = 0
    """When its present call is given up."""
    joiners: list[Participant] = field(default_factory=list)

    def is_alive(self) -> bool:
        return self.alive


class Kernel:
    """The scheduler of a site in this process."""

    def __init__(self, timeline: Timeline, listener: Path, site: Scheduled, **pacing: object) -> None:
        self.timeline = timeline
        self.site = site
        self.running: Participant
        self.changes = 0
        """How many requests may have changed the world."""
        self.events = 0
        """How many events the world has played."""
        self.behind = 0
        """Nanoseconds for which the clock of the run's process has stood still."""
        self._suspended_until = 0
        self._queue: list[tuple[int, int, int, Participant]] = []
        self._tickets = count(1)
        self._unheard: dict[Participant, int] = {}
        """Who waits for an answer → its silent port."""
        self._parked: dict[Participant, Callable[[], None] | None] = {}
        """Whose request a server holds back → what the server does if that client leaves."""
        self._threads: set[greenlet] = set()
        """Python would unwind a killed run's thread if nothing referred to it."""
        self._hub = greenlet(self._dispatch)

    # --- turns ---------------------------------------------------------------------------------------------------

    def admit(self, rank: int) -> Participant:
        """Make the calling thread a participant, and wait for its first turn."""
        self.behind = 0
        self.running = newcomer = Participant(rank, greenlet.getcurrent())
        self.wait(until=0)
        return newcomer

    def spawn(self, rank: int, body: Callable[[], None]) -> Participant:
        """Return a new participant. ``body`` must not raise."""

        def run() -> None:
            with awaiting_answers():  # a new thread has no pass
                body()
            newcomer.alive = False
            self._threads.discard(newcomer.thread)
            for joiner in newcomer.joiners:
                self.enter(joiner)

        newcomer = Participant(rank, greenlet(run, parent=self._hub))
        self._threads.add(newcomer.thread)
        self.enter(newcomer)
        return newcomer

    def enter(self, who: Participant, when: int = 0) -> None:
        """Give the participant its next turn at that moment; by default now."""
        who.ticket = next(self._tickets)
        heappush(self._queue, (max(when, self.timeline.now), who.rank, who.ticket, who))

    def wait(self, until: int | None) -> None:
        """Let the others run until that moment; with None, until one of them enters the caller."""
        if until is not None:
            self.enter(self.running, until)
        with awaiting_answers():  # all greenlets share the thread's pass, so each one takes its own along
            self._hub.switch()

    def _dispatch(self) -> NoReturn:
        while True:
            try:
                self.running = self._next()
            except Exception:
                traceback.print_exc()
                os._exit(SITE_FAILED)
            self.running.ticket = 0
            self.running.thread.switch()

    def _next(self) -> Participant:
        """Play the world up to the next participant's turn, and return that participant."""
        timeline = self.timeline
        queue = self._queue
        while True:
            for who, port in self._unheard.items():
                if timeline.now >= self._suspended_until and not self.site.silent(port):
                    return who
            while queue[0][2] != queue[0][3].ticket:
                heappop(queue)
            due = max(queue[0][0], timeline.now)
            event = timeline.next_time()
            if event is None or event > due:
                timeline.now = due
                return heappop(queue)[3]
            timeline.run_next()
            self.events += 1
            self.site.changed()

    def suspend(self, seconds: float) -> None:
        lost = round(seconds * SECOND)
        self.behind += lost
        self._suspended_until = self.timeline.now + lost
        self._queue[:] = [(when + lost, *rest) for when, *rest in self._queue]
        for who in {entry[3] for entry in self._queue}:
            who.deadline += lost

    def bury(self) -> None:
        """Remove all participants, because their process has died. Its commands on the nodes go on alone."""
        for alone in self._parked.values():
            if alone is not None:
                alone()
        self._queue.clear()
        self._unheard.clear()
        self._parked.clear()
        self.site.buried()

    # --- for servers; see sim/thread_access.py ------------------------------------------------------------------------

    def acting(self, sock: object = None, *, reads: bool = False) -> AbstractContextManager[None]:
        return _READING if reads else self._changing()

    @contextmanager
    def _changing(self) -> Iterator[None]:
        yield
        self.changes += 1
        self.site.changed()

    def park(self, seconds: float, alone: Callable[[], None] | None = None) -> None:
        self.book(seconds, alone)()

    def book(self, seconds: float, alone: Callable[[], None] | None = None) -> Callable[[], None]:
        client = self.running
        due = self.timeline.now + round(seconds * SECOND)

        def sleep() -> None:
            self._parked[client] = alone
            self.wait(min(due, client.deadline))
            del self._parked[client]
            if due > client.deadline:
                if alone is not None:
                    alone()
                raise Gone

        return sleep

    # --- for clients ---------------------------------------------------------------------------------------------

    @property
    def too_late(self) -> bool:
        """Whether the running participant's call has reached its deadline."""
        return self.timeline.now >= self.running.deadline

    def expire(self) -> NoReturn:
        """Wait for the call's deadline, because no answer will come."""
        if not self.too_late:
            self.wait(self.running.deadline)
        raise ConnectionAbortedError(errno.ECONNABORTED, "the deadline passed")

    def hang(self, port: int) -> NoReturn:
        """Wait on a connection without an answer: until the deadline, or until its machine is back and resets it."""
        if not self.site.silent(port):
            self.expire()
        self.await_port(port)
        raise reset_by_peer()

    def await_port(self, port: int) -> None:
        """Wait until the port isn't silent. Raises OSError at the deadline."""
        client = self.running
        if self.site.silent(port) and not self.too_late:
            self._unheard[client] = port
            self.wait(client.deadline)
            del self._unheard[client]
        if self.site.silent(port):
            self.expire()


def reset_by_peer() -> OSError:
    return ConnectionResetError(errno.ECONNRESET, os.strerror(errno.ECONNRESET))
