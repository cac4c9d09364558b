"""Every outage of every guest in a run, with and without HA, whether or not a claim is about it. It decides no verdict.

Method: contributing/judging.md, "Downtime of each guest".

A *stay* is the time for which one process of a guest ran on a node. A *spell* is a time in which a value lasted. Both
have bounds for their begin and their end (mono ns).
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import chain, zip_longest

from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import production, scene, standstills
from pytest_pveha.judge.crashed_guests import until_services
from pytest_pveha.judge.guest_networks import watched_networks
from pytest_pveha.judge.intervals import Span, ValuePeriod, spells_of, touches
from pytest_pveha.judge.measured import seconds_down, seconds_up
from pytest_pveha.judge.outages import (
    asked_by,
    downtime_probes,
    hidden,
    longest_gap,
    observed,
    outages_of,
    timing_probes,
)
from pytest_pveha.judge.records import RunFacts, TestFacts
from pytest_pveha.judge.stops_by_others import stopped_by_others
from pytest_pveha.judge.stored_verdict import Outage
from pytest_pveha.logbook.kinds import NEVER, TaskRecord
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.move_harm import CRASHED, SILENCED
from pytest_pveha.terms.placement import Placement, seen_name
from pytest_pveha.terms.tasks import ChangeKind, task_type

HEAL = "heal"
"""Stands for the test of an outage that a heal has caused."""
_MUCH_LONGER = 60.0
"""Seconds by which a closed port must outlast a guest's outage to be worth a figure of its own."""


@dataclass(frozen=True, slots=True)
class Downtime:
    """One outage. It surely lasted ``low`` ns, and at most ``high``; None if that is unknown."""

    spell: ValuePeriod
    low: int
    high: int | None
    observed: str
    """The most that was watched: ``application``, ``port`` or ``process``; ``migration`` if no probe saw its pause,
    ``move`` if only the watch on its move saw it, and ``network`` if only the probe of its network did."""

    @property
    def began_by(self) -> int:
        return self.spell.begin[1]


def guest_outages(facts: RunFacts) -> list[Outage]:
    """Return a row of verdict.json for each outage of a production guest, in the order of time.

    If several tests share one fault (an event), its outages are listed once, under the event's id.
    """
    rows = []
    for name, test in broken_tests(facts).items():
        # without the run's own test guests
        for sid in scene.running(test).keys() - production.own(facts):
            for within_test in _with_services(test, sid, list(_of_guest(test, sid))):
                outage = within_test
                if test.moves:
                    outage = _until_it_responds(facts, test, sid, _with_its_boot(test, sid, outage))
                rows.append((outage.began_by, sid, _row(facts, name, test, sid, outage)))
    rows.sort(key=lambda entry: entry[:2])  # by time and guest; the rows themselves can't be compared
    return _with_late_services(facts, rows) + _rows_of_heals(facts)


def _with_services(test: TestFacts, sid: str, outages: Sequence[Downtime]) -> Iterator[Downtime]:
    """Yield the outages. That of a crash lasts until the guest's services were back, if we saw that."""
    for outage, spell in zip(outages, until_services(test, sid, [outage.spell for outage in outages]), strict=True):
        if spell == outage.spell or spell.end[1] == NEVER or outage.high is None:
            yield outage
            continue
        low = outage.low + spell.shortest - outage.spell.shortest
        yield Downtime(spell, low, spell.longest, "port" if outage.observed == "process" else outage.observed)


def _with_late_services(facts: RunFacts, outages: Sequence[tuple[int, str, Outage]]) -> list[Outage]:
    """Return the rows with the time for which a port stayed closed after each. ``outages`` has their begins, sorted."""
    rows = [row for _, _, row in outages]
    for line in chain.from_iterable(test.boots for test in facts.tests.values()):
        earlier = [
            index for index, (began, sid, _) in enumerate(outages) if sid == line.guest and began < line.closed_at
        ]
        if not earlier:
            continue
        began_by, _, row = outages[earlier[-1]]
        seconds = seconds_down(line.closed_at - began_by)
        if row.high is not None and seconds > row.high + _MUCH_LONGER:
            rows[earlier[-1]] = replace(row, last_service=seconds)
    return rows


