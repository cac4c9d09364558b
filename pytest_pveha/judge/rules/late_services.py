"""Each service of the inventory is back within its RTO."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from pytest_pveha.judge import scene
from pytest_pveha.judge.claims import UNMEASURED, ClaimVerdict, evaluate
from pytest_pveha.judge.measures.services import OVERWHELMED, overwhelmed, periods, service_downtime
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules.rule import NoSubject, rule
from pytest_pveha.record.kinds import ClaimLine
from pytest_pveha.terms import figures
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
    services = {
        subject: service
        for subject, service in (test.scene.services or {}).items()
        if subject not in scene.claimed(test, measure)
    }
    if not services:
        raise NoSubject
    for subject, service in sorted(services.items()):
        for too_few in sorted({overwhelmed(test, subject, since) for since, _ in periods(test)}):
            result = evaluate(test, ClaimLine(measure, subject, {OVERWHELMED: too_few}, "at_most", service.rto, "s"))
            if too_few and result.verdict != "accepted":
                missed = TOO_FEW_LEFT(subject, f"its downtime is {figures.statement(result.to_json())}")
                unsure = tuple(finding.at("warning") for finding in result.findings)
                result = replace(result, findings=(missed,) if result.verdict == "rejected" else unsure)
            yield result
