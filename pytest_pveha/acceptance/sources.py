"""The runs that a record rests on, and those that are missing or can't be used."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any, Final

from pytest_pveha.errors import EvidenceError
from pytest_pveha.judge.records import dicts, mapping, strings, text
from pytest_pveha.judge.tested_nodes import UNTESTED
from pytest_pveha.record.evidence.manifest import MANIFEST, digest, extended_by_heal, is_plain_file
from pytest_pveha.record.journal import read
from pytest_pveha.results.history import history
from pytest_pveha.results.history.entry import HistoryEntry
from pytest_pveha.results.history.runs import Tell
from pytest_pveha.results.history.store import HistoryStore
from pytest_pveha.results.overview.site import DeclaredSite, IntactRun
from pytest_pveha.results.report.words import word
from pytest_pveha.run.run_list import ListedRun
from pytest_pveha.terms.left_out import OUTSIDE_PRESET
from pytest_pveha.terms.production import never_crashes
from pytest_pveha.terms.updates import FINISHED, WATCH

LISTS: Final = ("selected", "not_selected", "not_asked", "waived", "unprovable", "not_applicable")
"""The lists of tests in a journal's first line."""


@dataclass(frozen=True, eq=False)
class SourceRun(IntactRun):
    """A sealed and verified run, unless a gap has it."""

    targets: Mapping[str, Sequence[str]]
    """Test → the nodes and guests that its faults hit."""
    node_verdicts: Mapping[str, str]
    appended: int = 0
    """The number of lines that a heal has appended to its journal after the seal."""
    tried: Collection[str] = ()
    """The tests that had their turn."""
    not_emptied: Collection[str] = ()
    """The nodes that it tried in vain to empty."""
    identities: Mapping[str, str] = field(default_factory=dict)
    """Guest → what tells it from other guests that have had its number."""

    @classmethod
    def of(cls, site: Path, run: HistoryEntry) -> SourceRun:
        """Return the run in that site's folder."""
        about = (run.targets, run.nodes, run.appended, run.tried, run.not_emptied, run.identities)
        return cls(site / run.folder, run.past, *about)

    @property
    def journal_sha256(self) -> str:
        """The digest of the journal as far as it is sealed."""
        extended = extended_by_heal(self.path) if self.appended else None
        return extended.sha256 if extended else digest(self.path / "journal.jsonl")

    @property
    def watched(self) -> bool:
        return self.verdict.get("scope") == WATCH

    @property
    def spared(self) -> bool:
        """Whether test guests were measured instead of production."""
        return never_crashes(text(mapping(self.verdict.get("production")).get("mode")))

    @cached_property
    def test_guests(self) -> frozenset[str]:
        return frozenset(strings(mapping(self.verdict.get("production")).get("test_guests")))

    @cached_property
    def production(self) -> frozenset[str]:
        """The site's own guests."""
        return frozenset(mapping(mapping(self.opened.get("site")).get("guests"))) - self.test_guests

    @cached_property
    def nodes(self) -> frozenset[str]:
        return frozenset(mapping(mapping(self.opened.get("site")).get("nodes")))

    @cached_property
    def tested_nodes(self) -> frozenset[str]:
        return frozenset(node for node, verdict in self.node_verdicts.items() if verdict != UNTESTED)

    @cached_property
    def selected(self) -> frozenset[str]:
        return frozenset(text(row.get("id")) for row in dicts(self.opened.get("selected")))

    @property
    def is_preset(self) -> bool:
        """Whether it ran the quick preset."""
        rows = dicts(self.opened.get("not_selected"))
        return any(mapping(row.get("finding")).get("code") == OUTSIDE_PRESET.name for row in rows)

    @property
    def has_disturbed(self) -> bool:
        """Whether it injected a fault, began to empty a node, or made a trial."""
        ran = [test["id"] for test in dicts(self.verdict.get("tests")) if test["verdict"] != "not proven"]
        return bool(self.targets or self._emptied) or any("::" not in name and name.endswith("]") for name in ran)

    def has_tried(self, node: str) -> bool:
        """Return whether it hit that node, or began to empty it."""
        return node in self._emptied or any(node in hit for hit in self.targets.values())

    @cached_property
    def _emptied(self) -> set[str]:
        steps = {test["id"] for test in dicts(self.verdict.get("tests"))}
        return {*self.not_emptied, *(node for node in self.nodes if f"evacuation[{node}]" in steps)}

    def answer(self, sid: str) -> Mapping[str, Any] | None:
        """Return its answer to "Would it come back?" for that guest."""
        answers = dicts(mapping(self.verdict.get("come_back")).get("guests"))
        return next((row for row in answers if row["guest"] == sid), None)

    def node_of(self, sid: str) -> str:
        """Return the node on which the run found that guest; empty if it didn't."""
        return text(mapping(mapping(self.opened.get("site")).get("guests")).get(sid)).partition("@")[2]

    @cached_property
    def updated_nodes(self) -> dict[str, bool]:
        """Node → whether its update was done when the run ended; empty unless the run steered an update."""
        return {text(row.get("node")): row.get("state") in FINISHED for row in dicts(self.verdict.get("updated_nodes"))}

    @cached_property
    def titles(self) -> dict[str, str]:
        """Id → title of every test that existed for this run, selected or not."""
        rows = [row for key in LISTS for row in dicts(self.opened.get(key))]
        return {text(row.get("id")): text(row.get("title")) for row in rows}

    def stamp(self) -> dict[str, str]:
        """Return how the record's rows name this run."""
        return {"run": self.past.run, "at": self.began.isoformat()}


