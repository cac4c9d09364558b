"""The journal's facts, grouped by run, test and fault. ``judge.lines_to_records`` fills these records.

A *streak* (``Samples``) is a series of equal answers of one probe.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from pytest_pveha.judge.blind_spots import BlindSpots
from pytest_pveha.judge.heal_harm import HealHarm
from pytest_pveha.logbook import kinds
from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.kinds import (
    AnswerLine,
    AuditLine,
    BackupLine,
    ClaimLine,
    Echo,
    ExpectLine,
    FaultFired,
    GateCheck,
    HistoryLine,
    LedgerLine,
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
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.placement import on_any_node

SECOND: Final = 1_000_000_000
SLOWEST_PERIOD: Final = SECOND
"""The sampler's slowest period (ns)."""
PROCESSES: Final = "processes:"
"""The begin of the probes' names that say when each node's process table was read."""


@dataclass(slots=True)
class FaultRecord:
    """Everything that the journal says about one fault."""

    fault: str
    type: str
    params: Mapping[str, Any]
    test: str | None
    proves: str = ""
    """The kind of fault that a test with this fault counts for."""
    of: tuple[str, ...] = ()
    """The fault's targets, for which the proof counts: nodes, guests, a storage or a switch."""
    down: tuple[str, ...] = ()
    """The nodes and guests that the fault is meant to take down."""
    hung: tuple[str, ...] = ()
    """The nodes and guests that run on, and need not answer meanwhile."""
    left_down: tuple[str, ...] = ()
    """The guests that stay down until the heal, as the consent allows."""
    evacuated: Mapping[str, str] = field(default_factory=dict)
    """Guest → its own node, for the guests that the run had moved away when it planned the fault."""
    bites_when_seen: bool = False
    """Whether the fault may take effect after its command, so that the effect is timed by observation. Any other fault
    takes effect during its command, although the evidence, such as a new membership, comes seconds later."""
    ends_feeding: bool = False
    """Whether the victim stops feeding its watchdog when the fault takes effect."""
    means: str = ""
    """What took the victim's power, or ``isolation``; empty for other faults."""
    restores: str = ""
    """The guest whose backup the fault restores."""
    alert: kinds.AlertTarget | None = None
    armed_at: int | None = None
    before: int | None = None
    """When the injection began (mono ns)."""
    after: int | None = None
    """When the injection returned (mono ns)."""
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
    """The dead-men that fired, although they weren't meant to."""
    unattended: bool = False
    """Whether the nodes were meant to undo the fault by themselves."""
    kinds: set[str] = field(default_factory=set)

    @property
    def node(self) -> str | None:
        """The node that the fault was aimed at."""
        node = self.params.get("node")
        return node if isinstance(node, str) else None

    @property
    def was_injected(self) -> bool:
        """Whether the journal has the line of its injection."""
        return "fault.inject" in self.kinds

    @property
    def tried_at(self) -> int | None:
        """When the injection began (mono ns), or else when the undo timers were armed; None if neither happened.

        An interrupted injection leaves no journal line, but may have worked.
        """
        return self.armed_at if self.before is None else self.before

    @property
    def bounds(self) -> tuple[int, int] | None:
        """The earliest and latest time (mono ns) at which the fault took effect; None if no effect was observed.

        Most faults act between ``before`` and ``after``, the start and the end of their injection. One that may act
        later (``bites_when_seen``), such as a power cut, is timed by observation.
        """
        if self.effect != "yes" or self.before is None or self.effect_high is None:
            return None
        if not self.bites_when_seen and self.after is not None:  # the fault took effect during the injection
            return self.before, max(self.before, self.after)
        earliest = self.before
        if self.effect_low is not None:
            earliest = max(earliest, self.effect_low)
        return min(earliest, self.effect_high), self.effect_high


class _Index:
    """One test's records by name. Without it, judging a thousand guests would read all records a thousand times."""

    def __init__(self, test: TestFacts) -> None:
        """Group the test's records, and mark the probes' answers as unknown where we couldn't ask.

        ``seen`` is keyed by the observation's name, ``probes`` by the guest or node, and ``streaks`` (series of equal
        answers) and ``response_times`` by the probe's name.
        """
        self.fingerprint = _fingerprint(test)  # changes with the records, and so reveals a stale index
        self.seen = _observations_by_name(test)
        self.probes = _probe_names_by_subject(test)

        recorded_streaks = grouped(test.runs, lambda streak: streak.probe)
        blind_spots = BlindSpots(test.faults, test.watched, recorded_streaks, self.seen)
        self.without_network = blind_spots.without_network()
        self.streaks = blind_spots.corrected(self.without_network)

        self.response_times = grouped(test.took, lambda took: took.probe)
        self.cache: dict[tuple[object, ...], Any] = {}  # for ``TestFacts.once_per_event``


