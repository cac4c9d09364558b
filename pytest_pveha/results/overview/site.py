"""A site's row in the overview: its last verdicts, and what is due. ``acceptance/overview.py`` fills it."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime
from typing import Any, ClassVar

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.responsibility import QUARTER
from pytest_pveha.logbook import upgrade
from pytest_pveha.results.report.badges import Badge, of_record, of_run
from pytest_pveha.terms import words


@dataclass(frozen=True, slots=True)
class DueFaults:
    """Requirements that must be proven, all at the same time and for the same reason."""

    faults: tuple[str, ...]
    at: str
    """When (ISO 8601, UTC). In the past, if it is overdue."""
    why: str

    @property
    def moment(self) -> datetime:
        return datetime.fromisoformat(self.at)


@dataclass(frozen=True, slots=True)
class DeclaredSite:
    """What the inventory says about a site, as far as the overview needs it."""

    site: str
    cluster: str
    simulated: bool
    every: float
    """The seconds for which a proof holds."""

    @classmethod
    def by(cls, inventory: InventoryFile) -> DeclaredSite:
        """Return what this inventory says."""
        organisation = inventory.model.organisation
        model = inventory.model
        every = QUARTER if organisation is None else organisation.revalidate_every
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
    on_test_guests: bool = False
    """Whether its recoveries are those of test guests."""


@dataclass(frozen=True, slots=True)
class AcceptanceState:
    """What page one of the site's record would say."""

    verdict: str
    is_complete: bool
    answer: str
    still_open: str
    within: float | None = None
    """The seconds that the answer promises."""
    lost_data: str = ""

    @property
    def badge(self) -> Badge:
        return of_record(self.verdict)


@dataclass(frozen=True, slots=True)
class OpenRun:
    """A destructive run without a seal that is newer than the site's last test."""

    RUNNING: ClassVar[str] = "running"

    folder: str
    state: str
    """``RUNNING``; or, after a crash, ``dirty`` until it is healed and ``not proven`` from then on."""
    awaits_proof: bool = False
    """Whether it is an update that has left only an unproven node, which no heal can change."""

    @property
    def is_cut_off(self) -> bool:
        return self.state != self.RUNNING

    @property
    def day(self) -> str:
        """The day on which it began. A folder's name starts with that."""
        return f"{self.folder[:4]}-{self.folder[4:6]}-{self.folder[6:8]}"

    @property
    def badge(self) -> Badge:
        return of_run(self.state) if self.is_cut_off else replace(of_run("not proven"), text="Under test")

    @property
    def sentence(self) -> str:
        """What the reader must know. A page that was written during the run may be read after its crash."""
        run = words.clean(self.folder)
        if self.awaits_proof:
            return f"The update {run} was cut off. Repeat its `pveha update` with --continue."
        if self.state == "dirty":
            return f"The run {run} was cut off, and may have left something broken. Run `pveha heal INVENTORY`."
        if self.is_cut_off:
            return f"The run {run} was cut off before its seal. Run `pveha heal INVENTORY`."
        return f"The run {run} has no result yet. If it has ended without one, run `pveha heal INVENTORY`."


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
    """These two count what the acceptance needs: classic tests, nodes and HA guests."""
    due: tuple[DueFaults, ...] = ()
    """What must be tested again, the most urgent first. Empty if nothing was ever tested."""
    uncounted: int = 0
    """Number of runs that don't count, because they are missing, were changed or never sealed."""
    extended: int = 0
    """Number of runs that count only as far as they were sealed, because a heal has extended their journal."""
    unprovable: tuple[str, ...] = ()
    """What the acceptance lacks although no run is due, each with its reason and remedy."""
    acceptance: AcceptanceState | None = None
    """None without a run, or if it isn't known."""
    open_run: OpenRun | None = None
    """It takes the place of the last test and of the acceptance."""

    @property
    def regression(self) -> str:
        """What became worse in the last run that broke something; empty if nothing did."""
        return self.tested[-1].regression if self.tested else ""

    @property
    def next_due(self) -> datetime | None:
        """Return when the next test is due; None if the site has no run."""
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
        data = upgrade.overview_row({**data})
        return cls(
            declared=DeclaredSite(**data["declared"]),
            latest=None if data["latest"] is None else RunSummary(**data["latest"]),
            tested=tuple(RunSummary(**row) for row in data["tested"]),
            due=tuple(DueFaults(tuple(row["faults"]), row["at"], row["why"]) for row in data["due"]),
            unprovable=tuple(data["unprovable"]),
            **{name: data[name] for name in ("proof", "proven", "provable", "uncounted", "extended")},
            acceptance=AcceptanceState(**data["acceptance"]) if data["acceptance"] else None,
            open_run=OpenRun(**data["open_run"]) if data["open_run"] else None,
        )
