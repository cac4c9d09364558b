"""One model for each kind of journal line, shared by the writers and the readers. Format: contributing/journal.md.

Times named ``low``, ``high``, ``before``, ``after``, ``first``, ``last``, ``first_end`` and ``last_end`` are monotonic
nanoseconds of the journal's own clock.

A new field of a released kind must be ``Omitted``, or a step in ``upgrade`` must supply it: journals of that release
lack it. A field's default is what a reader gets from a damaged line, so it must never be the better news.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from typing import Any, ClassVar, Final, NamedTuple, Self

from pytest_pveha.logbook.shape import Omitted, Shape, Word, model
from pytest_pveha.terms import expectations
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.finding import Finding

Write = Callable[[str, dict[str, Any]], object]
"""Writes one line: its kind and its data."""

NEVER: Final = 1 << 62
"""The end (mono ns) of what nobody saw ending."""
MOST: Final = 1 << 40
"""A greater count can't be ours."""

KINDS: Final[dict[str, type[LineData]]] = {}
"""Each kind's name, with its model."""

_ANSWERS: Final = ("yes", "no", "cant_tell")


class LineData(Shape):
    """The data of a line."""

    __slots__ = ()

    KIND: ClassVar[str]
    CONTROL: ClassVar[bool] = False
    """Whether the writer syncs the line to the disk before it goes on."""

    def __init_subclass__(cls) -> None:
        if "KIND" in vars(cls):
            KINDS[cls.KIND] = cls

    def write_to(self, write: Write) -> None:
        """Write the line."""
        write(self.KIND, self.to_json())

    @property
    def is_sound(self) -> bool:
        """Whether its values are possible together."""
        return True

    @classmethod
    def missing(cls, data: Mapping[str, Any]) -> list[str]:
        """Return the sorted names of the required fields that the data lacks.

        The writer accepts such a line, since a run that has broken something must reach its heal. The judge treats
        what is missing as not observed.
        """
        return sorted(cls.required() - data.keys())


# --- the run ----------------------------------------------------------------------------------------------------------


@model
class ListedTest(Shape):
    """A test in a list of the opening line; with the reason if it is left out."""

    id: str = ""
    title: str = ""
    reason: Omitted[str | None] = None
    finding: Omitted[Finding | None] = None


@model
class RecordedApproval(Shape):
    """The second signature that armed the run, as checked at its beginning."""

    approved_by: str = ""
    key: str = ""
    """The key's fingerprint."""
    plan_digest: str = ""


@model
class RecordedConsent(Shape):
    """Who allowed the run's faults, and for when."""

    granted_by: str = ""
    change_ticket: str = ""
    not_before: str = ""
    not_after: str = ""
    window: str | None = None
    """The recurring hours of a standing consent."""


@model
class DrawnStep(Shape):
    """A test that a campaign drew."""

    step: int | None = None
    id: str = ""


@model
class Draw(Shape):
    """The tests that a campaign drew at random."""

    seed: int | None = None
    scenarios: int | None = None
    steps: Sequence[DrawnStep] = ()


@model
class RunOpen(LineData):
    """The first line: the site, and what the run is to do."""

    KIND = "run.open"
    CONTROL = True

    run: str = ""
    site: str = ""
    simulated: bool = True
    proxmox: bool = True
    cluster: str = ""
    pveha: str = ""
    build: Omitted[str | None] = None
    """The commit of pytest-pveha, and the checksum of its code."""
    pve: Mapping[str, str] = field(default_factory=dict)
    """Each node's version of Proxmox VE."""
    software: Omitted[Mapping[str, Any] | None] = None
    """Each node's packages, kernel, firmware, watchdog and NICs."""
    inventory_sha256: str = ""
    scope: str = ""
    partial: bool = True
    """Whether the user left tests out."""
    selected: Sequence[ListedTest] = ()
    not_selected: Sequence[ListedTest] = ()
    not_applicable: Sequence[ListedTest] = ()
    waived: Sequence[ListedTest] = ()
    unprovable: Omitted[Sequence[ListedTest] | None] = None
    """Selected tests that are not proven because the site lacks redundancy."""
    not_asked: Sequence[ListedTest] = ()
    """Readiness tests that weren't selected."""
    scenarios: Mapping[str, str] = field(default_factory=dict)
    """Each listed test's id without its target → what its mark ``scenario`` names."""
    without_turn: Omitted[Sequence[Finding]] = ()
    """Why some nodes weren't chosen for tests."""
    bonded_nodes: Omitted[Sequence[str] | None] = None
    """The nodes on which a guests' network may go over a bond; None if the run didn't look."""
    objectives: Mapping[str, Any] = field(default_factory=dict)
    guests: Omitted[Mapping[str, Any] | None] = None
    """The cluster's guests, if the inventory selects them by rules."""
    guests_before: Omitted[Mapping[str, Any] | None] = None
    """The same of the last run that injected a fault."""
    consent_guests: Omitted[Mapping[str, Any] | None] = None
    """The consent's begin (epoch s), and the guests for which each of its ids and names was given, if known."""
    levels: Omitted[Sequence[Any] | None] = None
    consent: Omitted[RecordedConsent | None] = None
    """Its fields are empty if the inventory has none. None means that it wasn't recorded."""
    approval: RecordedApproval | None = None
    campaign: Draw | None = None
    rules: Omitted[int | None] = None
    """The version of the rules for judging, which the journal adds itself."""


@model
class Readiness(Shape):
    """Whether the readiness checks pass again at the end of the run."""

    answer: str = ""
    saw: str = ""
    findings: Omitted[Sequence[Finding]] = ()


@model
class SnapshotLine(LineData):
    """The site as the run found it, or as it left it."""

    KIND = "snapshot"

    as_: str = ""
    """Either found or left."""
    site: Mapping[str, Any] = field(default_factory=dict)
    differences: Omitted[Sequence[str] | None] = None
    surroundings: Omitted[Sequence[str] | None] = None
    """Differences that a reboot or other people made."""
    ready: Omitted[Readiness | None] = None
    by_others: Omitted[Sequence[str] | None] = None
    """The rows of ``surroundings`` that other people made."""
    unwatched_ends: Omitted[Sequence[str] | None] = None
    """The guests whose process may have ended while no test or move was watching."""
    findings: Omitted[Sequence[Finding]] = ()
    """What the last comparison has found that no test has reported, and that healing doesn't repair."""


@model
class EarlierProof(Shape):
    """When and where a fault on a node or guest was proven."""

    fault: str = ""
    role: str = ""
    subject: str = ""
    at: str = ""
    run: str = ""
    test: Omitted[str | None] = None


@model
class UncountedRun(Shape):
    """An earlier run that doesn't count."""

    run: str = ""
    reason: str = ""