def _observations_by_name(test: TestFacts) -> dict[str, list[Seen]]:
    """Group the test's observations by name. A name such as ``x@pve1`` is also listed under ``x@``, for any node."""
    by_name: dict[str, list[Seen]] = {}
    for seen in test.seen:
        by_name.setdefault(seen.what, []).append(seen)
        name_for_any_node = on_any_node(seen.what)
        if name_for_any_node:
            by_name.setdefault(name_for_any_node, []).append(seen)
    return by_name


def _probe_names_by_subject(test: TestFacts) -> dict[str, list[str]]:
    """Return the sorted names of each subject's probes: all that were announced, or that have samples."""
    pairs = set()
    for probe, watch in test.watched.items():
        pairs.add((watch.subject, probe))
    for streak in test.runs:
        pairs.add((streak.subject, streak.probe))

    by_subject: dict[str, list[str]] = {}
    for subject, probe in sorted(pairs):
        by_subject.setdefault(subject, []).append(probe)
    return by_subject


def _fingerprint(test: TestFacts) -> tuple[int, ...]:
    """Return a cheap value that changes when the test's records do, so that a stale index is noticed."""
    last_observation = id(test.seen[-1]) if test.seen else 0
    last_streak = id(test.runs[-1]) if test.runs else 0
    lengths = len(test.seen), len(test.runs), len(test.watched), len(test.took), len(test.ledger)
    return id(test.seen), id(test.runs), *lengths, last_observation, last_streak


def _taking_down(faults: Iterable[FaultRecord]) -> list[FaultRecord]:
    return [fault for fault in faults if fault.down]


