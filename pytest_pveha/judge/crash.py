"""What counts in the journal of a crashed run that a heal has closed. Method: docs/reference/healing.md."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.record.journal import Line, of_kind
from pytest_pveha.record.kinds import (
    AuditLine,
    ChangeLine,
    FaultClose,
    FaultHealed,
    RunClose,
    SnapshotLine,
    TestClose,
    TestOpen,
    Trial,
)

CRASHED: Final = "crashed"
"""The ``exit_reason`` of a run whose journal a heal has closed."""

_RESULTS_OF_A_HEAL: Final = tuple(model.KIND for model in (FaultHealed, FaultClose, ChangeLine, SnapshotLine, RunClose))


def is_by_healer(line: Line) -> bool:
    return line.data.get("by") in ("pveha heal", "supervisor")


def lines_that_count(lines: Sequence[Line]) -> Sequence[Line]:
    """Return the lines to judge; all of them unless a heal has closed the journal.

    A heal may come days later, and nobody has watched the site meanwhile. So only its results count, and they get the
    time of the crash.
    """
    if not lines or lines[-1].kind != RunClose.KIND or not is_by_healer(lines[-1]):
        return lines
    own = [line for line in lines if not is_by_healer(line)]
    if not own:
        return lines
    counting = _without_unfinished_passes(own, RunClose.from_json(lines[-1].data).unchecked or ())
    for line in filter(is_by_healer, lines):
        at_the_crash = replace(line, mono=own[-1].mono, utc=own[-1].utc, test=None)
        if line.kind in _RESULTS_OF_A_HEAL:
            counting.append(at_the_crash)
        elif line.kind == AuditLine.KIND:
            counting += _as_return(at_the_crash)
    return counting


def _without_unfinished_passes(own: Sequence[Line], unchecked: Collection[str]) -> list[Line]:
    """Leave out the good end of each unchecked test, and what a trial had passed before it was cut off."""
    finished = {line.test for line, _ in of_kind(own, TestClose)}
    kept = []
    for line in own:
        if line.kind == TestClose.KIND and line.test in unchecked and not TestClose.from_json(line.data).error:
            continue
        if line.kind == Trial.KIND and line.test not in finished and Trial.from_json(line.data).outcome == Trial.PASSED:
            continue
        kept.append(line)
    return kept


def _as_return(audit: Line) -> Iterator[Line]:
    """Count the harm that a guest has suffered on the heal's way home against the return to that node."""
    for finding in AuditLine.from_json(audit.data).findings[:1]:
        node = finding.fields.get("target")
        step = f"return[{node}]"
        opening = TestOpen(step, f"The production guests return to {node}, and work there.", {}, None, moves=True)
        yield replace(audit, kind=TestOpen.KIND, data=opening.to_json(), test=step)
        yield replace(audit, test=step)
