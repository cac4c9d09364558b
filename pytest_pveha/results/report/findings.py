"""The run's findings: problems with their impact, remedy, owner and due date."""

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from pytest_pveha.judge.endings import HEAL
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.results.report import result_texts
from pytest_pveha.results.report.badges import WARNING, Badge, badge
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.warnings import WarningGroup, warnings
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import Kind
from pytest_pveha.terms.finding import Finding, some
from pytest_pveha.terms.left_out import WAIVED
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.pytest_ids import function_of
from pytest_pveha.terms.verdicts import COME_BACK, END, GATE, RUN

_SEVERITY: Final = {"dirty": "high", "rejected": "high", "inconclusive": "medium", "invalid": "medium"}
"""The severity of a verdict; any other is low."""

_IMPACT: Final = {
    "rejected": "The cluster may do the same in a real failure.",
    "dirty": "The cluster may not survive the next failure.",
    "waived": "This risk is accepted for now.",
}
_ADVICE: Final = "This is advice, or an inference that may be wrong. It doesn't change the verdict."
_UNKNOWN: Final = "The run doesn't show how the cluster behaves in this case."

_MOST_TEXTS: Final = 10


@dataclass(frozen=True, slots=True)
class Problem:
    """A problem that somebody must fix."""

    severity: str
    badge: Badge
    title: str
    observation: str
    impact: str
    remedy: str
    owner: str
    """Who removes the cause; empty if the inventory doesn't say it."""
    due: str
    """The due date; empty if the inventory doesn't say it."""
    tests: tuple[str, ...] = ()
    """The ids of the tests that found it."""
    command: str = ""
    """Repeats these tests."""
    code: str = ""
    """Only a warning has one."""
    others: tuple[tuple[str, str], ...] = ()
    """Its further observations that need another remedy, each with that."""


def findings(run: StoredRun) -> list[Problem]:
    """Return the findings, the most severe first."""
    policy = run.environment.findings
    owner = policy.owner
    due = _due(run.verdict.finished, policy.within)
    found = [
        *_site(run.verdict, owner, due),
        *_gate(run.verdict, owner, due),
        *_tests(run, owner, due),
        *_warnings(run, owner),
    ]
    return sorted(found, key=lambda finding: ("high", "medium", "low").index(finding.severity))


def _site(verdict: Verdict, owner: str, due: str) -> Iterator[Problem]:
    """Yield a problem if the site wasn't left as it was found, and one if the run as a whole isn't proven."""
    differences = set(verdict.left.differences)
    for test in verdict.tests:
        if test.id == END:  # its warnings are listed by themselves
            differences -= {finding.details for finding in test.findings if finding.level == "warning"}
    if (differences and not verdict.is_watched) or verdict.verdict == "dirty":
        saw = "; ".join(verdict.left.differences) or "The run could not put everything back."
        title = "The cluster was not left as it was found"
        yield Problem("high", badge("dirty"), title, saw, _IMPACT["dirty"], f"{HEAL}.", owner, due)
    for item in verdict.not_proven:
        if item.id == RUN:
            impact = "What had not been tested by then is not proven."
            title = "The run as a whole is not proven"
            remedy = words.as_sentence(item.remedy)
            yield Problem("medium", badge("not proven"), title, item.reason, impact, remedy, owner, due)


def _gate(verdict: Verdict, owner: str, due: str) -> Iterator[Problem]:
    """Yield what the readiness checks before the first fault found."""
    impact = "The faults that this concerns were refused, so their tests prove nothing."
    for finding in verdict.gate_findings:
        if finding.counts:
            severity = _SEVERITY.get(finding.verdict, "low")
            title = words.capital(finding.headline)
            remedy = words.as_sentence(finding.remedy)
            yield Problem(severity, badge(finding.verdict), title, finding.details, impact, remedy, owner, due)