@model
class EarlierRuns(Shape):
    """What earlier runs proved."""

    runs: Sequence[Mapping[str, Any]] = ()
    proofs: Sequence[EarlierProof] = ()
    uncounted: Sequence[UncountedRun] = ()


@model
class Provable(Shape):
    """A fault that can be proven of these subjects, and of all the site's nodes or guests if ``of`` says so."""

    fault: str = ""
    role: str = ""
    of: str = ""
    subjects: Sequence[str] = ()


@model
class LastRestore(Shape):
    """A guest's last proven restore, with its duration; without ``at`` it never had one."""

    guest: str = ""
    at: str = ""
    run: str = ""
    seconds: float | None = None


@model
class HistoryLine(LineData):
    """What earlier runs proved, and what can be proven."""

    KIND = "history"

    earlier: EarlierRuns = field(default_factory=EarlierRuns)
    wanted: Sequence[Provable] = ()
    restores: Omitted[Sequence[LastRestore] | None] = None
    """Each guest that needs a backup, if the inventory asks for complete restores."""


@model
class GateCheck(Shape):
    """A readiness check with its answer."""

    id: str = ""
    title: str = ""
    answer: str = ""
    """Also not_there: the check needs Proxmox VE, which the site doesn't have."""
    saw: str = ""
    advice: str = ""
    short: Omitted[str] = ""
    findings: Omitted[Sequence[Finding]] = ()
    blocks: Omitted[bool] = False
    """Whether its answer refuses faults. An answer of yes never does."""


@model
class GateLine(LineData):
    """The readiness checks before the first fault."""

    KIND = "gate"

    checks: Sequence[GateCheck] = ()
    """Those that can refuse a fault."""
    others: Omitted[Sequence[GateCheck]] = ()
    """The other checks of the site's configuration. A run asks them once."""


@model
class Foreseen(Shape):
    """The plan's decision about a test, as the codes of its reasons. Without any, the test is granted."""

    id: str = ""
    refused: Omitted[Sequence[str]] = ()
    doubts: Omitted[Sequence[str]] = ()
    predicted: Omitted[Sequence[str]] = ()
    skipped: Omitted[Sequence[str]] = ()


@model
class PlanLine(LineData):
    """What a plan says about the destructive tests, right before the first of them."""

    KIND = "plan"

    tests: Sequence[Foreseen] = ()
    unfit_nodes: Omitted[Sequence[Finding]] = ()
    """Why the test of their loss can't run on some nodes. Each has its node as the subject."""


@model
class RunClose(LineData):
    """How the run ended."""

    KIND = "run.close"
    CONTROL = True

    exit_reason: str = ""
    not_run: Sequence[str] = ()
    waited: int | None = None
    """Nanoseconds spent waiting for the site; ``watched`` has those spent watching it on purpose."""
    watched: int | None = None
    why: Omitted[str] = ""
    unchecked: Omitted[Sequence[str] | None] = None
    """After a crash, the tests whose pass doesn't count, because a check that follows them never happened."""


@model
class Note(LineData):
    """A remark for people."""

    KIND = "note"
    CONTROL = True  # an undo must be on disk before its change

    text: str = ""
    requested: Omitted[Sequence[str] | None] = None
    """HA services that were asked to start, stop or disable."""
    repaired: Omitted[bool] = False
    """Whether the run put this right itself. The verdict lists it."""
    postponed: Omitted[bool] = False
    """Whether the time or the state of the site kept the test from its turn."""
    not_emptied: Omitted[str] = ""
    """The node that the run tried in vain to empty."""
    placed: Omitted[Mapping[str, str] | None] = None
    """Guest → the ``status@node`` in which other people have left it. Healing restores that."""
    wanted: Omitted[Mapping[str, str] | None] = None
    """Those of these guests whose HA state people have changed → that state; empty if they took it out of HA."""
    placed_at: Omitted[float | None] = None
    """When that was seen (epoch s)."""
    undo: Omitted[Mapping[str, str] | None] = None
    """How to undo a change that a test is about to make by a handle's method."""
    undone: Omitted[bool] = False
    """Whether every ``undo`` before this line is done, and the site is as found."""
    tolerated: Omitted[str] = ""
    """The error in spite of which the run went on. ``text`` says what followed from it."""
    unhealed: Omitted[bool] = False
    """Whether healing has failed outside a test, as at the end of the run. That makes the run dirty."""
    healed: Omitted[bool] = False
    """Whether a heal after the run has undone all that the run left."""


# --- tests ------------------------------------------------------------------------------------------------------------


@model
class Standstill(LineData):
    """Our clock stood still for so many seconds ± ``error`` between two moments, and spoilt these tests and steps."""

    KIND = "standstill"

    low: int = 0
    high: int = NEVER
    seconds: float = 0.0
    error: float = 0.0
    tests: Sequence[str] = ()


@model
class TestOpen(LineData):
    """A test or an event begins. It is written again when the roles are known."""

    __test__ = False
    KIND = "test.open"

    id: str = ""
    title: str = ""
    roles: Mapping[str, str] = field(default_factory=dict)
    expected_seconds: float | None = None
    event: Omitted[bool] = False
    moves: Omitted[bool] = False
    """Whether it is no test of pytest, but the migrations that empty a node, or those back."""
    trial: Omitted[bool] = False
    """Whether it is no test of pytest, but a trial."""


@model
class EventLine(LineData):
    """The test judges that event."""

    KIND = "event"

    event: str = ""
    guest: Omitted[str] = ""
    """If the event restores several guests: the one whose part this test judges."""

    @property
    def is_sound(self) -> bool:
        return bool(self.event)


@model
class Played(LineData):
    """The event's script has ended."""

    KIND = "played"


@model
class UpdateLine(LineData):
    """The site's own update begins or has ended. The run only watches it."""

    KIND = "update"

    program: str = ""
    """The name of the user's command; empty if there is none."""
    ended: bool = False
    exit_code: int | None = None


@model
class NodeUpdate(LineData):
    """How far ``pveha update`` has come on a node. A later line about the same node replaces it."""

    KIND = "update.node"

    node: str = ""
    state: str = ""
    """One of ``terms.updates.STATES``."""
    before: Mapping[str, str] | None = None
    after: Mapping[str, str] | None = None
    """The versions of Proxmox VE, of the kernel, and of each package that has changed."""
    proof: Omitted[Sequence[str]] = ()
    """What has passed on the node since its reboot."""
    untried: Omitted[Sequence[str]] = ()
    """What test guests couldn't show there."""


@model
class NodeBefore(LineData):
    """What a node had before the first command of ``pveha update``. A run that continues compares it with this."""

    KIND = "update.before"

    node: str = ""
    memory: int = 0
    cpus: int = 0
    storages: Sequence[str] = ()
    configuration: Mapping[str, str] | None = None


