"""Every outage of every guest in a run, with and without HA, whether or not a claim is about it. It decides no verdict.

Method: docs/explanation/method.md, "Downtime of each guest".
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import production, scene
from pytest_pveha.judge.intervals import Span, ValuePeriod, changes, spells_of, touches
from pytest_pveha.judge.measured import seconds_down, seconds_up
from pytest_pveha.judge.outages import asked_by, downtime_probes, hidden, longest_gap, observed, outages, timing_probes
from pytest_pveha.judge.records import RunFacts, TestFacts
from pytest_pveha.judge.stops_by_others import stopped_by_others
from pytest_pveha.record.journal import Line
from pytest_pveha.record.kinds import NEVER, TaskRecord
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.move_harm import CRASHED, SILENCED
from pytest_pveha.terms.placement import Placement, seen_name

CAUSES = ("fault", "healing", "evacuation", "other")
"""``healing`` is a guest's way home, whether the run asked for it or HA's failback moved it."""


@dataclass(frozen=True, slots=True)
class Downtime:
    """One outage. It surely lasted ``low`` ns, and at most ``high``; None if that is unknown."""

    spell: ValuePeriod
    low: int
    high: int | None
    observed: str
    """The most that was watched: ``application``, ``port`` or ``process``; ``migration`` if no probe saw its pause,
    and ``move`` if only the watch on its move saw it."""


def guest_outages(facts: RunFacts) -> list[dict[str, Any]]:
    """Return the rows of verdict.json, in the order of time. An event's outages are listed once, under its id."""
    rows = []
    for name, test in broken_tests(facts).items():
        for sid in scene.running(test).keys() - production.own(facts):
            for seen in _of_guest(test, sid):
                outage = _until_started(facts, sid, seen) if test.moves else seen
                rows.append((outage.spell.begin[1], {"guest": sid, "test": name, **_row(facts, test, sid, outage)}))
    return [row for _, row in sorted(rows, key=lambda row: (row[0], row[1]["guest"]))]


def _row(facts: RunFacts, test: TestFacts, sid: str, outage: Downtime) -> dict[str, Any]:
    row: dict[str, Any] = {
        "cause": _cause(test, sid, scene.running(test)[sid], outage.spell),
        "began": utc_of(facts.first, outage.spell.begin[1]),
        "low": seconds_down(outage.low),
        "high": None if outage.high is None else seconds_up(outage.high),
        "observed": outage.observed,
    }
    if stopped_by_others(facts, test, sid, outage.spell.begin):
        row |= {"cause": "other", "by_others": True}
    return row


def broken_tests(facts: RunFacts) -> dict[str, TestFacts]:
    """Return the tests with faults or moves by their ids. Those that judge one event count once, under its id."""
    return {test.event or test.id: test for test in facts.tests.values() if test.faults or test.moves}


def _until_started(facts: RunFacts, sid: str, outage: Downtime) -> Downtime:
    """Return the whole outage of a guest that was shut down to empty its node. It lasts beyond that step."""
    begin, tests = outage.spell.begin, broken_tests(facts).values()
    starts = [stay.begin for test in tests for _, stay in stays_of(test, sid) if stay.begin[0] > begin[1]]
    left_down = any(change.guest == sid and change.down_since for change in facts.changes)
    if outage.spell.end[1] == NEVER and left_down and facts.last is not None:
        return replace(outage, low=max(outage.low, facts.last.mono - begin[1]))
    if outage.spell.end[1] < NEVER or not starts:
        return outage
    end = min(starts)
    return Downtime(ValuePeriod(begin, end), end[0] - begin[1], end[1] - begin[0], "process")


