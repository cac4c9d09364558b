"""How long the answers of guests take, and whether enough were timed. Times that vary need more than steady ones."""

import threading
from collections import Counter, defaultdict
from collections.abc import Collection
from typing import Any

from pytest_pveha.judge.measured import Measured
from pytest_pveha.judge.measures.slowness import ENOUGH, FEW, NEAR, QUICK, answer_ratio, median_of
from pytest_pveha.logbook.journal import Write
from pytest_pveha.logbook.kinds import Took

WIDE = 1.25
"""The median is known well enough if its upper bound is at most this multiple of the lower one. Two such medians
show a slowdown to within 25 %, and the default objective is 50 %."""

PLENTY = 400
"""So many answers are enough however they vary: times between 40 and 200 ms then have such a median."""


class AnswerTimes:
    """Passes the sampler's lines on to the journal, and keeps how long each probe's answers took."""

    def __init__(self, write: Write) -> None:
        self._write = write
        self._present_times: defaultdict[tuple[str, str], Counter[int]] = defaultdict(Counter)
        """(guest, probe) → step of response time → number of responses, in the present measuring period."""
        self._since = 0
        """When that period began (mono ns)."""
        self._baseline_times: defaultdict[tuple[str, str], Counter[int]] = defaultdict(Counter)
        """The same counts from before the test's first fault."""
        self.broken_at: int | None = None
        """When the test's first fault was about to be injected (mono ns)."""
        self._lock = threading.Lock()

    def write(self, kind: str, data: dict[str, Any]) -> None:
        """Write the line."""
        if kind == Took.KIND:
            self._add(Took.from_json(data))
        self._write(kind, data)

    def _add(self, line: Took) -> None:
        """Count the line's response times for the present period, and for the baseline if they precede the fault."""
        with self._lock:
            if line.since >= self._since:
                self._present_times[line.subject, line.probe].update(dict(line.took))
            if self.broken_at is None or line.until <= self.broken_at + NEAR:
                self._baseline_times[line.subject, line.probe].update(dict(line.took))

    def slowdowns(self, sid: str) -> list[Measured]:
        """Return the guest's slowdown for each probe: its median since ``afresh``, divided by that before any fault.

        Probes with few answers before, or none now, are left out.
        """
        with self._lock:
            ratios = []
            for (subject, probe), before in self._baseline_times.items():
                if subject == sid:
                    now = self._present_times[subject, probe]
                    if before.total() >= FEW and now:
                        ratios.append(answer_ratio(median_of(before), median_of(now)))
            return ratios

    def afresh(self, since: int) -> None:
        """Count only stretches of answers that begin from then on (mono ns)."""
        with self._lock:
            self._present_times.clear()
            self._since = since

    def scarce(self, guests: Collection[str]) -> bool:
        """Return whether one of these guests responds, but hasn't done so often enough for the judge."""
        with self._lock:
            return any(0 < took.total() < ENOUGH for (sid, _), took in self._present_times.items() if sid in guests)

    def vary(self, guests: Collection[str]) -> bool:
        """Return whether more answers of one of these guests are needed to know its median."""
        with self._lock:
            spreads = [
                took for (sid, _), took in self._present_times.items() if sid in guests and FEW <= took.total() < PLENTY
            ]
            return any(high > WIDE * max(QUICK, low) for low, _, high in map(median_of, spreads))
