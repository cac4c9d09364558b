"""Reads the runs that a record rests on, and finds those that are missing or can't be used."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from pytest_pveha.acceptance.sealed_runs import MissingRun, SourceRun
from pytest_pveha.acceptance.stored_ids_and_settings import FoundSite
from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.judge.records import dicts, mapping, text
from pytest_pveha.logbook.evidence.manifest import MANIFEST, SIGNATURE, digest, extended_by_heal, is_plain_file
from pytest_pveha.logbook.journal import read
from pytest_pveha.logbook.kinds import RunOpen
from pytest_pveha.logbook.later_heals import was_healed
from pytest_pveha.logbook.stored_files import stored_verdict
from pytest_pveha.results.comparison.changes import opening
from pytest_pveha.results.history import History, history
from pytest_pveha.results.history.entry import HistoryEntry
from pytest_pveha.results.history.present_site import ListedRun
from pytest_pveha.results.history.runs import Tell
from pytest_pveha.results.history.store import HistoryStore
from pytest_pveha.results.overview.site import DeclaredSite
from pytest_pveha.results.report.files import environment_of
from pytest_pveha.terms.verdicts import GATE, Outcome
from pytest_pveha.terms.words import word
lazy from pytest_pveha.logbook.evidence import sshsig


def read_run(site: Path, entry: HistoryEntry) -> SourceRun:
    """Return the run of that entry, from its folder in ``site``."""
    path = site / entry.folder
    verdict = stored_verdict(path) if entry.sealed else {}
    opened = opening(path)
    found = FoundSite.from_json(mapping(opened.pop("site", None)))
    run = SourceRun(
        path,
        entry,
        verdict,
        RunOpen.from_json(opened | {"site": entry.site}),
        found,
        environment=environment_of(path, ()),
    )
    if is_plain_file(path / MANIFEST):
        run = replace(run, manifest_sha256=digest(path / MANIFEST), key=signing_key_of(path))
    return replace(run, is_healed=was_healed(path)) if run.outcome is Outcome.DIRTY else run


def signing_key_of(folder: Path) -> str | None:
    """Return the fingerprint in the folder's signature; None if it has none that can be read."""
    try:
        return sshsig.parse((folder / SIGNATURE).read_text(encoding="utf-8")).fingerprint
    except EvidenceError, OSError, ValueError:
        return None


def read_sources(
    reports: Path, site: DeclaredSite, listed: Sequence[ListedRun], tell: Tell = lambda done, of: None, *, every: bool
) -> tuple[list[SourceRun], list[MissingRun]]:
    """Return the site's verified runs, oldest first, and the gaps between them.

    Args:
        listed: the runs that the site has had.
        every: also return the readiness runs that a later one has repeated with the same results.
    """
    folder = reports / site.site
    site_history = history(reports, site.site, site.cluster, simulated=site.simulated, tell=tell)
    entries = site_history.entries if every else _without_repeated(site_history.entries)
    listed_digests = {line.run: line.journal_sha256 for line in listed if line.journal_sha256}
    runs = []
    unusable = list(site_history.uncounted)
    for entry in entries:
        run = read_run(folder, entry)
        if run.id in listed_digests and listed_digests[run.id] != _sealed_digest(run):
            unusable.append((run.folder, "the list of runs has another digest for it"))
        else:
            runs.append(run)

    gaps = _gaps(folder, site, site_history, listed, unusable)
    # newest first, and last those that cast no doubt
    return runs, sorted(gaps, key=lambda gap: (gap.doubts, gap.name), reverse=True)


def _gaps(
    folder: Path,
    site: DeclaredSite,
    site_history: History,
    listed: Sequence[ListedRun],
    unusable: Sequence[tuple[str, str]],
) -> list[MissingRun]:
    """Return the site's runs that were killed, can't be used, or have lost their folder.

    Args:
        unusable: the name of each folder that can't be used, and why.
    """
    stored = {name: entry for name, (_, entry) in HistoryStore(folder).load().items()}
    stored_of_site = {name: entry for name, entry in stored.items() if _is_of_site(entry, site)}
    remembered = remembered_runs(folder, site_history.entries, stored_of_site, listed)
    gaps = [gap_of_killed(read_run(folder, entry), site_history.entries) for entry in site_history.killed]
    for name, why in unusable:
        if name in stored and name not in stored_of_site:  # another site's run says nothing about this one
            gaps.append(MissingRun(name, why))
        else:
            gaps.append(_gap_of_unusable(folder, name, why, remembered))
    with_folder = {entry.past.run for entry in site_history.entries} | {run_id_of(gap.name) for gap in gaps}
    for run_id, (place, verdict) in remembered.items():
        if run_id not in with_folder:
            gaps.append(_gap(run_id, "its folder is missing", place, verdict))
    return gaps


