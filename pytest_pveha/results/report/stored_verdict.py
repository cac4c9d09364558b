"""verdict.json of any version as frozen values. The names of the fields are its keys.

A key that an earlier version lacked gets its default, and no default is a pass. ``judge/schema.py`` describes the file.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from typing import Any, Final

from pytest_pveha.judge.caveats import Caveat, caveats_of, in_words
from pytest_pveha.logbook.kinds import Draw, GateCheck, NodeUpdate, RecordedApproval, Timed
from pytest_pveha.logbook.shape import Shape, model
from pytest_pveha.results.report import words
from pytest_pveha.results.report.values import Claim, Phase
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.levels import OF_UPDATE
from pytest_pveha.terms.updates import STEPS, WATCH
from pytest_pveha.terms.verdicts import GATE, UNCOUNTED

Json = Mapping[str, Any]

_UNKNOWN: Final = "inconclusive"


# --- a test


@model
class GuestForecast(Shape):
    """What was forecast for a guest before a fault, and what was measured. Pairs are bounds in seconds."""

    guest: str = ""
    nodes: Sequence[str] = ()
    starts: tuple[float, float] | None = None
    responds: tuple[float, float] | None = None
    node: str = ""
    started: tuple[float, float | None] | None = None
    responded: tuple[float, float | None] | None = None
    why_unchecked: str = ""
    result: str = "not checked"


@model
class FaultForecast(Shape):
    guests: Sequence[GuestForecast] = ()


@model
class JudgedTest(Shape):
    """A test, a step such as ``return[pve1]``, or a check of the whole run."""

    id: str = ""
    title: str = ""
    verdict: str = _UNKNOWN
    reason: str = ""
    findings: Sequence[Finding] = ()
    claims: Sequence[Claim] = ()
    phases: Sequence[Phase] = ()
    repaired: Sequence[str] = ()
    means: Sequence[str] = ()
    """How its node lost power, such as ``bmc``."""
    stand_in: bool = False
    notes: Sequence[str] = ()
    without_fault: bool = False
    forecasts: Sequence[FaultForecast] = ()
    caveats: Sequence[str] = ()
    """The code of each ``Caveat``. This isn't stored: ``read`` asks ``judge.caveats``."""

    @classmethod
    def read(cls, stored: Json) -> JudgedTest:
        """Return the test with printable texts."""
        return replace(cls.from_json(words.clean(stored)), caveats=caveats_of(stored))

    @property
    def caveat(self) -> str:
        """What it didn't prove although it is accepted, in words."""
        return in_words(map(Caveat, self.caveats))

    @property
    def counts(self) -> bool:
        return self.verdict not in UNCOUNTED

    @property
    def is_accepted(self) -> bool:
        return self.verdict == "accepted"

    @property
    def heading(self) -> str:
        return self.title or self.id

    @property
    def warnings(self) -> list[Finding]:
        return [finding for finding in self.findings if not finding.counts]

    @property
    def cause(self) -> Finding | None:
        """The finding that gives it its verdict, and that caused the others."""
        for finding in self.findings:
            if finding.counts and finding.verdict == self.verdict:
                return finding
        return None

    def claims_of(self, *measures: str) -> list[Claim]:
        return [claim for claim in self.claims if claim.measure in measures]


# --- what the run has proven


@model
class Gate(Shape):
    """The readiness checks before the first fault."""

    verdict: str = _UNKNOWN
    checks: Sequence[GateCheck] = ()


@model
class Unproven(Shape):
    """A test, a measure or the whole run that isn't proven."""

    id: str = ""
    reason: str = ""
    finding: Finding | None = None
    """None in the verdicts of the first releases."""

    @property
    def code(self) -> str:
        return self.finding.code if self.finding else ""

    @property
    def remedy(self) -> str:
        return self.finding.remedy if self.finding else ""


@model
class ListedResult(Shape):
    id: str = ""
    verdict: str = _UNKNOWN


@model
class JudgedStatement(Shape):
    """A statement of ``judge.statements``, judged against all suites."""

    id: str = ""
    question: str = ""
    verdict: str = _UNKNOWN
    reason: str = ""
    tests: Sequence[ListedResult] = ()
    left_out: Sequence[str] = ()
    """The codes of the reasons why others of its tests weren't in the run."""


@model
class CoverageCell(Shape):
    fault: str = ""
    role: str = ""
    subject: str = ""
    proven: str | None = None
    """When it was last proven."""
    age: float | None = None
    here: str | None = None
    """The worst verdict of this run's tests."""


@model
class UncountedRun(Shape):
    run: str = ""
    reason: str = ""


@model
class CoverageMap(Shape):
    cells: Sequence[CoverageCell] = ()
    uncounted: Sequence[UncountedRun] = ()


@model
class ComeBack(Shape):
    """What the forecasts rest on. ``values.forecasts_of`` reads the guests."""

    failovers: Mapping[str, Timed] = field(default_factory=dict)


@model
class GuestRestore(Shape):
    guest: str = ""
    proven: str | None = None
    run: str | None = None
    seconds: float | None = None
    here: str | None = None


@model
class TierEstimate(Shape):
    guests: int = 0
    seconds: float | None = None


@model
class TierRestore(Shape):
    tier: str = ""
    verdict: str = _UNKNOWN
    order: Sequence[str] = ()
    seconds: float | None = None
    bytes_per_second: float | None = None
    estimate: TierEstimate = field(default_factory=TierEstimate)
    without_backup: int = 0


@model
class Restores(Shape):
    guests: Sequence[GuestRestore] = ()
    tiers: Sequence[TierRestore] = ()


@model
class AlertedFault(Shape):
    test: str = ""
    fault: str = ""
    subject: str = ""
    result: str = ""
    verdict: str = _UNKNOWN
    alert: str | None = None
    silenced: bool = False
    low: float | None = None
    high: float | None = None
    finding: Finding | None = None


