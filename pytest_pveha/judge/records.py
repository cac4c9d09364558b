"""The journal's lines as typed records, grouped by test. Lines with invalid data are named, and nothing is guessed."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, TypeVar

from pytest_pveha.judge import old_plans
from pytest_pveha.record.journal import Line
from pytest_pveha.record.kinds import missing

T = TypeVar("T")

SECOND: Final = 1_000_000_000
MOST: Final = 1 << 40
"""A greater count can't be ours."""
NEVER: Final = 1 << 62
"""The end (mono ns) of what nobody saw ending."""
SLOWEST_PERIOD: Final = SECOND
"""The sampler's slowest period (ns)."""
PROCESSES: Final = "processes:"
"""The begin of the probes' names that say when each node's process table was read."""


@dataclass(frozen=True, slots=True)
class StreakRecord:
    """Equal answers of one probe in a row. Each was true at some moment between its question and its end."""

    probe: str
    subject: str
    answer: str
    saw: str
    first: int
    last: int
    first_end: int
    last_end: int
    count: int
    worst_gap: int
    first_out: int | None = None
    """By when the first question had left, if nobody answered it."""


@dataclass(frozen=True, slots=True)
class Took:
    """How long the good answers of one probe took between two moments."""

    probe: str
    since: int
    until: int
    took: dict[int, int]
    """Step of length (see ``record.latency``) → number of answers."""


@dataclass(frozen=True, slots=True)
class Seen:
    """A value changed from ``old`` to ``new`` between two moments. ``old`` is None at the first look."""

    what: str
    old: str | None
    new: str
    low: int
    high: int
    source: str


@dataclass(frozen=True, slots=True)
class FencePathRecord:
    """What a node's BMC answered to another node. Answers are yes, no or cant_tell."""

    peer: str
    bmc: str
    answer: str
    saw: str
    seconds: tuple[float, float]
    """The least time by the peer's clock, and the greatest by ours."""
    own: str
    """Whether the BMC belongs to the node that it is meant for."""
    own_saw: str
    may: str
    """Whether our user may switch the node's power."""
    may_saw: str


@dataclass(frozen=True, slots=True)
class Echo:
    """Echoes from a node to an address of another machine, in the order of sending. Times are in ms."""

    source: str
    target: str
    address: str
    sent: int
    """The number of requests; 0 if the node couldn't be asked."""
    times: tuple[float, ...]
    ring_average: float | None
    """The average round trip that corosync measured, in ms."""
    ring_longest: float | None
    saw: str


@dataclass(frozen=True, slots=True)
class TaskRecord:
    """A task of the cluster, which ran between two moments (mono ns). One for several guests has no id."""

    type: str
    id: str
    node: str = ""
    begin: int = 0
    end: int = NEVER


@dataclass(frozen=True, slots=True)
class FiredRecord:
    """Nodes that undid a fault by themselves between these moments (mono ns); None if a moment is unknown."""

    nodes: tuple[str, ...]
    low: int | None
    high: int | None


