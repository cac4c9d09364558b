"""How much of a run's time the site took, the tests watched, and the tool added.

Method: contributing/judging.md, "Time".
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from pytest_pveha.judge.records import SECOND, RunFacts


@dataclass(frozen=True, slots=True)
class TimeSpent:
    """Seconds of the site's clock, from the journal's first line to its last."""

    whole: float
    waited: float
    """Spent waiting for the site: boots, timers, recoveries."""
    watched: float
    """Spent by tests on purpose, to see late failures."""

    @property
    def added(self) -> float:
        """The rest: questions, dead-men, sampling before a fault, audits."""
        return max(0.0, self.whole - self.waited - self.watched)

    @property
    def percent(self) -> float | None:
        """What the tool added, in percent of the other time; None if there was no other time."""
        needed = self.waited + self.watched
        return None if needed <= 0 else 100 * self.added / needed

    def to_json(self) -> dict[str, Any]:
        """Return the object in verdict.json."""
        return {
            "seconds": round(self.whole, 3),
            "waited_for_site": round(self.waited, 3),
            "watched": round(self.watched, 3),
            "tool_added": round(self.added, 3),
            "tool_added_percent": None if self.percent is None else round(self.percent, 1),
        }


def spent(facts: RunFacts) -> TimeSpent | None:
    """Return how the run's time was spent; None if the journal doesn't say it or the run broke nothing."""
    if facts.first is None or facts.close is None or facts.closing is None or not facts.faults:
        return None
    waited, watched = facts.close.waited, facts.close.watched
    if waited is None or watched is None or min(waited, watched) < 0:
        return None
    return TimeSpent((facts.closing.mono - facts.first.mono) / SECOND, waited / SECOND, watched / SECOND)