def _cached[T](cache: dict[tuple[object, ...], Any], key: tuple[object, ...], compute: Callable[[], T]) -> T:
    if key not in cache:
        cache[key] = compute()
    value: T = cache[key]
    return value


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
    guest: str = ""
    """The guest whose part of that event it judges, if the event restored several."""
    group: str = ""
    """The event from which such a test has its records. Its ``event`` is empty then, because its fault is its own."""
    played_at: int | None = None
    """When the event's script had ended (mono ns)."""
    runs: list[Samples] = field(default_factory=list)
    """The streaks of all probes."""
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
    networks: list[kinds.GuestNetworkLine] = field(default_factory=list)
    """The guests' networks that a fault may have cut."""
    commits: list[kinds.CommitsLine] = field(default_factory=list)
    boots: list[kinds.BootLine] = field(default_factory=list)
    crashes: list[kinds.CrashLine] = field(default_factory=list)
    offers: list[kinds.OfferLine] = field(default_factory=list)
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
    task_seconds: list[tuple[str, str, float]] = field(default_factory=list)
    """Type, id and seconds of each that has ended."""
    failed_tasks: list[str] = field(default_factory=list)
    """Those that failed, each with its error."""
    failed_migrations: list[TaskRecord] = field(default_factory=list)
    update: kinds.UpdateLine | None = None
    """The last news of the update that the test watches instead of injecting a fault."""
    repairs: list[str] = field(default_factory=list)
    """What the run put right after the test, since the cluster didn't."""
    closes: list[TestClose] = field(default_factory=list)
    spoilt: list[str] = field(default_factory=list)
    """A description of each damaged or missing record."""
    stood_still: float = 0.0
    """The seconds for which our clock stood still meanwhile. None of the test's times counts then."""
    _indexed: _Index | None = field(default=None, repr=False, compare=False)
    _cache: dict[tuple[object, ...], Any] = field(default_factory=dict, init=False, repr=False, compare=False)

    @property
    def _index(self) -> _Index:
        """The lookup tables for this test's records, rebuilt if the records have changed."""
        if self._indexed is None or self._indexed.fingerprint != _fingerprint(self):
            self._indexed = _Index(self)
            self._cache.clear()
        return self._indexed

    def share_index(self, event: TestFacts) -> None:
        """Use the lookup tables of the event whose observations this test has. Hundreds of tests may judge one event.

        The blind spots also depend on the faults that take something down, so these must be the same.
        """
        has_same_losses = _taking_down(self.faults) == _taking_down(event.faults)
        self._indexed = event._index if has_same_losses else None

    def told(self, what: str) -> Sequence[Seen]:
        """Return the observations with this name, in the journal's order. A final ``@`` stands for any node."""
        return self._index.seen.get(what, ())

    def sampled(self, probe: str) -> Sequence[Samples]:
        """Return the probe's streaks (series of equal answers) in order. They are "unknown" where we couldn't ask."""
        return self._index.streaks.get(probe, ())

    @property
    def without_network(self) -> Sequence[tuple[int, int]]:
        """The times (mono ns) in which the test machine reached nothing. The last one may end at ``NEVER``."""
        return self._index.without_network

    def lengths(self, probe: str) -> Sequence[Took]:
        """Return how long the probe's answers took, in the journal's order."""
        return self._index.response_times.get(probe, ())

    def probes(self, subject: str) -> dict[str, list[Samples]]:
        """Return the probes of a guest or node, each with its streaks (series of equal answers) in order of sending."""
        index = self._index
        return {name: index.streaks.get(name, []) for name in index.probes.get(subject, ())}

    def once[T](self, key: tuple[object, ...], compute: Callable[[], T]) -> T:
        """Return the result of ``compute``, cached under ``key``, so that claims about many guests share the work."""
        _ = self._index  # it empties the cache if the records have changed
        return _cached(self._cache, key, compute)

    def once_per_event[T](self, key: tuple[object, ...], compute: Callable[[], T]) -> T:
        """Do the same for all tests of an event. ``compute`` may read observations, but no faults or claims."""
        return _cached(self._index.cache, key, compute)

    def limit(self, probe: str) -> int:
        """Return the longest gap (ns) in which the probe still counts as watched: two of its slowest periods."""
        return 2 * max(self.watch(probe).period_ms * 1_000_000, SLOWEST_PERIOD)

    def watch(self, probe: str) -> WatchLine:
        """Return the line that announced the probe, or an empty line if there is none."""
        return self.watched.get(probe) or WatchLine()

    def fault(self) -> FaultRecord | None:
        """Return the test's main fault: the first injected one, or else the first planned one. Trials come last."""
        main_faults = [fault for fault in self.faults if not fault.trial]
        for fault in main_faults:
            was_injected = fault.before is not None or fault.effect == "yes"
            if was_injected:
                return fault
        if main_faults:
            return main_faults[0]
        return self.faults[0] if self.faults else None

    def injected_faults(self) -> list[FaultRecord]:
        """Return the faults whose injection has a recorded time, without short trials."""
        return [fault for fault in self.faults if fault.before is not None and not fault.trial]

    def injection_times(self) -> list[int]:
        """Return when the injection of each fault began (mono ns), also of short trials."""
        return [fault.before for fault in self.faults if fault.before is not None]

    def audit_findings(self) -> list[Finding]:
        """Return the findings of all audits, as the journal has them."""
        findings: list[Finding] = []
        for audit in self.audits:
            findings += audit.findings
        return findings

    def trial_began_at(self) -> int | None:
        """Return when the short trial of the main fault was injected (mono ns), so that outages count from there.

        Returns None if there was no trial, or if the fault is meant to take nodes or guests down.
        """
        main_fault = self.fault()
        if main_fault is None or main_fault.down:
            return None
        for record in self.faults:
            if record.fault == f"{main_fault.fault}-trial":
                return record.before
        return None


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
    created_guests: set[str] = field(default_factory=set)
    """The run's test guests, with those of its trials."""
    changed_guests: dict[str, list[int]] = field(default_factory=dict)
    """Guest → when the run began to move, stop or create it, and when it had undone that (mono ns)."""
    left: SnapshotLine | None = None
    """The comparison of the site at the end with the site at the beginning; None if there was none."""
    heal_harm: Mapping[str, HealHarm] = field(default_factory=dict)
    """Guest → what it suffered in the heal that closed this journal."""
    standstills: list[kinds.Standstill] = field(default_factory=list)
    unhealed: list[str] = field(default_factory=list)
    """The message of each healing that has failed outside a test."""
    left_down: list[Finding] = field(default_factory=list)
    """The warnings about restarted guests that were compared outside a test."""
    lost_services: dict[str, kinds.Services] = field(default_factory=dict)
    """Guest → what it offered when it first came back without a service, also after a heal or an earlier run."""

    @property
    def opened(self) -> RunOpen:
        """The opening line; an empty one if the journal has none."""
        return self.open or RunOpen()

    @property
    def trials(self) -> list[kinds.Trial]:
        """The results of all trials, such as of a node's hardware with test guests, in order."""
        results = []
        for test in self.tests.values():
            if not test.stood_still:
                results.extend(test.trials)
        return results

    @property
    def finished(self) -> str | None:
        """When the run ended, or else when its last line was written (UTC)."""
        last = self.closing or self.last
        return None if last is None else last.utc


def integer(value: object) -> int | None:
    """Return the value if it is an integer of at most 64 bits, else None."""
    if isinstance(value, bool) or not isinstance(value, int):
        return None
    return value if abs(value) < 2**63 else None


def real(value: object) -> float | None:
    """Return the value if it is a number below 1e18, else None."""
    if isinstance(value, bool) or not isinstance(value, int | float):
        return None
    return value if abs(value) < 1e18 else None


def text(value: object) -> str:
    """Return the value if it is a string, else an empty one."""
    return value if isinstance(value, str) else ""


def mapping(value: object) -> dict[str, Any]:
    """Return the value if it is a dict, else an empty one."""
    return value if isinstance(value, dict) else {}


def dicts(value: object) -> list[dict[str, Any]]:
    """Return the dicts in the value if it is a list, else nothing."""
    if not isinstance(value, list):
        return []
    return [item for item in value if isinstance(item, dict)]


def strings(value: object) -> list[str]:
    """Return the strings in the value if it is a list, else nothing."""
    if not isinstance(value, list):
        return []
    return [item for item in value if isinstance(item, str)]


def known(streaks: Iterable[Samples]) -> list[Samples]:
    """Return the streaks (series of equal probe answers) without those whose answer is unknown."""
    return [streak for streak in streaks if streak.answer != "unknown"]
