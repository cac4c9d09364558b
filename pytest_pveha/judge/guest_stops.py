"""How often each guest crashed, restarted cleanly and migrated live in a run. It decides no verdict.

Method: docs/explanation/method.md, "Downtime of each guest".
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, Final

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import production, scene
from pytest_pveha.judge.guest_outages import broken_tests, live_migrations, stays_of, without_doubles
from pytest_pveha.judge.intervals import Span, ValuePeriod, changes, touches
from pytest_pveha.judge.records import PROCESSES, SECOND, FaultRecord, RunFacts, TestFacts
from pytest_pveha.judge.stops_by_others import stopped_by_others
from pytest_pveha.record.kinds import NEVER
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.move_harm import CRASHED, NOT_BACK, SILENCED, UNSEEN
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.price import STOPS
from pytest_pveha.terms.tasks import HARD_STOPS, MIGRATIONS, POWER_OFF, ChangeKind, task_type
from pytest_pveha.terms.updates import RESET

CRASH, RESTART, MIGRATION = STOPS
UNKNOWN: Final = "unknown"

_SHUTDOWNS: Final = ("clean-reboot", "clean-power-off", "update")
"""The kinds of fault in which a node shuts its guests down."""
_WATCHDOG_EXPIRED: Final = "log-watchdog-expired"
"""The finding about that line of a node's journal."""
_AGE_ERROR: Final = 2 * SECOND
"""A process's start is calculated from its age in whole seconds."""


def guest_stops(facts: RunFacts) -> list[dict[str, Any]]:
    """Return the rows of verdict.json: one for each production guest that ran, if the run tried to inject a fault.

    A row isn't ``complete`` if the guest may have stopped more often than it says.
    """
    tests = [one for one in broken_tests(facts).values() if one.moves or _tried(one)]
    counts: dict[str, Counter[str]] = {}
    by_others: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for test in tests:
        for sid in _running(facts, test):
            count = counts.setdefault(sid, Counter())
            for how, moment in _stops(test, sid):
                count[how] += 1
                if how in (CRASH, RESTART) and stopped_by_others(facts, test, sid, moment):
                    by_others[sid][how] += 1
    for test in tests:  # somebody may start and stop a guest that was off when the test began
        for sid in counts.keys() - _running(facts, test):
            counts[sid][UNKNOWN] += len(history.ends(test, sid))
    unwatched = counts.keys() & ((facts.left.unwatched_ends if facts.left else None) or ())
    for sid in unwatched:
        counts[sid][UNKNOWN] += 1
    harm = [found for test in tests for audit in test.audits for found in audit.findings]
    rows = []
    for sid in sorted(counts.keys() - production.own(facts)):
        row = _row(sid, counts[sid], harm)
        if sid in unwatched:  # a later look may show that it crashed, but not how often, nor for how long
            row["complete"] = False
        if by_others[sid]:
            row["by_others"] = dict(sorted(by_others[sid].items()))
        rows.append(row)
    return rows


def _tried(test: TestFacts) -> list[FaultRecord]:
    return [fault for fault in test.faults if fault.tried_at is not None]


def _row(sid: str, count: Counter[str], harm: Sequence[Finding]) -> dict[str, Any]:
    """Return the guest's row. Process tables show that a process ended, and the watch on its move that it crashed."""
    codes = Counter(found.code for found in harm if found.subject == sid)
    explained = max(0, codes[CRASHED.name] - count[CRASH])
    row = {"guest": sid, **{key: count[key] for key in STOPS}, "complete": count[UNKNOWN] <= explained}
    row[CRASH] = count[CRASH] + explained
    return row | {"silences": codes[SILENCED.name] + codes[NOT_BACK.name], "unseen": UNSEEN.name in codes}


def _running(facts: RunFacts, test: TestFacts) -> list[str]:
    """Return the guests that ran when the test began; without a scene, those that the run found running."""
    if test.scene.nodes:
        return list(scene.running(test))
    guests = (facts.found or {}).get("guests")
    places = guests.items() if isinstance(guests, dict) else ()
    return [sid for sid, place in places if Placement.of(str(place)).state == "running"]


