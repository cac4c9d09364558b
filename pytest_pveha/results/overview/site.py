"""A site's status, from its sealed run folders: the last verdicts, what they proved, and what is due."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime
from functools import cached_property
from pathlib import Path
from typing import Any, Final

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.records import dicts, integer, mapping, text
from pytest_pveha.results.comparison.changes import opening
from pytest_pveha.results.history import PastRun, history
from pytest_pveha.results.history.software import software_of
from pytest_pveha.results.overview.due import DueFaults, Proven, SiteState, due
from pytest_pveha.results.report import coverage
from pytest_pveha.results.report.compared import since
from pytest_pveha.results.report.files import environment_of
from pytest_pveha.results.report.key_figures import figures
from pytest_pveha.results.report.summary import summarise
from pytest_pveha.terms.updates import WATCH
from pytest_pveha.terms.verdicts import WORST_FIRST

MOST_RUNS: Final = 6
"""How many destructive runs the trend has."""

_STAMP: Final = re.compile(r"\d{8}T\d{6}Z(?=-)")


@dataclass(frozen=True, slots=True)
class DeclaredSite:
    """What the inventory says about a site, as far as the overview needs it."""

    site: str
    cluster: str
    simulated: bool
    every: float | None
    """The promised interval in seconds; None without an ``organisation`` block."""

    @classmethod
    def by(cls, inventory: InventoryFile) -> DeclaredSite:
        """Return what this inventory says."""
        organisation, model = inventory.model.organisation, inventory.model
        every = None if organisation is None else organisation.revalidate_every
        return cls(model.site.name, model.cluster.name, inventory.simulated, every)


@dataclass(frozen=True, slots=True)
class RunSummary:
    """The summary of an earlier run."""

    run: str
    folder: str
    at: str
    """When it began (ISO 8601, UTC), by the real clock also if the site was simulated."""
    verdict: str
    recovery: dict[str, float] = field(default_factory=dict)
    """Headline figure → seconds, as far as the run measured it."""
    regression: str = ""
    """What was worse than in the run's baseline, and what had changed on the site; empty if nothing was worse."""
    sentence: str = ""
    scope: dict[str, str] = field(default_factory=dict)
    """These two are from page one. Only the last run with a fault has them."""