@model
class Alerts(Shape):
    source: str = ""
    within: float = 0.0
    faults: Sequence[AlertedFault] = ()


# --- what the run has cost the site. The record has these rows too, each with its run


@model
class Outage(Shape):
    """A time in which a guest was down. Without ``high``, nobody saw its end."""

    guest: str = ""
    test: str = ""
    cause: str = ""
    observed: str = ""
    began: str | None = None
    low: float = 0.0
    high: float | None = None
    by_others: bool = False


@model
class Stall(Shape):
    """A time in which writes on Ceph waited."""

    test: str = ""
    observed: str = ""
    began: str | None = None
    low: float = 0.0
    high: float | None = None
    cut_off: Sequence[str] = ()
    run: str | None = None
    at: str | None = None


@model
class StopCounts(Shape):
    crashes: int = 0
    restarts: int = 0
    migrations: int = 0


@model
class GuestStops(Shape):
    """How often a guest was stopped or moved."""

    guest: str = ""
    crashes: int = 0
    restarts: int = 0
    migrations: int = 0
    silences: int = 0
    complete: bool = False
    """Whether the guest was watched throughout."""
    by_others: StopCounts | None = None
    run: str | None = None

    @property
    def ours(self) -> StopCounts:
        """The counts without the stops that somebody else asked for."""
        others = self.by_others or StopCounts()
        return StopCounts(
            self.crashes - others.crashes, self.restarts - others.restarts, self.migrations - others.migrations
        )


@model
class Production(Shape):
    mode: str = ""
    test_guests: Sequence[str] = ()


@model
class SiteAtEnd(Shape):
    compared: bool = False
    differences: Sequence[str] = ()
    surroundings: Sequence[str] = ()
    by_others: Sequence[str] = ()


# --- the rest


@model
class ChangedLevel(Shape):
    code: str = ""
    level: str = ""
    reason: str = ""


@model
class TimeSpent(Shape):
    seconds: float = 0.0
    tool_added: float = 0.0
    tool_added_percent: float | None = None


@model
class Reboot(Shape):
    at: str | None = None
    node: str = ""
    role: str = ""
    shutdown: str = ""
    low: float = 0.0
    high: float = 0.0


@model
class Move(Shape):
    at: str | None = None
    guest: str = ""
    from_: str = ""
    to: str = ""
    how: str = ""
    seconds: float | None = None


@model
class WatchedUpdate(Shape):
    reboots: Sequence[Reboot] = ()
    moves: Sequence[Move] = ()


@model
class StoredVerdict(Shape):
    """The verdict on a run."""

    run: str = ""
    site: str = ""
    simulated: bool = True
    started: str | None = None
    finished: str | None = None
    verdict: str = _UNKNOWN
    scope: str = ""
    gate: Gate = field(default_factory=Gate)
    tests: Sequence[JudgedTest] = ()
    not_proven: Sequence[Unproven] = ()
    requirements: Sequence[JudgedStatement] = ()
    coverage: CoverageMap = field(default_factory=CoverageMap)
    nodes: Mapping[str, str] = field(default_factory=dict)
    """Node → the verdict about its loss."""
    come_back: ComeBack | None = None
    restores: Restores | None = None
    alerts: Alerts | None = None
    downtime: Sequence[Outage] = ()
    stalls: Sequence[Stall] = ()
    stops: Sequence[GuestStops] = ()
    production: Production = field(default_factory=Production)
    left: SiteAtEnd = field(default_factory=SiteAtEnd)
    guest_changes: Sequence[str] = ()
    levels: Sequence[ChangedLevel] = ()
    time: TimeSpent | None = None
    campaign: Draw | None = None
    approval: RecordedApproval | None = None
    update: WatchedUpdate | None = None
    updated_nodes: Sequence[NodeUpdate] = ()

    @classmethod
    def read(cls, stored: Json) -> StoredVerdict:
        """Return the verdict with printable texts."""
        others = dict(stored)
        tests = [JudgedTest.read(test) for test in others.pop("tests", ())]
        return replace(cls.from_json(words.clean(others)), tests=tests)

    @property
    def is_accepted(self) -> bool:
        return words.word(self.verdict) == "accepted"

    @property
    def is_watched(self) -> bool:
        """Whether the run only watched an update."""
        return self.scope == WATCH

    @property
    def is_steered(self) -> bool:
        """Whether it is a run of ``pveha update``, even if that was refused before its first node."""
        return bool(self.updated_nodes) or any(f"suites/{STEPS}::" in test.id for test in self.tests)

    @property
    def counted_tests(self) -> list[JudgedTest]:
        return [test for test in self.tests if test.counts]

    @property
    def gate_findings(self) -> Sequence[Finding]:
        return next((test.findings for test in self.tests if test.id == GATE), ())

    @property
    def repairs(self) -> Counter[str]:
        """What the run repaired itself, with the number of tests after which it did."""
        repairs: Counter[str] = Counter()
        for test in self.tests:
            repairs.update(test.repaired)
        return repairs

    @property
    def campaign_options(self) -> str:
        """The options that draw the same tests again; empty if they weren't drawn."""
        if self.campaign is None:
            return ""
        return f"--pveha-campaign {self.campaign.scenarios} --pveha-seed {self.campaign.seed}"

    @property
    def seconds(self) -> float | None:
        return words.between(self.started, self.finished)

    @property
    def levels_of_site(self) -> list[ChangedLevel]:
        """The changed levels, without those that an update sets itself."""
        ours = OF_UPDATE if self.is_steered else {}
        return [changed for changed in self.levels if ours.get(changed.code) != (changed.level, changed.reason)]
