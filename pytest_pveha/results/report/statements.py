"""The statements about a site (``requirements`` in verdict.json) as readers see them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from pytest_pveha.judge.caveats import NO_CONTENT, NO_MIGRATION, STOPPED
from pytest_pveha.judge.requirements import NOT_APPLICABLE, NOT_PROVEN, WARNING
from pytest_pveha.results.report import results, words
from pytest_pveha.results.report.stored_verdict import JudgedStatement, JudgedTest, StoredVerdict
from pytest_pveha.terms.left_out import RULED_OUT
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.verdicts import ALERTS, END, GATE

_MOST_NAMES: Final = 3


@dataclass(frozen=True, slots=True)
class Statement:
    """A statement with the run's result."""

    text: str
    word: str
    reason: str
    note: str
    """What passed, if the statement is partly tested; or why it can't be tested."""
    tests: tuple[JudgedTest, ...]
    tested: bool = True
    """Whether the run has anything to say about it."""


def statements(verdict: StoredVerdict) -> list[Statement]:
    """Return the statements: the worst first, and last those that the run didn't test."""
    tests = {test.id: test for test in verdict.tests}
    rows = [statement(row, tests) for row in verdict.requirements]
    return sorted(rows, key=lambda row: (not row.tested, results.WORST_FIRST.index(row.word)))


def statement(row: JudgedStatement, known: Mapping[str, JudgedTest]) -> Statement:
    """Return a row of ``requirements``; ``known`` has the run's tests by their ids."""
    text, reason = row.question, row.reason
    tests = tuple(known[test.id] for test in row.tests if test.id in known)
    verdicts = {test.verdict for test in row.tests}
    if row.verdict == WARNING and verdicts == {NOT_APPLICABLE}:
        return Statement(text, results.OPEN, reason, "The site's design rules out its tests.", tests)
    if row.verdict != NOT_PROVEN:
        is_only_advice = row.verdict == WARNING and not any(map(_warns_of_no_proof, tests))
        word = results.PROVEN if is_only_advice else results.word(row.verdict)
        return Statement(text, word, reason, "", tests, tested=row.verdict != NOT_APPLICABLE)
    accepted = [test for test in tests if test.verdict == "accepted"]
    passed = [test.id for test in accepted if test.caveat not in (STOPPED, NO_MIGRATION)]
    names = list(dict.fromkeys("readiness checks" if name in (GATE, END) else words.scenario(name) for name in passed))
    told = [f"Passed: {listed(names, _MOST_NAMES)}."] if names else []
    if any(test.caveat == NO_CONTENT for test in tests):
        told.append(NO_CONTENT)
    if "rejected" in verdicts:
        told.append("Its own checks passed in a test where a guest was late.")
    tested = bool(told) or not verdicts.isdisjoint((NOT_PROVEN, "waived"))
    return Statement(text, results.OPEN, reason, " ".join(told), tests, tested)


def _warns_of_no_proof(test: JudgedTest) -> bool:
    """Return whether the test's warning says that something didn't happen, or couldn't be tested."""
    codes = {finding.code for finding in test.findings}
    return bool(codes) and (test.id == ALERTS or RULED_OUT.name in codes or bool(results.caveat(test)))
