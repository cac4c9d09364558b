"""Puts a site's status into the form that records and runs store, with the next commands and the attestation."""

from __future__ import annotations

from pathlib import Path

from pytest_pveha.acceptance import standby
from pytest_pveha.acceptance.attestation import attestation
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.next_runs import NextCommands, steps
from pytest_pveha.acceptance.status import status_after
from pytest_pveha.clock import LiveClock
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.run.present import PresentSite
from pytest_pveha.terms.completeness import AcceptanceCriterion, Completeness


def criteria(status: Status) -> tuple[AcceptanceCriterion, ...]:
    return tuple(
        AcceptanceCriterion(needed.kind, needed.id, needed.name, needed.state, needed.explanation)
        for needed in status.requirements
    )


def completeness(status: Status, commands: NextCommands) -> Completeness:
    attest = attestation if status.evidence.inventory.model.standby is None else standby.attestation
    until = status.until.isoformat() if status.until else None
    return Completeness(criteria(status), tuple(steps(status, commands)), attest(status), until)


def after_run(
    folder: Path, inventory: InventoryFile, present: PresentSite | None = None, signing_key: Path | None = None
) -> Completeness:
    """Return how far the site has come with the run in that folder, which needs a verdict, but no seal yet."""
    status = status_after(folder, inventory, present, LiveClock().utc())
    return completeness(status, NextCommands(inventory, folder.parents[1], signing_key))
