"""Silences that may be a guest's own doing, such as a long update. They leave a test open, but don't fail it."""

from dataclasses import replace

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import scene
from pytest_pveha.judge.outages import timing_probes
from pytest_pveha.judge.records import TestFacts, strings
from pytest_pveha.terms.expectations import GUESTS_RESPOND
from pytest_pveha.terms.finding import Finding


def doubt_about(test: TestFacts, sid: str) -> str | None:
    """Return a sentence if the guest's silence may be its own doing; None if nothing suggests that.

    It may be if no fault was aimed at the guest, and it has rebooted from inside or was silent before the first fault.
    """
    home_node = scene.bystanders(test).get(sid) if test.scene.nodes else None
    # a fault took it or its node down, or was meant to hold one of them up (``hung``)
    if home_node is None or any({sid, home_node}.intersection(fault.hung) for fault in test.faults):
        return None
    if history.reboots(test, sid):
        return f"we can't tell why {sid} didn't respond: no fault was aimed at it, and it rebooted from inside"
    first_fault = min(test.injection_times(), default=0)
    for probe in timing_probes(test, sid):
        for silence in history.silences(test, probe):
            since, until = silence.surely
            if since < first_fault < until:
                return f"we can't tell why {sid} didn't respond: it was silent before the fault"
    return None


def doubted(test: TestFacts, finding: Finding) -> Finding:
    """Return the finding that guests don't respond as inconclusive, if each silence may be the guest's own doing."""
    if finding.code != GUESTS_RESPOND or finding.verdict != "rejected":
        return finding
    doubts = [doubt_about(test, sid) for sid in strings(finding.fields.get("silent"))]
    if not doubts or not all(doubts):
        return finding
    return replace(
        finding,
        verdict="inconclusive",
        headline=doubts[0] or finding.headline,
        remedy="Look at the guest's console, and let it finish if it installs updates. Then repeat the test",
    ).at(finding.level)
