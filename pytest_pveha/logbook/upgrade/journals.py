"""Upgrades the lines of a journal."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.logbook.kinds import EventLine, ExpectLine, FaultPlan, GateLine, RunOpen, SnapshotLine, TestClose
from pytest_pveha.logbook.line import Line
from pytest_pveha.logbook.rules_version import RULES, UNNUMBERED
from pytest_pveha.logbook.upgrade import sentences
from pytest_pveha.logbook.upgrade.blocking_checks import with_blocking_checks
from pytest_pveha.logbook.upgrade.fault_plans import with_about
from pytest_pveha.logbook.upgrade.scenarios import with_scenarios
from pytest_pveha.logbook.upgrade.steps import Json, Step, apply

_STEPS: Final[Mapping[str, Sequence[Step]]] = {
    RunOpen.KIND: [sentences.with_reasons, with_scenarios],
    SnapshotLine.KIND: [sentences.with_changes_by_others],
    ExpectLine.KIND: [sentences.with_quorum_code],
    FaultPlan.KIND: [with_about],
}
"""A kind of line → the steps for its data, in order.

They go by what a line lacks, not by the journal's rules: a heal may copy an old plan from the nodes into a new journal.
"""
_BEFORE_RULES_11: Final[Mapping[str, Sequence[Step]]] = {
    RunOpen.KIND: [sentences.with_missing_blocks],
    GateLine.KIND: [with_blocking_checks],
}
"""Further steps, for keys whose absence means something else today."""


def journal(lines: Iterable[Line]) -> list[Line]:
    """Return the lines with today's data. Each keeps its number and its time, and still encodes to its stored bytes."""
    rules = RULES  # the file of a run's later heals has no opening line
    awaited: defaultdict[str | None, list[Json]] = defaultdict(list)  # test or event → its expectations
    events: dict[str | None, str] = {}
    upgraded = []
    for line in lines:
        if line.kind == RunOpen.KIND:
            rules = _rules(line.data)
        data = _line_data(line.kind, line.data, rules)
        match line.kind:
            case ExpectLine.KIND:
                awaited[line.test].append(data)
            case EventLine.KIND:
                events[line.test] = EventLine.from_json(data).event
            case TestClose.KIND:
                data = sentences.with_cause(data, [*awaited[events.get(line.test, "")], *awaited[line.test]])
        upgraded.append(line if data is line.data else replace(line, data=data, stored=line.stored_data))
    return upgraded


def opening(opened: Json) -> Json:
    """Return the data of a journal's first line in today's format, for a reader that needs none of the rest."""
    return _line_data(RunOpen.KIND, opened, _rules(opened))


def _rules(opened: Json) -> int:
    rules = opened.get("rules")
    return rules if isinstance(rules, int) else UNNUMBERED


def _line_data(kind: str, data: Json, rules: int) -> Json:
    data = apply(_STEPS.get(kind, ()), data)
    if rules < 11:
        data = apply(_BEFORE_RULES_11.get(kind, ()), data)
    return data
