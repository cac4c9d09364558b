"""The journal's lines grouped by test and by fault. Lines with invalid data are named, and nothing is guessed."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, TypeVar

from pytest_pveha.judge import old_plans
from pytest_pveha.judge.blind_spots import BlindSpots
from pytest_pveha.record import kinds
from pytest_pveha.record.journal import Line, of_kind
from pytest_pveha.record.kinds import (
    KINDS,
    AnswerLine,
    AuditLine,
    BackupLine,
    ClaimLine,
    Echo,
    ExpectLine,
    FaultFired,
    FaultLine,
    FaultPlan,
    GateCheck,
    HistoryLine,
    LedgerLine,
    LineData,
    PathLine,
    RunClose,
    RunOpen,
    Samples,
    SceneLine,
    Seen,
    SnapshotLine,
    TakeoverTurn,
    TaskRecord,
    TestClose,
    Took,
    WatchLine,
)
from pytest_pveha.record.open_runs import open_changes
from pytest_pveha.terms.placement import on_any_node

T = TypeVar("T")

SECOND: Final = 1_000_000_000
SLOWEST_PERIOD: Final = SECOND
"""The sampler's slowest period (ns)."""
PROCESSES: Final = "processes:"
"""The begin of the probes' names that say when each node's process table was read."""


_COUNT_IF_DAMAGED: Final = (kinds.TestOpen, kinds.EventLine, ExpectLine, ClaimLine, AuditLine, TestClose, SceneLine)
"""What is left of such a line may still fail its test. Nothing is measured from a damaged observation."""


@dataclass(slots=True)
class FaultRecord:
    """Everything that the journal says about one fault."""

    fault: str
    type: str
    params: Mapping[str, Any]
    test: str | None
    proves: str = ""
    """The kind of fault of which a test with it proves something."""
    of: tuple[str, ...] = ()
    """What it hits, and what that is proven of: nodes, guests, a storage or a switch."""
    down: tuple[str, ...] = ()
    """The nodes and guests that it is meant to take down."""
    hung: tuple[str, ...] = ()
    """The nodes and guests that run on, and need not answer meanwhile."""
    left_down: tuple[str, ...] = ()
    """The guests that stay down until it is healed, with the consent's leave."""
    bites_when_seen: bool = False
    """It bites some time within or after the act that asks for it, and its effect was looked for itself. Every other
    one bites by the act: what shows it, such as a new membership after a cut, comes seconds later."""
    ends_feeding: bool = False
    """Its victim feeds no watchdog any more once it has taken effect."""
    means: str = ""
    """What took the victim's power, or ``isolation``; empty for other faults."""
    restores: str = ""
    """The guest of which it restores a backup."""
    alert: kinds.AlertTarget | None = None
    armed_at: int | None = None
    before: int | None = None
    after: int | None = None
    effect: str | None = None
    effect_saw: str = ""
    effect_low: int | None = None
    effect_high: int | None = None
    healed: str | None = None
    healed_saw: str = ""
    outcome: str | None = None
    heal_at: int | None = None
    trial: bool = False
    """Whether it was a short trial before the fault that the test is about."""
    healed_at: int | None = None
    """When the fault was seen to be undone (mono ns)."""
    fired: list[FaultFired] = field(default_factory=list)
    """Nodes whose dead-men undid it, though they weren't meant to."""
    unattended: bool = False
    """Whether the nodes were meant to undo it by themselves."""
    kinds: set[str] = field(default_factory=set)

    @property
    def node(self) -> str | None:
        """The node that the fault was aimed at."""
        node = self.params.get("node")
        return node if isinstance(node, str) else None

    @property
    def tried_at(self) -> int | None:
        """From when on it may have acted. An injection that a signal or an error ends leaves no line, but may work."""
        return self.armed_at if self.before is None else self.before

    @property
    def bounds(self) -> tuple[int, int] | None:
        """The moments between which users of the site felt it take effect; None if nobody saw that."""
        if self.effect != "yes" or self.before is None or self.effect_high is None:
            return None
        if not self.bites_when_seen and self.after is not None:
            return self.before, max(self.before, self.after)
        low = self.before if self.effect_low is None else max(self.before, self.effect_low)
        return min(low, self.effect_high), self.effect_high


