"""Sort the journal's lines into the records of ``judge.records``. Invalid lines are reported; nothing is guessed."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.judge.crash import lines_that_count
from pytest_pveha.judge.heal_harm import harm_by_heals
from pytest_pveha.judge.records import AlertFacts, FaultRecord, RunFacts, TestFacts
from pytest_pveha.logbook import kinds
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import (
    KINDS,
    AboutFault,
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
    TestClose,
    Took,
    WatchLine,
)
from pytest_pveha.logbook.open_runs import left_down, open_changes

_COUNT_IF_DAMAGED: Final = (kinds.TestOpen, kinds.EventLine, ExpectLine, ClaimLine, AuditLine, TestClose, SceneLine)
"""The readable rest of such a line may still fail its test. Nothing is measured from a damaged observation."""

_RUN_LINES = (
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
    kinds.Standstill,
)


def gather(lines: Sequence[Line]) -> RunFacts:
    """Return the journal's lines as records. Never raises, whatever the lines contain."""
    facts = RunFacts(heal_harm=harm_by_heals(lines))
    lines = lines_that_count(lines)
    if lines:
        facts.first = lines[0]
        facts.last = lines[-1]
    _add_changes(facts, lines)
    _add_restarts(facts, lines)
    faults_by_name: dict[str, FaultRecord] = {}
    open_moves: dict[str, tuple[str, str]] = {}  # id of an open move → its guest, and that guest's own node
    for line in lines:
        model = KINDS.get(line.kind)
        if model is None:
            continue
        if model is kinds.ChangeLine:
            _track_move(open_moves, kinds.ChangeLine.from_json(line.data))
        elif issubclass(model, FaultLine):
            known_faults = len(facts.faults)
            _add_fault_line(facts, faults_by_name, line, model.from_json(line.data))
            # a new fault remembers which guests the run has moved away at this point
            for new_fault in facts.faults[known_faults:]:
                new_fault.evacuated = dict(open_moves.values())
        elif issubclass(model, kinds.AboutAlerts):
            _add_alert_line(facts.alerts, line, model)
        elif model in _RUN_LINES:
            _add_run_line(facts, line, model.from_json(line.data))
        else:
            _add_test_line(facts, line, model)
    for test in facts.tests.values():
        test.runs.sort(key=lambda streak: (streak.first, streak.last, streak.probe))
    _share_events(facts)
    return facts


def _add_changes(facts: RunFacts, lines: Sequence[Line]) -> None:
    """Store when the run changed each guest, and what it has failed to undo or to heal."""
    facts.changes = open_changes(lines)
    for line, change in of_kind(lines, kinds.ChangeLine):
        if change.guest:
            facts.changed_guests.setdefault(change.guest, []).append(line.mono)
        if change.type == "Created":
            facts.created_guests.add(change.guest)
    for _, note in of_kind(lines, kinds.Note):
        if note.unhealed:
            facts.unhealed.append(note.text)


def _add_restarts(facts: RunFacts, lines: Sequence[Line]) -> None:
    """Store what restarted guests have lost, even if no test has seen it."""
    facts.left_down = left_down(line for line in lines if not line.test)
    for _, offer in of_kind(lines, kinds.OfferLine):
        if offer.lost is not None and offer.lost.missing:
            facts.lost_services.setdefault(offer.guest, offer.lost)


def _track_move(open_moves: dict[str, tuple[str, str]], change: kinds.ChangeLine) -> None:
    """Update ``open_moves``, which has the guest and its own node for each move that the run hasn't undone."""
    home = (change.params or {}).get("home")
    if change.state != change.OPEN:
        open_moves.pop(change.change, None)
    elif isinstance(home, str):
        open_moves[change.change] = change.guest, home


def _share_events(facts: RunFacts) -> None:
    """Move the events from ``facts.tests`` to ``facts.events``, and give every test the records of its event.

    An event is one fault and its recovery, which several tests judge. The journal records it like a test.
    """
    for name, test in list(facts.tests.items()):
        if test.is_event:
            facts.events[name] = facts.tests.pop(name)
    for name, test in facts.tests.items():
        if test.event:
            facts.tests[name] = _with_event(test, facts.events.get(test.event))


