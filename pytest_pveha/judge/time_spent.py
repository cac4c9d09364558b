"""How much of a run's time the site took, the tests watched, and the tool added.

Method: contributing/judging.md, "Time".
"""

from __future__ import annotations

from pytest_pveha.judge.records import SECOND, RunFacts
from pytest_pveha.judge.stored_verdict import TimeSpent


def spent(facts: RunFacts) -> TimeSpent | None:
    """Return how the run's time was spent; None if the journal doesn't say it or the run broke nothing."""
    if facts.first is None or facts.close is None or facts.closing is None or not facts.faults:
        return None
    waited, watched = facts.close.waited, facts.close.watched
    if waited is None or watched is None or min(waited, watched) < 0:
        return None
    return _shares((facts.closing.mono - facts.first.mono) / SECOND, waited / SECOND, watched / SECOND)


def _shares(whole: float, waited: float, watched: float) -> TimeSpent:
    """Return these seconds rounded, with what the tool added."""
    needed = waited + watched
    added = max(0.0, whole - waited - watched)
    return TimeSpent(
        seconds=round(whole, 3),
        waited_for_site=round(waited, 3),
        watched=round(watched, 3),
        tool_added=round(added, 3),
        tool_added_percent=round(100 * added / needed, 1) if needed > 0 else None,
    )
