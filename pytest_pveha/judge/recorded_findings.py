"""The findings that the run wrote into its lines: of checks, audits and expectations, and of tests that it left out."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.logbook.kinds import AuditLine, ExpectLine, GateCheck, ListedTest, RunOpen
from pytest_pveha.terms.finding import Code, Finding, literal
from pytest_pveha.terms.left_out import DESELECTED
from pytest_pveha.terms.levels import Levels

NOT_THERE: Final = "not_there"
"""The answer to a question about something that the site doesn't have. It is listed as not proven and decides
nothing."""


def of_audit(audit: AuditLine) -> list[Finding]:
    """Return an audit's findings: none if it passed, otherwise at least one."""
    return of_check(GateCheck(audit.audit, answer=audit.answer, saw=audit.saw, findings=audit.findings))


def of_check(row: GateCheck) -> list[Finding]:
    """Return a readiness check's findings: none if it passed, otherwise at least one."""
    if row.answer == "yes":
        return []
    return _at_worst(row.findings, row.answer == "no") or [_general_finding(row)]


def _general_finding(row: GateCheck) -> Finding:
    """Return the finding of a check that didn't say yes, and has none of its own."""
    name = row.id or "unnamed-check"
    title = row.title or name
    code = Code(name, f"the check “{literal(title)}” failed", literal(row.advice))
    if row.answer == "no":
        return code("", row.saw)
    return code.unknown(f"the check “{title}” can't tell", "", row.saw)


def of_checks(rows: Iterable[GateCheck], levels: Levels) -> list[Finding]:
    """Return the findings of these readiness checks at the site's levels."""
    return levels.of(finding for row in rows for finding in of_check(row))


def untold(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings that count, but say only that a check can't tell."""
    return [finding for finding in findings if finding.counts and finding.verdict != "rejected"]


def of_expectation(row: ExpectLine) -> list[Finding]:
    """Return the finding of an expectation that wasn't seen to be met."""
    if row.outcome in ("met", NOT_THERE):
        return []
    return _at_worst(row.findings, row.outcome == "not_met") or [row.general_finding]


def _at_worst(findings: Iterable[Finding], failure_was_seen: bool) -> list[Finding]:
    """Return the findings so that none contradicts the line's answer, as those of a damaged line may.

    Each is inconclusive, or rejected if the line says that a failure was seen.
    """
    expected = "rejected" if failure_was_seen else "inconclusive"
    corrected = []
    for finding in findings:
        fits = finding.verdict in (expected, "inconclusive")
        corrected.append(finding if fits else replace(finding, verdict=expected).at("fail"))
    return corrected


def left_out(opened: RunOpen, listed: str) -> list[tuple[str, str, Finding]]:
    """Return id, title and reason of each test in that list of the opening line. A damaged reason excuses none."""
    rows: Sequence[ListedTest] = getattr(opened, listed) or ()
    return [(row.id, row.title, row.finding or DESELECTED()) for row in rows]
