"""Adds the next commands to a record, or to the end of a run. They depend on this machine, and decide nothing."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from pytest_pveha.acceptance.attestation import completeness
from pytest_pveha.acceptance.comparison import TO_DO, what_is_worse
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.next_runs import NextCommands, steps
from pytest_pveha.acceptance.owners_answer import owners_answer
from pytest_pveha.acceptance.regressions import REGRESSION
from pytest_pveha.acceptance.requirements import ACCEPT
from pytest_pveha.acceptance.status import status_after
from pytest_pveha.acceptance.unsealed_run import open_run
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.results.history.present_site import PresentSite
from pytest_pveha.results.report.owners_question import Answer
from pytest_pveha.terms import words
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
    return standing_after_run(folder, inventory, present, signing_key).completeness


class Standing(NamedTuple):
    """What a record would say."""

    completeness: Completeness
    answer: Answer | None
    regression: str


def standing_after_run(
    folder: Path, inventory: InventoryFile, present: PresentSite | None = None, signing_key: Path | None = None
) -> Standing:
    """Return the same, with the answer for the owner, and with what has become worse."""
    status = status_after(folder, inventory, present, LiveClock().utc())
    commands = NextCommands(inventory, folder.parents[1], signing_key)
    next_steps = tuple(steps(status, commands, status.evidence.present.repairs))
    progress = replace(completeness(status), steps=next_steps)
    return Standing(progress, owners_answer(status), about_regression(status, commands))


def about_regression(status: Status, commands: NextCommands) -> str:
    """Return what has become worse, and what a person can do; empty if nothing has."""
    worse = what_is_worse(status)
    return worse and words.joined(worse, TO_DO.format(command=commands.acceptance(ACCEPT, REGRESSION)))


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