class _Index:
    """One test's records by name. Without it, judging a thousand guests would read all records a thousand times."""

    def __init__(self, test: TestFacts) -> None:
        self.of = _state(test)
        self.seen: dict[str, list[Seen]] = {}
        for seen in test.seen:
            self.seen.setdefault(seen.what, []).append(seen)
            if anywhere := on_any_node(seen.what):
                self.seen.setdefault(anywhere, []).append(seen)
        recorded: dict[str, list[Samples]] = {}
        names = {(watch.subject, probe) for probe, watch in test.watched.items()}
        for run in test.runs:
            recorded.setdefault(run.probe, []).append(run)
            names.add((run.subject, run.probe))
        blind_spots = BlindSpots(test.faults, test.watched, recorded, self.seen)
        self.without_network = blind_spots.without_network()
        self.runs = blind_spots.corrected(self.without_network)
        self.probes: dict[str, list[str]] = {}
        for subject, probe in sorted(names):
            self.probes.setdefault(subject, []).append(probe)
        self.took: dict[str, list[Took]] = {}
        for took in test.took:
            self.took.setdefault(took.probe, []).append(took)
        self.known: dict[tuple[object, ...], Any] = {}


def _state(test: TestFacts) -> tuple[int, ...]:
    """Return a value that changes with the records from which an index is made."""
    ends = (id(test.seen[-1]) if test.seen else 0, id(test.runs[-1]) if test.runs else 0)
    lengths = len(test.seen), len(test.runs), len(test.watched), len(test.took), len(test.ledger)
    return id(test.seen), id(test.runs), *lengths, *ends