@model
class UpdatedSoftware(LineData):
    """What the nodes run at the end of ``pveha update``. Its results are about that, instead of ``RunOpen``'s."""

    KIND = "update.software"

    pve: Mapping[str, str] | None = None
    software: Mapping[str, Any] | None = None


@model
class ExpectLine(LineData):
    """An expected condition and its outcome. It came true between ``low`` and ``high``."""

    KIND = "expect"

    condition: str = ""
    within: float | None = None
    outcome: str = ""
    saw: str = ""
    low: int | None = None
    high: int | None = None
    topic: Omitted[str] = ""
    code: Omitted[str] = ""
    findings: Omitted[Sequence[Finding]] = ()
    only_for: Omitted[str] = ""
    """In an event: the guest whose test alone judges this line."""

    @classmethod
    def not_there(cls, condition: str, saw: str) -> Self:
        """Return the line about something that the site doesn't have or doesn't report. It decides nothing."""
        return cls(condition, 0.0, "not_there", saw)

    @property
    def general_finding(self) -> Finding:
        """The finding of a wait that wasn't met, if the line has none of its own."""
        make_finding = expectations.not_met if self.outcome == "not_met" else expectations.not_seen
        return make_finding(expectations.NOT_MET, self.condition or "an expectation", self.within, self.saw)

    @property
    def is_sound(self) -> bool:
        return self.outcome in ("met", "not_met", "cant_tell", "not_there")


@model
class ClaimLine(LineData):
    """A measure, with the objective that it must meet."""

    KIND = "claim"

    measure: str = ""
    subject: str = ""
    params: Mapping[str, Any] = field(default_factory=dict)
    op: str = ""
    objective: float | None = None
    unit: str = ""
    default: Omitted[bool] = False
    """Whether the objective is our default, not the site's own."""
    reported: Omitted[bool] = False
    """Whether there is no objective, so that the value is only reported."""
    package: Omitted[str] = ""
    """The package and version of a site's own measure; without a package, ``module`` names it."""
    module: Omitted[str] = ""
    limit_in_test: Omitted[bool] = False
    """Whether the objective is written in the test, so that the inventory can't change it."""
    only_for: Omitted[str] = ""
    """In an event: the guest whose test alone judges this line."""


@model
class AuditLine(LineData):
    """The answer of an audit, or of a check that a test asked."""

    KIND = "audit"

    audit: str = ""
    answer: str = ""
    saw: str = ""
    findings: Omitted[Sequence[Finding]] = ()
    only_for: Omitted[str] = ""
    """In an event: the guest whose test alone judges this line."""

    @property
    def is_sound(self) -> bool:
        return self.answer in _ANSWERS


@model
class AskLine(LineData):
    """A person is asked to do a step."""

    KIND = "ask"

    step: str = ""
    text: str = ""
    who: str = ""
    within: float | None = None

    @property
    def is_sound(self) -> bool:
        return bool(self.step)


@model
class AnswerLine(LineData):
    """A person answered between two moments."""

    KIND = "answer"

    step: str = ""
    answer: str = ""
    user: str = ""
    way: str = ""
    low: int = 0
    high: int = 0

    @property
    def is_sound(self) -> bool:
        return bool(self.step and self.answer) and self.low <= self.high


@model
class TestClose(LineData):
    """How a test or an event ended."""

    __test__ = False
    KIND = "test.close"

    outcome: str = ""
    error: str | None = None
    """The name of the error's class."""
    reason: str = ""
    findings: Omitted[Sequence[Finding]] = ()


# --- faults -----------------------------------------------------------------------------------------------------------


@model
class FaultLine(LineData):
    """A line about the fault with this id."""

    CONTROL = True

    fault: str = ""


@model
class AlertTarget(Shape):
    """Which alerts are about a fault, on a site that checks its alerts."""

    subjects: Sequence[str] = ()
    """An alert that names one of these counts."""
    nodes: Sequence[str] = ()
    """One that names one of these counts if it also has the ``topic``; see ``terms.alerts``."""
    topic: str = ""
    alerts: Sequence[str] = ()
    """The names of the only alerts that count, if the inventory has them."""
    needed: bool = True
    lasts: float | None = None
    """Seconds after which the site may have undone the fault by itself."""


@model
class AboutFault(Shape):
    """What the judge needs to know about a fault; ``judge.records.FaultRecord`` explains the fields."""

    proves: str = ""
    of: Sequence[str] = ()
    down: Omitted[Sequence[str] | None] = None
    hung: Sequence[str] = ()
    bites_when_seen: bool = False
    ends_feeding: bool = False
    restores: str | None = None
    means: Omitted[str] = ""
    alert: Omitted[AlertTarget | None] = None
    background: Omitted[bool] = False


@model
class FaultPlan(FaultLine):
    """A fault is about to be injected. The line suffices to heal it."""

    KIND = "fault.plan"

    type: str = ""
    params: Mapping[str, Any] = field(default_factory=dict)
    undo: Mapping[str, Any] = field(default_factory=dict)
    """``by_hand`` has what a person types."""
    trial: bool = False
    """Whether this is the short cut before the real one."""
    unattended: bool = False
    """Whether the nodes undo it themselves."""
    package: Omitted[str] = ""
    about: Omitted[AboutFault | None] = None
    boots: Omitted[Mapping[str, float] | None] = None
    """Seconds that the nodes it may take down need to boot, as far as that is known."""
    left_down: Omitted[Sequence[str] | None] = None
    """The guests that stay down until it is healed, with the consent's leave."""


@model
class FaultArm(FaultLine):
    """These nodes undo the fault themselves after so many seconds."""

    KIND = "fault.arm"

    nodes: Sequence[str] = ()
    seconds: float | None = None
    outlives_reboot: bool = False


@model
class FaultInject(FaultLine):
    """The fault was injected between these moments."""

    KIND = "fault.inject"

    before: int | None = None
    after: int | None = None


@model
class FaultEffect(FaultLine):
    """Whether the fault took effect, and between which moments."""

    KIND = "fault.effect"

    answer: str = ""
    saw: str = ""
    low: int | None = None
    high: int | None = None


@model
class FaultHeal(FaultLine):
    """The fault's undo begins."""

    KIND = "fault.heal"


@model
class FaultHealed(FaultLine):
    """Whether the undo was observed."""

    KIND = "fault.healed"

    answer: str = ""
    saw: str = ""


@model
class FaultFired(FaultLine):
    """Nodes undid the fault by themselves between these moments; None if a moment is unknown."""

    KIND = "fault.fired"

    nodes: Sequence[str] = ()
    low: int | None = None
    high: int | None = None


@model
class FaultClose(FaultLine):
    """The fault is healed, not_healed or not_injected."""

    KIND = "fault.close"

    outcome: str = ""


# --- alerts -----------------------------------------------------------------------------------------------------------