def _rows_of_heals(facts: RunFacts) -> list[Outage]:
    """Return a row for each outage in the heal that has sealed a crashed run."""
    rows = []
    for sid in sorted(facts.heal_harm.keys() - production.own(facts)):
        for silence in facts.heal_harm[sid].silences:
            high = None if silence.high is None else seconds_up(silence.high)
            began = f"{silence.began[:19]}Z"
            rows.append(Outage(sid, HEAL, "healing", "move", began, seconds_down(silence.low), high))
    return sorted(rows, key=lambda row: row.began or "")


def _row(facts: RunFacts, name: str, test: TestFacts, sid: str, outage: Downtime) -> Outage:
    """Return an outage's row in verdict.json. ``name`` is the id of the test, or of its event."""
    lost = standstills.lost_within(facts, outage.spell.possibly)
    by_others = stopped_by_others(facts, test, sid, outage.spell.begin)
    return Outage(
        guest=sid,
        test=name,
        cause="other" if by_others else _cause(test, sid, scene.running(test)[sid], outage.spell),
        observed=outage.observed,
        began=utc_of(facts, outage.began_by),
        low=seconds_down(outage.low),
        high=None if outage.high is None else seconds_up(outage.high + lost),
        by_others=by_others,
    )


def broken_tests(facts: RunFacts) -> dict[str, TestFacts]:
    """Return the tests with faults or moves by their ids. Those that judge one event count once, under its id."""
    return {test.event or test.group or test.id: test for test in facts.tests.values() if test.faults or test.moves}


def _with_its_boot(move: TestFacts, sid: str, outage: Downtime) -> Downtime:
    """Extend the outage of a VM that we restarted in a move until its first ARP packet. Without one, it has no end.

    It still counts as seen by its ``process``, because the rest of its boot comes on top.
    """
    was_listened_for = any(offer.guest == sid and offer.listener for offer in move.offers)
    if outage.observed != "process" or not was_listened_for or not outage.spell.has_ended:
        return outage
    begin = _with_shutdown(move, sid, outage.spell.begin)
    started_from, _ = outage.spell.end
    for responding in spells_of(move, f"responds/{sid}", value="yes", until=NEVER):
        earliest, latest = responding.begin
        if latest > started_from:
            spell = ValuePeriod(begin, (max(earliest, started_from), latest))
            return replace(outage, spell=spell, low=max(0, spell.shortest), high=spell.longest)
    return replace(outage, high=None)


def _until_it_responds(facts: RunFacts, evacuation: TestFacts, sid: str, outage: Downtime) -> Downtime:
    """Extend an outage that outlasted the emptying of a node, until the guest ran again in a later test or step.

    A guest that the run has left down counts as down for as long as we could see the site.
    The outage's source is then "move" if its first response was seen, and "process" if only its start was.
    """
    _, ended_by = outage.spell.end
    if ended_by < NEVER:
        return outage
    left_as = {change.type for change in facts.changes if change.guest == sid and change.down_since}
    begin = _with_shutdown(evacuation, sid, outage.spell.begin)
    for test in broken_tests(facts).values():
        for _, stay in stays_of(test, sid):
            # look for the first process that began after the outage did
            earliest_start, latest_start = stay.begin
            response = _first_response(test, sid, stay)
            if response is not None and earliest_start <= outage.began_by < latest_start:
                # it came back while nobody looked, such as after Ctrl-C
                _, responded_by = response
                spell = ValuePeriod(begin, (outage.began_by, responded_by))
                return Downtime(spell, outage.low, spell.longest, "move")
            if earliest_start <= outage.began_by:
                continue
            is_in_vain = "Silent" in left_as or (bool(left_as) and stay.has_ended)
            is_migrated = touches(stay.begin, live_migrations(test, sid))
            if response is None and (is_in_vain or is_migrated):  # that process never served, so the outage goes on
                continue
            spell = ValuePeriod(begin, response or stay.begin)
            return Downtime(spell, spell.shortest, spell.longest, "move" if response else "process")
    if not left_as:
        return outage
    last_seen_at = max(map(_last_sight, facts.tests.values()))
    return replace(outage, low=max(outage.low, last_seen_at - outage.began_by))


