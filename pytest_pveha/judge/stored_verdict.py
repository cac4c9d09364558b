"""What verdict.json contains. The judge, the readers and ``schema.py`` all use these types.

The names of the fields are the keys. A new key must be ``Later`` or ``Omitted``. A missing key gets its default, and
no default is a pass. ``stored_tests.py`` and ``stored_come_back.py`` have two of the parts.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import field
from itertools import combinations
from typing import Annotated, Final

from pytest_pveha.judge.stored_come_back import ComeBack
from pytest_pveha.judge.stored_tests import CANT_TELL, JudgedTest
from pytest_pveha.logbook.json_models import AnyObject, Later, Omitted, Published, Shape, Unwritten, model
from pytest_pveha.logbook.kinds import ForecastGuest, GateCheck, NodeUpdate, RecordedApproval, UpdatedSoftware
from pytest_pveha.terms.durations import elapsed
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.levels import OF_UPDATE
from pytest_pveha.terms.move_harm import LOST, UNHEARD
from pytest_pveha.terms.updates import CLEAN, RESET, STEPS, UNKNOWN, WATCH
from pytest_pveha.terms.verdicts import GATE, QUALIFIERS, UNCOUNTED, WORST_FIRST, exit_code

SCHEMA: Final = 1


def _verdicts_of_runs() -> list[str]:
    """Return the verdicts of a run, with those that have qualifiers, such as "accepted (partial, simulated)"."""
    accepted = ["accepted"]
    for count in (1, 2, 3, 4):
        accepted += [f"accepted ({', '.join(some)})" for some in combinations(QUALIFIERS, count)]
    return [*accepted, *(word for word in WORST_FIRST if word != "accepted")]


_OF_CHECKS: Final = ["accepted", "rejected", "inconclusive", "not proven", "not applicable"]
_OF_RESTORES: Final = Published(enum=[*WORST_FIRST, *UNCOUNTED, None])

Moment = Annotated[str | None, Published(type=["string", "null"], format="date-time")]


# --- what the run has found


@model
class Gate(Shape):
    """The readiness checks before the first fault."""

    verdict: Annotated[str, Published(enum=_OF_CHECKS)] = CANT_TELL
    checks: Sequence[AnyObject[GateCheck]] = ()


@model
class Unproven(Shape):
    """A test, a measure or the whole run that isn't proven."""

    id: str = ""
    reason: str = ""
    finding: Omitted[Finding | None] = None

    @classmethod
    def of(cls, name: str, finding: Finding) -> Unproven:
        return cls(name, finding.text, finding)

    @property
    def code(self) -> str:
        return self.finding.code if self.finding else ""

    @property
    def remedy(self) -> str:
        return self.finding.remedy if self.finding else ""


@model
class GuestRestore(Shape):
    """A guest's last proven restore. ``here`` is the worst verdict of this run's restores of it."""

    guest: str = ""
    proven: Moment = None
    run: str | None = None
    seconds: float | None = None
    here: Annotated[str | None, _OF_RESTORES] = None


@model
class TierEstimate(Shape):
    guests: int = 0
    seconds: float | None = None


@model
class TierRestore(Shape):
    tier: str = ""
    verdict: Annotated[str, _OF_RESTORES] = CANT_TELL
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
    """What the monitoring said about one fault. The alert appeared between ``low`` and ``high`` seconds after it."""

    test: str = ""
    """The test or event that injected it."""
    fault: str = ""
    subject: str = ""
    result: str = ""
    """In a few words: ``alert after 1 min 34 s``."""
    verdict: Annotated[str, Published(enum=[*_OF_CHECKS, "warning"])] = CANT_TELL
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
    cause: Annotated[str, Published(enum=["fault", "healing", "evacuation", "other"])] = ""
    """``healing`` is a guest's way home, whether the run asked for it or HA's failback moved it."""
    observed: str = ""
    began: Moment = None
    low: float = 0.0
    high: float | None = None
    by_others: Omitted[bool] = False
    last_service: Omitted[float] = 0.0
    """The least seconds for which one of its ports was closed, if that is much longer than its probes show."""


@model
class Stall(Shape):
    """A time in which writes on Ceph waited."""

    test: str = ""
    observed: str = ""
    began: Moment = None
    low: float = 0.0
    high: float | None = None
    cut_off: Sequence[str] = ()
    run: Unwritten[str | None] = None
    at: Unwritten[str | None] = None


@model
class StopCounts(Shape):
    crashes: Omitted[int] = 0
    restarts: Omitted[int] = 0
    migrations: Omitted[int] = 0


@model
class GuestStops(Shape):
    """How often a guest was stopped or moved."""

    guest: str = ""
    crashes: int = 0
    restarts: int = 0
    migrations: int = 0
    silences: Later[int] = 0
    complete: bool = False
    """Whether the guest was watched throughout."""
    unseen: Later[bool] = False
    """Whether only its process could be watched in a move."""
    by_others: Omitted[StopCounts | None] = None
    run: Unwritten[str | None] = None

    @property
    def ours(self) -> StopCounts:
        """The counts without the stops that somebody else asked for."""
        others = self.by_others or StopCounts()
        return StopCounts(
            self.crashes - others.crashes, self.restarts - others.restarts, self.migrations - others.migrations
        )


