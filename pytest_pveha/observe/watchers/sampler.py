"""Ask TCP probes on an absolute schedule, and write streaks of equal answers into the journal.

A question is one connect that does not block. An answer has the same time at every pace: a slow service still lives.
Around a fault the next questions are sent before the last ones are answered, and answers count in the order of their
questions. The journal has the actual moments of questions and answers, not the schedule.
"""

import errno
import resource
import socket
import struct
import threading
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from pytest_pveha.base.clock import SECOND, Clock, Task
from pytest_pveha.handles.network.port_probe import OURS, knock, learn
from pytest_pveha.logbook.journal import Write
from pytest_pveha.logbook.kinds import Took, WatchLine
from pytest_pveha.logbook.latency import counts, step
from pytest_pveha.observe.watchers.streaks import Streak

SLOW = SECOND
FAST = SECOND // 10
_RESET = struct.pack("ii", 1, 0)
"""Close connections with a reset, so that ten probes a second leave no sockets in TIME_WAIT."""
LEAST = 4
"""Every question has at least this part of a period for its answer, however late it was sent."""
PROBE_TIMEOUT = SECOND * 9 // 10
"""Nanoseconds for an answer: less than a second, after which the kernel would send the question again (TCP's first
retransmission, RFC 6298), and its moment would be unknown."""
MOST_OPEN = 500
"""Most questions without an answer at one time: half of the files that a process may have open by default. With more
probes each question waits for a shorter time, but at least until the next one is sent."""
FILES = 8192
"""Open files that a sampler asks for if it has rates for its subjects: then it may have thousands of probes."""
TICKS = SECOND // FAST
OVERDUE = FAST // 2
"""An answer is overdue if it takes twice as long as the slowest one before, and this much more (ns)."""


@dataclass(frozen=True, slots=True)
class PortTarget:
    """A TCP port that accepts connections while its subject lives. ``slow`` ones are never asked faster than 1 Hz."""

    name: str
    subject: str
    host: str
    port: int
    slow: bool = False


@dataclass(slots=True)
class _Question:
    """One connect, and its result."""

    probe: PortTarget
    due: int
    sent: int
    sock: socket.socket | None = None
    out: int = 0
    """By when it had been sent."""
    known: bool = False
    """Whether an earlier wait had it, too."""
    answer: str = ""
    """``good``, ``bad`` or ``unknown``; empty until it is answered."""
    saw: str = ""
    end: int = 0


def asked_once(clock: Clock, probes: list[PortTarget], seconds: float) -> dict[str, tuple[str, str]]:
    """Ask each probe once. Return its answer by its name, ``good``, ``bad`` or ``unknown``, and what was seen."""
    for host, port in {(probe.host, probe.port) for probe in probes}:
        learn(host, port)
    sampler = Sampler(clock, lambda kind, data: None)
    for first in range(0, len(probes), MOST_OPEN):
        now = clock.now().mono
        sampler._ask(probes[first : first + MOST_OPEN], now, now + round(seconds * SECOND))
    # each streak has one answer
    return {name: (streak.answer, streak.saw) for name, streak in sampler._streaks.items()}