def _tests(run: StoredRun, owner: str, due: str) -> Iterator[Problem]:
    """Yield a finding for each cause for which tests weren't accepted. Causes that differ only in numbers are one."""
    # verdict and kind of cause → the first such cause, and all tests that have one
    by_cause: dict[tuple[str, str, str], tuple[Finding, list[JudgedTest]]] = {}
    for test in run.verdict.tests:
        if test.cause is None or test.verdict == "not applicable" or test.id == GATE:
            continue
        _, alike = by_cause.setdefault((test.verdict, *words.alike(test.cause)), (test.cause, []))
        alike.append(test)
    for cause, tests in by_cause.values():
        yield _of_tests(run, cause, tests, owner, due)


def _of_tests(run: StoredRun, cause: Finding, tests: Sequence[JudgedTest], owner: str, due: str) -> Problem:
    """Return one problem for the tests that share this cause. A waiver brings its own owner and date."""
    verdict = cause.verdict
    names = run.environment.guests
    result = badge(result_texts.UNCLEAR if all(test.without_fault for test in tests) else verdict)
    label = result.text.capitalize()
    observation = words.named(tests[0].reason, names)
    if cause.code == WAIVED.name:
        label = "Waived"
        observation = cause.fields.get("why") or observation
        owner = cause.fields.get("owner") or owner
        due = cause.fields.get("until") or due
    title = tests[0].heading
    if any(test.heading != title for test in tests):
        title = f"{len(tests)} tests, for the same reason"
    ids = tuple(test.id for test in tests)
    return Problem(
        severity=_SEVERITY.get(verdict, "low"),
        badge=result,
        title=f"{label}: {title}",
        observation=observation,
        impact=_IMPACT.get(verdict, _UNKNOWN),
        remedy=words.named(words.as_sentence(cause.remedy), names),
        owner=owner,
        due=due,
        tests=ids,
        command=_command(ids, run.environment.inventory_path or run.environment.inventory),
    )


def _warnings(run: StoredRun, owner: str) -> Iterator[Problem]:
    """Yield the warnings. They have no due date."""
    names = run.environment.guests
    for group in warnings(run.verdict, names):
        advice = [(some(texts, _MOST_TEXTS), remedy) for remedy, texts in group.by_remedy().items()]
        (observation, remedy), *others = advice
        more = f" (and {len(group.texts) - 1} more like it)" if group.texts[1:] else ""
        unproven = _kept_unproven(run, group)
        yield Problem(
            severity="medium" if unproven else "low",
            badge=WARNING,
            title=words.named(group.headline, names) + more,
            observation=observation,
            impact=f"The acceptance stays open, because it has no proof for {listed(unproven)}."
            if unproven
            else _ADVICE,
            remedy=remedy,
            owner=owner,
            due="",
            tests=group.tests,
            command=f"pveha explain {shlex.quote(group.code)}",
            code=group.code,
            others=tuple(others),
        )


def _kept_unproven(run: StoredRun, group: WarningGroup) -> list[str]:
    """Return the names of the guests whose forecast has this warning, and that the acceptance still needs."""
    if run.completeness is None or COME_BACK not in group.tests:
        return []
    guests = run.completeness.of(Kind.GUEST)
    return [guest.name for guest in guests if guest.id in group.subjects and not guest.is_settled]


def _command(tests: Sequence[str], inventory: str) -> str:
    """Return the command that repeats these tests; empty if one of them is no test of pytest."""
    functions = dict.fromkeys(map(function_of, tests))
    are_functions = all("::" in test for test in tests) and all(name.isidentifier() for name in functions)
    if not inventory or not are_functions:
        return ""
    return shlex.join(["pveha", "run", inventory, "-m", "destructive or readiness", "-k", " or ".join(functions)])


def _due(finished: str | None, within: float | None) -> str:
    """Return the day until which findings must be remedied; empty if that is unknown."""
    if within is None:
        return ""
    try:
        return (datetime.fromisoformat(finished or "") + timedelta(seconds=within)).date().isoformat()
    except ValueError, OverflowError:
        return ""