@dataclass(slots=True)
class FaultRecord:
    """Everything that the journal says about one fault."""

    fault: str
    type: str
    params: dict[str, Any]
    test: str | None
    proves: str = ""
    """The kind of fault of which a test with it proves something."""
    of: tuple[str, ...] = ()
    """What it hits, and what that is proven of: nodes, guests, a storage or a switch."""
    down: tuple[str, ...] = ()
    """The nodes and guests that it is meant to take down."""
    hung: tuple[str, ...] = ()
    """The nodes and guests that run on, and need not answer meanwhile."""
    bites_when_seen: bool = False
    """It bites some time within or after the act that asks for it, and its effect was looked for itself. Every other
    one bites by the act: what shows it, such as a new membership after a cut, comes seconds later."""
    ends_feeding: bool = False
    """Its victim feeds no watchdog any more once it has taken effect."""
    restores: str = ""
    """The guest of which it restores a backup."""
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
    fired: list[FiredRecord] = field(default_factory=list)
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
            if "@" in seen.what:
                self.seen.setdefault(f"{seen.what.partition('@')[0]}@", []).append(seen)
        self.runs: dict[str, list[StreakRecord]] = {}
        names = {(subject, probe) for probe, (subject, _, _) in test.watched.items()}
        for run in test.runs:
            self.runs.setdefault(run.probe, []).append(run)
            names.add((run.subject, run.probe))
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
    roles: dict[str, Any] = field(default_factory=dict)
    opened: bool = False
    opened_at: int | None = None
    is_event: bool = False
    """Whether this is no test, but an event: a fault and its recovery, which several tests judge."""
    event: str = ""
    """The event that the test judges."""
    played_at: int | None = None
    """When the event's script had ended (mono ns)."""
    runs: list[StreakRecord] = field(default_factory=list)
    watched: dict[str, tuple[str, str, int]] = field(default_factory=dict)
    """probe → (subject, what, period ns)"""
    took: list[Took] = field(default_factory=list)
    seen: list[Seen] = field(default_factory=list)
    faults: list[FaultRecord] = field(default_factory=list)
    expects: list[dict[str, Any]] = field(default_factory=list)
    claims: list[dict[str, Any]] = field(default_factory=list)
    claimed_at: int | None = None
    """When the first claim was made (mono ns). What the site does later belongs to its restoration by the run."""
    claimed_until: int | None = None
    """When the last claim was made (mono ns). A readiness check that is asked early makes a claim of its own."""
    audits: list[dict[str, Any]] = field(default_factory=list)
    paths: list[FencePathRecord] = field(default_factory=list)
    echoes: list[Echo] = field(default_factory=list)
    asks: dict[str, int] = field(default_factory=dict)
    """Step that people were asked to do → when they were asked (mono ns)."""
    answers: dict[str, tuple[str, int, int]] = field(default_factory=dict)
    """Step → the answer, and the two moments (mono ns) between which it came."""
    ledger: list[dict[str, Any]] = field(default_factory=list)
    """Readings of canaries' numbered writes, in order; see ``judge.measures.writes``."""
    backups: list[dict[str, Any]] = field(default_factory=list)
    """The newest backup of each guest for which somebody looked for one."""
    scene: dict[str, Any] = field(default_factory=dict)
    """The site right before the first fault, for the rules of every test; see ``judge.rules``."""
    tasks: list[TaskRecord] | None = None
    """The tasks that the cluster ran; None if nobody asked."""
    failed_tasks: list[str] = field(default_factory=list)
    """Those that failed, each with its error."""
    repairs: list[str] = field(default_factory=list)
    """What the run put right after the test, since the cluster didn't."""
    closes: list[dict[str, Any]] = field(default_factory=list)
    spoilt: list[str] = field(default_factory=list)
    patient: set[str] = field(default_factory=set)
    """Probes that send their next question while earlier ones still wait for an answer."""
    _indexed: _Index | None = field(default=None, repr=False, compare=False)

    @property
    def _index(self) -> _Index:
        if self._indexed is None or self._indexed.of != _state(self):
            self._indexed = _Index(self)
        return self._indexed

    def told(self, what: str) -> Sequence[Seen]:
        """Return what was seen of ``what``, in the journal's order. A name that ends in ``@`` stands for any node."""
        return self._index.seen.get(what, ())

    def sampled(self, probe: str) -> Sequence[StreakRecord]:
        """Return the probe's streaks in order of sending."""
        return self._index.runs.get(probe, ())

    def lengths(self, probe: str) -> Sequence[Took]:
        """Return how long the probe's answers took, in the journal's order."""
        return self._index.took.get(probe, ())

    def probes(self, subject: str) -> dict[str, list[StreakRecord]]:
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
        _, _, period = self.watched.get(probe, ("", "", 0))
        return 2 * max(period, SLOWEST_PERIOD)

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
class Facts:
    """Everything that the journal says about the run."""

    open: Line | None = None
    close: Line | None = None
    first: Line | None = None
    last: Line | None = None
    gates: list[dict[str, Any]] = field(default_factory=list)
    tests: dict[str, TestFacts] = field(default_factory=dict)
    events: dict[str, TestFacts] = field(default_factory=dict)
    faults: list[FaultRecord] = field(default_factory=list)
    found: dict[str, Any] | None = None
    """The site at the beginning of the run."""
    history: dict[str, Any] | None = None
    """What earlier runs proved, and what can be proven."""
    left: dict[str, Any] | None = None
    """The comparison of the site at the end with the site at the beginning; None if there was none."""


