"""The tests that a plan grants are the tests that run. Every whole run and every stored journal is held to that."""

from collections.abc import Mapping, Sequence
from typing import Any

from pytest_pveha.faults.safety.objections.codes import CAUSES, ObjectionKind
from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.kinds import Foreseen, PlanLine
from pytest_pveha.run.selection.targets import ROLE

UNFORESEEABLE = {"no-consent", "site-busy", "not-healed-yet", "restore-shook-corosync"} | {
    code for code, cause in CAUSES.items() if cause in (ObjectionKind.PASSING, ObjectionKind.RUN)
}
"""Refusals for the time, for other people's work, for what a restore did to corosync, and for the consent.
A plan tells the last apart from its decisions."""


def recorded(journal: Sequence[Line]) -> list[Foreseen]:
    """Return the decisions of the run's plan; none if the run didn't come as far as its gate."""
    return [row for line in journal if line.kind == PlanLine.KIND for row in PlanLine.from_json(line.data).tests]


def disagreements(journal: Sequence[Line], verdict: Mapping[str, Any], plan: Sequence[Foreseen] = ()) -> list[str]:
    """Return the tests of our suites that didn't go as planned.

    contributing/planning.md lists what a plan can't know. A test that fails excuses the refusals that name it. A
    rejected one excuses all later refusals if the site stayed damaged.
    """
    tests = {test["id"]: test for test in verdict["tests"]}
    events = {line.test: line.data["event"] for line in journal if line.kind == "event"}
    begun = {line.test for line in journal if line.kind in ("fault.plan", "ask")}
    postponed = {line.test for line in journal if line.kind == "note" and line.data.get("postponed")}
    failed = {name for name, test in tests.items() if test["verdict"] not in ("accepted", "inconclusive")}
    found = []
    damaged = False
    for row in plan or recorded(journal):
        if not row.id.startswith("suites/") or (test := tests.get(row.id)) is None:
            continue
        began = events.get(row.id, row.id) in begun
        codes = {finding["code"] for finding in test["findings"]}
        unsafe = [finding for finding in test["findings"] if finding["level"] == "unsafe"]
        refusals = {finding["code"] for finding in unsafe if finding["fields"].get("test") not in failed}
        if row.refused or row.skipped:
            if began or test["verdict"] == "accepted":
                found.append(f"{row.id} ran, but the plan said {row}")
        elif not began and row.id not in postponed and refusals - {*row.doubts} - UNFORESEEABLE:
            if damaged:
                continue
            found.append(f"{row.id} was granted, and refused: {test['reason']}")
        elif not began and (test["verdict"] == "not applicable" or "skipped" in codes):
            if ROLE.search(row.id.partition("[")[2]):  # the node that got the role had nothing to prove
                continue
            found.append(f"{row.id} was granted, and skipped: {test['reason']}")
        elif row.predicted and test["verdict"] == "accepted":
            found.append(f"{row.id} was accepted, but the plan said {row}")
        if began and test["verdict"] == "rejected":
            damaged = _was_left_changed(journal)
    return found


def _was_left_changed(journal: Sequence[Line]) -> bool:
    return any(line.kind == "snapshot" and line.data.get("differences") for line in journal)
