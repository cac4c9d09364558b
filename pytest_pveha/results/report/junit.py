"""A test's properties and messages in JUnit XML. Messages begin with the verdict."""

from __future__ import annotations

from pytest_pveha.results.report import results, words
from pytest_pveha.results.report.stored_verdict import JudgedTest

PROPERTY = "pveha.verdict"
RESULT, MEASURED, NOTE = "pveha.result", "pveha.measured", "pveha.note"
"""What people read: the word for the result, the main figure with its objective, and what these don't say."""


def properties(test: JudgedTest, *, simulated: bool) -> list[tuple[str, str]]:
    """Return a test case's properties: its verdict, whether the site was simulated, its values and findings."""
    values = [(PROPERTY, test.verdict), ("pveha.simulated", str(simulated).lower())]
    for claim in test.claims:
        statement = claim.statement(exact=True)
        if claim.test_guest:
            statement += ", for a test guest"
        values.append((f"pveha.{claim.measure}.{claim.subject}", f"{statement}: {claim.verdict}"))
    for finding in test.findings:
        values.append((f"pveha.{finding.level}.{finding.code}", finding.text))
    result = results.of_test(test)
    values += [(RESULT, result.word), (MEASURED, result.figure), (NOTE, result.note)]
    return [(name, value) for name, value in values if value]


def message(test: JudgedTest) -> str:
    """Return the line for a failure, error or skip: the verdict, its reason, and what to do first."""
    reason = " ".join(test.reason.split())
    said = f"{test.verdict}: {reason}" if reason else test.verdict
    if test.cause and test.cause.remedy:
        return f"{words.sentence(said)} {words.as_sentence(test.cause.remedy)}"
    return said
