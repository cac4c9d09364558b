"""What the gate's findings refuse: every fault, or those that take one guest or node down."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from pytest_pveha.faults.safety.objections.survey import Terms
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.readiness.boot import WOULD_NOT_RETURN
from pytest_pveha.readiness.check import GUARDS, REGISTERED, CheckResult, with_guards_counting
from pytest_pveha.readiness.cluster import NO_SUCH_GUEST, NOT_RUNNING, UNMANAGED
from pytest_pveha.readiness.possible_nodes import SECOND_FAILURE
from pytest_pveha.readiness.way_home import STRANDED
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.production import never_crashes

_OF_EVERY_TEST = frozenset(
    code.name for code in (NO_SUCH_GUEST, NOT_RUNNING, UNMANAGED, REGISTERED["site"]["answering"].code)
)
"""Findings about one guest that refuse all faults: tests wait until HA runs every guest of the inventory and it
responds, so they would blame their fault for this one."""

NO_WAY_HOME = define(
    "way-home",
    "{subject} would fail over, but we couldn't migrate it back to its node afterwards",
    "Remove that volume or device, move the volume to shared storage, or test with `--production spare`",
    "warning",
)
GUARDS.add(NO_WAY_HOME.name)


@dataclass(frozen=True, slots=True)
class Gate:
    """The findings of the readiness checks before the first fault, at the site's levels."""

    shut: tuple[Finding, ...] = ()
    """The findings that refuse every fault."""
    narrow: tuple[Finding, ...] = ()
    """The findings about one guest or node. They refuse the faults that take it down or move it."""
    warnings: tuple[Finding, ...] = ()

    @classmethod
    def of(cls, results: Iterable[CheckResult], inventory: InventoryFile) -> Gate:
        """Sort the checks' findings: those that stop every test, only tests of one node or guest, or none."""
        answered = [result for result in results if result.answer.verdict != "not_there"]
        stop_every_test: list[Finding] = []
        stop_some_tests: list[Finding] = []
        warnings: list[Finding] = []
        findings = [finding for result in answered for finding in result.findings]
        if not never_crashes(inventory.production):
            findings += [NO_WAY_HOME(why.subject, why.details) for why in findings if why.fields.get(STRANDED)]
        findings = [finding.at("fail") if finding.code in WOULD_NOT_RETURN else finding for finding in findings]
        for finding in inventory.levels.of(with_guards_counting(findings)):
            guest = GuestId.of(finding.subject)
            is_about_one = finding.subject in inventory.model.nodes or guest.is_vm or guest.is_container
            if not finding.counts:
                warnings.append(finding)
            elif is_about_one and finding.code not in _OF_EVERY_TEST:
                stop_some_tests.append(_as_refusal(finding))
            else:
                stop_every_test.append(_as_refusal(finding))
        return cls(tuple(stop_every_test), tuple(stop_some_tests), tuple(warnings))


def _as_refusal(finding: Finding) -> Finding:
    """Return a finding that only guards our faults as one that refuses them and rejects nothing; any other as it is."""
    if finding.code in GUARDS | WOULD_NOT_RETURN and finding.level == "fail":
        return replace(finding, level="unsafe", verdict="not proven")
    return finding


def site_terms(inventory: InventoryFile, gate: Gate | None = None) -> Terms:
    """Return the settings for the safety check before a fault. They let any guest go down with its node."""
    device = inventory.model.quorum_device
    consent = inventory.model.consent
    gate = gate or Gate()
    return Terms(
        permitted=None,
        qdevice=device.algorithm if device else None,
        unfit=gate.narrow,
        stay_down=frozenset(consent.stay_down if consent else ()),
        safe={why.subject: frozenset(why.fields["safe"]) for why in gate.warnings if why.code == SECOND_FAILURE.name},
    )