def _last_sight(test: TestFacts) -> int:
    """Return when any probe last got a good answer. After that, a guest may have come back without our notice."""
    return max((streak.last for streak in test.runs if streak.answer == "good"), default=0)


def _with_shutdown(test: TestFacts, sid: str, begin: Span) -> Span:
    """Widen the bounds of an outage's begin to the start of the guest's shutdown, during which it may be silent."""
    earliest, latest = begin
    for task in test.tasks or ():
        is_its_stop = task.id == GuestId.of(sid).number and ChangeKind.STOPPED in task_type(task.type).does
        if is_its_stop and touches(begin, [(task.begin, task.end)]):
            earliest = min(earliest, task.begin)
    return earliest, latest


def _first_response(test: TestFacts, sid: str, stay: ValuePeriod) -> Span | None:
    """Return when the watch on the guest's start saw that process respond; None if it never did."""
    (started_from, _), (_, ended_by) = stay.begin, stay.end
    for responding in spells_of(test, f"responds/{sid}", value="yes", until=NEVER):
        earliest, latest = responding.begin
        if started_from < latest < ended_by:
            return max(earliest, started_from), latest
    return None


def _of_guest(test: TestFacts, sid: str) -> Iterator[Downtime]:
    """Yield the outages that the guest's probes saw, and then each gap between its processes that they missed.

    ``Downtime`` takes the period, the least and the most time down (ns), and how we observed it.
    """
    gaps = list(_gaps_between_processes(test, sid))
    probed = _confirmed_outages(test, sid, gaps)
    yield from probed

    migrations = live_migrations(test, sid)
    for gap in gaps:
        _, restarted_by = gap.end
        has_restarted = restarted_by < NEVER
        its_migrations = [task for task in migrations if has_restarted and touches(gap.end, [task])]
        # a probe has seen this gap already
        if any(touches(outage.spell.possibly, [gap.possibly, *its_migrations]) for outage in probed):
            continue
        if its_migrations:  # the pause of a live migration, too short for the probes
            yield Downtime(gap, 0, _longest_unseen(test, sid, its_migrations[0]), "migration")
        else:
            yield Downtime(gap, max(0, gap.shortest), max(0, gap.longest) if has_restarted else None, "process")


def _confirmed_outages(test: TestFacts, sid: str, gaps: Sequence[ValuePeriod]) -> list[Downtime]:
    """Return the probes' outages. A single lost probe counts only during a move, or in one of these process ``gaps``.

    If none of them surely lasted, those that the run saw while it moved the guest take their place.
    """
    risky_times = [gap.possibly for gap in gaps] + history.moves(test, sid)
    probed = [
        outage for outage in probed_outages(test, sid) if outage.low or touches(outage.spell.possibly, risky_times)
    ]
    if any(outage.low for outage in probed):
        return probed
    return _seen_in_move(test, sid) or probed


def probed_outages(test: TestFacts, sid: str) -> list[Downtime]:
    """Return the outages of the probes that time the guest or its networks. Simultaneous ones are one."""
    own = list(chain(*downtime_probes(test, timing_probes(test, sid)).values()))
    of_networks = [outage for network in watched_networks(test, sid) for outage in outages_of(test, network.probe)]
    merged: list[Downtime] = []
    for outage in sorted(own + of_networks, key=lambda outage: outage.start_high):
        spell = outage.period
        low = outage.low
        began_within_previous = merged and outage.start_high < merged[-1].spell.end[1]
        if began_within_previous:
            earlier = merged.pop()
            spell = earlier.spell.joined(spell)
            low = max(earlier.low, low)
        first_moment, last_moment = spell.possibly
        has_both_ends = first_moment and last_moment < NEVER  # an unseen begin is 0, and an unseen end ``NEVER``
        is_its_own = not of_networks or touches(spell.possibly, [one.period.possibly for one in own])
        seen_by = observed(test, sid) if is_its_own else "network"
        merged.append(Downtime(spell, low, spell.longest if has_both_ends else None, seen_by))
    return merged


