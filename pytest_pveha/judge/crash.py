"""What counts in the journal of a crashed run that a heal has closed. Method: contributing/planning.md."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import (
    AuditLine,
    ChangeLine,
    FaultClose,
    FaultHealed,
    OfferLine,
    RunClose,
    SnapshotLine,
    TestClose,
    TestOpen,
    Trial,
)
from pytest_pveha.logbook.open_runs import left_down

CRASHED: Final = "crashed"
"""The ``exit_reason`` of a run whose journal a heal has closed."""

_RESULTS_OF_A_HEAL: Final = tuple(
    model.KIND for model in (FaultHealed, FaultClose, ChangeLine, OfferLine, SnapshotLine, RunClose)
)


def is_by_healer(line: Line) -> bool:
    return line.data.get("by") in ("pveha heal", "supervisor")


def was_closed_by_heal(lines: Sequence[Line]) -> bool:
    return bool(lines) and lines[-1].kind == RunClose.KIND and is_by_healer(lines[-1])


def lines_that_count(lines: Sequence[Line]) -> Sequence[Line]:
    """Return the lines to judge; all of them unless a heal has closed the journal.

    A heal may come days later, and nobody has watched the site meanwhile. So only its results count, and they get the
    time of the crash. ``heal_harm`` reads what it did to production.
    """
    if not was_closed_by_heal(lines):
        return lines
    of_the_run = [line for line in lines if not is_by_healer(line)]
    if not of_the_run:
        return lines
    crash = of_the_run[-1]
    unchecked_tests = RunClose.from_json(lines[-1].data).unchecked or ()

    kept_lines = _without_unfinished_passes(of_the_run, unchecked_tests)
    for line in filter(is_by_healer, lines):
        at_the_crash = replace(line, mono=crash.mono, utc=crash.utc, test=None)
        if line.kind in _RESULTS_OF_A_HEAL or left_down([line]):
            kept_lines.append(at_the_crash)
        elif line.kind == AuditLine.KIND:
            kept_lines += _as_return_step(at_the_crash)
        elif line.kind == Trial.KIND:
            kept_lines += _as_trial_step(at_the_crash)
    return kept_lines


def _without_unfinished_passes(lines: Sequence[Line], unchecked: Collection[str]) -> list[Line]:
    """Drop the lines that would let unfinished work pass.

    Those are the good end of each ``unchecked`` test, and the passed results of a trial that the crash cut off.
    """
    finished = {line.test for line, _ in of_kind(lines, TestClose)}
    kept = []
    for line in lines:
        if line.kind == TestClose.KIND and line.test in unchecked and not TestClose.from_json(line.data).error:
            continue
        if line.kind == Trial.KIND and line.test not in finished and Trial.from_json(line.data).outcome == Trial.PASSED:
            continue
        kept.append(line)
    return kept


def _as_trial_step(line: Line) -> list[Line]:
    """Turn a failure of a heal's trial into the lines of a step. A later success doesn't erase it."""
    result = Trial.from_json(line.data)
    if result.outcome != Trial.FAILED:
        return []
    step = f"{result.what}_trial[{result.node}]"
    opening = TestOpen(step, title=f"Production's networks still work on {result.node}.", trial=True)
    return [replace(line, kind=TestOpen.KIND, data=opening.to_json(), test=step), replace(line, test=step)]


def _as_return_step(audit: Line) -> list[Line]:
    """Turn a heal's audit with findings into the lines of a step ``return[NODE]``; return none without findings.

    The heal has moved guests home. Harm that its audit found in them then fails that step.
    """
    findings = AuditLine.from_json(audit.data).findings
    if not findings:
        return []
    node = findings[0].fields.get("target")
    step = f"return[{node}]"
    opening = TestOpen(step, title=f"The production guests return to {node}, and work there.", moves=True)
    return [replace(audit, kind=TestOpen.KIND, data=opening.to_json(), test=step), replace(audit, test=step)]