@model
class Production(Shape):
    """How a run with test guests treated production. The fields are those of ``ProductionLine``."""

    mode: str = ""
    test_guests: Sequence[str] = ()
    forecast: AnyObject[Mapping[str, ForecastGuest]] = field(default_factory=dict)
    granted_restarts: Omitted[Sequence[str] | None] = None


@model
class SiteAtEnd(Shape):
    """The site at the end compared with the beginning. The entry ``end`` among the tests judges it."""

    compared: bool = False
    differences: Sequence[str] = ()
    surroundings: Sequence[str] = ()
    """Other changes on the nodes, which the run need not have caused."""
    by_others: Omitted[Sequence[str]] = ()
    """The changes in ``surroundings`` that other people made."""


# --- the rest


@model
class ChangedLevel(Shape):
    code: str = ""
    level: str = ""
    reason: str = ""


@model
class TimeSpent(Shape):
    """Seconds of the site's clock, from the journal's first line to its last."""

    seconds: float = 0.0
    waited_for_site: float = 0.0
    """Spent on boots, timers and recoveries."""
    watched: float = 0.0
    """Spent by tests on purpose, to see late failures."""
    tool_added: float = 0.0
    """The rest: questions, dead-men, sampling before a fault, audits."""
    tool_added_percent: float | None = None
    """What the tool added, in percent of the other time; None if there was no other time."""


@model
class CampaignStep(Shape):
    step: int = 0
    id: str = ""


@model
class Campaign(Shape):
    """The tests that were drawn at random."""

    seed: int = 0
    scenarios: int = 0
    steps: Sequence[CampaignStep] = ()


@model
class UpdateReboot(Shape):
    """A node's API didn't respond for ``low`` to ``high`` seconds, and the node came back with another boot id."""

    at: Moment = None
    node: str = ""
    role: str = ""
    shutdown: Annotated[str, Published(enum=[CLEAN, RESET, UNKNOWN])] = ""
    low: float = 0.0
    high: float = 0.0


@model
class UpdateMove(Shape):
    at: Moment = None
    guest: str = ""
    from_: str = ""
    to: str = ""
    how: Annotated[str, Published(enum=["migration", "failed migration", "no task"])] = ""
    seconds: int | None = None


@model
class WatchedUpdate(Shape):
    """The command of ``pveha watch``, and what happened while it ran."""

    program: str = ""
    exit_code: int | None = None
    reboots: Sequence[UpdateReboot] = ()
    moves: Sequence[UpdateMove] = ()


_NO_TEST_GUESTS: Final = Production()


@model
class Verdict(Shape):
    """The verdict on a run."""

    schema: Annotated[int, Published(const=SCHEMA)] = SCHEMA
    run: str = ""
    site: str = ""
    simulated: bool = True
    started: Moment = None
    finished: Moment = None
    verdict: Annotated[str, Published(enum=_verdicts_of_runs())] = CANT_TELL
    scope: str = ""
    gate: Gate = field(default_factory=Gate)
    tests: Sequence[JudgedTest] = ()
    not_proven: Sequence[Unproven] = ()
    nodes: Later[Mapping[str, Annotated[str, Published(enum=list(WORST_FIRST))]]] = field(default_factory=dict)
    """Node → the verdict about its loss."""
    come_back: Omitted[ComeBack | None] = None
    restores: Omitted[Restores | None] = None
    """None unless the inventory asks for complete restores."""
    alerts: Omitted[Alerts | None] = None
    """None if the run didn't check alerts."""
    downtime: Omitted[Sequence[Outage]] = ()
    stalls: Omitted[Sequence[Stall]] = ()
    stops: Omitted[Sequence[GuestStops]] = ()
    production: Omitted[Production] = _NO_TEST_GUESTS
    left: SiteAtEnd = field(default_factory=SiteAtEnd)
    guest_changes: Omitted[Sequence[str]] = ()
    """The guests that were added, retired, moved or switched off since the last test, in sentences."""
    levels: Later[Sequence[ChangedLevel]] = ()
    time: TimeSpent | None = None
    campaign: Campaign | None = None
    approval: RecordedApproval | None = None
    update: Omitted[WatchedUpdate | None] = None
    updated_nodes: Omitted[Sequence[NodeUpdate]] = ()
    """A row for each node, if the run steered an update."""
    updated_software: Omitted[AnyObject[UpdatedSoftware] | None] = None

    @property
    def exit_code(self) -> int:
        return exit_code(self.verdict)

    @property
    def is_accepted(self) -> bool:
        return self.exit_code == 0

    @property
    def warnings(self) -> list[Finding]:
        """The warnings of all tests."""
        warnings = []
        for test in self.tests:
            warnings += test.warnings
        return warnings

    @property
    def lost_services(self) -> list[Finding]:
        """A finding for each restart of this run after which its guest lacked a service."""
        lost = []
        for test in self.tests:
            lost += [finding for finding in test.findings if finding.code in LOST]
        return lost

    @property
    def unheard(self) -> list[str]:
        """The VMs that we haven't heard since our restart."""
        return sorted({warning.subject for warning in self.warnings if warning.code == UNHEARD.name})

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
        return elapsed(self.started, self.finished)

    @property
    def levels_of_site(self) -> list[ChangedLevel]:
        """The changed levels, without those that an update sets itself."""
        ours = OF_UPDATE if self.is_steered else {}
        return [changed for changed in self.levels if ours.get(changed.code) != (changed.level, changed.reason)]