@dataclass(slots=True)
class TestFacts:
    """Everything that the journal says about one test."""

    __test__ = False

    id: str
    title: str = ""
    roles: Mapping[str, str] = field(default_factory=dict)
    opened: bool = False
    opened_at: int | None = None
    is_event: bool = False
    """Whether this is no test, but an event: a fault and its recovery, which several tests judge."""
    moves: bool = False
    """Whether it is the migrations that empty a node, or those back."""
    is_trial: bool = False
    trials: list[kinds.Trial] = field(default_factory=list)
    """Its results, if it is a trial."""
    event: str = ""
    """The event that the test judges."""
    played_at: int | None = None
    """When the event's script had ended (mono ns)."""
    runs: list[Samples] = field(default_factory=list)
    watched: dict[str, WatchLine] = field(default_factory=dict)
    """Each probe, with the longest period that it had."""
    took: list[Took] = field(default_factory=list)
    seen: list[Seen] = field(default_factory=list)
    faults: list[FaultRecord] = field(default_factory=list)
    background: list[FaultRecord] = field(default_factory=list)
    """Faults that only accompany the others, such as a load. They must be healed, and are no incident."""
    load: kinds.LoadLine | None = None
    load_windows: list[kinds.LoadWindow] = field(default_factory=list)
    expects: list[ExpectLine] = field(default_factory=list)
    claims: list[ClaimLine] = field(default_factory=list)
    claimed_at: int | None = None
    """When the first claim was made (mono ns). What the site does later belongs to its restoration by the run."""
    claimed_until: int | None = None
    """When the last claim was made (mono ns). A readiness check that is asked early makes a claim of its own."""
    audits: list[AuditLine] = field(default_factory=list)
    paths: list[PathLine] = field(default_factory=list)
    echoes: list[Echo] = field(default_factory=list)
    rings: list[kinds.RingLine] = field(default_factory=list)
    nic_loads: list[kinds.NicLoad] = field(default_factory=list)
    asks: dict[str, int] = field(default_factory=dict)
    """Step that people were asked to do → when they were asked (mono ns)."""
    answers: dict[str, AnswerLine] = field(default_factory=dict)
    """Step → what people answered."""
    ledger: list[LedgerLine] = field(default_factory=list)
    """Readings of canaries' numbered writes, in order; see ``judge.measures.writes``."""
    backups: list[BackupLine] = field(default_factory=list)
    """The newest backup of each guest for which somebody looked for one."""
    turns: list[TakeoverTurn] = field(default_factory=list)
    scene: SceneLine = field(default_factory=SceneLine)
    """The site right before the first fault, for the rules of every test; see ``judge.rules``."""
    forecasts: list[kinds.ForecastLine] = field(default_factory=list)
    tasks: list[TaskRecord] | None = None
    """The tasks that the cluster ran; None if nobody asked."""
    failed_tasks: list[str] = field(default_factory=list)
    """Those that failed, each with its error."""
    failed_migrations: list[TaskRecord] = field(default_factory=list)
    update: kinds.UpdateLine | None = None
    """The last news of the update that the test watches instead of injecting a fault."""
    repairs: list[str] = field(default_factory=list)
    """What the run put right after the test, since the cluster didn't."""
    closes: list[TestClose] = field(default_factory=list)
    spoilt: list[str] = field(default_factory=list)
    _indexed: _Index | None = field(default=None, repr=False, compare=False)

    @property
    def _index(self) -> _Index:
        if self._indexed is None or self._indexed.of != _state(self):
            self._indexed = _Index(self)
        return self._indexed

    def told(self, what: str) -> Sequence[Seen]:
        """Return what was seen of ``what``, in the journal's order. A name that ends in ``@`` stands for any node."""
        return self._index.seen.get(what, ())

    def sampled(self, probe: str) -> Sequence[Samples]:
        """Return the probe's streaks in order of sending. They are unknown where we couldn't ask."""
        return self._index.runs.get(probe, ())

    @property
    def without_network(self) -> Sequence[tuple[int, int]]:
        """The times (mono ns) in which the test machine reached nothing. The last one may end at ``NEVER``."""
        return self._index.without_network

    def lengths(self, probe: str) -> Sequence[Took]:
        """Return how long the probe's answers took, in the journal's order."""
        return self._index.took.get(probe, ())

    def probes(self, subject: str) -> dict[str, list[Samples]]:
        """Return the subject's probes, each with its streaks in order of sending."""
        index = self._index
        return {name: index.runs.get(name, []) for name in index.probes.get(subject, ())}

    def once(self, key: tuple[object, ...], compute: Callable[[], T]) -> T:
        """Return what ``compute`` returned first for this key. It caches what claims about many guests share."""
        known = self._index.known
        if key not in known:
            known[key] = compute()
        value: T = known[key]
        return value

    def limit(self, probe: str) -> int:
        """Return the longest gap (ns) in which the probe still counts as watched: two of its slowest periods."""
        return 2 * max(self.watch(probe).period_ms * 1_000_000, SLOWEST_PERIOD)

    def watch(self, probe: str) -> WatchLine:
        """Return how the probe was announced; an empty line if it wasn't."""
        return self.watched.get(probe) or WatchLine()

    def fault(self) -> FaultRecord | None:
        """Return the fault that the test is about: the first one that was injected, or else planned."""
        meant = [fault for fault in self.faults if not fault.trial]
        injected = [fault for fault in meant if fault.before is not None or fault.effect == "yes"]
        return next(iter(injected or meant or self.faults), None)

    def tried_since(self) -> int | None:
        """Return when the main fault's trial began (mono ns); None without a trial, or if it takes anything down."""
        fault = self.fault()
        if fault is None or fault.down:
            return None
        return next((trial.before for trial in self.faults if trial.fault == f"{fault.fault}-trial"), None)


@dataclass(slots=True)
class AlertFacts:
    """Everything that the journal says about the site's alerts."""

    open: kinds.AlertsOpen | None = None
    readings: dict[int, kinds.AlertsRead] = field(default_factory=dict)
    """By their beginnings: a later line continues an earlier one."""
    alerts: dict[int, kinds.AlertLine] = field(default_factory=dict)
    """By their numbers, in the order in which they appeared."""
    ended: dict[int, int] = field(default_factory=dict)
    """Number → when it was no longer listed (mono ns)."""
    damaged: bool = False

    def take(self, model: type[kinds.AboutAlerts], line: Line) -> None:
        data = None if model.missing(line.data) else model.intact(line.data)
        if data is None or not data.is_sound:
            self.damaged, data = True, model() if model is kinds.AlertsOpen else None
        match data:
            case kinds.AlertsOpen():
                self.open = self.open or data
            case kinds.AlertsRead():
                self.readings[data.first] = data
            case kinds.AlertLine():
                self.alerts[data.number] = data
                self.ended.pop(data.number, None)
            case kinds.AlertEnd():
                self.ended[data.number] = data.high


