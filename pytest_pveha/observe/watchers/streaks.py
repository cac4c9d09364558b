"""Streaks of equal answers to one probe. The journal has each streak in a ``samples`` line."""

from dataclasses import dataclass

from pytest_pveha.logbook.journal import Write
from pytest_pveha.logbook.kinds import Samples, WatchLine

PLAINLY = {"good": "answered", "bad": "no answer", "unknown": "it could not be asked"}
"""What was seen, if an answer says no more than its kind."""


@dataclass(slots=True)
class Streak:
    """Equal answers, one after the other. All moments and durations are ns of the monotonic clock."""

    answer: str
    saw: str
    first: int
    first_end: int
    last: int
    last_end: int
    first_out: int | None = None
    """By when the first question had left, if it was not answered."""
    count: int = 1
    worst_gap: int = 0
    """The longest time between two questions."""
    worst_late: int = 0
    """The longest delay of a question behind its schedule."""
    longest: int = 0
    """How long the slowest answer took."""

    def add(self, asked: int, ended: int, late: int = 0) -> None:
        """The next question had the same answer."""
        self.worst_gap = max(self.worst_gap, asked - self.last)
        self.worst_late = max(self.worst_late, late)
        self.longest = max(self.longest, ended - asked)
        self.last, self.last_end = asked, max(ended, self.last_end)
        self.count += 1

    def line(self, probe: str, subject: str) -> Samples:
        """Return the journal's line."""
        return Samples(
            probe=probe,
            subject=subject,
            answer=self.answer,
            saw=self.saw,
            first=self.first,
            first_end=self.first_end,
            first_out=self.first_out,
            last=self.last,
            last_end=self.last_end,
            count=self.count,
            worst_gap=self.worst_gap,
            worst_late=self.worst_late,
        )


class Streaks:
    """The answers to probes that the sampler does not ask.

    Args:
        period: nanoseconds between two questions of one probe.
        apart: nanoseconds without a question after which a new streak begins, so that the journal shows the gap;
            five periods if not given.
        probe: the probe's name in the journal, with ``{}`` for the name that it is given here.
        subject: whose answer it is, likewise.
        what: how it is asked.
    """

    def __init__(
        self,
        write: Write,
        period: int,
        *,
        apart: int | None = None,
        probe: str = "inside:{}",
        subject: str = "node:{}:inside",
        what: str = "ssh",
    ) -> None:
        self._write = write
        self._period = period
        self._apart = 5 * period if apart is None else apart
        """Nanoseconds without a question after which a new streak begins, so that the journal shows the gap."""
        self._probe = probe
        self._subject = subject
        """This and ``_probe`` are templates for names in the journal; ``{}`` is the name given to ``add``."""
        self._what = what
        self._streaks: dict[str, Streak] = {}
        """Name → its present series of equal answers, which becomes one line of the journal."""

    def expect(self, name: str, timeout: float | None = None) -> None:
        """The probe will be asked, so that claims can be about it. ``timeout`` is in seconds, if it has its own."""
        probe = self._probe.format(name)
        subject = self._subject.format(name)
        patience = None if timeout is None else round(timeout * 1000)
        WatchLine(probe, subject, self._what, self._period // 1_000_000, patience).write_to(self._write)

    def add(self, name: str, answer: str, asked: int, ended: int, saw: str = "") -> None:
        """Add an answer (``good``, ``bad`` or ``unknown``) to the probe's streak of equal answers, or begin a new one.

        ``asked`` and ``ended`` are mono ns, and ``saw`` says more about the answer. A streak that ends goes into the
        journal.
        """
        streak = self._streaks.get(name)
        saw = saw or PLAINLY[answer]
        if (
            streak is not None
            and (streak.answer, streak.saw) == (answer, saw)
            and (answer != "good" or asked - streak.last <= self._apart)  # a gap must not pass for good answers
        ):
            streak.add(asked, ended)
            return
        self._flush(name)
        self._streaks[name] = Streak(answer, saw, asked, ended, asked, ended)

    def stop(self) -> None:
        """Write the last streak of each probe."""
        for name in list(self._streaks):
            self._flush(name)

    def _flush(self, name: str) -> None:
        if (streak := self._streaks.pop(name, None)) is not None:
            streak.line(self._probe.format(name), self._subject.format(name)).write_to(self._write)
