"""The run's findings: problems with their impact, remedy, owner and due date."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final

from pytest_pveha.report import words
from pytest_pveha.report.badges import Badge, badge
from pytest_pveha.report.figures import readable
from pytest_pveha.report.scenarios import function

_SEVERITY: Final = {"dirty": "high", "rejected": "high", "inconclusive": "medium", "invalid": "medium"}
"""The severity of a verdict; any other is low."""

_REMEDY: Final = {
    "rejected": "Look up in the test's details what failed or took longest, fix it, and repeat the test.",
    "dirty": f"{words.HEAL}.",
    "inconclusive": "Look up in the test's details what could not be observed, fix it, and repeat the test.",
    "invalid": "Find out why the fault had no effect, and repeat the test.",
    "not proven": "Remove the cause, and run the test.",
    "waived": "Remove the cause before the waiver expires, and run the test.",
}
_IMPACT: Final = {
    "rejected": "The cluster may do the same in a real failure.",
    "dirty": "The site may not survive the next failure.",
    "waived": "This risk is accepted for now.",
}
_UNKNOWN: Final = "The run doesn't show how the cluster behaves in this case."

_WAIVER: Final = re.compile(r"(?P<why>.*) \((?P<owner>.*), until (?P<until>\d{4}-\d\d-\d\d)\)", re.DOTALL)
"""The reason of a waived test (``suite_test``)."""

_MOST_QUESTIONS: Final = 3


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


def findings(verdict: Mapping[str, Any], environment: Mapping[str, Any]) -> list[Problem]:
    """Return the findings, the most severe first. Both arguments are printable.

    Args:
        verdict: verdict.json.
        environment: environment.json; used where present: ``inventory`` (its file), ``guests`` (id → name), and
            ``findings`` with ``owner`` and ``within`` (seconds).
    """
    policy = environment.get("findings") or {}
    owner, due = str(policy.get("owner") or ""), _due(verdict["finished"], policy.get("within"))
    found = [
        *_site(verdict, owner, due),
        *_gate(verdict["gate"], owner, due),
        *_tests(verdict, environment, owner, due),
    ]
    return sorted(found, key=lambda finding: ("high", "medium", "low").index(finding.severity))


def _site(verdict: Mapping[str, Any], owner: str, due: str) -> Iterator[Problem]:
    """Yield the findings about the site and the run as a whole."""
    left = verdict.get("left") or {"compared": False, "differences": []}
    if left["differences"] or words.word(verdict["verdict"]) == "dirty":
        saw = "; ".join(left["differences"]) or "The run could not put everything back."
        title = "The site was not left as it was found"
        yield Problem("high", badge("dirty"), title, saw, _IMPACT["dirty"], _REMEDY["dirty"], owner, due)
    for item in verdict["not_proven"]:
        if item["id"] == words.RUN:
            impact = "What had not been tested by then is not proven."
            title, remedy = "The run as a whole is not proven", "Remove the cause, and run it again."
            yield Problem("medium", badge("not proven"), title, item["reason"], impact, remedy, owner, due)


def _gate(gate: Mapping[str, Any], owner: str, due: str) -> Iterator[Problem]:
    """Yield a finding for each readiness check that didn't say yes."""
    refused = gate["verdict"] not in ("accepted", "not applicable")
    impact = "The site is not fit to be tested, so nothing was broken." if refused else _UNKNOWN
    for check in gate["checks"]:
        answer = check.get("answer")
        if answer in ("yes", "not_there"):
            continue
        verdict = "rejected" if answer == "no" else "inconclusive"
        title, advice = str(check.get("title") or check.get("id") or ""), str(check.get("advice") or "")
        saw = readable(str(check.get("saw") or "nothing was seen"))
        yield Problem(_SEVERITY[verdict], badge(verdict), title, saw, impact, advice, owner, due)


def _tests(verdict: Mapping[str, Any], environment: Mapping[str, Any], owner: str, due: str) -> Iterator[Problem]:
    """Yield a finding for each cause for which tests weren't accepted. Causes that differ only in numbers are one."""
    causes: dict[tuple[str, str], list[Mapping[str, Any]]] = {}
    for test in verdict["tests"]:
        word = words.word(test["verdict"])
        if word not in ("accepted", "not applicable") and test["id"] != words.GATE:
            alike = words.without_numbers(words.first_finding(test["reason"] or ""))
            causes.setdefault((word, alike), []).append(test)
    for (word, _), tests in causes.items():
        first = tests[0]
        titles = list(dict.fromkeys(test["title"] or test["id"] for test in tests))
        waiver = _WAIVER.fullmatch(first["reason"] or "") if word == "waived" else None
        remedy = words.remedy(words.first_missed(first)) if word == "rejected" else ""
        yield Problem(
            _SEVERITY.get(word, "low"),
            badge(word),
            f"{word.capitalize()}: {titles[0]}"
            if len(titles) == 1
            else f"{len(tests)} tests are {word} for the same reason",
            waiver["why"] if waiver else readable(first["reason"] or "no reason was given", environment.get("guests")),
            _impact(word, {test["id"] for test in tests}, verdict),
            f"{remedy}. Then repeat the test." if remedy else _REMEDY.get(word, _REMEDY["not proven"]),
            waiver["owner"] if waiver else owner,
            waiver["until"] if waiver else due,
            tuple(test["id"] for test in tests),
            _command(tests, str(environment.get("inventory") or "")),
        )


def _impact(word: str, tests: set[str], verdict: Mapping[str, Any]) -> str:
    """Return what the tests' verdict means, with the owner's questions that it leaves open."""
    open_questions = [
        f"“{row['question']}”"
        for row in verdict.get("requirements") or []
        if row["verdict"] not in ("accepted", "not applicable") and any(test["id"] in tests for test in row["tests"])
    ]
    text = _IMPACT.get(word, _UNKNOWN)
    if not open_questions:
        return text
    more = len(open_questions) - _MOST_QUESTIONS
    named = "; ".join(open_questions[:_MOST_QUESTIONS]) + (f"; and {more} more" if more > 0 else "")
    return f"{text} {'Not met' if word == 'rejected' else 'Not shown'}: {named}."


def _command(tests: Sequence[Mapping[str, Any]], inventory: str) -> str:
    names = dict.fromkeys(function(test["id"]).rpartition("::")[2] for test in tests)
    if not inventory or not all(name.isidentifier() for name in names):
        return ""
    return shlex.join(["pytest", "--inventory", inventory, "-m", "destructive", "-k", " or ".join(names)])


def _due(finished: str | None, within: object) -> str:
    """Return the day until which findings must be remedied; empty if that is unknown."""
    if not isinstance(within, (int, float)):
        return ""
    try:
        return (datetime.fromisoformat(finished or "") + timedelta(seconds=within)).date().isoformat()
    except (ValueError, OverflowError):
        return ""
