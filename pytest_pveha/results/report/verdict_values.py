"""A stored verdict as page one and the record read it, and the row of a classic test."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from pytest_pveha.judge.caveats import Caveat
from pytest_pveha.judge.classic import ClassicOutcome
from pytest_pveha.judge.stored_tests import Claim, JudgedTest, Phase
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.terms import words
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.verdicts import Outcome

Json = Mapping[str, Any]


def read_verdict(stored: Json) -> Verdict:
    """Return the content of a verdict.json of any version, with printable texts."""
    return Verdict.from_json(words.clean(stored))


def read_test(stored: Json) -> JudgedTest:
    """Return a test of verdict.json with printable texts."""
    return JudgedTest.from_json(words.clean(stored))


def worst_claims(claims: Iterable[Claim]) -> list[tuple[Claim, int]]:
    """Return each measure's worst claim with the number of its claims.

    The worst one is furthest past its objective, or nearest to it. One without an end or a value is worse than any
    number.
    """
    by_measure = grouped(claims, lambda claim: claim.measure)
    return [(max(group, key=lambda claim: claim.strain), len(group)) for group in by_measure.values()]


@dataclass(frozen=True)
class ClassicTest:
    """The result of a classic test. The names of the fields are its keys in acceptance.json."""

    id: str
    name: str
    verdict: Outcome
    shown: Outcome
    note: str = ""
    claim: Claim | None = None
    """The worst figure of all nodes and guests."""
    felt: Claim | None = None
    """The whole downtime, if the claim counts only from the node's return."""
    phases: Sequence[Phase] = ()
    isolated: bool = False
    recoveries: Sequence[Claim] = ()
    """Each guest's measured recovery in the test whose phases these are."""
    caveats: tuple[Caveat, ...] = field(default=(), metadata={"stored": False})
    """What ``note`` says of an accepted test, as codes."""

    @staticmethod
    def of(result: ClassicOutcome) -> ClassicTest:
        """Convert the judge's result. Phases and recoveries come from one test, preferably that of the worst figure."""
        worst = result.worst
        with_worst = [test for test in result.tests if any(claim is worst for claim in test.claims)]
        with_phases = [test for test in (*with_worst, *result.tests) if test.phases]
        # the first of them that has the classic test's own verdict, or else the first at all
        shown_test = min(with_phases, key=lambda test: test.verdict != result.verdict, default=JudgedTest())
        claims = shown_test.claims_of("recovery_time")
        return ClassicTest(
            id=result.classic.id,
            name=result.classic.name,
            verdict=Outcome.of(result.verdict),
            shown=Outcome.of(result.shown),
            note=result.note,
            caveats=result.caveats,
            claim=worst,
            felt=result.felt,
            phases=shown_test.phases,
            isolated="isolation" in shown_test.means,
            recoveries=[claim for claim in claims if claim.low is not None],
        )