def gather(lines: Sequence[Line]) -> Facts:
    """Return the journal's lines as records. Never raises, whatever the lines contain."""
    facts = Facts(first=lines[0] if lines else None, last=lines[-1] if lines else None)
    by_name: dict[str, FaultRecord] = {}
    for line in lines:
        if line.kind == "run.open":
            facts.open = facts.open or line
        elif line.kind == "run.close":
            facts.close = line
        elif line.kind == "snapshot" and line.data.get("as") == "left":
            facts.left = line.data
        elif line.kind == "snapshot" and line.data.get("as") == "found":
            facts.found = mapping(line.data.get("site"))
        elif line.kind == "history":
            facts.history = facts.history or line.data
        elif line.kind == "gate":
            facts.gates += dicts(line.data.get("checks")) or [{"id": "?", "title": "an empty gate", "answer": "?"}]
        elif line.kind.startswith("fault."):
            _fault(facts, by_name, line)
        elif line.kind in _TAKERS:
            _test_line(facts, line)
    for test in facts.tests.values():
        test.runs.sort(key=lambda run: (run.first, run.last, run.probe))
    _share_events(facts)
    return facts


def _share_events(facts: Facts) -> None:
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
    if test.closes and all(text(close.get("outcome")) == "skipped" for close in test.closes):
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
        closes=[*event.closes, *test.closes] if event.closes and test.closes else [],
        spoilt=[*event.spoilt, *test.spoilt],
    )


def _test(facts: Facts, name: str) -> TestFacts:
    if name not in facts.tests:
        facts.tests[name] = TestFacts(name)
    return facts.tests[name]


def _test_line(facts: Facts, line: Line) -> None:
    name = line.test
    if line.kind == "test.open" and name is None:
        name = text(line.data.get("id"))
    if not name:
        return
    test = _test(facts, name)
    lacking = missing(line.kind, line.data)
    if lacking or not _TAKERS[line.kind](test, line):
        what = f"lacks {', '.join(lacking)}" if lacking else "has invalid data"
        test.spoilt.append(f"line {line.seq + 1} ({line.kind}) {what}")


def _fault(facts: Facts, by_name: dict[str, FaultRecord], line: Line) -> None:
    data = line.data
    name = text(data.get("fault"))
    if line.kind == "fault.plan" or name not in by_name:
        # Lines of a fault that was never planned are kept too: they can only make the verdict worse.
        fault = _planned(name, data, line.test)
        by_name[name] = fault
        facts.faults.append(fault)
        if line.test:
            _test(facts, line.test).faults.append(fault)
    fault = by_name[name]
    fault.kinds.add(line.kind)
    if line.kind == "fault.plan":
        fault.trial = data.get("trial") is True
        fault.unattended = data.get("unattended") is True
    if line.kind == "fault.inject":
        fault.before, fault.after = integer(data.get("before")), integer(data.get("after"))
    elif line.kind == "fault.effect":
        fault.effect, fault.effect_saw = text(data.get("answer")), text(data.get("saw"))
        fault.effect_low, fault.effect_high = integer(data.get("low")), integer(data.get("high"))
    elif line.kind == "fault.heal":
        fault.heal_at = line.mono if fault.heal_at is None else fault.heal_at
    elif line.kind == "fault.healed":
        fault.healed, fault.healed_saw = text(data.get("answer")), text(data.get("saw"))
        if fault.healed == "yes" and fault.healed_at is None:
            fault.healed_at = line.mono
    elif line.kind == "fault.fired":
        bounds = integer(data.get("low")), integer(data.get("high"))
        if not fault.unattended:
            fault.fired.append(FiredRecord(tuple(strings(data.get("nodes")) or ["?"]), *bounds))
    elif line.kind == "fault.close":
        fault.outcome = text(data.get("outcome"))


