"""A test during which our clock stood still has no result: its times are too short, and its looks out of order."""

from collections.abc import Sequence
from typing import Final

from pytest_pveha.judge.intervals import Span, touches
from pytest_pveha.judge.records import SECOND, RunFacts, TestFacts
from pytest_pveha.terms.finding import Finding, define

STOOD_STILL: Final = define(
    "clock-stood-still",
    "the test machine's clock stood still for {seconds:duration}, so we can't tell what happened meanwhile",
    "Keep the test machine from being suspended or paused, for example with “systemd-inhibit pveha run”. Then repeat "
    "the test",
    "unknown",
)


def finding(seconds: float) -> Finding:
    return STOOD_STILL(seconds=round(seconds))


def instead_of(findings: Sequence[Finding], test: TestFacts) -> list[Finding]:
    """Return the findings of a test during which our clock stood still. Only a site that was left broken counts."""
    dirty = [finding for finding in findings if finding.verdict == "dirty"]
    return [*dirty, finding(test.stood_still)]


def lost_within(facts: RunFacts, span: Span) -> int:
    """Return the most nanoseconds by which that span may have been longer than our clock says."""
    lost = [line.seconds + line.error for line in facts.standstills if touches(span, [(line.low, line.high)])]
    return round(sum(lost) * SECOND)


def lost_before(facts: RunFacts, moment: int) -> int:
    """Return the nanoseconds that our clock had surely lost by that moment."""
    return round(sum(line.seconds for line in facts.standstills if line.high <= moment) * SECOND)
