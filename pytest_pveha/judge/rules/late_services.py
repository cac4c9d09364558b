"""Each service of the inventory is back within its RTO."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from pytest_pveha.judge import scene
from pytest_pveha.judge.claims import UNMEASURED, ClaimVerdict, evaluate
from pytest_pveha.judge.measures.services import OVERWHELMED, overwhelmed, periods, service_downtime
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules.rule import NoSubject, rule
from pytest_pveha.logbook.kinds import ClaimLine
from pytest_pveha.terms.finding import define

TOO_FEW_LEFT: Final = define(
    "service-lost-its-members",
    "{subject} missed its objective after a fault that took more of its members than it can lose",
    "If it must outlast this fault, give it members outside the nodes, room or storage that failed",
    "warning",
)


@rule("we can't tell how long the services were down", UNMEASURED, since=5, level="unknown", rank=3, in_updates=True)
def late_services(test: TestFacts) -> Iterator[ClaimVerdict]:
    """Yield each service's downtime against its RTO, unless the test claims another time for it.

    No service is built to outlast the reset of all its members, so missing the RTO then is only a warning.
    """
    measure = service_downtime.__name__
    services = test.scene.services or {}
    unclaimed = services.keys() - scene.claimed(test, measure)
    if not unclaimed:
        raise NoSubject
    for subject in sorted(unclaimed):
        # the periods in which it had enough members and the others are judged apart
        for has_too_few in sorted({overwhelmed(test, subject, since) for since, _ in periods(test)}):
            claim = ClaimLine(measure, subject, {OVERWHELMED: has_too_few}, "at_most", services[subject].rto, "s")
            result = evaluate(test, claim)
            yield _as_warning(result) if has_too_few else result


def _as_warning(result: ClaimVerdict) -> ClaimVerdict:
    """Return the result for a service that had too few members left, with warnings in place of its findings."""
    if result.verdict == "accepted":
        return result
    if result.verdict == "rejected":
        missed = TOO_FEW_LEFT(result.subject, f"its downtime is {result.as_claim().statement()}")
        return replace(result, findings=(missed,))
    return replace(result, findings=tuple(finding.at("warning") for finding in result.findings))