def _planned(name: str, data: dict[str, Any], test: str | None) -> FaultRecord:
    kind, params = text(data.get("type")) or "fault", mapping(data.get("params"))
    about = mapping(data.get("about")) or old_plans.about(name, kind, params)
    return FaultRecord(
        name,
        kind,
        params,
        test,
        proves=text(about.get("proves")),
        of=tuple(strings(about.get("of"))) or ("the site",),
        down=tuple(strings(about.get("down", about.get("of")))),
        hung=tuple(strings(about.get("hung"))),
        bites_when_seen=about.get("bites_when_seen") is True,
        ends_feeding=about.get("ends_feeding") is True,
        restores=text(about.get("restores")),
    )


def _take_open(test: TestFacts, line: Line) -> bool:
    test.opened = True
    test.opened_at = line.mono if test.opened_at is None else test.opened_at
    test.title = text(line.data.get("title")) or test.title
    test.roles = mapping(line.data.get("roles"))
    test.is_event = line.data.get("event") is True
    return True


def _take_event(test: TestFacts, line: Line) -> bool:
    test.event = text(line.data["event"])
    return bool(test.event)


def _take_played(test: TestFacts, line: Line) -> bool:
    test.played_at = line.mono
    return True


def _take_watch(test: TestFacts, line: Line) -> bool:
    probe, subject = text(line.data.get("probe")), text(line.data.get("subject"))
    period = integer(line.data.get("period_ms"))
    if not probe or not subject:
        return False
    known = test.watched.get(probe, ("", "", 0))[2]
    test.watched[probe] = (subject, text(line.data.get("what")), max(known, (period or 0) * 1_000_000))
    if "patience_ms" in line.data:
        test.patient.add(probe)
    return period is not None


def _take_samples(test: TestFacts, line: Line) -> bool:
    data = line.data
    keys = ("first", "last", "first_end", "last_end", "count", "worst_gap")
    numbers = [integer(data.get(key)) for key in keys]
    words = [text(data.get(key)) for key in ("probe", "subject", "answer")]
    if any(number is None for number in numbers) or not all(words) or words[2] not in ("good", "bad", "unknown"):
        return False
    first, last, first_end, last_end, count, worst_gap = (number for number in numbers if number is not None)
    if not (first <= last <= last_end and first <= first_end <= last_end and count >= 1):
        return False
    out = integer(data.get("first_out"))
    if "first_out" in data and (out is None or not first <= out <= first_end):
        return False
    probe, subject, answer = words
    test.runs.append(
        StreakRecord(
            probe, subject, answer, text(data.get("saw")), first, last, first_end, last_end, count, worst_gap, out
        )
    )
    return True


def _take_took(test: TestFacts, line: Line) -> bool:
    data = line.data
    probe, since, until = text(data["probe"]), integer(data["since"]), integer(data["until"])
    rows = data["took"] if isinstance(data["took"], list) else [None]
    pairs = [row for row in rows if isinstance(row, list) and len(row) == 2]
    counts = {steps: count for row in pairs if (steps := integer(row[0])) is not None and (count := integer(row[1]))}
    if not probe or since is None or until is None or not since <= until or len(counts) < len(rows):
        return False
    if any(not (0 <= steps < MOST and 0 < count < MOST) for steps, count in counts.items()):
        return False
    test.took.append(Took(probe, since, until, counts))
    return True


def _take_seen(test: TestFacts, line: Line) -> bool:
    data = line.data
    low, high, what = integer(data.get("low")), integer(data.get("high")), text(data.get("what"))
    if low is None or high is None or low > high or not what:
        return False
    old = None if data.get("old") is None else _word(data["old"])
    test.seen.append(Seen(what, old, _word(data.get("new")), low, high, text(data.get("source"))))
    return True


def _take_expect(test: TestFacts, line: Line) -> bool:
    test.expects.append(line.data)
    return line.data.get("outcome") in ("met", "not_met", "cant_tell", "not_there")


def _take_claim(test: TestFacts, line: Line) -> bool:
    test.claims.append(line.data)
    test.claimed_at = line.mono if test.claimed_at is None else test.claimed_at
    test.claimed_until = line.mono
    return True


def _take_audit(test: TestFacts, line: Line) -> bool:
    test.audits.append(line.data)
    return line.data.get("answer") in ("yes", "no", "cant_tell")


