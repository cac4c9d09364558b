"""An HA guest's restore is open while its backup is missing, too old, incomplete, or another guest's.

The restores of other guests say nothing about that one, so the classic test isn't proven meanwhile.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.acceptance.model import Requirement
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.gaps import ProofGap
from pytest_pveha.acceptance.proving.restores import NO_BACKUP
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.finding import Finding

CLASSIC: Final = "restore"
PREFIX: Final = f"{CLASSIC}:"
"""With a guest's id, this is the id of that guest's restore."""

AGE: Final = "backups-recent"
_MOST_TOLD: Final = 3
_OTHER_SCHEDULE: Final = "If its backups are meant to be that rare, set `backup.max_age` in the inventory."


def open_restores(site: Evidence, requirements: Sequence[Requirement]) -> Iterator[Requirement]:
    """Yield a requirement for each HA guest with an unfit backup, unless the record claims no restore anyway."""
    if not any(_is_classic(test) and (test.is_due or test.state is State.PROVEN) for test in requirements):
        return
    findings_by_guest: dict[str, dict[str, Finding]] = {}
    for check in site.checks:
        for finding in check.findings:
            for sid in _concerned_guests(finding):
                findings_by_guest.setdefault(sid, {}).setdefault(finding.code, finding)
    for guest in site.inventory.model.ha_guests:
        if findings := findings_by_guest.get(guest.id):
            restore = Requirement(Kind.RESTORE, f"{PREFIX}{guest.id}", f"Restore of {guest.id}")
            yield restore.lacking(_gap(list(findings.values())))


def _concerned_guests(finding: Finding) -> Sequence[str]:
    """Return the guests whose restore this finding of a readiness check keeps open."""
    if finding.code == AGE and "unseen" in finding.fields:
        return list(finding.fields["unseen"])
    is_unfit = {
        NO_BACKUP: True,
        "backup-of-another-guest": True,
        AGE: finding.fields.get("is_overdue"),
        "backups-whole": finding.fields.get("disks"),
    }
    return [finding.subject] if is_unfit.get(finding.code) else []


def _gap(findings: Sequence[Finding]) -> ProofGap:
    """Return the gap of a guest's restore. An exception lasts while its codes and its disks are the same."""
    why = words.joined(*(words.as_sentence(finding.text) for finding in findings))
    remedies = [words.as_sentence(finding.remedy) for finding in findings]
    is_old = any("hours" in finding.fields for finding in findings)
    if is_old:
        remedies.append(_OTHER_SCHEDULE)
    disks: list[str] = []
    for finding in findings:
        disks += finding.fields.get("disks", ())
    cause = " ".join(sorted(finding.code for finding in findings))
    return gaps.BACKUP_UNFIT(why, words.joined(*remedies), cause=cause, missing=sorted(disks), is_old=is_old)


def with_classic_held(requirements: Sequence[Requirement]) -> list[Requirement]:
    """Return the requirements, with the classic test unproven if a guest's restore is open and not accepted."""
    unsettled = [needed for needed in requirements if needed.kind is Kind.RESTORE and not needed.is_settled]
    held = []
    for needed in requirements:
        if unsettled and _is_classic(needed) and needed.state is State.PROVEN:
            why = words.joined(*dict.fromkeys(restore.why for restore in unsettled[:_MOST_TOLD]))
            # its restores still expire like a proof
            held.append(replace(needed.lacking(gaps.BACKUPS_UNFIT(why, unsettled[0].remedy)), since=needed.since))
        else:
            held.append(needed)
    return held


def with_its_parts(named: Requirement, requirements: Sequence[Requirement]) -> list[Requirement]:
    """Return all that the signer means by naming this requirement. The classic test includes each guest's restore."""
    if not _is_classic(named):
        return [named]
    return [named, *(needed for needed in requirements if needed.kind is Kind.RESTORE)]


def _is_classic(requirement: Requirement) -> bool:
    return requirement.kind is Kind.TEST and requirement.id == CLASSIC
