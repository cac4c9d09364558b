"""How much of a run's time the site took, the tests watched, and the tool added.

Method: contributing/judging.md, "Time".
"""

from pytest_pveha.judge.records import SECOND, RunFacts
from pytest_pveha.judge.stored_verdict import TimeSpent


def spent(facts: RunFacts) -> TimeSpent | None:
    """Return how the run's time was spent; None if the journal doesn't say it or the run broke nothing."""
    if facts.first is None or facts.close is None or facts.closing is None or not facts.faults:
        return None
    waited_ns = facts.close.waited
    watched_ns = facts.close.watched
    if waited_ns is None or watched_ns is None or min(waited_ns, watched_ns) < 0:
        return None
    whole = (facts.closing.mono - facts.first.mono) / SECOND
    waited = waited_ns / SECOND
    watched = watched_ns / SECOND
    needed = waited + watched
    added = max(0.0, whole - waited - watched)
    return TimeSpent(
        seconds=round(whole, 3),
        waited_for_site=round(waited, 3),
        watched=round(watched, 3),
        tool_added=round(added, 3),
        tool_added_percent=round(100 * added / needed, 1) if needed > 0 else None,
    )