def _with_event(test: TestFacts, event: TestFacts | None) -> TestFacts:
    """Return the test's own identity and claims, merged with the observations of the shared fault that it judges.

    The claims count as made when the event's script ended, because later observations belong to the site's restoration.
    """
    if test.closes and all(close.outcome == "skipped" for close in test.closes):
        return test  # a skipped test judges nothing
    if event is None:
        return replace(test, spoilt=[*test.spoilt, f"record of {test.event} is missing"])
    closes = [close for close in event.closes if close.error]  # its failure counts even if the test was cut off
    if event.closes and test.closes:  # the test is finished only if the event is, too
        closes = [*event.closes, *test.closes]
    merged = replace(
        event,
        id=test.id,
        title=test.title,
        roles=test.roles or event.roles,
        opened=test.opened and event.opened,
        is_event=False,
        event=test.event,
        expects=[*event.expects, *test.expects],
        claims=test.claims,
        commits=test.commits,
        claimed_at=event.played_at,
        claimed_until=event.played_at,
        audits=[*event.audits, *test.audits],
        faults=[*event.faults, *test.faults],
        forecasts=[*event.forecasts, *test.forecasts],
        closes=closes,
        spoilt=[*event.spoilt, *test.spoilt],
        stood_still=max(event.stood_still, test.stood_still),
    )
    if test.guest:
        merged = _part_of(test.guest, merged, event)
    merged.share_index(event)
    return merged


def _part_of(sid: str, test: TestFacts, event: TestFacts) -> TestFacts:
    """Return the test as if the event had restored only that guest. What the site did meanwhile stays."""
    return replace(
        test,
        event="",
        group=event.id,
        expects=[line for line in test.expects if line.only_for in ("", sid)],
        audits=[line for line in test.audits if line.only_for in ("", sid)],
        claims=[*(line for line in event.claims if line.only_for == sid), *test.claims],
        faults=[fault for fault in test.faults if fault.restores == sid],
        boots=[line for line in test.boots if line.guest == sid or not line.of_copy],
    )


def _get_or_add_test(facts: RunFacts, name: str) -> TestFacts:
    if name not in facts.tests:
        facts.tests[name] = TestFacts(name)
    return facts.tests[name]


def _add_run_line(facts: RunFacts, line: Line, data: LineData) -> None:
    """Store a line about the whole run. Of several opening or history lines, the first counts."""
    match data:
        case RunOpen():
            facts.open = facts.open or data
        case RunClose():
            facts.close = data
            facts.closing = line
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
        case kinds.Standstill():
            facts.standstills.append(data)
            for name in facts.tests.keys() & data.tests:
                facts.tests[name].stood_still += max(data.seconds, 1.0)  # a damaged line spoils the test too
        case kinds.GateLine():
            facts.gates += data.checks or [GateCheck("?", "an empty gate", "?")]
            facts.other_checks += data.others


def _add_fault_line(facts: RunFacts, faults_by_name: dict[str, FaultRecord], line: Line, data: FaultLine) -> None:
    """Add the line to its fault's record. A plan starts a new record."""
    if isinstance(data, FaultPlan):
        faults_by_name[data.fault] = _add_fault(facts, data, line.test)
    elif data.fault not in faults_by_name:
        # lines of a fault that was never planned are kept too: they can only make the verdict worse
        faults_by_name[data.fault] = _add_fault(facts, FaultPlan(data.fault), line.test)

    fault = faults_by_name[data.fault]
    fault.kinds.add(line.kind)
    match data:
        case kinds.FaultArm():
            fault.armed_at = line.mono
        case kinds.FaultInject():
            fault.before = data.before
            fault.after = data.after
        case kinds.FaultEffect():
            fault.effect = data.answer
            fault.effect_saw = data.saw
            fault.effect_low = data.low
            fault.effect_high = data.high
        case kinds.FaultHeal() if fault.heal_at is None:
            fault.heal_at = line.mono
        case kinds.FaultHealed():
            fault.healed = data.answer
            fault.healed_saw = data.saw
            if fault.healed == "yes" and fault.healed_at is None:
                fault.healed_at = line.mono
        # a node's undo timer fired; for an unattended fault that is the planned way to end it
        case FaultFired() if not fault.unattended:
            fault.fired.append(replace(data, nodes=data.nodes or ["?"]))
        case kinds.FaultClose():
            fault.outcome = data.outcome


