"""The run's findings: problems with their impact, remedy, owner and due date."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final

from pytest_pveha.judge.endings import HEAL
from pytest_pveha.results.report import words
from pytest_pveha.results.report.badges import WARNING, Badge, badge
from pytest_pveha.results.report.warnings import warnings
from pytest_pveha.terms.finding import some
from pytest_pveha.terms.left_out import WAIVED
from pytest_pveha.terms.lists import abridged
from pytest_pveha.terms.pytest_ids import function_of
from pytest_pveha.terms.updates import WATCH
from pytest_pveha.terms.verdicts import END, GATE, RUN

_SEVERITY: Final = {"dirty": "high", "rejected": "high", "inconclusive": "medium", "invalid": "medium"}
"""The severity of a verdict; any other is low."""

_IMPACT: Final = {
    "rejected": "The cluster may do the same in a real failure.",
    "dirty": "The site may not survive the next failure.",
    "waived": "This risk is accepted for now.",
}
_UNKNOWN: Final = "The run doesn't show how the cluster behaves in this case."

_MOST_STATEMENTS: Final = 3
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


def findings(verdict: Mapping[str, Any], environment: Mapping[str, Any]) -> list[Problem]:
    """Return the findings, the most severe first. Both arguments are printable.

    Args:
        verdict: verdict.json.
        environment: environment.json; used where present: ``inventory_path`` or ``inventory`` (its file),
            ``guests`` (id → name), and ``findings`` with ``owner`` and ``within`` (seconds).
    """
    policy = environment.get("findings") or {}
    owner, due = str(policy.get("owner") or ""), _due(verdict["finished"], policy.get("within"))
    found = [
        *_site(verdict, owner, due),
        *_gate(verdict, owner, due),
        *_tests(verdict, environment, owner, due),
        *_warnings(verdict, environment, owner),
    ]
    return sorted(found, key=lambda finding: ("high", "medium", "low").index(finding.severity))


def _site(verdict: Mapping[str, Any], owner: str, due: str) -> Iterator[Problem]:
    """Yield the findings about the site and the run as a whole."""
    left = verdict.get("left") or {"compared": False, "differences": []}
    differences = set(left["differences"])
    for test in verdict["tests"]:
        if test["id"] == END:  # its warnings are listed by themselves
            differences -= {finding["details"] for finding in test["findings"] if finding["level"] == "warning"}
    if (differences and verdict["scope"] != WATCH) or words.word(verdict["verdict"]) == "dirty":
        saw = "; ".join(left["differences"]) or "The run could not put everything back."
        title = "The site was not left as it was found"
        yield Problem("high", badge("dirty"), title, saw, _IMPACT["dirty"], f"{HEAL}.", owner, due)
    for item in verdict["not_proven"]:
        if item["id"] == RUN:
            impact = "What had not been tested by then is not proven."
            title, remedy = "The run as a whole is not proven", _remedy(item["finding"])
            yield Problem("medium", badge("not proven"), title, item["reason"], impact, remedy, owner, due)


def _remedy(finding: Mapping[str, Any]) -> str:
    remedy: str = finding["remedy"]
    return remedy and words.sentence(words.capital(remedy))


def _gate(verdict: Mapping[str, Any], owner: str, due: str) -> Iterator[Problem]:
    """Yield what the readiness checks before the first fault found."""
    impact = "The faults that this concerns were refused, so their tests prove nothing."
    for finding in (found for test in verdict["tests"] if test["id"] == GATE for found in test["findings"]):
        if finding["level"] == "warning":
            continue
        word, title, saw = finding["verdict"], words.capital(finding["headline"]), finding["details"]
        yield Problem(_SEVERITY.get(word, "low"), badge(word), title, saw, impact, _remedy(finding), owner, due)


def _tests(verdict: Mapping[str, Any], environment: Mapping[str, Any], owner: str, due: str) -> Iterator[Problem]:
    """Yield a finding for each cause for which tests weren't accepted. Causes that differ only in numbers are one."""
    causes: dict[tuple[str, str, str], list[Mapping[str, Any]]] = {}
    for test in verdict["tests"]:
        if test["verdict"] != "not applicable" and test["id"] != GATE and (cause := words.cause(test)):
            causes.setdefault((test["verdict"], *words.alike(cause)), []).append(test)
    for (word, _, _), tests in causes.items():
        first, cause = tests[0], words.cause(tests[0]) or {}
        titles = list(dict.fromkeys(test["title"] or test["id"] for test in tests))
        waiver = cause["fields"] if cause["code"] == WAIVED.name else {}
        label = "Waived" if waiver else badge(word).text.capitalize()
        yield Problem(
            _SEVERITY.get(word, "low"),
            badge(word),
            f"{label}: {titles[0]}" if len(titles) == 1 else f"{label}: {len(tests)} tests, for the same reason",
            waiver.get("why") or words.named(first["reason"], environment.get("guests")),
            _impact(word, {test["id"] for test in tests}, verdict),
            words.named(_remedy(cause), environment.get("guests")),
            waiver.get("owner") or owner,
            waiver.get("until") or due,
            tuple(test["id"] for test in tests),
            _command(tests, str(environment.get("inventory_path") or environment.get("inventory") or "")),
        )


def _warnings(verdict: Mapping[str, Any], environment: Mapping[str, Any], owner: str) -> Iterator[Problem]:
    """Yield the warnings. They have no due date."""
    for one in warnings(verdict, environment.get("guests") or {}):
        yield Problem(
            "low",
            WARNING,
            words.short(one.texts[0], 100),
            some(one.texts, _MOST_TEXTS),
            "This is advice, or an inference that may be wrong. It doesn't change the verdict.",
            one.remedy and words.sentence(one.remedy),
            owner,
            "",
            one.tests,
            f"pveha explain {shlex.quote(one.code)}",
        )


def _impact(word: str, tests: set[str], verdict: Mapping[str, Any]) -> str:
    """Return what the tests' verdict means, with the statements that it leaves open."""
    concerned = [
        f"“{row['question']}”"
        for row in verdict.get("requirements") or []
        if row["verdict"] not in ("accepted", "warning", "not applicable")
        and (word, row["verdict"]) != ("rejected", "not proven")
        and any(test["id"] in tests for test in row["tests"])
    ]
    text = _IMPACT.get(word, _UNKNOWN)
    if not concerned:
        return text
    named = abridged(concerned, _MOST_STATEMENTS, clauses=True)
    return f"{text} {'Not met' if word == 'rejected' else 'Not proven yet'}: {named}."


def _command(tests: Sequence[Mapping[str, Any]], inventory: str) -> str:
    names = dict.fromkeys(function_of(test["id"]) for test in tests)
    if not inventory or not all(name.isidentifier() for name in names) or any("::" not in one["id"] for one in tests):
        return ""
    return shlex.join(["pveha", "run", inventory, "-m", "destructive or readiness", "-k", " or ".join(names)])


def _due(finished: str | None, within: object) -> str:
    """Return the day until which findings must be remedied; empty if that is unknown."""
    if not isinstance(within, (int, float)):
        return ""
    try:
        return (datetime.fromisoformat(finished or "") + timedelta(seconds=within)).date().isoformat()
    except (ValueError, OverflowError):
        return ""