@model
class AboutAlerts(LineData):
    """A line about the site's alerts. It belongs to no test."""


@model
class AlertsOpen(AboutAlerts):
    """The run begins to read alerts. A fault must raise one within so many seconds."""

    KIND = "alerts.open"

    source: str = ""
    within: float = 0.0

    @property
    def is_sound(self) -> bool:
        return 0 < self.within < MOST


@model
class AlertsRead(AboutAlerts):
    """The run read the alerts without a gap from ``first`` to ``last``. If ``trouble`` is set, every try failed."""

    KIND = "alerts.read"

    first: int = NEVER
    last: int = 0
    trouble: str = ""


@model
class AlertLine(AboutAlerts):
    """An alert appeared between two moments. If it is listed again after its end, the line is repeated."""

    KIND = "alert"

    number: int = 0
    name: str = ""
    subjects: Sequence[str] = ()
    """The parts of the site that it names."""
    topics: Sequence[str] = ()
    low: int | None = None
    """None if there was no reading before."""
    high: int = 0
    started: int = 0
    """When it began by its own word, on our clock (mono ns)."""
    muted: str = ""
    """One of silenced and inhibited, or empty."""

    @property
    def is_sound(self) -> bool:
        return self.low is None or self.low <= self.high


@model
class AlertEnd(AboutAlerts):
    """The alert was no longer listed at that moment."""

    KIND = "alert.end"

    number: int = 0
    high: int = 0


# --- observations -----------------------------------------------------------------------------------------------------


@model
class WatchLine(LineData):
    """A probe begins."""

    KIND = "watch"

    probe: str = ""
    subject: str = ""
    what: str = ""
    period_ms: int = 0
    """The longest time between two questions."""
    patience_ms: Omitted[int | None] = None
    """How long it waits for an answer, if that may be longer than the time between two questions."""

    @property
    def is_sound(self) -> bool:
        return bool(self.probe and self.subject)


@model
class Samples(LineData):
    """Equal answers of one probe in a row. Each was true at some moment between its question and its end."""

    KIND = "samples"

    probe: str = ""
    subject: str = ""
    answer: str = ""
    saw: str = ""
    first: int = 0
    """When the first question was sent; it was answered at ``first_end``. The same holds for ``last``."""
    last: int = 0
    first_end: int = 0
    last_end: int = 0
    count: int = 0
    worst_gap: int = 0
    """The longest time (ns) between two questions."""
    first_out: Omitted[int | None] = None
    """By when the first question had left, if nobody answered it."""
    worst_late: int = 0
    """The longest delay (ns) against the schedule."""

    @property
    def is_sound(self) -> bool:
        """Whether the line names its probe and subject, and has a known answer and moments in a possible order.

        ``first`` and ``last`` are when the first and the last question were sent, ``…_end`` when each ended, and
        ``first_out`` by when an unanswered first one had left.
        """
        return (
            bool(self.probe and self.subject)
            and self.answer in ("good", "bad", "unknown")
            and self.first <= self.last <= self.last_end
            and self.first <= self.first_end <= self.last_end
            and self.count >= 1
            and (self.first_out is None or self.first <= self.first_out <= self.first_end)
        )


@model
class Took(LineData):
    """How long the good answers of one probe took between two moments."""

    KIND = "took"

    probe: str = ""
    subject: str = ""
    since: int = 0
    until: int = 0
    took: Sequence[tuple[int, int]] = ()
    """Each step of length (see ``logbook.latency``), with its number of answers."""

    @property
    def is_sound(self) -> bool:
        counted = {steps for steps, count in self.took if 0 <= steps < MOST and 0 < count < MOST}
        return bool(self.probe) and self.since <= self.until and len(counted) == len(self.took)


SWITCHED_POWER: Final = frozenset({"bmc", "fence-agent", "pdu", "bmc+pdu"})
"""The ``means`` of faults that stay open while their nodes boot. A dead-man that acts meanwhile only repeats us."""

INACTIVE_GROUPS = "ceph/inactive"
"""The ``what`` of a ``Seen`` whose value has the ids of Ceph's inactive placement groups, or is ``NOT_LISTED``."""
NOT_LISTED = "not listed"


@model
class Seen(LineData):
    """A value changed from ``old`` to ``new`` between two moments. ``old`` is None at the first look."""

    KIND = "seen"

    what: str = ""
    old: Word | None = None
    new: Word = ""
    low: int = 0
    high: int = 0
    source: str = ""
    """One of api, ssh, bmc and journal NODE."""

    @property
    def span(self) -> tuple[int, int]:
        """The moments between which the value changed (mono ns)."""
        return self.low, self.high

    @property
    def is_change(self) -> bool:
        """Whether the value differs from an earlier look, and this isn't the first look."""
        return self.old not in (None, self.new)

    @property
    def is_sound(self) -> bool:
        return bool(self.what) and self.low <= self.high


@model
class LedgerLine(LineData):
    """A question to a canary about its writes. Each ``event`` has a model that adds the answer."""

    KIND = "ledger"

    guest: str = ""
    event: str = ""
    asked: int = 0
    answered: int = 0

    @classmethod
    def model_for(cls, data: Mapping[str, Any]) -> type:
        event = data.get("event")
        return _LEDGER_EVENTS.get(event, cls) if isinstance(event, str) else cls

    @property
    def is_sound(self) -> bool:
        return bool(self.guest and self.event) and self.asked <= self.answered


@model
class LedgerSilent(LedgerLine):
    """Nobody answered."""

    saw: str = ""


@model
class LedgerAnswer(LedgerLine):
    """This start of the canary's program answered. Its times, such as ``uptime``, are ns since the guest booted."""

    incarnation: str = ""
    uptime: int | None = None


@model
class LedgerStart(LedgerAnswer):
    """The program was started."""

    saw: str = ""


@model
class LedgerRead(LedgerAnswer):
    """The new writes of the incarnation ``of``."""

    of: str = ""
    mine: bool = False
    """Whether that incarnation answered itself."""
    first: int | None = None
    last: int | None = None
    acknowledged: int = 0
    failed: int = 0
    """Writes that failed to sync."""
    broken: int = 0
    """Writes that don't fit into the chain of hashes, whose last one is ``head``."""
    head: str = ""
    begun: int | None = None
    first_ack: int | None = None
    last_ack: int | None = None
    gaps: Sequence[tuple[int, int]] = ()
    """Hundredths of a second between two acknowledgements, and how often."""
    took: Sequence[tuple[int, int]] = ()
    """Hundredths of a second that a write took, and how often."""
    long: Sequence[tuple[int, int]] = ()
    """Begin and end of each gap of a second or more."""


