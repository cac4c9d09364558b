"""The tests that passed before a crash, and still don't count, because a check that follows them never happened."""

from collections.abc import Mapping, Sequence
from typing import Any

from pytest_pveha.judge.stand_ins import is_own
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import ChangeLine, FaultPlan, SnapshotLine, TestClose, TestOpen, Trial
from pytest_pveha.logbook.open_runs import open_changes
from pytest_pveha.staging.moves.changes import Moved
from pytest_pveha.staging.trials.frames import NetworkTrial


def unchecked_tests(lines: Sequence[Line], planned: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return the tests that finished before a crash, but don't count, because a later check never happened.

    That check is the test's teardown, another test of the same event, or the network trial after its fault.

    Args:
        lines: those that the run has written itself.
        planned: the destructive tests in its plan.json.
    """
    finished = {line.test for line, _ in of_kind(lines, TestClose) if line.test}
    unchecked = _awaiting_teardown(lines)
    # A node counts as proven by any test of its loss, so all tests of an event must have judged it.
    unfinished = [test for test in planned if test["id"] not in finished]
    doubted_ids = {test["event"] for test in unfinished}  # an id is that of an event, or of a test
    if not any(test.get("emptied") for test in unfinished):
        doubted_ids.add(_awaiting_network_trial(lines))  # otherwise the next run begins with that trial on all nodes
    doubted_ids.discard(None)  # from tests without an event, or if no trial is awaited
    for test in planned:
        if test["id"] in doubted_ids or test["event"] in doubted_ids:
            unchecked.add(test["id"])
    return sorted(unchecked & finished)


def _awaiting_teardown(lines: Sequence[Line]) -> set[str]:
    """Return the last finished test if it is the user's own and nothing followed: its teardown may have failed."""
    for line in reversed(lines):
        if line.kind in (TestOpen.KIND, ChangeLine.KIND, SnapshotLine.KIND):
            break
        if line.kind == TestClose.KIND and line.test and is_own(line.test):
            return {line.test}
    return set()


def _awaiting_network_trial(lines: Sequence[Line]) -> str | None:
    """Return the test or event of the last fault, if the network trial had yet to follow before production's return.

    That is so if guests are still moved away, and a fault other than a restore came after the last network trial.
    """
    network_trial_ids = {line.test for line, trial in of_kind(lines, Trial) if trial.what == NetworkTrial.name}
    if not network_trial_ids or all(change.type != Moved.__name__ for change in open_changes(lines)):
        return None
    for line in reversed(lines):
        if line.kind == TestClose.KIND and line.test in network_trial_ids:
            break
        if line.kind == FaultPlan.KIND:
            about = FaultPlan.from_json(line.data).about
            if about is None or not about.restores:
                return line.test
    return None
