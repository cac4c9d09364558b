"""What ``-v`` adds to the end of a run: each test with its figures, and what was left out."""

from collections.abc import Iterator
from typing import Final

from pytest_pveha.judge.stored_tests import Claim, JudgedTest
from pytest_pveha.judge.stored_verdict import TimeSpent, Verdict
from pytest_pveha.results.report import badges, result_texts
from pytest_pveha.results.report.verdict_values import worst_claims
from pytest_pveha.terms import durations
from pytest_pveha.terms.left_out import UNASKED
from pytest_pveha.terms.pytest_ids import target_of
from pytest_pveha.terms.verdicts import GATE, RUN

_COLUMN: Final = 14
_SHOWN: Final = 5


def detail_lines(verdict: Verdict) -> list[str]:
    return [line.replace("\n", " ").rstrip() for line in _details(verdict)]


def _details(verdict: Verdict) -> Iterator[str]:
    """Yield the lines of the verbose report: the time spent, the gate, each test, and what was left out."""
    if verdict.time:
        yield _time_spent(verdict.time)
    if verdict.campaign:
        yield f"drawn by {verdict.campaign_options}; to repeat one scenario alone add --pveha-step K"
    if verdict.gate.verdict != "accepted":
        yield from _gate(verdict)
    for test in verdict.counted_tests:
        if test.id != GATE:
            yield from _test(test)
    yield from _not_proven(verdict)
    for difference in verdict.left.differences:
        yield _row("changed", difference)
    if outside := [test for test in verdict.tests if not test.counts and test.id != GATE]:
        yield "not applicable or waived:"
        yield from dict.fromkeys(f"  {test.verdict}: {test.heading}: {test.reason}" for test in outside)


def _time_spent(spent: TimeSpent) -> str:
    text = f"run time {durations.length(spent.seconds)}, of which the tool added {durations.length(spent.tool_added)}"
    if spent.tool_added_percent is None:
        return text
    return f"{text} ({spent.tool_added_percent:g} % of the time spent waiting and watching)"


def _gate(verdict: Verdict) -> Iterator[str]:
    """Yield the gate's result, and each readiness check that didn't pass, unless it only warns."""
    yield _row(
        result_texts.for_a_test(result_texts.word(verdict.gate.verdict)), "readiness checks before the first fault"
    )
    counting = {finding.code for finding in verdict.gate_findings if finding.counts}
    for check in verdict.gate.checks:
        codes = {finding.code for finding in check.findings}
        only_warns = codes and codes.isdisjoint(counting)
        if check.answer != "yes" and not only_warns:
            yield _row("", f"{check.title or check.id}: {check.saw}. {check.advice}")


def _test(test: JudgedTest) -> Iterator[str]:
    """Yield a test's result and title, and below them its caveat, reason, warnings, figures and repairs."""
    role = target_of(test.id)
    yield _row(
        result_texts.for_a_test(result_texts.word_of_test(test)), f"{test.title} [{role}]" if role else test.title
    )
    if lacking := result_texts.caveat(test):
        yield _row("", lacking)
    if not test.is_accepted and test.reason:
        yield _row("", test.reason)
    for finding in test.warnings[:_SHOWN]:
        yield _row("", f"warning: {finding.text}")
    yield from (_row("", text) for text in _figures(test))
    if how := result_texts.means_in_words(test):
        yield _row("", how)
    if test.repaired:
        more = f"; and {len(test.repaired) - _SHOWN} more, see verdict.json" if len(test.repaired) > _SHOWN else ""
        yield _row("", f"repaired by the run: {'; '.join(test.repaired[:_SHOWN])}{more}")


def _figures(test: JudgedTest) -> Iterator[str]:
    """Yield the claims that missed their objectives, and then the worst of each measure that met it."""
    missed = [claim for claim in test.claims if claim.verdict != "accepted"]
    for claim in missed[:_SHOWN]:
        yield f"{badges.answer(claim.verdict).text}: {_claim(claim)}"
    if len(missed) > _SHOWN:
        yield f"and {len(missed) - _SHOWN} more, see the report"
    for claim, count in worst_claims(claim for claim in test.claims if claim.verdict == "accepted"):
        if claim.op == "none":
            yield f"{result_texts.measure_name(claim.measure)}: none"
        else:
            yield f"{_claim(claim)}; the worst of {count}" if count > 1 else _claim(claim)


def _claim(claim: Claim) -> str:
    return f"{result_texts.measure_name(claim.measure)} of {result_texts.subject_name(claim, {})} {claim.statement()}"


def _not_proven(verdict: Verdict) -> Iterator[str]:
    """Yield what else isn't proven, apart from tests that have their own lines or weren't asked for."""
    listed_tests = {test.id for test in verdict.tests if test.id != GATE}
    left = [item for item in verdict.not_proven if item.id not in listed_tests and item.code not in UNASKED]
    if left:
        yield "not proven:"
    for item in left:
        yield f"  {'the run as a whole' if item.id == RUN else item.id}: {item.reason}"


def _row(verdict: str, text: str) -> str:
    return f"  {verdict.upper():<{_COLUMN}} {text}"
