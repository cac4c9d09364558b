"""No audit finds harm."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.claims import EVERYBODY
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules.rule import Breach, rule


@rule("checks after the test failed", "Read what each check found in the test's details", since=3, rank=5)
def harm_found_by_audits(test: TestFacts) -> Iterator[Breach]:
    """Every audit was made, and none found harm, such as the reset of a node that no fault was aimed at."""
    answers = [(row.audit, row.answer) for row in test.audits]
    if harm := sorted({name for name, answer in answers if answer == "no"}):
        yield Breach(EVERYBODY, len(harm), ", ".join(harm))
        return
    if not answers:
        raise Inconclusive("no audit was made, so nobody looked for harm that no claim is about")
    if left_out := set(test.scene.audits) - {name for name, _ in answers}:
        raise Inconclusive(f"these audits were not made: {', '.join(sorted(left_out))}")
    if unknown := sorted({name for name, answer in answers if answer not in ("yes", "no")}):
        raise Inconclusive(f"these audits could not tell: {', '.join(unknown)}")