def _add_fault(facts: RunFacts, plan: FaultPlan, test_id: str | None) -> FaultRecord:
    """Create a fault's record, add the record to the run and to the fault's test, and return the record."""
    fault = _record_from_plan(plan, test_id)
    facts.faults.append(fault)
    if test_id:
        test = _get_or_add_test(facts, test_id)
        is_for_another_copy = bool(plan.params.get("is_needed"))
        if is_for_another_copy or (plan.about is not None and plan.about.background):
            test.background.append(fault)
        else:
            test.faults.append(fault)
    return fault


def _record_from_plan(plan: FaultPlan, test: str | None) -> FaultRecord:
    """Return a new record for the planned fault. One whose plan is missing or damaged may have hit anything."""
    about = plan.about or AboutFault(of=["the site"])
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


def _add_test_line(facts: RunFacts, line: Line, model: type[LineData]) -> None:
    """Add the line to its test's facts. Any damage is noted there, and makes the test inconclusive at best.

    A damaged observation is dropped. The readable rest of a step, such as a claim, is kept: it may still fail the test.
    """
    name = line.test
    if name is None and model is kinds.TestOpen:
        name = kinds.TestOpen.from_json(line.data).id
    if not name:
        return
    test = _get_or_add_test(facts, name)
    missing_keys = model.missing(line.data)
    if missing_keys:
        test.spoilt.append(f"line {line.seq + 1} ({line.kind}) lacks {', '.join(missing_keys)}")
        return
    data = model.intact(line.data)
    if data is None or not data.is_sound:
        test.spoilt.append(f"line {line.seq + 1} ({line.kind}) has invalid data")
        if model in _COUNT_IF_DAMAGED:
            _add_step(test, model.from_json(line.data), line.mono)
        return
    _add_intact(test, data, line.mono)


def _add_intact(test: TestFacts, data: LineData, mono: int) -> None:
    """Add an intact line to the test's facts: an observation of the site, or else one of its own steps."""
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
            longest_period = max(data.period_ms, test.watch(data.probe).period_ms)
            test.watched[data.probe] = replace(data, period_ms=longest_period)
        case PathLine():
            test.paths.append(data)
        case Echo():
            test.echoes.append(data)
        case kinds.RingLine():
            test.rings.append(data)
        case kinds.GuestNetworkLine():
            test.networks.append(data)
        case kinds.CommitsLine():
            test.commits.append(data)
        case kinds.BootLine():
            test.boots.append(data)
        case kinds.CrashLine():
            test.crashes.append(data)
        case kinds.OfferLine():
            test.offers.append(data)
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
            test.task_seconds = list(data.took)
            test.failed_migrations = list(data.failed_migrations)
        case _:
            _add_step(test, data, mono)


def _add_step(test: TestFacts, data: LineData, mono: int) -> None:
    """Add one of the test's own steps, such as an expectation or a claim, which was recorded at ``mono``."""
    match data:
        case kinds.TestOpen():
            test.opened = True
            if test.opened_at is None:
                test.opened_at = mono
            test.title = data.title or test.title
            test.roles = data.roles
            test.is_event = data.event
            test.moves = data.moves
            test.is_trial = data.trial
        case kinds.Trial():
            test.trials.append(data)
        case kinds.EventLine():
            test.event, test.guest = data.event, data.guest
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
            if test.claimed_at is None:
                test.claimed_at = mono
            test.claimed_until = mono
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


def _add_alert_line(alerts: AlertFacts, line: Line, model: type[kinds.AboutAlerts]) -> None:
    """Add a line about the site's alerts. An invalid line marks the facts as damaged.

    A later line about the same period of polling, or about the same alert, replaces the earlier one.
    """
    data = None if model.missing(line.data) else model.intact(line.data)
    if data is None or not data.is_sound:
        alerts.damaged = True
        if model is kinds.AlertsOpen and alerts.open is None:
            alerts.open = kinds.AlertsOpen()  # even a damaged opening shows that the run checked alerts
        return

    match data:
        case kinds.AlertsOpen():
            alerts.open = alerts.open or data
        case kinds.AlertsRead():
            alerts.readings[data.first] = data
        case kinds.AlertLine():
            alerts.alerts[data.number] = data
            alerts.ended.pop(data.number, None)  # it is open again
        case kinds.AlertEnd():
            alerts.ended[data.number] = data.high
