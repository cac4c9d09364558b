"""Puts a site's status into the form that records and runs store, with the attestation."""

from __future__ import annotations

from pytest_pveha.acceptance import standby
from pytest_pveha.acceptance.attestation import attestation
from pytest_pveha.acceptance.model import Status
from pytest_pveha.terms.completeness import AcceptanceCriterion, Completeness


def criteria(status: Status) -> tuple[AcceptanceCriterion, ...]:
    return tuple(
        AcceptanceCriterion(needed.kind, needed.id, needed.name, needed.state, needed.explanation)
        for needed in status.requirements
    )


def completeness(status: Status) -> Completeness:
    """Return the requirements with the attestation. ``advice.py`` adds the next steps."""
    attest = attestation if status.evidence.inventory.model.standby is None else standby.attestation
    until = status.until.isoformat() if status.until else None
    return Completeness(criteria(status), (), attest(status), until)
