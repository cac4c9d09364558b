"""The findings that the run wrote into its lines: of checks, audits and expectations, and of tests that it left out."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from pytest_pveha.judge import old_lines
from pytest_pveha.judge.records import dicts, mapping, real, text
from pytest_pveha.terms import expectations
from pytest_pveha.terms.finding import Finding

NOT_THERE: Final = "not_there"
"""The answer to a question about something that the site doesn't have. It is listed as not proven and decides
nothing."""


def written(row: Mapping[str, Any]) -> list[Finding]:
    """Return the findings in the line's data."""
    return [Finding.from_json(found) for found in dicts(row.get("findings"))]


def of_check(row: Mapping[str, Any]) -> list[Finding]:
    """Return what a readiness check or an audit found. Any answer but yes has a finding."""
    if row.get("answer") == "yes":
        return []
    return _at_worst(written(row), row.get("answer") == "no") or [old_lines.of_check(row)]


def of_expectation(row: Mapping[str, Any]) -> list[Finding]:
    """Return the finding of an expectation that wasn't seen to be met."""
    if row.get("outcome") in ("met", NOT_THERE):
        return []
    missed = row.get("outcome") == "not_met"
    make = expectations.not_met if missed else expectations.not_seen
    said = text(row.get("condition")) or "an expectation", real(row.get("within")), text(row.get("saw"))
    return _at_worst(written(row), missed) or [make(expectations.NOT_MET, *said)]


def _at_worst(findings: Iterable[Finding], seen: bool) -> list[Finding]:
    """Return the findings with a verdict that fits the line's answer, whatever a damaged line says."""
    fitting = ("rejected", "inconclusive") if seen else ("inconclusive",)
    return [one if one.verdict in fitting else replace(one, verdict=fitting[0]).at("fail") for one in findings]


def left_out(opened: Mapping[str, Any], listed: str) -> list[tuple[str, str, Finding]]:
    """Return id, title and reason of each test in that list of the opening line."""
    return [
        (
            text(row.get("id")),
            text(row.get("title")),
            Finding.from_json(found) if (found := mapping(row.get("finding"))) else old_lines.why_left_out(listed, row),
        )
        for row in dicts(opened.get(listed))
    ]
