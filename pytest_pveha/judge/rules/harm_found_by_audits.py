"""No audit finds harm."""

from collections.abc import Iterator

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.claims import EVERYBODY
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules.rule import Breach, rule


@rule("checks after the test failed", "Read what each check found in the test's details", since=3, rank=5)
def harm_found_by_audits(test: TestFacts) -> Iterator[Breach]:
    """Every audit was made, and none found harm, such as the reset of a node that no fault was aimed at."""
    failed = {audit.audit for audit in test.audits if audit.answer == "no"}
    if failed:
        yield Breach(EVERYBODY, len(failed), ", ".join(sorted(failed)))
        return
    if not test.audits:
        raise Inconclusive("no audit was made, so nobody looked for harm that no claim is about")
    left_out = set(test.scene.audits) - {audit.audit for audit in test.audits}
    if left_out:
        raise Inconclusive(f"these audits were not made: {', '.join(sorted(left_out))}")
    undecided = {audit.audit for audit in test.audits if audit.answer != "yes"}
    if undecided:
        raise Inconclusive(f"these audits could not tell: {', '.join(sorted(undecided))}")
