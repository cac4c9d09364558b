"""Names the phase that made a guest miss its objective. That changes a finding's remedy, never its verdict."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.claims import place_of_limit
from pytest_pveha.judge.incident import begin_of, effect_of
from pytest_pveha.judge.measures.durations import recovery
from pytest_pveha.judge.phases import first_start, reassigned
from pytest_pveha.judge.records import SECOND, TestFacts
from pytest_pveha.terms import durations
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.placement import Placement

FIELD: Final = "slow_phase"
"""The field of a finding that has one of the following."""
FENCING, START, BOOT, NONE = "fencing", "start", "boot", "none"

_LATE: Final = ("recovery_time", "downtime", "time_after_return", "late_recoveries")
_USUAL: Final = {FENCING: 200.0, START: 30.0, BOOT: 45.0}
"""Seconds up to which a phase isn't called slow. Fencing is mostly the longest, but HA's timers can't be changed."""
_REMEDIES: Final = {
    FENCING: "The slow phase is fencing: HA gave {guest} a new node only after {took}. Read `journalctl -u pve-ha-crm` "
    "on the CRM master for that time",
    START: "The slow phase is the start: the new node took {took} to start {guest}. Read its start task, and check the "
    "storage and `max_workers`",
    BOOT: "The slow phase is the guest's boot: {guest} took {took} from its start to a lasting response. Speed that "
    "up, or allow more in {place}. If its own log shows a quick boot, check the network to its node",
    NONE: "No phase was unusually slow: fencing alone took {took}, and HA's timers can't be changed. Allow more in "
    "{place}, or run the service in two guests",
}


def explained(test: TestFacts, finding: Finding) -> Finding:
    """Return the finding with its slow phase, if it is about a late guest and the journal shows the phase."""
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
    """Return the slow phases, if late guests and their services are all that counts against a test; else nothing."""
    phases = {str(one.fields.get(FIELD, "")) for one in findings if one.counts and one.code != "service_downtime"}
    return set() if "" in phases else phases


def _slowest(test: TestFacts, finding: Finding) -> tuple[str, float]:
    """Return the phase that is furthest above its usual length, with its seconds."""
    guest, (_, _, fault) = finding.subject, effect_of(test)
    limit = finding.fields.get("objective") or test.scene.guest(guest).rto
    responded, moved = recovery(test, guest).high, reassigned(test, guest)
    started = first_start(test, guest, begin_of(test), *([moved[0]] if moved else []))
    if responded is None or started is None or started[0] is None or not fault < started[1] < responded:
        raise Inconclusive("its start or its response wasn't seen")
    places = [seen for seen in test.told(f"service/{guest}") if started[1] < seen.low < responded and seen.old]
    if any(Placement.of(seen.old).node != Placement.of(seen.new).node for seen in places):
        raise Inconclusive("it responded only on yet another node")
    outage, boot = (responded - fault) / SECOND, (responded - started[1]) / SECOND
    if not isinstance(limit, int | float) or outage <= limit:
        raise Inconclusive("another outage was too long")
    if moved is None:
        if boot <= max(_USUAL[BOOT], limit / 2):
            raise Inconclusive("without a failover only the boot is known")
        return BOOT, boot
    took = {FENCING: (moved[1] - fault) / SECOND, START: (started[1] - moved[1]) / SECOND, BOOT: boot}
    phase = max(took, key=lambda name: took[name] - _USUAL[name])
    return (phase, took[phase]) if took[phase] > _USUAL[phase] else (NONE, took[FENCING])