def _is_of_site(entry: HistoryEntry, site: DeclaredSite) -> bool:
    return (entry.site, entry.cluster, entry.simulated) == (site.site, site.cluster, site.simulated)


class _Remembered(NamedTuple):
    """What is known about a run without its own folder."""

    place: str
    """The name of its folder, or else of the next run's."""
    verdict: str


def remembered_runs(
    folder: Path, entries: Sequence[HistoryEntry], stored: Mapping[str, HistoryEntry], listed: Sequence[ListedRun]
) -> dict[str, _Remembered]:
    """Return by id each run that a later journal, the stored history or the list of runs names.

    Of these three, a later source overrides an earlier one, except for a line of the list that has no verdict.
    """
    remembered = {}
    for entry in reversed(entries):
        for run_id, verdict in _runs_before(folder / entry.folder):
            remembered[run_id] = _Remembered(entry.folder, verdict)
    for name, entry in stored.items():
        remembered[entry.past.run] = _Remembered(name, entry.past.verdict)
    known_ids = set(remembered)
    for line in listed:
        if line.verdict or line.run not in known_ids:
            remembered[line.run] = _Remembered(line.folder, line.verdict)
    return remembered


def _without_repeated(entries: Sequence[HistoryEntry]) -> list[HistoryEntry]:
    """Return the entries without accepted read-only runs that a later run repeated. Nightly jobs make hundreds."""
    kept = []
    later_results = set()
    for entry in reversed(entries):
        result = entry.past.verdict, entry.tried, entry.accepted
        # only a destructive run has a gate
        only_read = entry.is_accepted and GATE not in entry.accepted and not (entry.targets or entry.watched)
        if not only_read or result not in later_results:
            kept.append(entry)
        later_results.add(result)
    return kept[::-1]


def _sealed_digest(run: SourceRun) -> str:
    """Return the digest of the journal as far as it is sealed."""
    extended = extended_by_heal(run.path) if run.entry.appended else None
    return extended.sha256 if extended else digest(run.path / "journal.jsonl")


def _gap(name: str, why: str, place: str, verdict: str) -> MissingRun:
    """Return a gap that casts doubt on the runs before ``place``, unless its verdict shows that it rejected nothing."""
    return MissingRun(name, why, verdict, doubts="" if is_harmless(verdict) else place)


def is_harmless(verdict: str) -> bool:
    """Return whether a run with that verdict has rejected nothing."""
    return word(verdict) in ("accepted", "not proven")


def _gap_of_unusable(folder: Path, name: str, why: str, remembered: Mapping[str, _Remembered]) -> MissingRun:
    """Return the gap for a folder that can't be used. A run that never got a result casts no doubt."""
    run = remembered.get(run_id_of(name))
    verdict = run.verdict if run else ""
    if not verdict and _has_no_result(folder / name):
        return MissingRun(name, "not sealed, and it has no result")
    return _gap(name, why, name, verdict)


def gap_of_killed(run: SourceRun, sealed: Iterable[HistoryEntry]) -> MissingRun:
    """Return the gap for a killed run. What it had left open counts only until a later run has injected a fault.

    No run does that before the earlier ones are healed, or taken over.
    """
    entry = run.entry
    verdict = run.entry.past.verdict
    is_healed = any(later.folder > run.folder and later.targets and not later.watched for later in sealed)
    has_only_passed = not entry.failed and entry.targets.keys() <= set(entry.accepted)
    if is_healed and has_only_passed and Outcome.of(verdict) is Outcome.DIRTY:
        verdict = Outcome.NOT_PROVEN.value
    return replace(_gap(run.folder, "killed before its seal", run.folder, verdict), killed=run)


def run_id_of(folder: str) -> str:
    return folder.rpartition("-")[2]


def _runs_before(folder: Path) -> Iterator[tuple[str, str]]:
    """Yield id and verdict of the earlier runs that the journal names. The previous one is always among them."""
    with (folder / "journal.jsonl").open(encoding="utf-8") as journal:
        for line in journal:
            row: dict[str, Any] = json.loads(line)
            if row["kind"] == "history":
                for run in dicts(mapping(row["data"].get("earlier")).get("runs")):
                    yield text(run.get("run")), text(run.get("verdict"))
            if row["kind"] == "history" or row.get("test"):  # that line precedes the first test
                return


def _has_no_result(folder: Path) -> bool:
    """Return whether the folder holds no run, or a run that didn't get to the end of a test."""
    journal = folder / "journal.jsonl"
    try:
        if {MANIFEST, "verdict.json"} & {path.name for path in folder.iterdir()}:
            return False
        lines = read(journal, tolerant_tail=True) if is_plain_file(journal) else []
    except EvidenceError, OSError:
        return False
    return all(line.kind != "test.close" for line in lines)