def _take_path(test: TestFacts, line: Line) -> bool:
    data = line.data
    peer, bmc, before, after = text(data["peer"]), text(data["bmc"]), integer(data["before"]), integer(data["after"])
    answers = [data[key] for key in ("answer", "own", "may")]
    least = real(data["least"])
    if not (peer and bmc and all(answer in ("yes", "no", "cant_tell") for answer in answers)):
        return False
    if before is None or after is None or least is None or not after - before >= 0 or least < 0:
        return False
    most = -((before - after) // 1000) / 1_000_000
    texts = [text(data[key]) for key in ("saw", "own_saw", "may_saw")]
    times = (min(least, most), most)
    answer, own, may = answers
    test.paths.append(FencePathRecord(peer, bmc, answer, texts[0], times, own, texts[1], may, texts[2]))
    return True


def _take_echo(test: TestFacts, line: Line) -> bool:
    data = line.data
    source, target, sent = text(data["source"]), text(data["target"]), integer(data["sent"])
    given = data["times"] if isinstance(data["times"], list) else [None]
    times = [real(time) for time in given]
    if (
        not (source and target)
        or sent is None
        or not len(times) <= sent
        or any(time is None or time < 0 for time in times)
    ):
        return False
    own = real(data["ring_average"]), real(data["ring_longest"])
    kept = tuple(time for time in times if time is not None)
    test.echoes.append(Echo(source, target, text(data["address"]), sent, kept, *own, text(data["saw"])))
    return True


def _take_ask(test: TestFacts, line: Line) -> bool:
    step = text(line.data["step"])
    test.asks.setdefault(step, line.mono)
    return bool(step)


def _take_answer(test: TestFacts, line: Line) -> bool:
    data = line.data
    step, word, low, high = text(data["step"]), text(data["answer"]), integer(data["low"]), integer(data["high"])
    if not step or not word or low is None or high is None or low > high:
        return False
    test.answers[step] = word, low, high
    return True


def _take_ledger(test: TestFacts, line: Line) -> bool:
    asked, answered = integer(line.data["asked"]), integer(line.data["answered"])
    if not text(line.data["guest"]) or not text(line.data["event"]) or asked is None or answered is None:
        return False
    test.ledger.append(line.data)
    return asked <= answered


def _take_backup(test: TestFacts, line: Line) -> bool:
    test.backups.append(line.data)
    return real(line.data["least"]) is not None and real(line.data["most"]) is not None


def _take_scene(test: TestFacts, line: Line) -> bool:
    test.scene = test.scene or line.data
    return isinstance(line.data["guests"], dict) and isinstance(line.data["nodes"], list)


def _take_tasks(test: TestFacts, line: Line) -> bool:
    rows = line.data["tasks"] if isinstance(line.data["tasks"], list) else [None]
    test.tasks = [task for row in rows if (task := _task(row)) is not None]
    test.failed_tasks = strings(line.data.get("failed"))
    return len(test.tasks) == len(rows)


def _task(row: object) -> TaskRecord | None:
    match row:
        case [str(kind), str(of)]:
            return TaskRecord(kind, of)
        case [str(kind), str(of), str(node), int(begin), int(end)]:
            return TaskRecord(kind, of, node, begin, end)
    return None


def _take_note(test: TestFacts, line: Line) -> bool:
    if line.data.get("repaired") is True:
        test.repairs.append(text(line.data["text"]))
    return True


def _take_close(test: TestFacts, line: Line) -> bool:
    test.closes.append(line.data)
    return True


_TAKERS: Final = {
    "test.open": _take_open,
    "event": _take_event,
    "played": _take_played,
    "watch": _take_watch,
    "samples": _take_samples,
    "took": _take_took,
    "seen": _take_seen,
    "expect": _take_expect,
    "claim": _take_claim,
    "audit": _take_audit,
    "path": _take_path,
    "echo": _take_echo,
    "ask": _take_ask,
    "answer": _take_answer,
    "backup": _take_backup,
    "ledger": _take_ledger,
    "scene": _take_scene,
    "tasks": _take_tasks,
    "note": _take_note,
    "test.close": _take_close,
}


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


def _word(value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    return value if isinstance(value, str) else str(value)


def known(runs: Iterable[StreakRecord]) -> list[StreakRecord]:
    """Return the streaks without those whose answer is unknown."""
    return [run for run in runs if run.answer != "unknown"]
