"""Holds a record's inputs against the archive, because whoever has the key could edit the inputs too."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from pytest_pveha.acceptance.earlier_records import read_record, record_folders
from pytest_pveha.acceptance.incidents import analyses_in
from pytest_pveha.acceptance.inputs import INPUTS, RecordInputs
from pytest_pveha.acceptance.sealed_runs import MissingRun
from pytest_pveha.acceptance.source_runs import is_harmless, remembered_runs, run_id_of
from pytest_pveha.acceptance.status import Archive
from pytest_pveha.acceptance.stored_record import EarlierRecord
from pytest_pveha.inventory.objectives import as_json
from pytest_pveha.logbook.evidence.manifest import INCIDENTS, RECORDS, SealFinding, check_sealed_files
from pytest_pveha.logbook.later_heals import was_healed
from pytest_pveha.logbook.rules_version import RULES
from pytest_pveha.logbook.stored_files import stored_verdict
from pytest_pveha.results.comparison.changes import opening
from pytest_pveha.results.history.runs import run_folders
from pytest_pveha.results.report.files import environment_of
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.verdicts import Outcome


@dataclass(frozen=True, slots=True)
class UncountedRun:
    """A sealed run of the site that is in the archive, and not among the record's runs."""

    folder: str
    verdict: str
    is_later: bool
    """Whether it ended after the record's date."""


def uncounted_runs(site: Path, inputs: RecordInputs, archive: Archive) -> list[UncountedRun]:
    """Return those runs, oldest first. A copy of a counted run is none."""
    inventory = inputs.inventory
    runs = []
    counted_folders = {run.folder for run in archive.runs}
    counted_ids = {run.id for run in archive.runs}
    identity = [inventory.name, inventory.model.cluster.name, inventory.simulated]
    for folder in run_folders(site):
        with suppress(OSError, ValueError, LookupError, TypeError):  # a folder that can't be read contradicts nothing
            if folder.name in counted_folders or check_sealed_files(folder):
                continue
            judged = stored_verdict(folder)
            is_of_site = [judged["site"], opening(folder)["cluster"], judged["simulated"]] == identity
            if is_of_site and judged["run"] not in counted_ids:
                runs.append(UncountedRun(folder.name, judged["verdict"], is_later=_ended(folder) >= inputs.at))
    return runs


def _ended(folder: Path) -> datetime:
    """Return when the run's verdict was written, by the real clock; when it began, if that isn't recorded."""
    return datetime.fromisoformat(environment_of(folder, ()).get("written") or folder.name.partition("-")[0])


def contradictions(
    site: Path, inputs: RecordInputs, archive: Archive, uncounted: list[UncountedRun]
) -> Iterator[SealFinding]:
    """Yield what the inputs leave out or misstate, as far as the archive shows it."""
    gaps = {run_id_of(gap.name): gap for gap in archive.gaps}
    left_out = set()
    for run in uncounted:
        gap = gaps.get(run_id_of(run.folder))
        is_doubted = gap is not None and gap.doubts >= run.folder  # the record has counted it as missing
        if Outcome.of(run.verdict).is_failure and not run.is_later and not is_doubted:
            left_out.add(run_id_of(run.folder))
            yield _finding(f"leaves out the run {run.folder}, which had ended as {run.verdict} before the record")
    explained = left_out | {run.id for run in archive.runs}
    named = remembered_runs(site, [run.entry for run in archive.runs], {}, inputs.present.runs)
    for run_id, remembered in named.items():
        if run_id not in explained and not _is_admitted(site, gaps.get(run_id), remembered.verdict):
            verdict = remembered.verdict or "no verdict"
            yield _finding(f"leaves out the run {run_id} ({verdict}), which a later run or the list of runs names")
    yield from _other_objectives(inputs, archive)
    if (claimed := inputs.earlier) and _sealed_earlier(site, inputs) not in (None, claimed):
        yield _finding(f"misstates the record {claimed.folder}, which it continues")


def _sealed_earlier(site: Path, inputs: RecordInputs) -> EarlierRecord | None:
    """Return the record that the inputs continue, as the archive has it; None if it isn't there and intact."""
    return read_record(site / RECORDS / inputs.earlier.folder, inputs.inventory) if inputs.earlier else None


def _is_admitted(site: Path, gap: MissingRun | None, verdict: str) -> bool:
    """Return whether the record names the run as missing, and doubts what it may have rejected."""
    if gap is None:
        return False
    return bool(gap.doubts) or not verdict or is_harmless(verdict) or (site / gap.name).is_dir()


def _other_objectives(inputs: RecordInputs, archive: Archive) -> Iterator[SealFinding]:
    """Yield a finding if the facts have the checksum of a run's inventory, but other objectives than that run."""
    claimed = as_json(inputs.inventory)
    for run in reversed(archive.runs):
        if run.entry.inventory == inputs.inventory.sha256 and run.opened.rules == RULES:
            for key in ("tiers", "scenarios", "restore_rto", "others"):
                if run.objectives.get(key, claimed[key]) != claimed[key]:
                    yield _finding(f"has other objectives ({key}) than {run.folder} recorded for the same inventory")
            return


def _finding(text: str) -> SealFinding:
    return SealFinding("record", INPUTS, text)


def remarks(site: Path, inputs: RecordInputs, uncounted: list[UncountedRun]) -> Iterator[str]:
    """Yield a line for what the archive has beyond the inputs, and for a heal that it doesn't show."""
    for is_later, when in ((False, "earlier"), (True, "later")):
        runs = [run for run in reversed(uncounted) if run.is_later is is_later]
        runs.sort(key=lambda run: is_harmless(run.verdict))
        if runs:
            names = listed([f"{run.folder} ({run.verdict})" for run in runs])
            yield f"NOT COUNTED, because the record doesn't rest on these {when} runs: {names}"
    read = {*inputs.incidents, *(gap.name for gap in inputs.unusable_incidents)}
    if incidents := sorted({f"{INCIDENTS}/{folder.name}" for folder in analyses_in(site)} - read):
        yield f"NOT COUNTED, because the record doesn't rest on these analyses: {listed(incidents)}"
    if unhealed := [run.folder for run in inputs.runs if run.healed and not was_healed(site / run.folder)]:
        yield f"NOT CHECKED, because their heals are not here: that the cluster was repaired after {listed(unhealed)}"


def about_exceptions(site: Path, inputs: RecordInputs, own_name: str) -> Iterator[str]:
    """Yield a line if the record that hands exceptions on isn't here, or if a newer one may have ended them."""
    if inputs.earlier is None or not inputs.earlier.exceptions:
        return
    source = inputs.earlier.folder
    if _sealed_earlier(site, inputs) is None:
        yield f"NOT CHECKED, because no intact record {source} is here: the exceptions that it hands on"
    if skipped := [folder.name for folder in record_folders(site) if source < folder.name < own_name]:
        yield f"NOT COUNTED, although they may have ended an exception: the newer records {listed(skipped)}"