def _seen_in_move(test: TestFacts, sid: str) -> list[Downtime]:
    """Return the outages that the run noted while it moved the guest, and checked that it still responds.

    A container restarts in each move, so its outages always count. A VM's count only if an audit found that the move
    crashed or silenced it.
    An outage that never ended has lasted at least for as long as we could see the site.
    """
    finding_codes = {finding.code for finding in test.audit_findings() if finding.subject == sid}
    if GuestId.of(sid).is_vm and finding_codes.isdisjoint((CRASHED.name, SILENCED.name)):
        return []
    downtimes = []
    for silence in spells_of(test, f"responds/{sid}", value="no", until=NEVER):
        _, began_by = silence.begin
        if not silence.has_ended:
            downtimes.append(Downtime(silence, max(0, _last_sight(test) - began_by), None, "move"))
        elif silence.shortest > 0:
            downtimes.append(Downtime(silence, silence.shortest, silence.longest, "move"))
    return downtimes


def _gaps_between_processes(test: TestFacts, sid: str) -> Iterator[ValuePeriod]:
    """Yield the time from the end of each of the guest's processes to the start of the next, or to our last sight.

    In a live migration the two overlap, and the period has no length.
    """
    stays = [stay for _, stay in without_doubles(stays_of(test, sid))]
    for stay, following in zip_longest(stays, stays[1:]):
        if not stay.has_ended:
            continue
        if following is None:
            start_low = _last_sight(test)
            start_high = NEVER
        else:
            start_low, start_high = following.begin
        end_low, end_high = stay.end
        # if the next process began first, the gap begins where it ends
        yield ValuePeriod((min(end_low, start_low), min(end_high, start_high)), (start_low, start_high))


def stays_of(test: TestFacts, sid: str) -> list[tuple[str, ValuePeriod]]:
    """Return the node and the time of each of the guest's processes, in the order of their starts."""
    nodes = {history.node_of(seen) for seen in test.told(seen_name("runs", sid))}
    stays = []
    for node in sorted(nodes):
        for stay in spells_of(test, seen_name("runs", sid, node), value="running", until=NEVER):
            stays.append((node, replace(stay, end=_died_with_node(test, node, stay.end))))
    return sorted(stays, key=_started_by)


def _started_by(node_and_stay: tuple[str, ValuePeriod]) -> int:
    _, stay = node_and_stay
    _, latest_start = stay.begin
    return latest_start


def without_doubles(stays: Sequence[tuple[str, ValuePeriod]]) -> list[tuple[str, ValuePeriod]]:
    """Leave out each process that ended while an older one still ran. Its end is no end of the guest.

    Such a process is the target of a migration that failed, or the second one of a guest that runs twice.
    """
    kept = []
    for index, (node, stay) in enumerate(stays):
        is_double = stay.has_ended and any(older.surely_contains(stay) for _, older in stays[:index])
        if not is_double:
            kept.append((node, stay))
    return kept


def _died_with_node(test: TestFacts, node: str, end: Span) -> Span:
    """Narrow the bounds of a process's ``end`` if its node rebooted then: it had ended when the node fell silent."""
    if not touches(end, [boot.span for boot in test.told(f"boots/{node}")]):
        return end
    low, high = end
    for probe in [*test.probes(f"node:{node}"), *test.probes(f"node:{node}:processes")]:
        for outage in outages_of(test, probe):
            if outage.start_high >= low:
                high = min(high, outage.start_high)
    return low, high


