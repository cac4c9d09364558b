"""Run the sampler in a child process: on a real site nothing that pytest does may delay a probe.

Both processes read the same monotonic clock, so that moments need no conversion. Commands go to the child's standard
input, answers come from its standard output, one JSON object on each line. The child ends with its input.
"""

import contextlib
import json
import os
import queue
import subprocess
import sys
import threading
from collections.abc import Mapping
from dataclasses import asdict
from typing import Any, NamedTuple

from pytest_pveha.base.clock import SECOND, Clock, LiveClock
from pytest_pveha.base.site_commands import without_secrets
from pytest_pveha.logbook.journal import Write
from pytest_pveha.logbook.kinds import Note
from pytest_pveha.observe.watchers.sampler import FAST, SLOW, PortTarget, Sampler

FIRST = -10
"""The child's priority (setpriority(2))."""

GOODBYE = 10.0
"""Real seconds the child has to write its last answers."""


class _Streak(NamedTuple):
    """A probe's last answer, and since which question (mono ns) it has given that."""

    answer: str
    since: int


def sampler(clock: Clock, write: Write, per_second: int = 10) -> Sampler | SamplerProcess:
    """Return a sampler in this process for a simulated site, whose time it shares; else one in a child process."""
    period = SECOND // per_second
    return Sampler(clock, write, fast=period) if clock.simulated else SamplerProcess(write, fast=period)


class SamplerProcess:
    """The child process, as the run sees it."""

    def __init__(self, write: Write, *, fast: int = FAST) -> None:
        self._write = write
        self._fast = fast
        """Nanoseconds between two probes during a fault."""
        self._process: subprocess.Popen[str] | None = None
        self._reader: threading.Thread | None = None
        self._names: dict[str, set[str]] = {}
        """Subject → the names of its probes."""
        self._answers: dict[str, _Streak] = {}
        """Probe's name → its last answer, and since when it has given that."""
        self._lock = threading.Lock()
        self._sending = threading.Lock()
        self._stopping = False
        self.program: tuple[str, ...] = ("-m", "pytest_pveha.observe.watchers.sampler_process")
        """The interpreter's arguments for the child."""

    @property
    def alive(self) -> bool:
        """Whether any probe is being asked."""
        return self._process is not None and self._process.poll() is None

    def watch(self, probes: list[PortTarget]) -> None:
        """Ask these probes from now on."""
        if self._process is None:
            self._start()
        with self._lock:
            for probe in probes:
                self._names.setdefault(probe.subject, set()).add(probe.name)
        self._send(watch=[asdict(probe) for probe in probes])

    def fast(self) -> None:
        """Ask every probe as often as a fault needs it, except the slow ones."""
        self._send(pace=self._fast)

    def slow(self) -> None:
        """Ask every probe once a second."""
        self._send(pace=SLOW)

    def ration(self, rates: Mapping[str, int]) -> None:
        """At the fast pace, ask each subject's probes so many times a second; those of other subjects once."""
        if self._process is None:
            self._start()
        self._send(rates=rates)

    def mark(self) -> None:
        """Have the child write how long the answers took since the last call."""
        self._send(mark=True)

    def good_since(self, subject: str) -> int | None:
        """Since which question (mono ns) all probes of the subject answered well; None while one does not."""
        streaks = self._last(subject)
        if not streaks or any(streak is None or streak.answer != "good" for streak in streaks):
            return None
        return max(streak.since for streak in streaks if streak is not None)

    def silent(self, subject: str) -> bool:
        """Whether a probe of the subject did not answer last. A probe that could not be asked says nothing."""
        return any(streak is not None and streak.answer == "bad" for streak in self._last(subject))

    def _last(self, subject: str) -> list[_Streak | None]:
        """Return the last answer of each probe of the subject, and since when; none if the child has ended."""
        with self._lock:
            return [self._answers.get(name) for name in self._names.get(subject, ()) if self.alive]

    def stop(self) -> None:
        """Close the child's input so that it writes its last answers, and kill it after ``GOODBYE`` at the latest."""
        process = self._process
        self._stopping = True
        if process is None:
            return
        assert process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            process.stdin.close()
        if self._reader is not None:
            self._reader.join(GOODBYE)
        process.kill()
        process.wait()
        if self._reader is not None:
            self._reader.join(GOODBYE)  # its end of the pipe is closed now
        if process.stdout is not None:
            process.stdout.close()
        self._process = None

    def _start(self) -> None:
        """Start the child that probes the ports, and the thread that reads its reports."""
        self._process = subprocess.Popen(
            [sys.executable, *self.program],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,  # Ctrl-C must not end it while something is broken
            env={**without_secrets(), "PYTHONPATH": os.pathsep.join(path for path in sys.path if path)},
        )
        self._reader = threading.Thread(target=self._read, name="sampler", daemon=True)
        self._reader.start()

    def _send(self, **command: Any) -> None:
        if self._process is None or self._process.stdin is None:
            return
        with self._sending, contextlib.suppress(BrokenPipeError):
            self._process.stdin.write(json.dumps(command) + "\n")
            self._process.stdin.flush()

    def _read(self) -> None:
        """Copy the child's journal lines into the journal, and remember each probe's last answer, until it ends."""
        assert self._process is not None
        assert self._process.stdout is not None
        for line in self._process.stdout:
            try:
                message = json.loads(line)
            except ValueError:  # the child was killed while it wrote; the note below says so
                break
            if "kind" in message:
                self._write(message["kind"], message["data"])
            else:
                with self._lock:
                    self._answers[message["probe"]] = _Streak(message["answer"], message["first"])
        if not self._stopping:
            Note("the sampler's process ended before its time; what it watched is not covered").write_to(self._write)


def main() -> int:
    """Run the child: obey the JSON commands on standard input until it ends, and report on standard output."""
    with contextlib.suppress(OSError):  # if we may, a busy controller delays no probe
        os.setpriority(os.PRIO_PROCESS, 0, FIRST)
    lines: queue.SimpleQueue[str] = queue.SimpleQueue()
    writer = threading.Thread(target=_write_lines, args=(lines,), name="telling", daemon=True)
    writer.start()

    def send(message: dict[str, Any]) -> None:
        lines.put(json.dumps(message) + "\n")

    prober = Sampler(
        LiveClock(),
        lambda kind, data: send({"kind": kind, "data": data}),
        lambda probe, answer, first: send({"probe": probe.name, "answer": answer, "first": first}),
    )
    with contextlib.suppress(BrokenPipeError):
        for line in sys.stdin:
            command = json.loads(line)
            if "watch" in command:
                prober.watch([PortTarget(**probe) for probe in command["watch"]])
            elif "rates" in command:
                prober.ration(command["rates"])
            elif "mark" in command:
                prober.mark()
            else:
                prober.pace(command["pace"])
        prober.stop()
    lines.put("")  # ends the writer
    writer.join()
    return 0


def _write_lines(lines: queue.SimpleQueue[str]) -> None:
    """Write all lines up to an empty one, in a thread of its own, so that a slow reader delays no probe."""
    with contextlib.suppress(BrokenPipeError):
        while line := lines.get():
            sys.stdout.write(line)
            sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