def _of_guest(test: TestFacts, sid: str) -> Iterator[Downtime]:
    """Yield what its probes saw, and the changes of its process that they didn't see. A lost probe is no outage."""
    gaps = list(_without_process(test, sid))
    suspect = [*(gap.possibly for gap in gaps), *history.moves(test, sid)]
    probed = [one for one in probed_outages(test, sid) if one.low or touches(one.spell.possibly, suspect)]
    if not any(one.low for one in probed):
        probed = _seen_in_move(test, sid) or probed
    yield from probed
    migrations = live_migrations(test, sid)
    for gap in gaps:
        tasks = [task for task in migrations if gap.end[1] < NEVER and touches(gap.end, [task])]
        if any(touches(one.spell.possibly, [gap.possibly, *tasks]) for one in probed):
            continue
        if tasks:
            yield Downtime(gap, 0, _longest_unseen(test, sid, tasks[0]), "migration")
        else:
            high = None if gap.end[1] == NEVER else max(0, gap.end[1] - gap.begin[0])
            yield Downtime(gap, max(0, gap.end[0] - gap.begin[1]), high, "process")


def probed_outages(test: TestFacts, sid: str) -> list[Downtime]:
    """Return the outages of the probes that time the guest. Those of several probes at one time are one."""
    seen = [
        (ValuePeriod((one.start_low or 0, one.start_high), (one.end_low, one.end_high or NEVER)), one.low)
        for away in downtime_probes(test, timing_probes(test, sid)).values()
        for one in away
    ]
    merged: list[Downtime] = []
    for part, least in sorted(seen, key=lambda one: one[0].begin[1]):
        spell, low = part, least
        if merged and part.begin[1] < merged[-1].spell.end[1]:
            last = merged.pop()
            begin = min(last.spell.begin[0], part.begin[0]), last.spell.begin[1]
            spell = ValuePeriod(begin, (max(last.spell.end[0], part.end[0]), max(last.spell.end[1], part.end[1])))
            low = max(last.low, least)
        high = spell.end[1] - spell.begin[0] if spell.begin[0] and spell.end[1] < NEVER else None
        merged.append(Downtime(spell, low, high, observed(test, sid)))
    return merged


def _seen_in_move(test: TestFacts, sid: str) -> list[Downtime]:
    """Return what only the watch on the guest's move saw: a container's restart, and outages that counted as harm."""
    codes = {one.code for audit in test.audits for one in audit.findings if one.subject == sid}
    if GuestId.of(sid).is_vm and codes.isdisjoint((CRASHED.name, SILENCED.name)):
        return []
    last_look, found = max((run.last for run in test.runs), default=0), []
    for spell in spells_of(test, f"responds/{sid}", "no", NEVER):
        if spell.end[1] == NEVER:
            found.append(Downtime(spell, max(0, last_look - spell.begin[1]), None, "move"))
        elif spell.end[0] > spell.begin[1]:
            found.append(Downtime(spell, spell.end[0] - spell.begin[1], spell.end[1] - spell.begin[0], "move"))
    return found


def _without_process(test: TestFacts, sid: str) -> Iterator[ValuePeriod]:
    """Yield the time between each of the guest's processes and the next one. In a live migration they overlap."""
    stays = [stay for _, stay in without_doubles(stays_of(test, sid))]
    last_look = max((run.last for run in test.runs), default=0) if stays and stays[-1].end[0] < NEVER else 0
    for stay, following in zip(stays, [*(stay.begin for stay in stays[1:]), (last_look, NEVER)], strict=False):
        if stay.end[0] < NEVER:
            yield ValuePeriod((min(stay.end[0], following[0]), min(stay.end[1], following[1])), following)


def stays_of(test: TestFacts, sid: str) -> list[tuple[str, ValuePeriod]]:
    """Return the node and the time of each of the guest's processes, in the order of their starts."""
    nodes = {history.node_of(seen) for seen in test.told(seen_name("runs", sid))}
    stays = [
        (node, replace(stay, end=_died_with_node(test, node, stay.end)))
        for node in sorted(nodes)
        for stay in spells_of(test, seen_name("runs", sid, node), "running", NEVER)
    ]
    return sorted(stays, key=lambda stay: stay[1].begin[1])


def without_doubles(stays: Sequence[tuple[str, ValuePeriod]]) -> list[tuple[str, ValuePeriod]]:
    """Leave out each process that ended while an older one still ran. Its end is no end of the guest.

    Such a process is the target of a migration that failed, or the second one of a guest that runs twice.
    """

    def is_double(place: int, stay: ValuePeriod) -> bool:
        older = (other for _, other in stays[:place] if other.begin[1] <= stay.begin[0])
        return stay.end[0] < NEVER and any(stay.end[1] <= other.end[0] for other in older)

    return [(node, stay) for place, (node, stay) in enumerate(stays) if not is_double(place, stay)]


