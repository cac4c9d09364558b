"""Reads what ``requirements.evaluate`` needs, and keeps the last look at the site for commands that don't connect."""

import contextlib
import json
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Final

from pytest_pveha.acceptance.corrected_limits import with_present_limits
from pytest_pveha.acceptance.counting.check_answers import lasting_answer
from pytest_pveha.acceptance.earlier_records import newest_record
from pytest_pveha.acceptance.incidents import JournalSearch, read_incidents
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.requirements import evaluate
from pytest_pveha.acceptance.sealed_runs import MissingRun, SourceRun
from pytest_pveha.acceptance.source_runs import gap_of_killed, read_run, read_sources
from pytest_pveha.acceptance.stored_record import Incident
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.base import garbage
from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.objectives import as_json
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.logbook.journal import read
from pytest_pveha.logbook.stored_files import stored_verdict
from pytest_pveha.results.history.entry import entry
from pytest_pveha.results.history.present_site import CheckAnswer, PresentSite
from pytest_pveha.results.history.runs import Tell
from pytest_pveha.results.overview.site import DeclaredSite
from pytest_pveha.run import run_list
from pytest_pveha.terms.found_guests import found_from_json

LAST_LOOK: Final = ".last-look.json"


@dataclass(frozen=True, slots=True)
class Archive:
    """What was read from a site's folder."""

    runs: Sequence[SourceRun]
    gaps: Sequence[MissingRun]
    incidents: Sequence[Incident]
    unusable_incidents: Sequence[MissingRun]


@garbage.paused()
def read_status(
    reports: Path,
    inventory: InventoryFile,
    present: PresentSite | None,
    now: datetime,
    *,
    accepted: Collection[str] = (),
    tell: Tell = lambda done, of: None,
) -> Status:
    """Return the state of the acceptance by the runs in ``reports/SITE``. Raises UsageError as ``evaluate`` does.

    Args:
        present: the site now. If it wasn't read, the last look or the newest run tells how it is.
    """
    archive, present = read_archive(reports, inventory, present, tell, every_run=False)
    return evaluate(evidence_of(inventory, archive, present, now), accepted, earlier=newest_record(reports, inventory))


def read_archive(
    reports: Path, inventory: InventoryFile, present: PresentSite | None, tell: Tell, *, every_run: bool
) -> tuple[Archive, PresentSite]:
    """Return the content of ``reports/SITE``, and the look at the site that counts.

    Args:
        every_run: also read the runs that change no state, for a record that lists them.
    """
    present = _or_last_look(reports, inventory, present)
    present = replace(present, unread_journals=JournalSearch.last(reports, inventory).warning)
    runs, gaps = read_sources(reports, DeclaredSite.by(inventory), present.runs, tell, every=every_run)
    if present.is_live and present.checks and runs:  # store this look for the commands that don't connect
        present = _with_open_failures(present, _last_look(reports, inventory), runs)
        _store_look(reports, inventory, replace(present, after=runs[-1].folder))
    return Archive(runs, gaps, *read_incidents(reports, DeclaredSite.by(inventory), runs)), present


def status_with(reports: Path, inventory: InventoryFile, present: PresentSite, now: datetime) -> Status:
    """Return the state of the acceptance with that look, which isn't stored."""
    runs, gaps = read_sources(reports, DeclaredSite.by(inventory), present.runs, every=False)
    archive = Archive(runs, gaps, *read_incidents(reports, DeclaredSite.by(inventory), runs))
    return evaluate(evidence_of(inventory, archive, present, now), earlier=newest_record(reports, inventory))


def status_after(folder: Path, inventory: InventoryFile, present: PresentSite | None, now: datetime) -> Status:
    """Return what ``read_status`` will return once the run in that folder is sealed. That needs its verdict."""
    reports = folder.parents[1]
    verdict = stored_verdict(folder)
    this_run = read_run(folder.parent, entry(folder.name, read(folder / "journal.jsonl"), Verdict.from_json(verdict)))
    present = _or_last_look(reports, inventory, present)
    runs, gaps = read_sources(reports, DeclaredSite.by(inventory), present.runs, every=False)
    runs = [*(run for run in runs if run.folder != this_run.folder), this_run]
    gaps = [gap for gap in gaps if gap.name not in (this_run.folder, this_run.id)]
    gaps = [gap_of_killed(gap.killed, [run.entry for run in runs]) if gap.killed else gap for gap in gaps]
    present = _with_open_failures(present, _last_look(reports, inventory), runs)
    archive = Archive(runs, gaps, *read_incidents(reports, DeclaredSite.by(inventory), runs))
    return evaluate(evidence_of(inventory, archive, present, now), earlier=newest_record(reports, inventory))


