"""What a run with test guests says about production."""

from datetime import datetime
from typing import Final

from pytest_pveha.judge.endings import HEAL
from pytest_pveha.judge.records import RunFacts
from pytest_pveha.judge.stored_verdict import Production
from pytest_pveha.logbook.open_runs import awaited_node
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.production import never_crashes

STILL_STAGED: Final = define(
    "test-guests-left",
    "the run's test guests are still there, and production guests may be on other nodes or shut down",
    HEAL,
    verdict="dirty",
)
LEFT: Final = define("change-left", "{what}", "Run “pveha heal”", verdict="dirty")
KEPT_AWAY: Final = define(
    "node-unproven",
    "{subject} isn't proven after its update, so production stays on the other nodes",
    "Run “pveha update --continue”, after a repair if the node has failed. Or trust it without a proof: "
    "“pveha heal --release”",
    "unknown",
    verdict="not proven",
)


def findings(facts: RunFacts) -> list[Finding]:
    """Return a finding for each change that the run hasn't undone, with the command that undoes it."""
    # only runs of version 0.2 record a stage
    if facts.stage is not None and facts.stage.guests:
        return [STILL_STAGED()]
    if not facts.changes or facts.last is None:
        return []
    if node := awaited_node(facts.changes):  # the guests stay away on purpose, until this node is proven
        return [KEPT_AWAY(node)]
    try:
        run_ended_at = datetime.fromisoformat(facts.last.utc).timestamp()
    except ValueError, OverflowError:
        run_ended_at = 0.0
    return [
        LEFT(change.guest, what=change.told(run_ended_at)).advising(change.by_hand or HEAL) for change in facts.changes
    ]


def treatment(facts: RunFacts) -> Production:
    """Return how the run treated production; empty for a run without test guests."""
    line = facts.production
    if line is None:
        return Production()
    return Production(line.mode, line.test_guests, line.forecast, line.granted_restarts)


def on_test_guests(facts: RunFacts) -> bool:
    """Return whether the run's faults could hit nothing but test guests."""
    return facts.production is not None and never_crashes(facts.production.mode)


def own(facts: RunFacts) -> frozenset[str]:
    """Return the run's test guests."""
    return frozenset(facts.production.test_guests if facts.production else ())