@model
class LedgerCheck(LedgerAnswer):
    """How many durable writes are still there: in the guest, or in its ``copy``."""

    of: str = ""
    durable: int = 0
    last: int = 0
    last_ack: int | None = None
    lost: int = 0
    first_lost: int | None = None
    kept: int = 0
    """The last write that is still there, with its incarnation ``kept_of`` and its time ``kept_ack``."""
    kept_of: str | None = None
    kept_ack: int | None = None
    copy: Omitted[str] = ""


_LEDGER_EVENTS: Final[Mapping[str, type[LedgerLine]]] = {
    "silent": LedgerSilent,
    "start": LedgerStart,
    "read": LedgerRead,
    "check": LedgerCheck,
    "copy": LedgerCheck,
}


@model
class SceneGuest(Shape):
    """A guest before the first fault, with its objectives in seconds."""

    was: str = ""
    """Its ``Placement``."""
    ha: bool = False
    rto: float | None = None
    stall: float | None = None
    """How long its writes may stall; None on a site without Ceph."""


@model
class SceneCanary(Shape):
    """A canary's objectives in seconds."""

    stall: float | None = None
    rpo: float | None = None
    ceph: Omitted[bool | None] = None
    """Whether a disk of it may lie on Ceph."""


@model
class SceneService(Shape):
    """A service that its members provide while ``needs`` of them run, with its objective in seconds."""

    members: Sequence[str] = ()
    needs: int = 0
    rto: float | None = None


@model
class SceneLine(LineData):
    """The site right before the test's first fault, for the rules of every test."""

    KIND = "scene"

    nodes: Sequence[str] = ()
    guests: Mapping[str, SceneGuest] = field(default_factory=dict)
    canaries: Mapping[str, SceneCanary] = field(default_factory=dict)
    slowdown: float | None = None
    slowdown_is_default: Omitted[bool | None] = None
    settle: float | None = None
    audits: Sequence[str] = ()
    services: Omitted[Mapping[str, SceneService] | None] = None
    """By the subject of their probes, ``service:NAME``."""

    def guest(self, sid: str) -> SceneGuest:
        """Return what is known about the guest, which may be nothing."""
        return self.guests.get(sid) or SceneGuest()

    def canary(self, sid: str) -> SceneCanary:
        """Return the canary's objectives; another guest has none."""
        return self.canaries.get(sid) or SceneCanary()


@model
class ForecastGuest(Shape):
    """Where HA will recover a guest, and between which seconds after the fault."""

    nodes: Sequence[str] = ()
    """Each possible node; none if HA will find no node."""
    starts: tuple[float, float] | None = None
    responds: tuple[float, float] | None = None
    """None if no earlier run has measured its boot."""


@model
class ForecastLine(LineData):
    """What the next fault will do to the guests of the nodes that it takes away."""

    KIND = "forecast"

    fault: str = ""
    lost: Sequence[str] = ()
    guests: Mapping[str, ForecastGuest] = field(default_factory=dict)


@model
class ProductionLine(LineData):
    """The run has test guests."""

    KIND = "production"

    mode: str = "spare"
    test_guests: Sequence[str] = ()
    forecast: Mapping[str, ForecastGuest] = field(default_factory=dict)
    """With ``spare``: what would become of each of the site's HA guests if its node lost power."""
    granted_restarts: Omitted[Sequence[str] | None] = None
    """The guests that healing may restart. Only a run that spares production and has a consent lists them."""


@model
class Services(Shape):
    """What a guest offered at the end of a boot."""

    ports: Sequence[int] = ()
    """The TCP ports that accepted connections."""
    compared: bool = False
    """Whether we knew which ports to expect. Otherwise ``ports`` are those that happened to open."""
    closed: Omitted[Sequence[int]] = ()
    """The expected ports that stayed closed."""
    failed_units: Omitted[Sequence[str]] = ()
    """The systemd units that have failed, and had worked before."""
    declared: Omitted[bool] = False
    """Whether we expected only the ports of its probes, because we couldn't look into it."""
    moved: Omitted[Sequence[int]] = ()
    """The expected ports that stayed closed while it lacked a floating address. Another machine may have both."""
    failed_again: Omitted[Sequence[str]] = ()
    """The systemd units that have failed, and hadn't worked before either."""
    probed: Omitted[Sequence[int]] = ()
    """The ports of its probes in the inventory."""
    local: Omitted[Sequence[int]] = ()
    """Those of ``ports`` and ``closed`` that listened only on loopback."""
    running: Omitted[Sequence[str]] = ()
    """The expected services that ran steadily, and their other sockets, such as ``UDP port 161``."""
    stopped: Omitted[Sequence[str]] = ()
    """Those that didn't, without having failed."""
    held: Omitted[Sequence[int]] = ()
    """The ports that Docker or systemd holds for an application from which we got no response."""
    newer: Omitted[Sequence[str]] = ()
    """The services that a copy lacks, because they are newer than its backup."""
    unseen: Omitted[Sequence[str]] = ()
    """What else it had before and lacks now, which may be harmless."""
    lost_settings: Omitted[Sequence[str]] = ()
    """The settings of the backup that a copy didn't get. Such a copy times nothing."""
    not_enabled: Omitted[Sequence[str]] = ()
    """Those of ``stopped`` and ``closed`` that somebody had started by hand, and that nothing starts at boot."""
    started_anyway: Omitted[Sequence[str]] = ()
    """The ports and containers that seemed started by hand, and that a copy's boot has started, as cron may."""

    @property
    def missing(self) -> list[str]:
        """What the guest no longer offers, such as ``port 5432``."""
        ports = [
            f"port {port} (open only on loopback)" if port in self.local else f"port {port}" for port in self.closed
        ]
        return [*ports, *self.failed_units, *self.stopped]

    @property
    def is_complete(self) -> bool:
        """Whether the guest was seen to offer all that it had offered before."""
        saw_less = self.declared or self.moved or self.held or self.newer or self.unseen or self.lost_settings
        return self.compared and not (self.missing or saw_less)


@model
class BootLoad(Shape):
    """A boot's load and the delay that the other copies gave it, in seconds. ``judge/crowding.py`` explains them."""

    own: float = 0.0
    delay: float = 0.0


@model
class GroupBoot(Shape):
    """What a restored copy has shown among the copies that were started with it. A single copy is a group of one."""

    copies: int = 1
    """How many were started at once, with this one."""
    needs: Omitted[Sequence[str]] = ()
    """The HA guests that it asked for while it lacked a service, and with whose copies it was connected."""
    unmet: Omitted[Sequence[str]] = ()
    """What else it asked for and didn't get: guests by their ids, and other machines by their addresses."""
    gives_up: Omitted[bool] = False
    """Whether its services came back only after a restart, when its ``needs`` were up."""
    waited: Omitted[float] = 0.0
    """The seconds for which we kept its ``needs`` from it."""
    resumes: Omitted[float] = 0.0
    """The most seconds from the moment that its ``needs`` are back until its own services are."""
    also_asked: Omitted[Sequence[str]] = ()
    """The guests that it asked for in vain, although it lacked no service that we know of."""
    load: Omitted[BootLoad | None] = None
    """That of its first boot; None if the run booted its copies one at a time."""
    had_less_memory: Omitted[bool] = False
    """Whether the copy got only half its memory, because its node had too little free."""