def live_migrations(test: TestFacts, sid: str) -> list[Span]:
    """Return the spans of the VM's migration tasks, without those that moved it while it was stopped."""
    number = GuestId.of(sid).number
    migrations = [task for task in test.tasks or () if (task.type, task.id) == ("qmigrate", number)]
    tasks = [(task.begin, task.end) for task in migrations if not _follows_a_shutdown(test, sid, task)]
    stopped = history.moves(test, sid, ("relocate",))
    return [task for task in tasks if not touches(task, stopped)]


def _follows_a_shutdown(test: TestFacts, sid: str, migration: TaskRecord) -> bool:
    """Return whether the migration moved a stopped VM: its last process on that node had ended in a shutdown task."""
    earlier = []
    for task in test.tasks or ():
        is_same_vm_and_node = (task.id, task.node) == (migration.id, migration.node)
        if is_same_vm_and_node and task.type in ("qmshutdown", "qmstart") and task.begin <= migration.begin:
            earlier.append(task)
    last = max(earlier, key=lambda task: task.begin, default=None)
    if last is None or last.type != "qmshutdown":
        return False
    ends = [stay.end for node, stay in stays_of(test, sid) if node == migration.node]
    return touches((last.begin, last.end), ends)


def _longest_unseen(test: TestFacts, sid: str, span: Span) -> int | None:
    """Return the longest outage (ns) that can hide between two of the guest's probes in that span; None if unknown.

    A paused VM keeps its process, so a probe of the process misses every pause.
    """
    probes = timing_probes(test, sid)
    longest = 0
    for name in downtime_probes(test, probes):
        was_blind = touches(span, hidden(probes[name], test.limit(name)))
        if asked_by(test, name) != "process" and not was_blind:
            longest = max(longest, longest_gap(probes[name]))
    return longest or None


def _cause(test: TestFacts, sid: str, home: str, outage: ValuePeriod) -> str:
    """Return what caused the outage, by what went on when it began: "evacuation", "fault", "healing" or "other".

    "healing" is the guest's move back to its ``home`` node.
    """
    if test.moves:
        return "evacuation"
    during_fault = touches(outage.begin, _in_force(test))
    by_people = [*history.requested_moves(test, sid), *history.held_up_by_others(test, sid)]
    if touches(outage.begin, by_people):
        # a node that we shut down stops its guests by tasks too, and those count for the fault
        return "fault" if during_fault and _is_aimed_at(test, sid, home) else "other"
    if touches(outage.begin, _moves_home(test, sid, home)):
        return "healing"
    return "fault" if during_fault else "other"


def _moves_home(test: TestFacts, sid: str, home: str) -> list[Span]:
    """Return HA's moves that brought the guest from another node to its home."""
    arrivals = []
    for seen in test.told(f"service/{sid}"):
        if seen.old and Placement.of(seen.old).node != home and Placement.of(seen.new).node == home:
            arrivals.append(seen.span)
    return [move for move in history.moves(test, sid) if touches(move, arrivals)]


def _in_force(test: TestFacts) -> Sequence[Span]:
    return [(fault.tried_at, fault.healed_at or NEVER) for fault in test.faults if fault.tried_at is not None]


def _is_aimed_at(test: TestFacts, sid: str, home: str) -> bool:
    """Return whether a fault was to take the guest down. A node that we shut down stops it with tasks of its own."""
    return any({sid, home}.intersection(fault.down) for fault in test.faults)


def utc_of(facts: RunFacts, mono: int) -> str | None:
    """Return the moment to a second, by the run's first line."""
    first = facts.first
    if first is None:
        return None
    try:
        elapsed = mono - first.mono + standstills.lost_before(facts, mono)
        moment = datetime.fromisoformat(first.utc) + timedelta(microseconds=elapsed // 1000)
    except ValueError, OverflowError:
        return None
    return f"{moment:%Y-%m-%dT%H:%M:%S}Z"
