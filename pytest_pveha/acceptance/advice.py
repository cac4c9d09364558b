"""Adds the next commands to a record, or to the end of a run. They depend on this machine, and decide nothing."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from pytest_pveha.acceptance.attestation import completeness
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.next_runs import NextCommands, steps
from pytest_pveha.acceptance.owners_answer import owners_answer
from pytest_pveha.acceptance.status import status_after
from pytest_pveha.acceptance.unsealed_run import open_run
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.results.history.present_site import PresentSite
from pytest_pveha.results.report.owners_question import Answer
from pytest_pveha.terms.completeness import Completeness, NextStep
from pytest_pveha.terms.repairs import Repair


def next_steps(
    reports: Path, status: Status, signing_key: Path | None = None, seen: Sequence[Repair] = ()
) -> tuple[NextStep, ...]:
    """Return a record's next steps. Raises EvidenceError if the site has no intact run.

    Args:
        signing_key: the one on the command line, which the next commands get too.
        seen: the repairs of the record's look at the cluster.
    """
    commands = NextCommands(status.evidence.inventory, reports, signing_key)
    if not status.evidence.runs:
        raise _no_runs(status.evidence, commands)
    return tuple(steps(status, commands, seen))


def after_run(
    folder: Path, inventory: InventoryFile, present: PresentSite | None = None, signing_key: Path | None = None
) -> Completeness:
    """Return how far the site has come with the run in that folder, which needs a verdict, but no seal yet."""
    return with_answer_after_run(folder, inventory, present, signing_key)[0]


def with_answer_after_run(
    folder: Path, inventory: InventoryFile, present: PresentSite | None, signing_key: Path | None
) -> tuple[Completeness, Answer | None]:
    """Return the same, and the answer that a record gives the owner."""
    status = status_after(folder, inventory, present, LiveClock().utc())
    commands = NextCommands(inventory, folder.parents[1], signing_key)
    next_steps = tuple(steps(status, commands, status.evidence.present.repairs))
    return replace(completeness(status), steps=next_steps), owners_answer(status)


def _no_runs(site: Evidence, commands: NextCommands) -> EvidenceError:
    """Return the error for a site without a usable run. It names the unusable ones, and the commands for a first."""
    unusable = "".join(f"\n  {gap.name}: {gap.why}" for gap in site.gaps)
    folder = commands.reports / site.inventory.name
    if unsealed := open_run(folder, after=""):
        return EvidenceError(f"{folder} has no sealed run of this cluster yet. {unsealed.sentence}")
    preset = ("--preset", "acceptance")
    return EvidenceError(
        f"{folder} has no sealed and intact run of this cluster.{unusable}\n"
        "Name the folder of the runs with --reports. Or get the consent that the first command prints, and make "
        f"the first run:\n  {commands.plan(*preset, '--consent')}\n  {commands.run(*preset)}"
    )