@dataclass(slots=True)
class RunFacts:
    """Everything that the journal says about the run."""

    open: RunOpen | None = None
    close: RunClose | None = None
    closing: Line | None = None
    """The line that has ``close``."""
    first: Line | None = None
    last: Line | None = None
    gates: list[GateCheck] = field(default_factory=list)
    other_checks: list[GateCheck] = field(default_factory=list)
    """The gate's checks that refuse no fault."""
    tests: dict[str, TestFacts] = field(default_factory=dict)
    events: dict[str, TestFacts] = field(default_factory=dict)
    faults: list[FaultRecord] = field(default_factory=list)
    alerts: AlertFacts = field(default_factory=AlertFacts)
    found: Mapping[str, Any] | None = None
    """The site at the beginning of the run."""
    history: HistoryLine | None = None
    """What earlier runs proved, and what can be proven."""
    production: kinds.ProductionLine | None = None
    outlook: kinds.OutlookLine | None = None
    updated_nodes: dict[str, kinds.NodeUpdate] = field(default_factory=dict)
    update_baseline: kinds.UpdateBaseline | None = None
    updated_software: kinds.UpdatedSoftware | None = None
    stage: kinds.StageLine | None = None
    """What a run of version 0.2 had set up last."""
    changes: Sequence[kinds.ChangeLine] = ()
    """The moves, stops, held settings and test guests that aren't undone."""
    changed_guests: dict[str, list[int]] = field(default_factory=dict)
    """Guest → when the run began to move, stop or create it, and when it had undone that (mono ns)."""
    left: SnapshotLine | None = None
    """The comparison of the site at the end with the site at the beginning; None if there was none."""

    @property
    def opened(self) -> RunOpen:
        """The opening line; an empty one if the journal has none."""
        return self.open or RunOpen()

    @property
    def trials(self) -> list[kinds.Trial]:
        """The results of all trials, in order."""
        return [result for test in self.tests.values() for result in test.trials]

    @property
    def finished(self) -> str | None:
        """When the run ended, or else when its last line was written (UTC)."""
        last = self.closing or self.last
        return None if last is None else last.utc


_OF_THE_RUN = (
    RunOpen,
    RunClose,
    SnapshotLine,
    HistoryLine,
    kinds.GateLine,
    kinds.ProductionLine,
    kinds.OutlookLine,
    kinds.StageLine,
    kinds.NodeUpdate,
    kinds.NodeBefore,
    kinds.UpdateBaseline,
    kinds.UpdatedSoftware,
)


def gather(lines: Sequence[Line]) -> RunFacts:
    """Return the journal's lines as records. Never raises, whatever the lines contain."""
    facts = RunFacts(first=lines[0] if lines else None, last=lines[-1] if lines else None)
    facts.changes = open_changes(lines)
    for line, change in of_kind(lines, kinds.ChangeLine):
        if change.guest:
            facts.changed_guests.setdefault(change.guest, []).append(line.mono)
    by_name: dict[str, FaultRecord] = {}
    for line in lines:
        model = KINDS.get(line.kind)
        if model is None or model is kinds.ChangeLine:
            continue
        if issubclass(model, FaultLine):
            _take_of_fault(facts, by_name, line, model.from_json(line.data))
        elif issubclass(model, kinds.AboutAlerts):
            facts.alerts.take(model, line)
        elif model in _OF_THE_RUN:
            _take_of_run(facts, line, model.from_json(line.data))
        else:
            _take_of_test(facts, line, model)
    for test in facts.tests.values():
        test.runs.sort(key=lambda run: (run.first, run.last, run.probe))
    _share_events(facts)
    return facts


def _share_events(facts: RunFacts) -> None:
    """Move the events from the tests to ``facts.events``, and give every test the records of its event."""
    facts.events = {name: test for name, test in facts.tests.items() if test.is_event}
    for name in facts.events:
        del facts.tests[name]
    for name, test in facts.tests.items():
        if test.event:
            facts.tests[name] = _with_event(test, facts.events.get(test.event))


