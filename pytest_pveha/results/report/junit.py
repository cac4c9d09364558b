"""A test's properties and messages in JUnit XML. Messages begin with the verdict."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pytest_pveha.results.report import results, words
from pytest_pveha.terms import figures

PROPERTY = "pveha.verdict"
RESULT, MEASURED, NOTE = "pveha.result", "pveha.measured", "pveha.note"
"""What people read: the word for the result, the main figure with its objective, and what these don't say."""


def properties(test: Mapping[str, Any], *, simulated: bool) -> list[tuple[str, str]]:
    """Return a test case's properties: its verdict, whether the site was simulated, its values and findings."""
    test = words.clean(test)
    values = []
    for claim in test["claims"]:
        statement = figures.statement(claim, exact=True)
        if claim.get("test_guest"):
            statement += ", for a test guest"
        values.append((f"pveha.{claim['measure']}.{claim['subject']}", f"{statement}: {claim['verdict']}"))
    values += [(f"pveha.{finding['level']}.{finding['code']}", words.told(finding)) for finding in test["findings"]]
    result = results.of_test(test)
    values += [(RESULT, result.word), (MEASURED, result.figure), (NOTE, result.note)]
    return [
        (PROPERTY, test["verdict"]),
        ("pveha.simulated", str(simulated).lower()),
        *(one for one in values if one[1]),
    ]


def message(test: Mapping[str, Any]) -> str:
    """Return the line for a failure, error or skip: the verdict, its reason, and what to do first."""
    test = words.clean(test)
    reason = " ".join(str(test["reason"] or "").split())
    said = f"{test['verdict']}: {reason}" if reason else str(test["verdict"])
    remedy = (words.cause(test) or {}).get("remedy")
    return f"{words.sentence(said)} {words.sentence(words.capital(remedy))}" if remedy else said