@model
class BootLine(LineData):
    """How far a guest that we have restarted, or its restored copy, had come by ``at`` (mono ns)."""

    KIND = "boot"

    guest: str = ""
    of_copy: bool = False
    at: int = 0
    ended: bool = False
    """Whether its system had finished the boot. Otherwise it was still booting when we stopped waiting."""
    services: Omitted[Services | None] = None
    afterwards: Omitted[bool] = False
    """Whether ``at`` times no boot: we looked only at the end of a test, or saw nothing of a copy's system."""
    closed_at: Omitted[int] = 0
    """When a port that the guest itself had offered before was last seen closed (mono ns); 0 if none was."""
    group: Omitted[GroupBoot | None] = None
    """Only a copy has one, since version 0.8."""
    queued: Omitted[int] = 0
    """The nanoseconds between the end of a copy's restore and its start, in which we waited for other copies."""
    held_back: Omitted[int] = 0
    """The nanoseconds between a copy's first start and ``at`` that weren't its own boot, because it needs others."""
    alone_since: Omitted[int] = 0
    """When the last other copy of its group had booted (mono ns); 0 if there was none."""

    @property
    def own_end(self) -> int:
        """When the boot would have ended if we hadn't held it back (mono ns)."""
        return self.at - self.held_back


@model
class OfferLine(LineData):
    """What a guest offers before we stop it, or how it came back. The last line of each guest counts."""

    KIND = "offer"
    CONTROL = True

    guest: str = ""
    since: float = 0.0
    """A moment before its stop (epoch s)."""
    offered: Omitted[Mapping[str, Any] | None] = None
    """The stored ``Offer``; None for a VM whose boot only an ARP packet shows."""
    addresses: Omitted[Sequence[tuple[str, str, str]]] = ()
    """The name and the MAC address of a NIC, with one of its IP addresses."""
    listener: Omitted[tuple[str, str] | None] = None
    """The node and the name of the program that waits for its ARP packet."""
    settled: Omitted[bool] = False
    """Whether it needs no further comparison."""
    warned: Omitted[bool] = False
    """Whether it has lost a service, or wasn't heard."""
    lost: Omitted[Services | None] = None
    """What it offered afterwards, if it has lost a service."""
    loss_is_over: Omitted[bool] = False
    """Whether all that it had lost runs again, or a person has accepted the loss. Such a line is no reading."""


@model
class SharedBoot(Shape):
    """The boot of a guest's copy that was started together with other copies."""

    copies: int = 1
    high: float = 0.0
    run: str = ""
    load: Omitted[BootLoad | None] = None


@model
class Timed(Shape):
    """The bounds of a failover or a boot in seconds, and the run that measured them."""

    RESTART: ClassVar[str] = "restart"
    COPY: ClassVar[str] = "copy"
    LIVE_COPY: ClassVar[str] = "live copy"

    low: float = 0.0
    high: float = MOST
    run: str = ""
    by: str = ""
    """What booted: the guest itself after a crash or a clean stop, or its restored copy."""
    nodes: Sequence[str] = ()
    """Where it booted."""
    settings: Omitted[Mapping[str, str] | None] = None
    """The virtual hardware with which it booted."""
    ended: Omitted[bool] = False
    """Whether the boot was timed until the system had started or a service responded. An agent or a ping responds
    earlier. Versions before 0.6 didn't record this."""
    unfinished: Omitted[bool] = False
    """Whether the system said that it was still booting when we stopped waiting. Then ``high`` is no upper bound."""
    slow_start: Omitted[float] = 0.0
    """The seconds by which a copy's start task took longer than a quick one."""
    services: Omitted[Services | None] = None
    """What it offered by ``high``; None if we saw none of its ports and units."""
    services_within: Omitted[float] = 0.0
    """The upper bound of the boot that showed ``services``, if ``high`` is that of a slower one that didn't."""
    afterwards: Omitted[Services | None] = None
    """What it offered at the end of the test that restarted it, which says nothing about the time."""
    lacked_alone: Omitted[Sequence[str] | None] = None
    """What its newest restored copy didn't offer, which reaches no other machine; None if no copy was compared. A
    restart beside its running neighbours doesn't change that."""
    group: Omitted[GroupBoot | None] = None
    """What that copy has shown in its group. A restart doesn't change that either."""
    not_enabled: Omitted[Sequence[str]] = ()
    """The units that this copy lacked because they aren't enabled."""
    shared: Omitted[SharedBoot | None] = None
    """Its boot in a group of several copies. ``high`` is never below that."""
    starts_together: Omitted[int] = 0
    """That figure of its outlook when it was timed; 0 before version 0.8."""

    @property
    def missing(self) -> list[str]:
        """The ports and units that didn't come back. With any, the boot proves nothing."""
        return self.services.missing if self.services else []

    @property
    def had_its_neighbours(self) -> bool:
        """Whether its services came up only in a restart, so that we can't tell all the machines that it needs."""
        return self.by == self.RESTART and (self.lacked_alone is None or bool(self.lacked_alone))

    @property
    def shows_services(self) -> bool:
        """Whether the boot was timed until the guest offered all that it had offered before."""
        return self.ended and self.services is not None and self.services.is_complete

    @property
    def also_asked(self) -> Sequence[str]:
        """The guests that its copy asked for while its services ran. We can't see whether those work without them."""
        return self.group.also_asked if self.group else ()

    @property
    def leaves_no_doubt(self) -> bool:
        """Whether all its services came up, and we know which guests they need."""
        return self.shows_services and not (self.had_its_neighbours or self.also_asked)

    @property
    def shows_system(self) -> bool:
        """Whether we saw more of the boot than an agent's or an address's first response."""
        return self.ended or self.unfinished


@model
class RecoveryTimes(Shape):
    """The measured parts of a recovery."""

    MASTER: ClassVar[str] = "crm-master"
    OTHER: ClassVar[str] = "other"
    REBOOT: ClassVar[str] = "reboot"
    POWER_ON: ClassVar[str] = "power-on"

    failovers: Mapping[str, Timed] = field(default_factory=dict)
    """By the role of the lost node."""
    boots: Mapping[str, Timed] = field(default_factory=dict)
    rejoins: Omitted[Mapping[str, Timed] | None] = None
    """After a reboot and after a power-on: until the node with the lowest id was a member again."""


