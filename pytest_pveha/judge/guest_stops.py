"""How often each guest crashed, restarted cleanly and migrated live in a run. It decides no verdict.

Method: contributing/judging.md, "Downtime of each guest".

A *stay* is the time for which one process of a guest ran on a node, with bounds for its begin and end (mono ns).
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import production, scene
from pytest_pveha.judge.guest_outages import broken_tests, live_migrations, stays_of, without_doubles
from pytest_pveha.judge.heal_harm import HealHarm
from pytest_pveha.judge.intervals import Span, ValuePeriod, changes, touches
from pytest_pveha.judge.records import PROCESSES, SECOND, FaultRecord, RunFacts, TestFacts
from pytest_pveha.judge.stops_by_others import stopped_by_others
from pytest_pveha.judge.stored_verdict import GuestStops, StopCounts
from pytest_pveha.logbook.kinds import NEVER, TaskRecord
from pytest_pveha.terms.fault_kinds import fault_kind
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.move_harm import CRASHED, NOT_BACK, SILENCED, UNSEEN
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.price import STOPS
from pytest_pveha.terms.tasks import HARD_STOPS, MIGRATIONS, POWER_OFF, ChangeKind, task_type
from pytest_pveha.terms.updates import RESET

CRASH, RESTART, MIGRATION = STOPS
UNKNOWN: Final = "unknown"

_WATCHDOG_EXPIRED: Final = "log-watchdog-expired"
"""The finding about that line of a node's journal."""
_AGE_ERROR: Final = 2 * SECOND
"""A process's start is calculated from its age in whole seconds."""


def guest_stops(facts: RunFacts) -> list[GuestStops]:
    """Return a row of verdict.json with the stops of each production guest that ran during a fault or a move.

    A row isn't ``complete`` if the guest may have stopped more often than it says.
    """
    tests = [test for test in broken_tests(facts).values() if test.moves or _is_watched_fault(test)]
    running_by_test = [(test, set(_running(facts, test))) for test in tests]
    guests = set(facts.heal_harm)
    audit_findings: list[Finding] = []
    for test, sids in running_by_test:
        guests |= sids
        audit_findings += test.audit_findings()
    guests -= production.own(facts) | facts.created_guests  # an interrupted trial's guests stay until the run's end
    return [_row(facts, sid, running_by_test, audit_findings) for sid in sorted(guests)]


def _is_watched_fault(test: TestFacts) -> bool:
    """Return whether the test had a fault. A cable trial counts as time between tests, which the next look covers."""
    return any(test.scene.nodes or not fault.trial for fault in _tried(test))


def _tried(test: TestFacts) -> list[FaultRecord]:
    return [fault for fault in test.faults if fault.tried_at is not None]


def _row(
    facts: RunFacts, sid: str, running: Sequence[tuple[TestFacts, set[str]]], harm: Sequence[Finding]
) -> GuestStops:
    """Return the guest's row: how often it crashed, restarted and migrated, and whether these counts are complete.

    Args:
        running: each test, with the guests that ran when it began.
        harm: the findings of all audits.
    """
    stops, by_others = _count_stops(facts, sid, running)
    codes = Counter(finding.code for finding in harm if finding.subject == sid and finding.level != "unknown")
    # crashes that only the audits of moves saw; each explains one end of unknown cause
    further_crashes = max(0, codes[CRASHED.name] - stops[CRASH])
    # a later look may show that it crashed, but not how often, nor for how long
    ended_unwatched = facts.left is not None and sid in (facts.left.unwatched_ends or ())
    by_heal = facts.heal_harm.get(sid, HealHarm())
    return GuestStops(
        guest=sid,
        crashes=stops[CRASH] + further_crashes,
        restarts=stops[RESTART] + by_heal.restarts,
        migrations=stops[MIGRATION] + by_heal.migrations,
        silences=codes[SILENCED.name] + codes[NOT_BACK.name],
        complete=stops[UNKNOWN] <= further_crashes and not ended_unwatched,
        unseen=UNSEEN.name in codes,
        by_others=StopCounts(by_others[CRASH], by_others[RESTART]) if by_others else None,
    )