def evidence_of(inventory: InventoryFile, archive: Archive, present: PresentSite, now: datetime) -> Evidence:
    """Return the evidence with the newest knowledge of the site, and with the runs judged by the present limits.

    It reads only the sealed journals of runs whose limits have changed.
    """
    runs = archive.runs
    if newer_runs := [run for run in runs if not present.is_newer_than(run.folder)]:
        # These runs know nodes, versions and settings better than ``present``, and the guests if they have forecasts.
        guests = None if any(run.forecasts for run in newer_runs) else present.guests
        present = PresentSite(
            runs=present.runs,
            unchecked=present.unchecked,
            guests=guests,
            checks=present.checks,
            after=present.after,
            takeovers=present.takeovers,
            unread_journals=present.unread_journals,
        )
    if inventory.lacks_guests:
        inventory = _with_found_guests(inventory, runs, present)
    objectives = as_json(inventory)
    judged = [with_present_limits(run, objectives) for run in runs]
    return Evidence(inventory, judged, archive.gaps, present, now, archive.incidents, archive.unusable_incidents)


def _with_found_guests(inventory: InventoryFile, runs: Sequence[SourceRun], present: PresentSite) -> InventoryFile:
    """Return the inventory with the guests that its rules select: as they are now, or as the last run found them."""
    found_by_runs = [run.entry.guests for run in runs if run.entry.guests is not None]
    if present.found is None and found_by_runs:
        return inventory.with_found(found_from_json(found_by_runs[-1]))
    return inventory.with_found(present.found)


def _identity(inventory: InventoryFile) -> list[object]:
    return [inventory.model.cluster.name, inventory.simulated]


def _store_look(reports: Path, inventory: InventoryFile, look: PresentSite) -> None:
    content = json.dumps({"of": _identity(inventory), "look": look.to_json()})
    with contextlib.suppress(OSError):  # an archive of runs may be read-only
        write_whole(reports / inventory.name / LAST_LOOK, content.encode(), 0o600)


def _or_last_look(reports: Path, inventory: InventoryFile, present: PresentSite | None) -> PresentSite:
    """Return ``present`` if the site was just read. Otherwise prefer the stored look, with both lists of runs."""
    present = present or PresentSite(runs=run_list.on_this_machine(inventory))
    last = _last_look(reports, inventory)
    if last is None or present.is_live:
        return present
    return replace(last, runs=run_list.merged([*last.runs, *present.runs]), unchecked=present.unchecked)


def _with_open_failures(present: PresentSite, last: PresentSite | None, runs: Sequence[SourceRun]) -> PresentSite:
    """Return ``present`` plus the last look's failures of the checks that can't tell now.

    A look is a reading of the site outside a run, and ``last`` is the one before ``present``. Its failures are
    dropped once a later run has made its own checks.
    """
    if last is None or not present.is_live:
        return present
    if any(run.checks for run in runs if not last.is_newer_than(run.folder)):
        return present
    unanswered = {check.id for check in map(lasting_answer, present.checks) if not check.is_answered}
    kept = [check for check in last.checks if check.id in unanswered and _is_failure(lasting_answer(check))]
    return replace(present, checks=[*present.checks, *kept])


def _is_failure(check: CheckAnswer) -> bool:
    return check.is_answered and any(finding.counts for finding in check.findings)


def _last_look(reports: Path, inventory: InventoryFile) -> PresentSite | None:
    with contextlib.suppress(OSError, ValueError, LookupError, TypeError, AttributeError, RecursionError):
        stored = json.loads((reports / inventory.name / LAST_LOOK).read_bytes())
        if stored["of"] == _identity(inventory):
            return PresentSite.from_json(stored["look"])
    return None