@model
class GuestOutlook(Shape):
    """What the configuration says about a guest whose node is lost."""

    name: str = ""
    ha: bool = False
    restarts: bool = False
    why: str = ""
    """Why it doesn't restart, or may not, as a clause."""
    nodes: Sequence[str] = ()
    waits: float = 0.0
    """The most seconds by which it starts later than a first guest with a quick start task."""
    late_mounts: Omitted[int] = 0
    """How many of its disks wait after a crash before they mount."""
    has_nic: bool = True
    serves: bool = True
    """Whether its RTO is about a port or an application, which may respond later than its agent."""
    rto: float | None = None
    identity: str = ""
    """What tells it from other guests that have had its number; empty if that is unknown."""
    uses: Omitted[Sequence[str]] = ()
    """Its networks and storages, such as ``vmbr0 VLAN 20`` and ``storage nas``; empty if they are unknown."""
    settings: Omitted[Mapping[str, str] | None] = None
    """The virtual hardware of its next start, such as its CPU type."""
    hosts: Omitted[Sequence[str]] = ()
    """The nodes that its HA rules and its replication allow; empty if they are unknown."""
    start_unseen: Omitted[bool] = False
    """Whether no node lists a start task of it, and it has a hook script or a device that its copy lacks."""
    lacks_memory: Omitted[int] = 0
    """The bytes by which the free memory of its recovery node falls short of what the guests that go there use."""
    starts_together: Omitted[int] = 0
    """The most guests that HA may start on one node at once, with this one; 0 if that is unknown."""
    kept_from: Omitted[Sequence[str]] = ()
    """The guests on other nodes from which a negative resource affinity keeps it apart."""
    confined_to: Omitted[Sequence[str]] = ()
    """The only nodes that a strict rule or a restricted group allows it; empty without one."""
    outside_needs: Omitted[Sequence[str]] = ()
    """The addresses of its `needs` in the inventory."""
    home: Omitted[str] = ""
    """The node that it runs on."""
    delay: Omitted[float | None] = None
    """The most seconds by which that node's other guests delay its boot; None until the judge knows their loads."""
    lowest_id: Omitted[str | None] = None
    """The node with the lowest id; empty if the guest may not run on it, and None before version 0.9."""
    rejoins_after: Omitted[float] = 0.0
    """The fewest seconds that this node was seen to need from a restart until it was a member; 0 if that is unknown."""
    fails_back_to: Omitted[str] = ""
    """For a container: the node to which HA takes it back by a restart, as soon as that node returns."""

    @property
    def networks(self) -> list[str]:
        return [used for used in self.uses if not used.startswith("storage ")]


@model
class OutlookLine(LineData):
    """What would become of each running production guest if its node lost power."""

    KIND = "outlook"

    guests: Mapping[str, GuestOutlook] = field(default_factory=dict)
    disks: Sequence[tuple[str, str]] = ()
    """HA guests and test guests, each with a storage that has a disk of it."""
    earlier: RecoveryTimes = field(default_factory=RecoveryTimes)
    guest_memory: Omitted[int | None] = None
    """Only if no guest is under HA: the bytes that HA guests may use, so that any node can fail; 0 if unknown."""
    shortest_rto: Omitted[float | None] = None
    """Only then: that of the inventory's tiers."""
    memory_on_each_node: Omitted[int] = 0
    """Only then: the bytes that guests may use on each node, so that any other one can take them all."""


@model
class StageLine(LineData):
    """All that a run of version 0.2 had set up for its tests. The last such line counts; see ``ChangeLine``."""

    KIND = "stage"
    CONTROL = True

    guests: Sequence[Mapping[str, Any]] = ()
    emptied: str = ""
    """The node that its production guests leave."""
    moves: Mapping[str, str] = field(default_factory=dict)
    shutdowns: Mapping[str, str] = field(default_factory=dict)
    settings: Sequence[Mapping[str, str]] = ()


@model
class ChangeLine(LineData):
    """A move, stop, held setting or test guest is about to be made, or has ended. The last line of each id counts."""

    KIND = "change"
    CONTROL = True
    OPEN: ClassVar[str] = "open"
    UNDONE: ClassVar[str] = "undone"
    THEIRS: ClassVar[str] = "theirs"
    ACCEPTED: ClassVar[str] = "accepted"

    change: str = ""
    state: str = "open"
    """``theirs`` if a colleague has since moved or stopped the guest; ``accepted`` after ``pveha heal --accept``."""
    guest: Omitted[str] = ""
    type: Omitted[str] = ""
    params: Omitted[Mapping[str, Any] | None] = None
    what: Omitted[str] = ""
    by_hand: Omitted[str] = ""
    why: Omitted[str] = ""
    """Why its undo has failed."""
    down_since: Omitted[float | None] = None
    """Since when it keeps a guest down (epoch seconds)."""

    def told(self, now: float) -> str:
        """Return what is left at that time (epoch seconds), for people."""
        cause = "" if self.type == "Silent" else " because of us"  # a guest that runs may be silent by its own doing
        down = f"{cause}, so far for {length(max(0.0, now - self.down_since))}" if self.down_since else ""
        why = f" ({self.why})" if self.why else ""
        return f"{self.what or self.change}{down}{why}"


@model
class Trial(LineData):
    """What a test guest has shown on a node outside a test, or couldn't show."""

    KIND = "trial"
    PASSED: ClassVar[str] = "passed"
    FAILED: ClassVar[str] = "failed"
    UNKNOWN: ClassVar[str] = "unknown"

    what: str = ""
    """``hardware``, ``migration``, ``network``, ``cable`` or ``backup``."""
    subject: str = ""
    """The hardware or the network that was tried."""
    node: str = ""
    """Empty if it couldn't be tried on any."""
    outcome: str = "unknown"
    guests: Sequence[str] = ()
    """The production guests that it stands for."""
    detail: str = ""
    peer: Omitted[str] = ""
    """The node from which the guest or the frames came."""
    member: Omitted[str] = ""
    """The member of a bond that carried the network alone."""
    only_mtu_unknown: Omitted[bool] = False
    """Whether small frames passed, although the outcome is unknown."""

    @property
    def is_sound(self) -> bool:
        return self.outcome in (self.PASSED, self.FAILED, self.UNKNOWN)


@model
class UpdateBaseline(LineData):
    """What ``pveha update`` must reach, and what held on the old software. A later line replaces it."""

    KIND = "update.baseline"

    nodes: Sequence[str] = ()
    """The nodes that must end up with the same versions."""
    trials: Sequence[Trial] = ()
    """Each result that passed must pass again on its node."""
    failing: Sequence[str] | None = None
    """The code and subject of each readiness finding that counted even then."""
    watched: Omitted[str] = ""
    """The updated node on which production has worked for the whole wait."""


class TaskRecord(NamedTuple):
    """A task of the cluster, which ran between two moments (mono ns). One for several guests has no id."""

    type: str
    id: str
    node: str = ""
    begin: int = 0
    end: int = NEVER