def _stops(test: TestFacts, sid: str) -> Iterator[tuple[str, Span]]:
    """Yield how and when each of the guest's processes ended."""
    stays = without_doubles(stays_of(test, sid))
    if not stays or history.unseen_ends(test, sid) or _may_have_died_on_arrival(test, sid, stays):
        yield UNKNOWN, (0, NEVER)
    for place, (node, stay) in enumerate(stays):
        if stay.end[0] != NEVER:
            following = next((later.begin for _, later in stays[place + 1 :]), None)
            how = _how(test, sid, node, stay, following)
            yield how, stay.end
            if how == UNKNOWN and _was_leaving(test, sid, stay):  # it may have arrived, and died before we saw it
                yield UNKNOWN, stay.end
        elif not _watched_to_the_end(test, node):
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
        node = Placement.of(move.new).node
        if not move.old or Placement.of(move.old).node == node:
            continue
        losses = [seen.high for seen in test.told(f"membership/{node}") if seen.old and seen.new == "offline"]
        lost = min((moment for moment in losses if moment >= move.low), default=None)
        seen_there = [stay.possibly for place, stay in stays if place == node]
        if lost is not None and not touches((move.low, lost), seen_there):
            return True
    return False


def _watched_to_the_end(test: TestFacts, node: str) -> bool:
    """Return whether the node's processes were read after all faults were healed, or all guests had moved."""
    if test.moves:
        return [run.answer for run in test.sampled(PROCESSES + node)][-1:] == ["good"]
    healed = max((fault.healed_at or NEVER for fault in _tried(test)), default=0)
    return any(run.answer == "good" and run.last_end >= healed for run in test.sampled(PROCESSES + node))


def _how(test: TestFacts, sid: str, node: str, stay: ValuePeriod, following: Span | None) -> str:
    """Return how that process ended.

    A node lists only its last tasks, so HA's states and the faults tell what the tasks don't.

    Args:
        following: when the guest's next process began.
    """
    guest = GuestId.of(sid)
    faults = [fault for fault in _tried(test) if not fault.trial]
    hitting = [fault for fault in faults if touches(stay.end, [(fault.tried_at or 0, fault.healed_at or NEVER)])]
    with_node = touches(stay.end, [(seen.low, seen.high) for seen in test.told(f"boots/{node}")])
    shut_down = any(fault.proves in _SHUTDOWNS and node in fault.of for fault in hitting)
    tasks = [
        task.type
        for task in test.tasks or ()
        if (task.id, task.node) == (guest.number, node) and touches(stay.end, [(task.begin, task.end)])
    ]
    if any(fault.proves == "guest-killed" and sid in fault.of for fault in hitting):
        return CRASH
    if any(task in HARD_STOPS for task in tasks):
        return CRASH
    if any(_shuts_down(task) for task in tasks):
        return RESTART
    migrating = _live_migrations(test, sid)
    if following and any(touches(following, [span]) and touches(stay.end, [span]) for span in migrating):
        was_without_process = following[0] > stay.end[1] + _AGE_ERROR
        return UNKNOWN if was_without_process or _migrated_from_elsewhere(test, guest, node, stay) else MIGRATION
    if with_node and shut_down:
        return UNKNOWN if _was_reset(test, node) else RESTART
    if with_node:
        return CRASH
    return RESTART if shut_down or _was_stopped_by_ha(test, sid, stay.end) else UNKNOWN


def _was_stopped_by_ha(test: TestFacts, sid: str, end: Span) -> bool:
    """Return whether HA's states show a clean stop. Any move stops a container, but a VM may have migrated or died."""
    requests = [span for span in history.moves(test, sid, history.ASKED_FOR) if touches(end, [span])]
    if not GuestId.of(sid).is_vm:
        return bool(requests)
    stopping = set(history.ASKED_FOR) - {"migrate"}
    for change in test.told(f"service/{sid}"):
        if Placement.of(change.new).state in stopping and touches((change.low, change.high), requests):
            return True
    return False


def _was_reset(test: TestFacts, node: str) -> bool:
    """Return whether a reset cut the node's shutdown short. Its guests may have been running still."""
    found = {(finding.code, finding.subject) for audit in test.audits for finding in audit.findings}
    return (_WATCHDOG_EXPIRED, node) in found or any(seen.new == RESET for seen in test.told(f"shutdown/{node}"))


def _migrated_from_elsewhere(test: TestFacts, guest: GuestId, node: str, stay: ValuePeriod) -> bool:
    """Return whether the migration of that time left another node. A third node may have run the guest meanwhile."""
    sources = {
        task.node
        for task in test.tasks or ()
        if (task.type, task.id) == ("qmigrate", guest.number) and touches(stay.end, [(task.begin, task.end)])
    }
    return bool(sources) and node not in sources


def _shuts_down(task: str) -> bool:
    return task == POWER_OFF or (ChangeKind.ASKED_OFF in task_type(task).does and MIGRATIONS.get(task) != "vm")