class _Killed(SourceRun):
    """A run that was killed before its seal. It has only its journal."""

    @cached_property
    def verdict(self) -> Mapping[str, Any]:
        return {}


@dataclass(frozen=True, slots=True)
class MissingRun:
    """A run that is missing or can't be used."""

    name: str
    why: str
    verdict: str = ""
    """Its verdict, as far as it is remembered."""
    doubts: str = ""
    """It may have rejected the tests of the folders that sort before this name."""
    killed: SourceRun | None = None
    """What its journal tells, if it was killed. That proves nothing, but it may have disturbed the site."""


def read_sources(
    reports: Path, site: DeclaredSite, listed: Sequence[ListedRun], tell: Tell = lambda done, of: None
) -> tuple[list[SourceRun], list[MissingRun]]:
    """Return the site's verified runs, oldest first, and the gaps between them. ``listed`` are the runs it has had."""
    folder = reports / site.site
    known = history(reports, site.site, site.cluster, simulated=site.simulated, tell=tell)
    runs = [SourceRun.of(folder, one) for one in known.entries]
    digests = {one.run: one.journal_sha256 for one in listed if one.journal_sha256}
    altered = [run for run in runs if run.past.run in digests and digests[run.past.run] != run.journal_sha256]
    runs = [run for run in runs if run not in altered]
    uncounted = [*known.uncounted, *((run.path.name, "the list of runs has another digest for it") for run in altered)]
    stored = {name: entry for name, (_, entry) in HistoryStore(folder).load().items()}
    ours = (site.site, site.cluster, site.simulated)
    foreign = {name for name, entry in stored.items() if (entry.site, entry.cluster, entry.simulated) != ours}
    # run id → its folder or else the next one, and its verdict
    remembered: dict[str, tuple[str, str]] = {}
    for run in reversed(runs):
        remembered |= {name: (run.path.name, verdict) for name, verdict in _runs_before(run.path)}
    remembered |= {entry.past.run: (name, entry.past.verdict) for name, entry in stored.items() if name not in foreign}
    remembered |= {one.run: (one.folder, one.verdict) for one in listed if one.verdict or one.run not in remembered}

    gaps = [_gap_of_killed(_Killed.of(folder, entry)) for entry in known.killed]
    for name, why in uncounted:
        _, verdict = remembered.get(_run_id(name), ("", ""))
        if name in foreign:
            gaps.append(MissingRun(name, why))
        elif not verdict and _has_no_result(folder / name):
            gaps.append(MissingRun(name, "not sealed, and it has no result"))
        else:
            gaps.append(_gap(name, why, name, verdict))
    present = {run.past.run for run in runs} | {_run_id(gap.name) for gap in gaps}
    gaps += [_gap(name, "its folder is missing", *about) for name, about in remembered.items() if name not in present]
    return runs, sorted(gaps, key=lambda gap: (gap.doubts, gap.name), reverse=True)


def _gap(name: str, why: str, place: str, verdict: str) -> MissingRun:
    return MissingRun(name, why, verdict, "" if word(verdict) in ("accepted", "not proven") else place)


def _gap_of_killed(run: SourceRun) -> MissingRun:
    return replace(_gap(run.path.name, "killed before its seal", run.path.name, run.past.verdict), killed=run)


def _run_id(folder: str) -> str:
    return folder.rpartition("-")[2]


def _runs_before(folder: Path) -> Iterator[tuple[str, str]]:
    """Yield id and verdict of the earlier runs that the journal names. The previous one is always among them."""
    with (folder / "journal.jsonl").open(encoding="utf-8") as journal:
        for line in journal:
            row: dict[str, Any] = json.loads(line)
            if row["kind"] == "history":
                for run in dicts(mapping(row["data"].get("earlier")).get("runs")):
                    yield text(run.get("run")), text(run.get("verdict"))
            if row["kind"] == "history" or row.get("test"):
                return


def _has_no_result(folder: Path) -> bool:
    """Return whether the folder is no run's, or of one that didn't get to the end of a test."""
    journal = folder / "journal.jsonl"
    try:
        if {MANIFEST, "verdict.json"} & {path.name for path in folder.iterdir()}:
            return False
        lines = read(journal, tolerant_tail=True) if is_plain_file(journal) else []
    except (EvidenceError, OSError):
        return False
    return all(line.kind != "test.close" for line in lines)
