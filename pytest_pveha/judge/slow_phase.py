"""Names the phase that made a guest miss its objective, in the finding's remedy and in its field ``slow_phase``."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.claims import place_of_limit
from pytest_pveha.judge.measures.durations import recovery
from pytest_pveha.judge.phases import Reassignment, first_start, reassigned
from pytest_pveha.judge.records import SECOND, TestFacts
from pytest_pveha.judge.tested_fault import begin_of, effect_of
from pytest_pveha.terms import durations
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.placement import Placement

FIELD: Final = "slow_phase"
"""The field of a finding that has one of the following."""
FENCING = "fencing"
START = "start"
BOOT = "boot"
NONE = "none"

_LATE: Final = ("recovery_time", "downtime", "time_after_return", "late_recoveries")
_USUAL: Final = {FENCING: 200.0, START: 30.0, BOOT: 45.0}
"""Seconds up to which a phase isn't called slow. Fencing is mostly the longest, but HA's timers can't be changed."""
_REMEDIES: Final = {
    FENCING: "The slow phase is fencing: HA gave {guest} a new node only {took} after the fault. Read "
    "`journalctl -u pve-ha-crm` on the CRM master for that time",
    START: "The slow phase is the start: the new node took {took} to start {guest}. Read its start task, and check the "
    "storage and `max_workers`",
    BOOT: "The slow phase is the guest's boot: {guest} took {took} from its start to a lasting response. Speed that "
    "up, or allow more in {place}. If its own log shows a quick boot, check the network to its node",
    NONE: "No phase was unusually slow: fencing alone took {took}, and HA's timers can't be changed. Allow more in "
    "{place}, or run the service in two guests",
}


def explained(test: TestFacts, finding: Finding) -> Finding:
    """Return the finding about a late guest with a remedy that names the slow phase; any other finding unchanged."""
    if finding.code not in _LATE or finding.verdict != "rejected" or finding.fields.get("op") == "at_least":
        return finding
    try:
        phase, seconds = _slowest(test, finding)
    except Inconclusive:
        return finding
    remedy = _REMEDIES[phase].format(
        guest=finding.subject, took=durations.length(seconds), place=place_of_limit(finding)
    )
    return replace(finding, remedy=remedy, fields={**finding.fields, FIELD: phase})


def only_late(findings: Iterable[Finding]) -> set[str]:
    """Return the slow phases if late guests are the only failures among these findings; otherwise an empty set.

    Callers use it to excuse a failed test where only lateness failed it. A service's downtime is ignored, because it
    follows from its late guests.
    """
    phases = set()
    for finding in findings:
        if finding.counts and finding.code != "service_downtime":
            phases.add(str(finding.fields.get(FIELD, "")))
    has_other_failure = "" in phases
    return set() if has_other_failure else phases


def _slowest(test: TestFacts, finding: Finding) -> tuple[str, float]:
    """Return which phase of a late guest's recovery (fencing, start or boot) is furthest above its usual length.

    The second value is that phase's seconds. If no phase was slow, return ``NONE`` and the seconds of fencing.

    Raises:
        Inconclusive: the journal doesn't show the phases of the outage that was too long.
    """
    guest = finding.subject
    _, _, fault_at = effect_of(test)
    failover = reassigned(test, guest)
    started, responded = _start_and_response(test, guest, fault_at, failover)
    limit = finding.fields.get("objective") or test.scene.guest(guest).rto
    outage = (responded - fault_at) / SECOND
    boot = (responded - started) / SECOND
    if not isinstance(limit, int | float) or outage <= limit:
        raise Inconclusive("another outage was too long")
    if failover is None:
        # blame the boot only if it is unusually long, and took more than half of the objective
        if boot <= max(_USUAL[BOOT], limit / 2):
            raise Inconclusive("without a failover only the boot is known")
        return BOOT, boot

    took = {FENCING: (failover.by - fault_at) / SECOND, START: (started - failover.by) / SECOND, BOOT: boot}
    phase = max(took, key=lambda name: took[name] - _USUAL[name])
    if took[phase] > _USUAL[phase]:
        return phase, took[phase]
    return NONE, took[FENCING]


def _start_and_response(test: TestFacts, guest: str, fault_at: int, failover: Reassignment | None) -> tuple[int, int]:
    """Return by when the guest had started again, and by when it responded on that node (mono ns)."""
    responded = recovery(test, guest).high
    lost_nodes = [failover.lost_node] if failover else []
    start = first_start(test, guest, begin_of(test), *lost_nodes)
    if responded is None or start is None or start.low is None or not fault_at < start.high < responded:
        raise Inconclusive("its start or its response wasn't seen")
    for seen in test.told(f"service/{guest}"):
        has_moved = seen.old and Placement.of(seen.old).node != Placement.of(seen.new).node
        if has_moved and start.high < seen.low < responded:
            raise Inconclusive("it responded only on yet another node")
    return start.high, responded