def _count_stops(
    facts: RunFacts, sid: str, running: Sequence[tuple[TestFacts, set[str]]]
) -> tuple[Counter[str], Counter[str]]:
    """Count the ends of the guest's processes by their kind: all of them, and those that other people caused."""
    stops = Counter[str]()
    by_others = Counter[str]()
    for test, sids in running:
        if test.stood_still:  # whole stops may hide in that time
            stops[UNKNOWN] += 1
        if sid not in sids:  # somebody may start and stop a guest that was off when the test began
            stops[UNKNOWN] += len(history.ends(test, sid))
            continue
        for how, moment in _stops(test, sid):
            stops[how] += 1
            if how in (CRASH, RESTART) and stopped_by_others(facts, test, sid, moment):
                by_others[how] += 1
    return stops, by_others


def _running(facts: RunFacts, test: TestFacts) -> list[str]:
    """Return the guests that ran when the test began; without a scene, those that the run found running."""
    if test.scene.nodes:
        return list(scene.running(test))
    guests = (facts.found or {}).get("guests")
    places = guests.items() if isinstance(guests, dict) else ()
    return [sid for sid, place in places if Placement.of(str(place)).state == "running"]


def _stops(test: TestFacts, sid: str) -> Iterator[tuple[str, Span]]:
    """Yield how and when each of the guest's processes ended, and ``UNKNOWN`` for each end that we may have missed.

    A stay is the life of one process on one node.
    """
    stays = without_doubles(stays_of(test, sid))
    if not stays or history.unseen_ends(test, sid) or _may_have_died_on_arrival(test, sid, stays):
        yield UNKNOWN, (0, NEVER)  # at any time
    for index, (node, stay) in enumerate(stays):
        if not stay.has_ended:
            if not _watched_to_the_end(test, node):
                yield UNKNOWN, stay.end
            continue
        next_start = next((later.begin for _, later in stays[index + 1 :]), None)
        how = _how_it_ended(test, sid, node, stay, next_start)
        yield how, stay.end
        # a second end: during a move, its process on the target may have died before we saw it
        if how == UNKNOWN and _was_leaving(test, sid, stay):
            yield UNKNOWN, stay.end


def _was_leaving(test: TestFacts, sid: str, stay: ValuePeriod) -> bool:
    """Return whether the process ended during a move that began while it ran."""
    moves = [*_live_migrations(test, sid), *history.moves(test, sid, history.ASKED_FOR)]
    return touches(stay.end, [(begin, end) for begin, end in moves if stay.begin[0] <= begin])


def _live_migrations(test: TestFacts, sid: str) -> list[Span]:
    return [*live_migrations(test, sid), *history.live_migrations(test, sid)]


def _may_have_died_on_arrival(test: TestFacts, sid: str, stays: Sequence[tuple[str, ValuePeriod]]) -> bool:
    """Return whether HA sent the guest to a node that was lost before we saw the guest's process there."""
    for move in changes(test, f"service/{sid}"):
        target = Placement.of(move.new).node
        if not move.old or Placement.of(move.old).node == target:
            continue
        lost_at = _next_loss(test, target, move.low)
        seen_there = [stay.possibly for node, stay in stays if node == target]
        if lost_at is not None and not touches((move.low, lost_at), seen_there):
            return True
    return False


def _next_loss(test: TestFacts, node: str, since: int) -> int | None:
    """Return by when the node had left the cluster for the first time since that moment; None if it stayed."""
    losses = [seen.high for seen in test.told(f"membership/{node}") if seen.old and seen.new == "offline"]
    return min((moment for moment in losses if moment >= since), default=None)


def _watched_to_the_end(test: TestFacts, node: str) -> bool:
    """Return whether the node's processes were still read at the test's end. Guests go home after the last heal."""
    readings = test.sampled(PROCESSES + node)
    healed = 0 if test.moves else max((fault.healed_at or NEVER for fault in _tried(test)), default=0)
    return bool(readings) and readings[-1].answer == "good" and readings[-1].last_end >= healed