def _with_event(test: TestFacts, event: TestFacts | None) -> TestFacts:
    """Return the test with what was seen during its event.

    What the site did after the event's script had ended belongs to its restoration by the run.
    """
    if test.closes and all(close.outcome == "skipped" for close in test.closes):
        return test  # it judges nothing
    if event is None:
        return replace(test, spoilt=[*test.spoilt, f"record of {test.event} is missing"])
    return replace(
        event,
        id=test.id,
        title=test.title,
        roles=test.roles or event.roles,
        opened=test.opened and event.opened,
        is_event=False,
        event=test.event,
        expects=[*event.expects, *test.expects],
        claims=test.claims,
        claimed_at=event.played_at,
        claimed_until=event.played_at,
        audits=[*event.audits, *test.audits],
        faults=[*event.faults, *test.faults],
        forecasts=[*event.forecasts, *test.forecasts],
        closes=[*event.closes, *test.closes] if event.closes and test.closes else [],
        spoilt=[*event.spoilt, *test.spoilt],
    )


def _test(facts: RunFacts, name: str) -> TestFacts:
    if name not in facts.tests:
        facts.tests[name] = TestFacts(name)
    return facts.tests[name]


def _take_of_run(facts: RunFacts, line: Line, data: LineData) -> None:
    match data:
        case RunOpen():
            facts.open = facts.open or data
        case RunClose():
            facts.close, facts.closing = data, line
        case SnapshotLine(as_="left"):
            facts.left = data
        case SnapshotLine(as_="found"):
            facts.found = data.site
        case HistoryLine():
            facts.history = facts.history or data
        case kinds.ProductionLine():
            facts.production = data
        case kinds.OutlookLine():
            facts.outlook = data
        case kinds.NodeUpdate():
            facts.updated_nodes[data.node] = data
        case kinds.UpdateBaseline():
            facts.update_baseline = data
        case kinds.UpdatedSoftware():
            facts.updated_software = data
        case kinds.StageLine():
            facts.stage = data
        case kinds.GateLine():
            facts.gates += data.checks or [GateCheck("?", "an empty gate", "?")]
            facts.other_checks += data.others


def _take_of_fault(facts: RunFacts, by_name: dict[str, FaultRecord], line: Line, data: FaultLine) -> None:
    if isinstance(data, FaultPlan) or data.fault not in by_name:
        # Lines of a fault that was never planned are kept too: they can only make the verdict worse.
        by_name[data.fault] = _planned(data if isinstance(data, FaultPlan) else FaultPlan(data.fault), line.test)
        facts.faults.append(by_name[data.fault])
        if line.test:
            test = _test(facts, line.test)
            beside = isinstance(data, FaultPlan) and data.about is not None and data.about.background
            (test.background if beside else test.faults).append(by_name[data.fault])
    fault = by_name[data.fault]
    fault.kinds.add(line.kind)
    match data:
        case kinds.FaultArm():
            fault.armed_at = line.mono
        case kinds.FaultInject():
            fault.before, fault.after = data.before, data.after
        case kinds.FaultEffect():
            fault.effect, fault.effect_saw = data.answer, data.saw
            fault.effect_low, fault.effect_high = data.low, data.high
        case kinds.FaultHeal() if fault.heal_at is None:
            fault.heal_at = line.mono
        case kinds.FaultHealed():
            fault.healed, fault.healed_saw = data.answer, data.saw
            if fault.healed == "yes" and fault.healed_at is None:
                fault.healed_at = line.mono
        case FaultFired() if not fault.unattended:
            fault.fired.append(replace(data, nodes=data.nodes or ["?"]))
        case kinds.FaultClose():
            fault.outcome = data.outcome


def _planned(plan: FaultPlan, test: str | None) -> FaultRecord:
    about = plan.about or old_plans.about(plan)
    return FaultRecord(
        plan.fault,
        plan.type or "fault",
        plan.params,
        test,
        proves=about.proves,
        of=tuple(about.of) or ("the site",),
        down=tuple(about.of if about.down is None else about.down),
        hung=tuple(about.hung),
        left_down=tuple(plan.left_down or ()),
        bites_when_seen=about.bites_when_seen,
        ends_feeding=about.ends_feeding,
        means=about.means,
        restores=about.restores or "",
        alert=about.alert,
        trial=plan.trial,
        unattended=plan.unattended,
    )