def _more_files() -> int:
    """Raise this process's limit of open files to ``FILES``, as far as it may; return how many of these it has."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    files = FILES if hard == resource.RLIM_INFINITY else min(FILES, hard)
    if soft != resource.RLIM_INFINITY and soft < files:
        resource.setrlimit(resource.RLIMIT_NOFILE, (files, hard))
    return files


class Sampler:
    """Asks its probes from ``watch`` to ``stop``."""

    def __init__(
        self,
        clock: Clock,
        write: Write,
        changed: Callable[[PortTarget, str, int], None] = lambda probe, answer, first: None,
        *,
        fast: int = FAST,
    ) -> None:
        """``changed`` is called with each new streak: its probe, its answer, and when its first question was sent."""
        self._fast = fast
        self._clock = clock
        self._write = write
        self._changed = changed
        self._probes: list[PortTarget] = []
        self._names: defaultdict[str, list[str]] = defaultdict(list)
        """Subject → the names of its probes."""
        self._rates: Mapping[str, int] = {}
        """Subject → its probes a second during a fault; empty if all have the same pace."""
        self._most_open = MOST_OPEN
        self._streaks: dict[str, Streak] = {}
        """Probe's name → its present series of equal answers."""
        self._questions: dict[str, deque[_Question]] = {}
        """Each probe's questions in their order, until they and all before them are answered."""
        self._overdue: set[str] = set()
        """Probes whose last answer was good, and whose next one is overdue."""
        self._took: defaultdict[str, Counter[int]] = defaultdict(Counter)
        """Probe's name → a histogram of how long its good answers took, from ``_since`` (mono ns) on."""
        self._since = 0
        self._period = SLOW
        """Nanoseconds between two questions to a probe at the present pace."""
        self._stopping = False
        self._task: Task | None = None
        self._lock = threading.Lock()

    def watch(self, probes: list[PortTarget]) -> None:
        """Ask these probes from now on. One that is asked already may get another host, but never becomes slow."""
        with self._lock:
            if not self._probes:
                self._since = self._clock.now().mono
            index_by_name = {probe.name: index for index, probe in enumerate(self._probes)}
            for probe in probes:
                if (index := index_by_name.get(probe.name)) is not None:
                    self._probes[index] = replace(probe, slow=probe.slow and self._probes[index].slow)
                    continue
                WatchLine(
                    probe=probe.name,
                    subject=probe.subject,
                    what="tcp",
                    period_ms=SLOW // 1_000_000,
                    patience_ms=PROBE_TIMEOUT // 1_000_000,
                ).write_to(self._write)
                self._probes.append(probe)
                self._names[probe.subject].append(probe.name)
        if self._task is None:
            self._task = self._clock.spawn("sampler", self._loop)

    def fast(self) -> None:
        """Ask every probe as often as a fault needs it, except the slow ones."""
        self.pace(self._fast)

    def slow(self) -> None:
        """Ask every probe once a second."""
        self.pace(SLOW)

    def pace(self, period: int) -> None:
        """Set the nanoseconds between two questions. A faster pace begins at once."""
        faster = period < self._period
        self._period = period
        if faster and self._task is not None:
            self._task.wake()

    def ration(self, rates: Mapping[str, int]) -> None:
        """At the fast pace, ask each subject's probes so many times a second; those of other subjects once.

        From now on the questions of a second are spread evenly over it, at the slow pace too.
        """
        with self._lock:
            self._rates, self._most_open = rates, _more_files() // 2

    def mark(self) -> None:
        """Write how long the answers took since the last call. What follows is measured by itself."""
        with self._lock:
            self._mark()

    @property
    def alive(self) -> bool:
        """Whether any probe is being asked."""
        return self._task is not None

    def good_since(self, subject: str) -> int | None:
        """Since which question (mono ns) all probes of the subject answered well; None while one does not."""
        with self._lock:
            names = self._names.get(subject, ())
            streaks = [self._streaks.get(name) for name in names]
            if not streaks or any(streak is None or streak.answer != "good" for streak in streaks):
                return None
            if not self._overdue.isdisjoint(names):
                return None
            return max(streak.first for streak in streaks if streak is not None)

    def silent(self, subject: str) -> bool:
        """Whether a probe of the subject did not answer last. A probe that could not be asked says nothing."""
        with self._lock:
            streaks = [self._streaks.get(name) for name in self._names.get(subject, ())]
            return any(streak is not None and streak.answer == "bad" for streak in streaks)

    def stop(self) -> None:
        """Ask no more, and write the last answers."""
        if self._task is None:
            return
        self._stopping = True
        self._task.wake()
        self._task.join()
        self._task = None

    def _loop(self) -> None:
        """Send the probes at each tick and collect their answers, until ``stop``. Then write what is left."""
        due = self._clock.now().mono
        tick = 0
        while not self._stopping:
            with self._lock:
                period, probes = self._probes_for_tick(tick)
            self._send(probes, due)
            end = due + period * 9 // 10  # the rest is for writing it down
            # wait in short slices, so that a faster pace can begin at once; but always wait once
            slice_ends = [*range(due + self._fast, end, self._fast), end]
            for waits_done, until in enumerate(slice_ends):
                next_period = min(period, self._period)
                if next_period < period and waits_done:
                    break
                self._listen(due, until)
            self._settle(self._clock.now().mono + next_period)
            tick += 1
            due = self._sleep_until_next_tick(due, period)
        if self._questions:
            self._listen(due, max(questions[-1].sent for questions in self._questions.values()) + PROBE_TIMEOUT)
            self._settle()
        with self._lock:
            self._mark()
            for probe in self._probes:
                self._flush(probe)

    def _probes_for_tick(self, tick: int) -> tuple[int, list[PortTarget]]:
        """Return the nanoseconds until the next tick, and the probes to ask at this one.

        With rates, each probe has its own tenth of the second, in which it is asked at every rate. So no change of
        rate or pace makes a gap of more than a second.
        """
        if self._rates:
            # this picks a probe at ``rate`` of each second's ticks, evenly spaced and shifted by its index
            probes = []
            for index, probe in enumerate(self._probes):
                rate = self._rate(probe)
                if (tick + index) * rate % TICKS < rate:
                    probes.append(probe)
            return FAST, probes
        period = self._period
        includes_slow_probes = period == SLOW or tick % (SLOW // period) == 0
        return period, [probe for probe in self._probes if includes_slow_probes or not probe.slow]

    def _rate(self, probe: PortTarget) -> int:
        return 1 if probe.slow or self._period == SLOW else self._rates.get(probe.subject, 1)

    def _sleep_until_next_tick(self, last: int, period: int) -> int:
        """Sleep until the tick after ``last``, and return its moment (mono ns). A faster pace shortens the sleep."""
        due = last + period
        now = self._clock.now().mono
        if now > due:  # we were delayed: keep to the schedule, and let the journal show the gap
            return due + (now - due) // period * period
        while not self._stopping and (now := self._clock.now().mono) < due:
            if self._period < period:
                due = max(now, last + self._period)
            self._clock.sleep_until(due)
        return due

    def _ask(self, probes: list[PortTarget], due: int, until: int) -> None:
        """Ask each probe once, and wait for the answers until then."""
        self._send(probes, due)
        self._listen(due, until)
        self._settle()

    @property
    def _patience(self) -> int:
        """Nanoseconds for an answer with this many probes, at this pace."""
        if self._rates:
            room = self._most_open * SECOND // max(sum(map(self._rate, self._probes)), 1)
            return min(PROBE_TIMEOUT, max(room, FAST))
        room = MOST_OPEN * self._period // max(len(self._probes), 1)
        return min(PROBE_TIMEOUT, max(room, self._period))

    def _send(self, probes: list[PortTarget], due: int) -> None:
        """Start a non-blocking connect for each probe, and queue it. ``due`` is its scheduled moment (mono ns)."""
        for probe in probes:
            question = _Question(probe, due, self._clock.now().mono)
            self._questions.setdefault(probe.name, deque()).append(question)
            try:
                attempt = knock(self._clock, probe.host, probe.port)
            except OSError as error:
                self._finish(question, "unknown", f"this machine: {error.strerror}", question.sent)
                continue
            if attempt is None:
                self._finish(question, "unknown", f"this machine: no address of {probe.host} yet", question.sent)
                continue
            question.sock, code = attempt
            question.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
            question.out = self._clock.now().mono
            if code != errno.EINPROGRESS:
                self._finish_by_errno(question, code, question.out)

    def _listen(self, due: int, until: int) -> None:
        """Collect the results of open connects up to ``until`` (mono ns), or a bit longer if they were sent late."""
        questions = [question for queue in self._questions.values() for question in queue]
        waiting = {question.sock.fileno(): question for question in questions if question.sock is not None}
        if not waiting:
            return
        least_wait = (until - due) // LEAST
        until = max(until, self._clock.now().mono + least_wait)
        already_awaited = {descriptor for descriptor, question in waiting.items() if question.known}
        ports = {descriptor: question.probe.port for descriptor, question in waiting.items()}
        outcome_by_socket = self._clock.connected(ports, until, already_awaited)
        for descriptor, question in waiting.items():
            question.known = True
            if (outcome := outcome_by_socket.get(descriptor)) is not None and question.sock is not None:
                # a connection that was reset since then had been made
                code = question.sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) or errno.ECONNRESET
                self._finish_by_errno(question, 0 if outcome.connected else code, outcome.mono)

    def _settle(self, following: int | None = None) -> None:
        """Move finished connects into their probes' streaks, in order. One that is open for too long counts as bad.

        Args:
            following: the moment of the next call (mono ns). A connect that times out before it is given up now.
                None gives up all open connects.
        """
        now = self._clock.now().mono
        patience = self._patience
        for name, queue in list(self._questions.items()):
            while queue:
                question = queue[0]
                if question.sock is not None:  # the connect is still open
                    if following is not None and following <= question.sent + patience:
                        break
                    self._finish(question, "bad", "no answer", now)
                    self._add_to_streak(question, question.out)  # ``out``: by when it had been sent
                else:
                    self._add_to_streak(question)
                queue.popleft()
            if not queue:
                del self._questions[name]
            self._update_overdue(name, now - queue[0].sent if queue else 0)

    def _update_overdue(self, name: str, open_for: int) -> None:
        """Tell the listener when a good probe becomes ``late``, and when it is good again.

        It is late while its oldest connect, open for ``open_for`` ns, takes over twice as long as its slowest answer
        did.
        """
        with self._lock:
            streak = self._streaks.get(name)
            overdue = streak is not None and streak.answer == "good" and open_for > 2 * streak.longest + OVERDUE
            if overdue == (name in self._overdue):
                return
            probe = next((probe for probe in self._probes if probe.name == name), None)
            if overdue:
                self._overdue.add(name)
            else:
                self._overdue.discard(name)
            if probe is not None and streak is not None and streak.answer == "good":
                self._changed(probe, "late" if overdue else "good", streak.first)

    def _finish_by_errno(self, question: _Question, code: int, end: int) -> None:
        if code == 0:
            self._finish(question, "good", "connected", end)
        elif code in OURS:
            self._finish(question, "unknown", f"this machine: {errno.errorcode[code]}", end)
        else:
            self._finish(question, "bad", errno.errorcode.get(code, str(code)), end)

    @staticmethod
    def _finish(question: _Question, answer: str, saw: str, end: int) -> None:
        if question.sock is not None:
            question.sock.close()
            question.sock = None
        question.answer = answer
        question.saw = saw
        question.end = end

    def _add_to_streak(self, question: _Question, timed_out_sent_by: int | None = None) -> None:
        """Add the answer to its probe's streak of equal answers. A different one writes that, and begins another.

        For a connect that timed out, ``timed_out_sent_by`` is the moment (mono ns) by which it had been sent.
        """
        probe = question.probe
        answer = question.answer
        saw = question.saw
        sent = question.sent
        end = question.end
        with self._lock:
            streak = self._streaks.get(probe.name)
            late = max(0, sent - question.due)
            if answer == "good" and sent >= self._since:
                self._took[probe.name][step(end - sent)] += 1
            if streak is not None and (streak.answer, streak.saw) == (answer, saw):
                streak.add(sent, end, late)
                return
            self._flush(probe)
            longest = end - sent
            self._streaks[probe.name] = Streak(
                answer, saw, sent, end, sent, end, timed_out_sent_by, worst_late=late, longest=longest
            )
            self._changed(probe, answer, sent)

    def _mark(self) -> None:
        since = self._since
        until = self._clock.now().mono
        for probe in self._probes:
            if took := self._took[probe.name]:
                Took(probe.name, probe.subject, since, until, counts(took)).write_to(self._write)
        self._took.clear()
        self._since = until

    def _flush(self, probe: PortTarget) -> None:
        if (streak := self._streaks.pop(probe.name, None)) is not None:
            streak.line(probe.name, probe.subject).write_to(self._write)