def _how_it_ended(test: TestFacts, sid: str, node: str, stay: ValuePeriod, next_start: Span | None) -> str:
    """Return how the guest's process on that node ended: by a crash, a clean restart, a live migration, or unknown.

    Tasks decide first. But a node lists only its last tasks, so the faults and HA's states decide the rest.
    """
    faults = _faults_in_force(test, stay.end)
    if any(fault.proves == "guest-killed" and sid in fault.of for fault in faults):
        return CRASH
    task_types = {task.type for task in _tasks_at(test, sid, stay.end) if task.node == node}
    if not task_types.isdisjoint(HARD_STOPS):  # qmstop or vzstop, which kill the guest
        return CRASH
    if any(_shuts_down(name) for name in task_types):
        return RESTART

    if next_start and _is_one_migration(test, sid, stay.end, next_start):
        (_, ended_by) = stay.end
        (earliest_start, _) = next_start
        # in a live migration the two processes overlap; starts are only known to ``_AGE_ERROR``
        was_without_process = earliest_start > ended_by + _AGE_ERROR
        return UNKNOWN if was_without_process or _migrated_from_elsewhere(test, sid, node, stay) else MIGRATION
    still_to_act = [fault for fault in faults if not _has_rebooted(test, node, fault, before=stay.begin)]
    return _end_without_task(test, sid, node, stay.end, still_to_act)


def _has_rebooted(test: TestFacts, node: str, fault: FaultRecord, before: Span) -> bool:
    """Return whether the node has booted between the fault and that moment, so that its shutdown was over."""
    _, latest = before
    return any((fault.tried_at or 0) <= boot.low and boot.high <= latest for boot in test.told(f"boots/{node}"))


def _end_without_task(test: TestFacts, sid: str, node: str, end: Span, faults: Sequence[FaultRecord]) -> str:
    """Return how a process ended that no task explains. ``faults`` are those that were in force at its ``end``."""
    node_was_shut_down = any(fault_kind(fault.proves).shuts_node_down and node in fault.of for fault in faults)
    ended_with_node = touches(end, [boot.span for boot in test.told(f"boots/{node}")])
    if node_was_shut_down:  # a shutdown stops guests cleanly, unless a reset cuts it short
        return UNKNOWN if ended_with_node and _was_reset(test, node) else RESTART
    if ended_with_node:
        return CRASH
    return RESTART if _was_stopped_by_ha(test, sid, end) else UNKNOWN


def _faults_in_force(test: TestFacts, moment: Span) -> list[FaultRecord]:
    """Return the faults that may have been in force at that moment, without short trials."""
    faults = []
    for fault in _tried(test):
        if not fault.trial and touches(moment, [(fault.tried_at or 0, fault.healed_at or NEVER)]):
            faults.append(fault)
    return faults


def _tasks_at(test: TestFacts, sid: str, moment: Span) -> list[TaskRecord]:
    """Return the guest's tasks that may have been running at that moment, on any node."""
    number = GuestId.of(sid).number
    return [task for task in test.tasks or () if task.id == number and touches(moment, [(task.begin, task.end)])]


def _is_one_migration(test: TestFacts, sid: str, end: Span, next_start: Span) -> bool:
    """Return whether a process's end and the next one's start lie within the same live migration."""
    return any(touches(end, [span]) and touches(next_start, [span]) for span in _live_migrations(test, sid))


def _was_stopped_by_ha(test: TestFacts, sid: str, end: Span) -> bool:
    """Return whether HA's states show a clean stop. Any move stops a container, but a VM may have migrated or died."""
    requests = [span for span in history.moves(test, sid, history.ASKED_FOR) if touches(end, [span])]
    if not GuestId.of(sid).is_vm:
        return bool(requests)
    stopping = set(history.ASKED_FOR) - {"migrate"}
    for change in test.told(f"service/{sid}"):
        if Placement.of(change.new).state in stopping and touches(change.span, requests):
            return True
    return False


def _was_reset(test: TestFacts, node: str) -> bool:
    """Return whether a reset cut the node's shutdown short. Its guests may have been running still."""
    for finding in test.audit_findings():
        if finding.code == _WATCHDOG_EXPIRED and finding.subject == node:
            return True
    return any(seen.new == RESET for seen in test.told(f"shutdown/{node}"))


def _migrated_from_elsewhere(test: TestFacts, sid: str, node: str, stay: ValuePeriod) -> bool:
    """Return whether the migration of that time left another node. A third node may have run the guest meanwhile."""
    sources = {task.node for task in _tasks_at(test, sid, stay.end) if task.type == "qmigrate"}
    return bool(sources) and node not in sources


def _shuts_down(task: str) -> bool:
    """Return whether a task of that type stops its guest cleanly. A VM's migration doesn't, but a container's does."""
    return task == POWER_OFF or (ChangeKind.ASKED_OFF in task_type(task).does and MIGRATIONS.get(task) != "vm")