def _take_of_test(facts: RunFacts, line: Line, model: type[LineData]) -> None:
    """Add the line to its test's facts. Any damage is noted there, and makes the test inconclusive at best."""
    name = line.test
    if name is None and model is kinds.TestOpen:
        name = kinds.TestOpen.from_json(line.data).id
    if not name:
        return
    test = _test(facts, name)
    if lacking := model.missing(line.data):
        test.spoilt.append(f"line {line.seq + 1} ({line.kind}) lacks {', '.join(lacking)}")
        return
    data = model.intact(line.data)
    if data is None or not data.is_sound:
        test.spoilt.append(f"line {line.seq + 1} ({line.kind}) has invalid data")
        if model in _COUNT_IF_DAMAGED:
            _take_step(test, model.from_json(line.data), line.mono)
    elif not _take_observation(test, data):
        _take_step(test, data, line.mono)


def _take_observation(test: TestFacts, data: LineData) -> bool:
    """Add what was observed on the site. Return False if the line is no observation."""
    match data:
        case Seen():
            test.seen.append(data)
        case LedgerLine():
            test.ledger.append(data)
        case Took():
            test.took.append(data)
        case Samples():
            test.runs.append(data)
        case WatchLine():
            test.watched[data.probe] = replace(data, period_ms=max(data.period_ms, test.watch(data.probe).period_ms))
        case PathLine():
            test.paths.append(data)
        case Echo():
            test.echoes.append(data)
        case kinds.RingLine():
            test.rings.append(data)
        case kinds.NicLoad():
            test.nic_loads.append(data)
        case kinds.LoadLine():
            test.load = data
        case kinds.LoadWindow():
            test.load_windows.append(data)
        case BackupLine():
            test.backups.append(data)
        case TakeoverTurn():
            test.turns.append(data)
        case kinds.TasksLine():
            test.tasks, test.failed_tasks = list(data.tasks), list(data.failed)
            test.failed_migrations = list(data.failed_migrations)
        case _:
            return False
    return True


def _take_step(test: TestFacts, data: LineData, mono: int) -> None:
    """Add what the test did at that moment."""
    match data:
        case kinds.TestOpen():
            test.opened, test.opened_at = True, mono if test.opened_at is None else test.opened_at
            test.title, test.roles, test.is_event = data.title or test.title, data.roles, data.event
            test.moves, test.is_trial = data.moves, data.trial
        case kinds.Trial():
            test.trials.append(data)
        case kinds.EventLine():
            test.event = data.event
        case kinds.UpdateLine():
            test.update = data
        case kinds.Played():
            test.played_at = mono
        case SceneLine() if test.scene == SceneLine():
            test.scene = data
        case kinds.ForecastLine():
            test.forecasts.append(data)
        case ExpectLine():
            test.expects.append(data)
        case ClaimLine():
            test.claims.append(data)
            test.claimed_at, test.claimed_until = mono if test.claimed_at is None else test.claimed_at, mono
        case AuditLine():
            test.audits.append(data)
        case kinds.AskLine():
            test.asks.setdefault(data.step, mono)
        case AnswerLine():
            test.answers[data.step] = data
        case kinds.Note(repaired=True):
            test.repairs.append(data.text)
        case TestClose():
            test.closes.append(data)


def integer(value: object) -> int | None:
    """Return the value if it is an integer of at most 64 bits, else None."""
    return value if isinstance(value, int) and not isinstance(value, bool) and abs(value) < 1 << 63 else None


def real(value: object) -> float | None:
    """Return the value if it is a number below 1e18, else None."""
    return value if isinstance(value, int | float) and not isinstance(value, bool) and abs(value) < 1e18 else None


def text(value: object) -> str:
    """Return the value if it is a string, else an empty one."""
    return value if isinstance(value, str) else ""


def mapping(value: object) -> dict[str, Any]:
    """Return the value if it is a dict, else an empty one."""
    return value if isinstance(value, dict) else {}


def dicts(value: object) -> list[dict[str, Any]]:
    """Return the dicts in the value if it is a list, else nothing."""
    return [item for item in value if isinstance(item, dict)] if isinstance(value, list) else []


def strings(value: object) -> list[str]:
    """Return the strings in the value if it is a list, else nothing."""
    return [item for item in value if isinstance(item, str)] if isinstance(value, list) else []


def known(runs: Iterable[Samples]) -> list[Samples]:
    """Return the streaks without those whose answer is unknown."""
    return [run for run in runs if run.answer != "unknown"]
