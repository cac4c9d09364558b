"""The statements about a site (``requirements`` in verdict.json) as readers see them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from pytest_pveha.judge.caveats import Caveat, caveats_of
from pytest_pveha.judge.statements import NOT_APPLICABLE, NOT_PROVEN, REQUIREMENTS, WARNING, Core, is_named
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import JudgedStatement, Verdict
from pytest_pveha.results.report import results
from pytest_pveha.terms import words
from pytest_pveha.terms.finding import some
from pytest_pveha.terms.left_out import RULED_OUT, UNASKED
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.pytest_ids import without_target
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


def statements(verdict: Verdict) -> list[Statement]:
    """Return the statements: the worst first, and last those that the run didn't test."""
    tests = {test.id: test for test in verdict.tests}
    rows = [statement(row, tests) for row in verdict.requirements]
    return sorted(rows, key=lambda row: (not row.tested, results.WORST_FIRST.index(row.word)))


def statement(row: JudgedStatement, known: Mapping[str, JudgedTest]) -> Statement:
    """Return a statement about the site, which several tests prove together, with the result that readers see.

    ``row`` is the judge's stored result, and ``known`` has the run's tests by their ids.
    """
    text = row.question
    reason = row.reason
    tests = tuple(known[test.id] for test in row.tests if test.id in known)
    if row.verdict == WARNING and {test.verdict for test in row.tests} == {NOT_APPLICABLE}:
        return Statement(text, results.OPEN, reason, "The cluster's design rules out its tests.", tests)
    if row.verdict != NOT_PROVEN:  # a warning counts as proven, unless it says that a proof is lacking
        is_only_advice = row.verdict == WARNING and not any(map(_warns_of_no_proof, tests))
        word = results.PROVEN if is_only_advice else results.word(row.verdict)
        return Statement(text, word, reason, "", tests, tested=row.verdict != NOT_APPLICABLE)
    # ``UNASKED`` has the codes of tests that the run wasn't asked to include
    if UNASKED.isdisjoint(row.left_out):
        return _partly_tested(row, tests)
    return _as_far_as_asked(row, tests)


def _as_far_as_asked(row: JudgedStatement, tests: tuple[JudgedTest, ...]) -> Statement:
    """Return a statement of whose tests the run selected only some. It is proven if its core tests have passed.

    Its text is then the core's narrower question, so that it claims no more than those tests show.
    """
    applicable = [test for test in tests if test.verdict != NOT_APPLICABLE]
    unproven = _unproven(applicable)
    core = _core_among(row.id, applicable)
    text = core.question if core and core.question else row.question
    if unproven:
        reason = some([f"{words.scenario(test.id)}: {_why_unproven(test)}" for test in unproven])
        return replace(_partly_tested(row, tests), text=text, reason=reason, tested=True)
    if core is None:
        return Statement(text, results.OPEN, row.reason, "", tests, tested=False)
    return Statement(
        text, results.PROVEN, f"{_passed(applicable)} Further tests would show more.", "", tuple(applicable)
    )


def _why_unproven(test: JudgedTest) -> str:
    return results.FILES_UNREAD if results.has_unread_files(test) else results.caveat(test) or test.reason


def _unproven(tests: Sequence[JudgedTest]) -> list[JudgedTest]:
    """Return the tests that keep their statement open: they weren't accepted, or passed only with a caveat.

    As for the record, a caveat doesn't matter if the same test has passed without one on another node. That a node was
    isolated instead of losing power never matters, because it was lost too.
    """
    proven_functions = set()
    for test in tests:
        if test.is_accepted and not results.warned_figures(test) and set(caveats_of(test)) <= {Caveat.NO_POWER_CUT}:
            proven_functions.add(without_target(test.id))
    return [test for test in tests if not test.is_accepted or without_target(test.id) not in proven_functions]


def _core_among(key: str, tests: Sequence[JudgedTest]) -> Core | None:
    """Return the core of that statement, if one of these tests shows it."""
    core = next((requirement.core for requirement in REQUIREMENTS if requirement.id == key), None)
    for path in core.tests if core else ():
        if any(is_named(path, test.id) for test in tests):
            return core
    return None


def _partly_tested(row: JudgedStatement, tests: tuple[JudgedTest, ...]) -> Statement:
    """Return an open statement, with a note about those of its tests that have passed.

    ``row.tests`` has the verdicts that the judge stored for the statement, and ``tests`` the same tests in full.
    """
    verdicts = {test.verdict for test in row.tests}
    not_migrated = {Caveat.STOPPED, Caveat.NO_MIGRATION}
    sentences = [_passed([test for test in tests if test.is_accepted and not_migrated.isdisjoint(caveats_of(test))])]
    if any(Caveat.NO_CONTENT in caveats_of(test) for test in tests):
        sentences.append(Caveat.NO_CONTENT.sentence)
    if "rejected" in verdicts:  # the judge leaves it open only if a late guest was that test's only failure
        sentences.append("Its own checks passed in a test where a guest was late.")
    note = words.joined(*sentences)
    tested = bool(note) or not verdicts.isdisjoint((NOT_PROVEN, "waived"))
    return Statement(row.question, results.OPEN, row.reason, note, tests, tested)


def _passed(tests: Sequence[JudgedTest]) -> str:
    names = ["readiness checks" if test.id in (GATE, END) else words.scenario(test.id) for test in tests]
    return f"Passed: {listed(list(dict.fromkeys(names)), _MOST_NAMES)}." if names else ""


def further(rows: Sequence[Statement]) -> str:
    """Return one sentence with the statements that apply to the site, and that this run didn't test."""
    texts = [row.text for row in rows if not row.tested and row.word == results.OPEN]
    return f"Further tests, which weren't part of this run, would show: {'; '.join(texts)}." if texts else ""


def _warns_of_no_proof(test: JudgedTest) -> bool:
    """Return whether the test's warning says that something didn't happen, or couldn't be tested."""
    codes = {finding.code for finding in test.findings}
    return bool(codes) and (test.id == ALERTS or RULED_OUT.name in codes or bool(results.caveat(test)))