@model
class TasksLine(LineData):
    """The cluster's tasks since the test began."""

    KIND = "tasks"

    tasks: Sequence[TaskRecord] = ()
    took: Sequence[tuple[str, str, float]] = ()
    """Type, id and seconds of each that has ended."""
    failed: Sequence[str] = ()
    """The first three with different errors, in words."""
    failed_migrations: Omitted[Sequence[TaskRecord]] = ()
    """Those of ``tasks`` that are failed migrations; only during an update."""


@model
class PathLine(LineData):
    """What a node's BMC answered to another node. Answers are yes, no or cant_tell."""

    KIND = "path"

    peer: str = ""
    bmc: str = ""
    answer: str = ""
    saw: str = ""
    before: int = 0
    after: int = 0
    least: float = 0.0
    """The seconds that it took by the peer's clock."""
    own: str = ""
    """Whether the BMC belongs to the node that it is meant for."""
    own_saw: str = ""
    may: str = ""
    """Whether our user may switch the node's power."""
    may_saw: str = ""

    @property
    def seconds(self) -> tuple[float, float]:
        """The least time by the peer's clock, and the greatest by ours."""
        # nanoseconds to seconds, rounded up to a microsecond
        most = -((self.before - self.after) // 1000) / 1_000_000
        return min(self.least, most), most

    @property
    def is_sound(self) -> bool:
        known = all(answer in _ANSWERS for answer in (self.answer, self.own, self.may))
        return bool(self.peer and self.bmc) and known and self.before <= self.after and self.least >= 0


@model
class Echo(LineData):
    """Echoes from a node to an address of another machine, in the order of sending. ``times`` are in ms."""

    KIND = "echo"

    source: str = ""
    target: str = ""
    address: str = ""
    rooms: Sequence[str | None] = ()
    sent: int = 0
    """The number of requests; 0 if the node couldn't be asked."""
    times: Sequence[float] = ()
    before: int | None = None
    after: int | None = None
    ring_average: float | None = None
    """The average round trip that corosync measured, in ms."""
    ring_longest: float | None = None
    saw: str = ""
    link_down: Omitted[bool] = False
    """Whether corosync said that its link to that address is down."""

    @property
    def is_sound(self) -> bool:
        possible = len(self.times) <= self.sent and all(time >= 0 for time in self.times)
        return bool(self.source and self.target) and possible


@model
class GuestNetworkLine(LineData):
    """A bridge or VLAN on one node that a fault may cut, and the probe that crosses it."""

    KIND = "network"

    node: str = ""
    network: str = ""
    guests: Sequence[str] = ()
    """Those that run in it on that node."""
    probe: str = ""
    """Empty if nothing in it responded before the fault."""
    witnesses: Sequence[str] = ()
    """The guests, or the node, whose addresses the probe asks."""
    size: int = 0
    """Bytes of its pings; 0 if it connects to a port."""


@model
class RingLine(LineData):
    """What a node's corosync measured since its last such line, while its network was slow or full. Times are in ms."""

    KIND = "ring"

    node: str = ""
    token: float = 0.0
    """The token timeout in force."""
    token_wait: float = 0.0
    """How long ago the token had last come."""
    tokens_lost: int = 0
    retransmits: int = 0
    peer: str = ""
    link: int | None = None
    """The slowest of the links that carried corosync's messages; None if no ping was answered on them."""
    least: float | None = None
    most: float | None = None
    """The bounds of the mean round trip on that link."""

    @property
    def is_sound(self) -> bool:
        counts = min(self.token_wait, self.tokens_lost, self.retransmits) >= 0
        return bool(self.node) and self.token > 0 and counts and 0 <= (self.least or 0) <= (self.most or 0)


@model
class NicLoad(LineData):
    """What was sent over a NIC on average while its network was filled, and the NIC's speed, in Mbit/s."""

    KIND = "nic.load"

    node: str = ""
    nic: str = ""
    speed: float = 0.0
    sent: float = 0.0
    senders: Omitted[Sequence[str]] = ()
    """The nodes that sent to this NIC. Without them the node itself sent."""

    @property
    def share(self) -> float:
        """The per cent of its speed."""
        return 100 * self.sent / self.speed

    @property
    def is_sound(self) -> bool:
        return self.speed > 0 and self.sent >= 0


@model
class LoadLine(LineData):
    """The load on a scratch RBD image, or why there is none. ``size`` and ``block`` are bytes."""

    KIND = "load"

    node: str = ""
    pool: str = ""
    size: int = 0
    block: int = 0
    rate: int = 0
    depth: int = 0
    why_not: str = ""

    @property
    def is_sound(self) -> bool:
        return bool(self.why_not) or all(0 < value < MOST for value in (self.size, self.block, self.rate, self.depth))


@model
class LoadWindow(LineData):
    """The load's writes that returned between two moments."""

    KIND = "load.writes"

    since: int = 0
    until: int = 0
    took: Sequence[tuple[int, int]] = ()
    """Each step of length (see ``logbook.latency``), with its number of writes."""
    hung: int = 0
    """Writes that had been waiting for a second or longer at the end."""

    @property
    def is_sound(self) -> bool:
        counted = {steps for steps, count in self.took if 0 <= steps < MOST and 0 < count < MOST}
        return self.since < self.until and len(counted) == len(self.took) and 0 <= self.hung < MOST


@model
class BackupLine(LineData):
    """A guest's newest backup, with the bounds of its age in seconds."""

    KIND = "backup"

    guest: str = ""
    volume: str = ""
    taken: int | None = None
    """Its time stamp (epoch s)."""
    least: float = 0.0
    most: float = 0.0
    size: int | None = None
    verification: str = ""
    interval: Omitted[float | None] = None
    """On a standby: the most seconds between two of the guest's regular backups."""
    gap: Omitted[float] = 0.0
    """On a standby: the seconds of the last week's longest gap that pruning can't have made."""


@model
class TakeoverTurn(LineData):
    """A guest's turn in a standby's drill. These lines are in the runbook's order."""

    KIND = "takeover"

    guest: str = ""
    node: str = ""
    alone: str = ""
    """Why its copy didn't run with the others in the closed network; empty if it did."""
    delay: float = 0.0
    """Seconds from its start for which the next guest waits."""
    began: int | None = None
    started: int | None = None
    """When its process was seen."""
    ended: int | None = None
    """When it worked, or was given up. Without it, nobody knows how long its step takes."""
    back: int | None = None
    """When its checks had passed. That is after ``ended`` if it needed a later guest."""
    checked: Sequence[str] = ()
    command_passed: bool = False
    size: Omitted[int] = 0
    """Bytes of its backup; 0 if that is unknown."""
    crowded: Omitted[bool] = False
    """Whether its node has too little memory for it beside the guests before it."""