def _died_with_node(test: TestFacts, node: str, end: Span) -> Span:
    """Return closer bounds for the end of a process that was only missed after its node's boot."""
    if not touches(end, [(seen.low, seen.high) for seen in test.told(f"boots/{node}")]):
        return end
    silent = [
        one.start_high
        for subject in (f"node:{node}", f"node:{node}:processes")
        for name, runs in test.probes(subject).items()
        for one in outages(runs, test.limit(name))
        if end[0] <= one.start_high <= end[1]
    ]
    return end[0], min(silent, default=end[1])


def live_migrations(test: TestFacts, sid: str) -> list[Span]:
    """Return when a VM's migration started its process on the target. A relocation starts it afterwards."""
    number = GuestId.of(sid).number
    migrations = [task for task in test.tasks or () if (task.type, task.id) == ("qmigrate", number)]
    tasks = [(task.begin, task.end) for task in migrations if not _follows_a_shutdown(test, sid, task)]
    stopped = history.moves(test, sid, ("relocate",))
    return [task for task in tasks if not touches(task, stopped)]


def _follows_a_shutdown(test: TestFacts, sid: str, migration: TaskRecord) -> bool:
    """Return whether the VM's last process on the migration's node had ended in a shutdown."""
    there = [task for task in test.tasks or () if (task.id, task.node) == (migration.id, migration.node)]
    earlier = [task for task in there if task.type in ("qmshutdown", "qmstart") and task.begin <= migration.begin]
    last = max(earlier, key=lambda task: task.begin, default=None)
    if last is None or last.type != "qmshutdown":
        return False
    ends = [stay.end for node, stay in stays_of(test, sid) if node == migration.node]
    return touches((last.begin, last.end), ends)


def _longest_unseen(test: TestFacts, sid: str, span: Span) -> int | None:
    """Return the longest outage (ns) that the guest's probes can have missed in that time; None if unknown.

    A paused VM keeps its process, so a probe of the process misses every pause.
    """
    probes = timing_probes(test, sid)
    gaps = [
        longest_gap(probes[name])
        for name in downtime_probes(test, probes)
        if asked_by(test, name) != "process" and not touches(span, hidden(probes[name], test.limit(name)))
    ]
    return max(gaps, default=0) or None


def _cause(test: TestFacts, sid: str, home: str, outage: ValuePeriod) -> str:
    if test.moves:
        return "evacuation"
    arrivals = [
        (seen.low, seen.high)
        for seen in changes(test, f"service/{sid}")
        if seen.old and Placement.of(seen.old).node != home == Placement.of(seen.new).node
    ]
    failback_spans = [move for move in history.moves(test, sid) if touches(move, arrivals)]
    if touches(outage.begin, [*history.requested_moves(test, sid), *history.held_up_by_others(test, sid)]):
        return "fault" if touches(outage.begin, _in_force(test)) and _is_aimed_at(test, sid, home) else "other"
    if touches(outage.begin, failback_spans):
        return "healing"
    return "fault" if touches(outage.begin, _in_force(test)) else "other"


def _in_force(test: TestFacts) -> Sequence[Span]:
    return [(fault.tried_at, fault.healed_at or NEVER) for fault in test.faults if fault.tried_at is not None]


def _is_aimed_at(test: TestFacts, sid: str, home: str) -> bool:
    """Return whether a fault was to take the guest down. A node that we shut down stops it with tasks of its own."""
    return any({sid, home}.intersection(fault.down) for fault in test.faults)


def utc_of(first: Line | None, mono: int) -> str | None:
    """Return the moment to a second, by the run's first line."""
    if first is None:
        return None
    try:
        moment = datetime.fromisoformat(first.utc) + timedelta(microseconds=(mono - first.mono) // 1000)
    except (ValueError, OverflowError):
        return None
    return f"{moment:%Y-%m-%dT%H:%M:%S}Z"
