"""The clock of a run on a simulated site. The site owns the time, and runs reach it over a Unix socket.

Each waiting thread is a participant with its own connection (``sim/scheduler.py`` describes the protocol). Time stands
still while a participant runs, so ``now`` is the moment of the last grant.
"""

import contextlib
import marshal
import os
import select
import socket
import struct
import threading
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from pytest_pveha.base.clock import CONNECTION_IS_LOST, SECOND, Deadline, Decided, Instant, Task
from pytest_pveha.base.errors import Interrupted, SiteBusy, TimedOut, Unreachable
from pytest_pveha.base.passes import awaiting_answers, forget

MAIN_RANK = 9
"""The main thread runs after all others of the same moment, so that it sees what they saw."""

SIDE_RANK = 1

LOST = 60_000
"""Real milliseconds after which a connection that should have been answered at once counts as lost."""

_ENDED = "the simulated cluster has ended; start the run again"


def _no_answer(address: Path, error: OSError) -> Unreachable:
    return Unreachable(
        f"the simulated cluster at {address} does not answer ({error.strerror}); "
        f"look for the reason in {address.with_name('site.log')}, and run the command again"
    )


class _Participant:
    """One thread's connection to the site, and the time of its last grant."""

    def __init__(self, address: Path, name: str) -> None:
        self.name = name
        self.now = 0
        """The simulated time (mono ns) at which the site last gave this thread its turn."""
        self.asks: set[int] = set()
        """Ports of which this thread has asked whether they are silent. The site reports on them at each turn."""
        self.silence: dict[str, Any] | None = None
        """The last report on those ports. It holds until another thread has its turn."""
        self.coming: dict[int, Decided] = {}
        """File descriptor → end of a connection attempt whose answer is still on its way."""
        self.conn = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        try:
            self.conn.connect(str(address))
        except OSError as error:
            self.close()
            raise _no_answer(address, error) from error

    def enter(self, rank: int) -> None:
        """Join the simulated site's scheduler, and wait for our first turn. At one moment, lower ranks run first."""
        try:
            self.send(op="hello", name=self.name, rank=rank, pid=os.getpid())
            self.await_grant()
        except BaseException:
            self.close()
            raise

    def send(self, **message: Any) -> None:
        try:
            self.conn.send(marshal.dumps(message))
        except OSError as error:
            raise Unreachable(_ENDED) from error

    def receive(self) -> dict[str, Any]:
        """Wait for the simulated site's next message. Raises Unreachable if the site has ended."""
        try:
            raw = self.conn.recv(65536)
        except OSError as error:
            raise Unreachable(_ENDED) from error
        if not raw:
            raise Unreachable(_ENDED)
        message: dict[str, Any] = marshal.loads(raw)
        return message

    def await_grant(self) -> None:
        message = self.receive()
        if message["re"] == "taken":
            raise SiteBusy(f"another run (process {message['pid']}) is on this simulated cluster; wait, or end it")
        self.now = message["now"]
        self.silence = message if "ports" in message else None

    def mute(self, ports: set[int]) -> tuple[set[int], dict[int, int]]:
        """Return the silent ones of the ports that this thread has asked about, and the delay (ns) of late ones."""
        if self.silence is None or not ports <= self.asks:
            self.asks |= ports
            self.send(op="silent", ports=sorted(self.asks))
            self.silence = self.receive()
        return set(self.silence["ports"]), dict(self.silence["late"])

    def share_cpu(self) -> set[int]:
        """Pin this thread, and those that it starts, to the site's CPUs; return the CPUs that it could use before.

        Only one thread runs at a time, and waking a thread on an idle CPU takes longer than most of its turns.
        """
        mine = os.sched_getaffinity(0)
        pid, _, _ = struct.unpack("3i", self.conn.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
        os.sched_setaffinity(0, os.sched_getaffinity(pid))
        return mine

    @contextmanager
    def guard(self, deadline: int, abort: Callable[[], None], peers: Collection[int], alarm: _Alarm) -> Iterator[None]:
        """Bound a network call in the body by a deadline in simulated time (mono ns).

        We tell the simulated site that the body waits for the ports ``peers``, so that time can pass while they are
        silent. At the deadline the site sends a message, at which the thread ``alarm`` calls ``abort``. If the body
        fails then or later, its error becomes TimedOut.
        """
        self.silence = None
        self.send(op="guard", peers=list(peers), deadline=deadline)
        alarm.set(self.conn.fileno(), abort)
        failure: Exception | None = None
        fired = False
        # lets the body ask whether the site drops a connection that it is about to open
        token = CONNECTION_IS_LOST.set(lambda: self._is_lost(abort, alarm))
        try:
            yield
        except Exception as error:
            failure = error
        finally:
            CONNECTION_IS_LOST.reset(token)
            fired = alarm.clear(self.conn.fileno())
            self.send(op="unguard")
            message = self.receive()
            if message["re"] == "expired":  # that was the deadline's notice, and the reply follows
                message = self.receive()
            self.now = message["now"]
        if failure is not None:
            # the body may have failed just before the abort at its deadline, or because of it
            if fired or self.now >= deadline:
                raise TimedOut("no answer within the deadline") from failure
            raise failure

    def _is_lost(self, abort: Callable[[], None], alarm: _Alarm) -> bool:
        """Ask the simulated site whether it drops the connection that the guarded call is about to open.

        If the site reports the call's deadline first, call ``abort``, as ``alarm`` would have.
        """
        alarm.clear(self.conn.fileno())  # otherwise the site's reply would set it off
        try:
            self.send(op="connects")
            message = self.receive()
            if message["re"] == "expired":
                abort()
                message = self.receive()
        finally:
            alarm.set(self.conn.fileno(), abort)
        return bool(message.get("lost"))

    def close(self) -> None:
        self.conn.close()


class _Alarm:
    """One thread that aborts the guarded calls of all participants when the site says that their deadline has come."""

    def __init__(self) -> None:
        self._poll = select.epoll()
        self._end = os.eventfd(0)
        """Ends the thread when it is written to."""
        self._poll.register(self._end, select.EPOLLIN)
        self._lock = threading.Lock()
        self._set: dict[int, Callable[[], None]] = {}
        """The descriptor of a thread's connection to the site → the function that aborts its call."""
        self._thread = threading.Thread(target=self._listen, name="alarm", daemon=True)
        self._thread.start()

    def set(self, descriptor: int, abort: Callable[[], None]) -> None:
        """Call ``abort`` as soon as the site sends that participant a message. It doesn't listen itself now."""
        self._set[descriptor] = abort
        self._poll.register(descriptor, select.EPOLLIN | select.EPOLLONESHOT)

    def clear(self, descriptor: int) -> bool:
        """Cancel the call of ``abort``; return whether it was already made."""
        self._poll.unregister(descriptor)
        with self._lock:
            return self._set.pop(descriptor, None) is None

    def _listen(self) -> None:
        """Call the ``abort`` of each participant that gets a message, until ``close``."""
        while True:
            for descriptor, _ in self._poll.poll():
                if descriptor == self._end:
                    return
                with self._lock:
                    # the participant may be in another guard by now, for which no message came
                    if descriptor in self._set and _readable(descriptor):
                        self._set.pop(descriptor)()

    def close(self) -> None:
        os.eventfd_write(self._end, 1)
        self._thread.join()
        self._poll.close()
        os.close(self._end)


def _readable(descriptor: int) -> bool:
    asked = select.poll()
    asked.register(descriptor, select.POLLIN)
    return bool(asked.poll(0))


def _real_outcomes(descriptors: Collection[int]) -> dict[int, bool]:
    """Wait in real time for these connection attempts, and return whether each has connected. Lost ones are missing."""
    waiting = select.poll()
    for descriptor in descriptors:
        waiting.register(descriptor, select.POLLOUT | select.POLLERR | select.POLLHUP)
    outcomes: dict[int, bool] = {}
    while len(outcomes) < len(descriptors):
        answers = waiting.poll(LOST)
        if not answers:
            break
        for descriptor, events in answers:
            outcomes[descriptor] = events == select.POLLOUT
            waiting.unregister(descriptor)
    return outcomes


class SiteClock:
    """The virtual time of a simulated site. The thread that creates this clock is the main participant."""

    simulated = True

    def __init__(self, address: Path, epoch_utc: int, *, name: str = "main") -> None:
        self._address = address
        self._epoch = epoch_utc * SECOND
        self._last_instant = Instant(0, self._epoch)  # most calls of ``now`` find that no time has passed
        self._mine = threading.local()
        """Holds each thread's own connection to the site's scheduler, as ``participant``."""
        self._main = _Participant(address, name)
        self._main.enter(MAIN_RANK)
        self._mine.participant = self._main
        self._interrupted = False
        self._waiting = False  # whether the main thread sleeps
        self._shields = 0  # how many open blocks hold interrupts back
        self._spawned = 0  # numbers the names of new threads
        self._cpus = self._main.share_cpu()  # ``close`` restores these CPUs
        self._alarm = _Alarm()

    def _me(self) -> _Participant:
        participant: _Participant | None = getattr(self._mine, "participant", None)
        if participant is None:
            raise RuntimeError(f"thread {threading.current_thread().name} is no participant of the site's time")
        return participant

    def now(self) -> Instant:
        mono = self._me().now
        instant = self._last_instant
        if instant.mono != mono:
            instant = self._last_instant = Instant(mono, self._epoch + mono)
        return instant

    def catch_up(self, seconds: float) -> None:
        self._epoch += round(seconds * SECOND)
        self._last_instant = Instant(0, self._epoch)

    def sleep(self, seconds: float) -> None:
        self.sleep_until(self._me().now + round(seconds * SECOND))

    def sleep_until(self, mono: int) -> None:
        """Give up this thread's turn until that moment. Only the main thread can be interrupted."""
        forget()  # the site changes meanwhile, so this thread's cached reads are stale
        me = self._me()
        main = me is self._main
        if main:
            self._raise_if_interrupted()
            self._waiting = True  # so that ``interrupt`` asks the site to wake us
        try:
            me.send(op="until", when=mono, ports=sorted(me.asks))
            me.await_grant()
        finally:
            if main:
                self._waiting = False
        if main:
            self._raise_if_interrupted()

    def _raise_if_interrupted(self) -> None:
        if self._interrupted and self._shields == 0:
            self._interrupted = False
            raise Interrupted

    def deadline(self, seconds: float) -> Deadline:
        return Deadline(self, self.now().mono + round(seconds * SECOND))

    @contextmanager
    def guard(self, deadline: Deadline, abort: Callable[[], None], peers: Collection[int] = ()) -> Iterator[None]:
        with self._me().guard(deadline.mono, abort, peers, self._alarm):
            yield

    def connected(
        self, pending: Mapping[int, int], until: int, known: Collection[int] = frozenset()
    ) -> dict[int, Decided]:
        """Wait for the connection attempts until ``until`` at most, and return the result of each that has ended.

        ``pending`` maps descriptors to ports, and ``known`` are those that an earlier call has seen. A port that is
        silent when an attempt begins never answers it. A delayed answer arrives in the site's time.
        """
        me = self._me()
        new_attempts = {descriptor: port for descriptor, port in pending.items() if descriptor not in known}
        # ``me.coming`` has the outcomes from earlier calls that weren't due yet
        outcomes = {descriptor: outcome for descriptor, outcome in me.coming.items() if descriptor in known}
        silent, delays = me.mute(set(new_attempts.values()))  # the silent ports, and port → delay (ns)
        will_answer = {descriptor for descriptor, port in new_attempts.items() if port not in silent}
        begun = me.now
        for descriptor, is_connected in _real_outcomes(will_answer).items():
            delay = delays.get(new_attempts[descriptor], 0)
            outcomes[descriptor] = Decided(begun + delay, connected=is_connected)

        decided: dict[int, Decided] = {}  # sleep until each outcome is due; later ones are kept for the next call
        for descriptor, outcome in sorted(outcomes.items(), key=lambda item: (item[1].mono, item[0])):
            if outcome.mono > me.now:
                if outcome.mono >= until:
                    break
                with awaiting_answers():
                    self.sleep_until(outcome.mono)
            decided[descriptor] = outcome
        me.coming = {descriptor: outcome for descriptor, outcome in outcomes.items() if descriptor not in decided}
        if len(decided) < len(pending):
            with awaiting_answers():
                self.sleep_until(until)
        return decided

    def spawn(self, name: str, body: Callable[[], None]) -> Task:
        """Run ``body`` in a new thread, which takes turns with the others as a participant of the site's time."""
        parent = self._me()
        self._spawned += 1
        # Connect before announcing the thread. If that failed afterwards, the site would wait for it for ever.
        child = _Participant(self._address, f"{self._main.name}/{name}-{self._spawned}")
        try:
            parent.send(op="announce", name=child.name, rank=SIDE_RANK)
            parent.receive()
        except Unreachable:
            child.close()
            raise
        return _Side(self, child, body)

    def _enter(self, participant: _Participant) -> None:
        self._mine.participant = participant
        participant.enter(SIDE_RANK)

    def interrupt(self) -> None:
        self._interrupted = True
        if self._waiting and self._shields == 0:
            self._main.send(op="wake")

    @contextmanager
    def shielded(self) -> Iterator[None]:
        self._shields += 1
        try:
            yield
        finally:
            self._shields -= 1

    def close(self) -> None:
        """Leave the site. Its time stands still until the next participant comes."""
        self._main.send(op="leave")
        self._main.close()
        self._alarm.close()
        os.sched_setaffinity(0, self._cpus)


class _Side:
    """A thread beside the main one. They run in turns."""

    def __init__(self, clock: SiteClock, participant: _Participant, body: Callable[[], None]) -> None:
        self._clock = clock
        self._name = participant.name
        self._body = body
        self._error: BaseException | None = None
        self._thread = threading.Thread(target=self._run, args=(participant,), name=self._name, daemon=True)
        self._thread.start()

    def _run(self, participant: _Participant) -> None:
        # If the site has ended, the main thread says so.
        with contextlib.suppress(Unreachable), contextlib.closing(participant):
            self._clock._enter(participant)
            self._work()
            participant.send(op="leave")

    def _work(self) -> None:
        try:
            self._body()
        except BaseException as error:  # join() raises it
            self._error = error

    def wake(self) -> None:
        self._clock._me().send(op="wake", name=self._name)

    def join(self) -> None:
        me = self._clock._me()
        me.send(op="join", name=self._name)
        me.await_grant()
        self._thread.join()
        if self._error is not None:
            raise self._error


def stop_site(address: Path) -> None:
    """Ask the site's process to end. Does nothing if it has already ended."""
    with contextlib.suppress(OSError):
        tell_site(address, op="stop")


def tell_site(address: Path, **message: Any) -> None:
    """Send the site a message and wait until it is acknowledged, without taking part in the site's time."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as conn:
        conn.connect(str(address))
        conn.send(marshal.dumps(message))
        conn.recv(100)