@dataclass(frozen=True, slots=True)
class SiteStatus:
    """A site's status."""

    declared: DeclaredSite
    latest: RunSummary | None = None
    """The newest run, also if it broke nothing."""
    tested: tuple[RunSummary, ...] = ()
    """The newest runs that broke something, oldest first."""
    proof: str | None = None
    """When the run began that gave the newest proof (ISO 8601, UTC)."""
    proven: int = 0
    provable: int = 0
    due: tuple[DueFaults, ...] = ()
    """What must be tested again, the most urgent first. Empty if nothing was ever tested."""
    uncounted: int = 0
    """Number of run folders that don't count, because they were changed or never sealed."""
    extended: int = 0
    """Number of runs that count only as far as they were sealed, because a heal has extended their journal."""

    @property
    def regression(self) -> str:
        """What became worse in the last run that broke something; empty if nothing did."""
        return self.tested[-1].regression if self.tested else ""

    @property
    def next_due(self) -> datetime | None:
        """Return when the next test is due; None if the inventory names no interval, or nothing is proven."""
        return min((test.moment for test in self.due), default=None)

    def overdue(self, now: datetime) -> bool:
        """Return whether a test is due. Without any proof, it is."""
        return self.proof is None or any(test.moment <= now for test in self.due)

    def to_json(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> SiteStatus:
        """Return what ``to_json`` described.

        Raises:
            KeyError, TypeError, ValueError: something else wrote this.
        """
        return cls(
            declared=DeclaredSite(**data["declared"]),
            latest=None if data["latest"] is None else RunSummary(**data["latest"]),
            tested=tuple(RunSummary(**row) for row in data["tested"]),
            due=tuple(DueFaults(tuple(row["faults"]), row["at"], row["why"]) for row in data["due"]),
            **{name: data[name] for name in ("proof", "proven", "provable", "uncounted")},
            extended=data.get("extended", 0),
        )


def standing(reports: Path, declared: DeclaredSite) -> SiteStatus:
    """Return the site's status, from the intact run folders in ``reports/SITE``."""
    known = history(reports, declared.site, declared.cluster, simulated=declared.simulated)
    runs = [IntactRun(reports / declared.site / entry.folder, entry.past) for entry in known.entries]
    if not runs:
        return SiteStatus(declared, uncounted=len(known.uncounted))
    killed = [IntactRun(reports / declared.site / entry.folder, entry.past) for entry in known.killed]
    newest, by_id = runs[-1], {folder.past.run: folder for folder in (*killed, *runs)}
    proofs = _proofs(newest, by_id)
    first_proof = min((folder.began for folder in proofs.values()), default=newest.began)
    tested: list[IntactRun] = []
    results: dict[str, tuple[str, str]] = {}
    for folder in reversed(runs):
        if len(tested) >= MOST_RUNS and folder.began < first_proof:
            break
        if folder.results and folder.verdict.get("scope") != WATCH:
            tested.append(folder)
        for fault, result in folder.results.items():
            results.setdefault(fault, (result, folder.past.run))
    counts = mapping(newest.verdict.get("coverage"))
    return SiteStatus(
        declared,
        latest=newest.in_short(),
        tested=tuple(folder.in_short(whole=folder is tested[0]) for folder in reversed(tested[:MOST_RUNS])),
        proof=max((folder.began.isoformat() for folder in proofs.values()), default=None),
        proven=integer(counts.get("proven")) or 0,
        provable=integer(counts.get("of")) or 0,
        due=tuple(
            due(
                [Proven(fault, folder.past.run, folder.began, folder.state) for fault, folder in proofs.items()],
                {fault: f"{result} in run {run}" for fault, (result, run) in results.items() if result != "accepted"},
                newest.state,
                newest.began,
                declared.every,
            )
        ),
        uncounted=len(known.uncounted),
        extended=sum(entry.appended > 0 for entry in known.entries),
    )


@dataclass(frozen=True, eq=False)
class IntactRun:
    """An intact run folder. Its files are read when they are needed."""

    path: Path
    past: PastRun

    @property
    def began(self) -> datetime:
        """When the run began, from its folder's name, because a simulated site's journal has virtual times."""
        stamp = _STAMP.match(self.path.name)
        return datetime.fromisoformat(stamp[0] if stamp else self.past.at)

    @cached_property
    def verdict(self) -> Mapping[str, Any]:
        return mapping(json.loads((self.path / "verdict.json").read_bytes()))

    @cached_property
    def cells(self) -> list[tuple[str, Mapping[str, Any]]]:
        """The cells of the coverage map, each with the name of its fault and role."""
        cells = dicts(mapping(self.verdict.get("coverage")).get("cells"))
        return [(coverage.name(text(cell.get("fault")), text(cell.get("role"))), cell) for cell in cells]

    @cached_property
    def results(self) -> dict[str, str]:
        """Fault → the worst verdict of its tests in this run. Empty if the run broke nothing."""
        by_fault: dict[str, list[str]] = {}
        for fault, cell in self.cells:
            if here := text(cell.get("here")):
                by_fault.setdefault(fault, []).append(here)
        return {fault: min(verdicts, key=_badness) for fault, verdicts in by_fault.items()}

    @cached_property
    def opened(self) -> Mapping[str, Any]:
        """The journal's first line, with the site's snapshot. After ``pveha update``, with the new versions."""
        return {**opening(self.path), **mapping(self.verdict.get("updated_software"))}

    @cached_property
    def state(self) -> SiteState:
        """The site as the run found it."""
        site = mapping(self.opened.get("site"))
        return SiteState(software_of(self.opened), mapping(site.get("configuration")), mapping(site.get("settings")))

    def in_short(self, *, whole: bool = False) -> RunSummary:
        """Return the run for the overview; with ``whole``, also the answers of its page one."""
        environment = environment_of(self.path, ())
        compared = since(environment.get("comparison"), self.past.verdict)
        worse = f"{compared.sentence}. {compared.changes}." if compared and compared.state == "worse" else ""
        at = self.began.isoformat()
        run = RunSummary(self.past.run, self.path.name, at, self.past.verdict, figures(self.verdict), worse)
        if not whole:
            return run
        summary = summarise(self.verdict, environment)
        return replace(run, sentence=summary.sentence, scope={fact.label: fact.value for fact in summary.scope})


def _badness(verdict: str) -> int:
    return WORST_FIRST.index(verdict) if verdict in WORST_FIRST else WORST_FIRST.index("not proven")


def _proofs(newest: IntactRun, runs: Mapping[str, IntactRun]) -> dict[str, IntactRun]:
    """Return fault → the newest run that proved it, if its folder is still intact."""
    newest_of: dict[str, IntactRun] = {}
    for fault, cell in newest.cells:
        run = runs.get(text(cell.get("run")))
        if run is not None and (fault not in newest_of or run.began > newest_of[fault].began):
            newest_of[fault] = run
    return newest_of
