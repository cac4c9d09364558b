"""How long each production guest really needed after the loss of its node. Its signed time is never shorter."""

from collections.abc import Iterable
from math import ceil

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.crashed_guests import were_seen_back
from pytest_pveha.judge.guest_outages import utc_of
from pytest_pveha.judge.measures.durations import judge_recovery_time
from pytest_pveha.judge.outages import observed
from pytest_pveha.judge.phases import reassigned
from pytest_pveha.judge.records import FaultRecord, RunFacts, TestFacts
from pytest_pveha.logbook.kinds import MeasuredCrash
from pytest_pveha.terms.fault_kinds import Takes, fault_kind


def loss_of_a_node(test: TestFacts) -> FaultRecord | None:
    """Return the test's only fault, if that was seen to take a node away without warning."""
    faults = [fault for fault in test.faults if not fault.trial]
    if len(faults) != 1 or fault_kind(faults[0].proves).takes is not Takes.NODE or faults[0].bounds is None:
        return None
    return faults[0]


def measured_crashes(facts: RunFacts, tests: Iterable[TestFacts]) -> dict[str, MeasuredCrash]:
    """Return each guest's slowest return from a crash in these tests, without its ``boot``."""
    slowest: dict[str, MeasuredCrash] = {}
    for test in tests:
        fault = loss_of_a_node(test)
        if fault is None or fault.bounds is None:
            continue
        at = utc_of(facts, fault.bounds[0]) or ""
        for line in test.crashes:
            seconds = _seconds_until_back(test, line.guest)
            if seconds > slowest.get(line.guest, MeasuredCrash()).seconds:
                slowest[line.guest] = MeasuredCrash(seconds, at=at, run=facts.opened.run, fault=fault.proves)
    return slowest


def _seconds_until_back(test: TestFacts, sid: str) -> int:
    """Return the upper bound of the guest's recovery; 0 unless it failed over, and we saw more than its agent."""
    has_served = were_seen_back(test, sid) or observed(test, sid) in ("port", "application")
    if not has_served or reassigned(test, sid) is None:
        return 0
    try:
        return ceil(judge_recovery_time(test, sid, {}).high or 0)
    except Inconclusive:
        return 0
