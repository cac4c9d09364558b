"""What happened to a guest during a test, and what of that was asked for. ``judge.rules`` judges it.

``test.told(NAME)`` returns the observed changes of a value, each between ``low`` and ``high`` (mono ns).
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from pytest_pveha.judge.intervals import Span, ValuePeriod, changes, spells_of, touches
from pytest_pveha.judge.measured import seconds_down
from pytest_pveha.judge.outages import LASTING, NOTICED, asked_by, outages_of, readdressed, seen_down, timing_probes
from pytest_pveha.judge.records import SECOND, TestFacts
from pytest_pveha.logbook.kinds import NEVER, Seen
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement, node_in, seen_name
from pytest_pveha.terms.tasks import ChangeKind, PveTask
from pytest_pveha.terms.who_changed import OTHERS, Change, ChangeAuthor, ChangeClues, who_did

MOVING: Final = ("migrate", "relocate")
"""States in which HA moves a service. Meanwhile a VM has a process on both nodes."""

ASKED_FOR: Final = (*MOVING, "request_stop", "stopped", "request_start", "request_start_balance")
"""States in which a service also stops or starts because somebody asked for it."""

SOON: Final = 120 * SECOND
"""What happens to a guest within this time (ns) after a move or a heal is taken for a part of it."""

OFTEN: Final = 3
"""So many outages of a second or more count as one, however short they are. Lost packets are shorter."""

NEED_DISKS: Final = ("http", "command", "agent")
"""Probes that a program in the guest answers, which may wait for its disk. The others are answered by its kernel."""


@dataclass(frozen=True, slots=True)
class Interruption:
    """A time in which a guest surely did not answer, and how long that was, in words."""

    span: Span
    words: str


def starts(test: TestFacts, sid: str) -> list[Span]:
    """Return when a new process of the guest began, on any node."""
    return [seen.span for seen in test.told(seen_name("runs", sid)) if seen.old == "gone"]


def ends(test: TestFacts, sid: str) -> list[Seen]:
    """Return the ends of the guest's processes, on any node."""
    return [seen for seen in test.told(seen_name("runs", sid)) if seen.new == "gone"]


def stayed_put(test: TestFacts) -> frozenset[str]:
    """Return the guests whose only process is the one of the first look. That holds for most of a large cluster."""

    def has_stayed(sid: str) -> bool:
        sightings = test.told(seen_name("runs", sid))
        return len(sightings) == 1 and sightings[0].old is None and not test.told(seen_name("ended", sid))

    return test.once_per_event(("stayed put",), lambda: frozenset(filter(has_stayed, test.scene.guests)))


def unseen_ends(test: TestFacts, sid: str) -> list[Seen]:
    """Return the ends of the guest's processes that only a node's journal shows: we never saw them run there."""
    unseen = []
    for end in test.told(seen_name("ended", sid)):
        # did we see a process on that node shortly before this end?
        stays = spells_of(test, seen_name("runs", sid, node_of(end)), value="running", until=NEVER)
        if not touches((end.low - SOON, end.high), [stay.possibly for stay in stays]):
            unseen.append(end)
    return unseen


def node_of(seen: Seen) -> str:
    """Return the node on which a guest's process began or ended."""
    return node_in(seen.what)


def places(test: TestFacts, sid: str, until: int) -> set[str]:
    """Return the nodes on which the guest may have run before that moment, by its processes and by HA."""
    by_ha = {Placement.of(seen.new).node for seen in test.told(f"service/{sid}") if seen.low <= until}
    return by_ha | {node_of(seen) for seen in test.told(seen_name("runs", sid)) if seen.low <= until}


def moves(test: TestFacts, sid: str, states: Sequence[str] = MOVING) -> list[Span]:
    """Return the spans in which HA may have been moving the guest.

    Either its service was in one of these ``states``, or two readings in a row showed it started on different nodes.
    """
    spans: list[Span] = []
    moving_since: int | None = None
    for seen in changes(test, f"service/{sid}"):
        old = Placement.of(seen.old)
        new = Placement.of(seen.new)
        if new.state in states:
            if moving_since is None:
                moving_since = seen.low
            continue
        moved_between_looks = old.state == new.state == "started" and old.node != new.node
        if moving_since is not None or old.state in states or moved_between_looks:
            begin = seen.low if moving_since is None else moving_since
            spans.append((begin, _end_of_move(test, sid, begin, seen)))
        moving_since = None
    if moving_since is not None:
        spans.append((moving_since, NEVER))
    return spans


def _end_of_move(test: TestFacts, sid: str, begin: int, arrival: Seen) -> int:
    """Return when a move ended: when HA reported the ``arrival``, or when the guest then started on its new node.

    A container is stopped for a move. Its start belongs to the move if it follows the arrival within ``SOON``.
    """
    for process in test.told(seen_name("runs", sid, Placement.of(arrival.new).node)):
        # the first process that began there since the move did
        if process.old == "gone" and process.low >= begin:
            return max(arrival.high, process.high) if process.high <= arrival.high + SOON else arrival.high
    return arrival.high


def failback_spans(test: TestFacts, sid: str) -> list[Span]:
    """Return the spans of the guest's moves that began after HA had recovered it from a fenced node."""
    recovered = NEVER
    for seen in test.told(f"service/{sid}"):
        if Placement.of(seen.old).state in ("fence", "recovery"):
            recovered = min(recovered, seen.high)
    return [(begin, end) for begin, end in moves(test, sid) if begin >= recovered]


def outsiders(test: TestFacts, sid: str) -> Iterator[tuple[str, set[str]]]:
    """Yield each third node that ran the VM during a live migration, with the migration's two nodes.

    Several migrations in a row yield nothing, because HA doesn't show the target of one that failed.
    """
    for move in live_migrations(test, sid):
        begin, end = move
        source_and_target = _nodes_during(test, sid, move)
        migrations = [task for task in tasks(test, sid, ChangeKind.MOVED) if touches(task, [(begin - SOON, end)])]
        if len(source_and_target) != 2 or len(migrations) > 1:
            continue
        process_starts = [seen for seen in test.told(seen_name("runs", sid)) if seen.old == "gone"]
        signs_of_life = [*process_starts, *unseen_ends(test, sid)]
        nodes = {node_of(seen) for seen in signs_of_life if touches(seen.span, [move])}
        for node in sorted(nodes - source_and_target):
            yield node, source_and_target


def _nodes_during(test: TestFacts, sid: str, span: Span) -> set[str]:
    """Return the nodes that HA's changes of the service name in that time."""
    nodes: set[str] = set()
    for seen in test.told(f"service/{sid}"):
        if touches(seen.span, [span]):
            nodes.update(Placement.of(placement).node for placement in (seen.old, seen.new) if placement)
    return nodes


def departures(test: TestFacts, sid: str) -> int:
    """Return how often HA took the guest off a node on which it had run."""
    count = 0
    for seen in test.told(f"service/{sid}"):
        source = Placement.of(seen.old).node
        target = Placement.of(seen.new).node
        if seen.old and source != target and test.told(seen_name("runs", sid, source)):
            count += 1
    return count


def causes(test: TestFacts, sid: str, what: ChangeKind) -> list[tuple[ChangeAuthor, PveTask]]:
    """Return author and task for each of the test's tasks that may have done ``what`` to the guest.

    An empty ``sid`` means any guest. A guest that we didn't record before the fault may be under HA.
    """
    change = Change(what, sid, managed=sid not in test.scene.guests or test.scene.guest(sid).ha)
    clues = ChangeClues([PveTask(task.type, task.id, task.node, task.begin, task.end) for task in test.tasks or ()])
    return [(cause, cause.task) for cause in who_did(change, clues) if cause.task]


def tasks(test: TestFacts, sid: str, what: ChangeKind) -> list[Span]:
    """Return when anybody's tasks did that to the guest, without those that only asked HA."""
    return _spans(test, sid, [task for cause, task in causes(test, sid, what) if not cause.asked_ha])


def held_up_by_others(test: TestFacts, sid: str) -> list[Span]:
    """Return when tasks that aren't HA's ended or held up the guest's process, or the guest powered itself off."""
    return _spans(test, sid, _of_others(test, sid))


def others_at_work(test: TestFacts) -> bool:
    """Return whether such a task ran for any guest."""
    return bool(_of_others(test, ""))


def requested_moves(test: TestFacts, sid: str) -> list[Span]:
    """Return when colleagues asked HA to move the guest."""
    return _spans(test, sid, [task for cause, task in causes(test, sid, ChangeKind.MOVED) if cause.asked_ha])


def _of_others(test: TestFacts, sid: str) -> list[PveTask]:
    """Return the tasks that ended or held up the guest's process, and that aren't HA's or requests to HA."""
    interrupting = causes(test, sid, ChangeKind.INTERRUPTED)
    return [task for cause, task in interrupting if cause.by in OTHERS and not cause.asked_ha]


def _spans(test: TestFacts, sid: str, guest_tasks: Sequence[PveTask]) -> list[Span]:
    """Return the periods in which the tasks affected the guest.

    If a task stopped the guest, its period lasts until the guest starts again.
    A task for several guests, such as a backup job, names none. It works on the guests of its own node.
    """
    spans = []
    for task in guest_tasks:
        task_span = task.begin, task.end
        stays = spells_of(test, seen_name("runs", sid, task.node), value="running", until=NEVER)
        is_for_whole_node = not task.id and task.node
        if is_for_whole_node and not touches(task_span, [stay.possibly for stay in stays]):
            continue
        end = task.end
        stopped_guest = touches(task_span, [stay.end for stay in stays if stay.has_ended])
        if stopped_guest:
            next_start = min((high for _, high in starts(test, sid) if high >= task.begin), default=NEVER)
            end = max(end, next_start)
        spans.append((task.begin, end))
    return spans


def asked_for(test: TestFacts, sid: str) -> list[Span]:
    """Return when HA or a task stopped, started, moved or held up the guest on request."""
    return [*moves(test, sid, ASKED_FOR), *tasks(test, sid, ChangeKind.INTERRUPTED)]


def live_migrations(test: TestFacts, sid: str) -> list[Span]:
    """Return the spans in which HA surely live-migrated the VM, without those that a colleague asked for."""
    if not GuestId.of(sid).is_vm:
        return []
    by_people = [*requested_moves(test, sid), *held_up_by_others(test, sid)]
    migrations = []
    # a migration is live if HA neither stopped nor relocated the VM in its course
    for move in moves(test, sid, ASKED_FOR):
        states = {Placement.of(seen.new).state for seen in test.told(f"service/{sid}") if touches(seen.span, [move])}
        if states.intersection(ASKED_FOR) == {"migrate"} and not touches(move, by_people):
            migrations.append(move)
    return migrations


def reboots(test: TestFacts, sid: str) -> int:
    """Return how often the guest surely rebooted from inside. For a container, that needs the cluster's tasks."""
    if GuestId.of(sid).is_vm:
        return len(test.told(f"reboots/{sid}"))
    if test.tasks is None or not starts(test, sid):
        return 0
    # a container that reboots gets a new process, which no task has started
    start_tasks = tasks(test, sid, ChangeKind.STARTED)
    return len([start for start in starts(test, sid) if not touches(start, start_tasks)])


def silences(test: TestFacts, probe: str) -> list[ValuePeriod]:
    """Return the probe's outages. Two count as one if it responded for less than ten seconds between them.

    The first bound is 0 if the first answer was bad already, and the last one is ``NEVER`` if no good answer came.
    """
    merged: list[ValuePeriod] = []
    for outage in outages_of(test, probe):
        period = outage.period
        if merged:
            _, back_since = merged[-1].surely
            if outage.start_high - back_since < LASTING:
                period = ValuePeriod(merged.pop().begin, period.end)
        merged.append(period)
    return merged


def surely_down(test: TestFacts, probe: str, silence: ValuePeriod) -> int:
    """Return how long (ns) one of the probe's silences lasted at least. Time in which we couldn't ask doesn't count."""
    return seen_down(test.sampled(probe), silence.surely)


def interruptions(test: TestFacts, sid: str) -> Iterator[list[Interruption]]:
    """Yield a list for each of the guest's ``timing_probes``: its outages since the first fault that nobody asked for.

    An outage counts by itself if it lasted five seconds without a break, or ten seconds in all. Briefer ones count
    only if they recur.
    """
    for probe in timing_probes(test, sid):
        kind = _kind_in_words(test, probe)
        # ``NOTICED`` is those five seconds, and ``LASTING`` the ten
        unbroken = [outage.surely for outage in outages_of(test, probe) if outage.low >= NOTICED]
        long = []
        brief = []
        for silence in _unexplained_silences(test, sid, probe):
            span = silence.surely
            if surely_down(test, probe, silence) >= LASTING or touches(span, unbroken):
                long.append(Interruption(span, f"{_how_long(test, probe, span)} ({kind})"))
            else:
                brief.append(span)
        yield long + _repeated_brief_outages(test, probe, brief)


def _unexplained_silences(test: TestFacts, sid: str, probe: str) -> list[ValuePeriod]:
    """Return the probe's silences since the first fault, except those that a request or a new address explains.

    A live migration explains only silences under ten seconds. A probe that needs the guest's disk may wait for as long
    as the guest's writes may stall.
    """
    first_fault = min(test.injection_times(), default=NEVER)
    since_fault = [silence for silence in silences(test, probe) if silence.begin[1] >= first_fault]
    if not since_fault:
        return []
    requests = asked_for(test, sid)
    migrations = _live_migrations_and_tasks(test, sid)
    kind = asked_by(test, probe)
    allowed_stall = (test.scene.guest(sid).stall or 0) * SECOND if kind in NEED_DISKS else 0

    unexplained = []
    for silence in since_fault:
        length = surely_down(test, probe, silence)
        is_slow_migration = length >= LASTING and touches(silence.begin, migrations)
        was_requested = touches(silence.begin, requests) and not is_slow_migration
        # the guest got a new IP address; only a probe of its agent doesn't depend on that
        asked_old_address = kind != "agent" and readdressed(test, sid, silence.surely)
        if length >= allowed_stall and not was_requested and not asked_old_address:
            unexplained.append(silence)
    return unexplained


def _live_migrations_and_tasks(test: TestFacts, sid: str) -> list[Span]:
    """Return the spans of the VM's live migrations, and those of their tasks, whose less exact times reach further."""
    migrations = live_migrations(test, sid)
    return migrations + [task for task in tasks(test, sid, ChangeKind.MOVED) if touches(task, migrations)]


def _repeated_brief_outages(test: TestFacts, probe: str, brief: Sequence[Span]) -> list[Interruption]:
    """Return interruptions for the ``brief`` silences if they have three outages, or ten seconds in all; else none.

    Callers excuse one interruption for a fault or a reboot. So the first silence becomes one interruption, and all
    later ones together a second.
    """
    counted = [outage for outage in outages_of(test, probe) if outage.low >= SECOND and touches(outage.surely, brief)]
    total = sum(outage.low for outage in counted)
    if len(counted) < OFTEN and total < LASTING:
        return []
    words = f"{len(counted)} times, for at least {seconds_down(total):.0f} s in all ({_kind_in_words(test, probe)})"
    counted_spans = [outage.surely for outage in counted]
    first, *later = (span for span in brief if touches(span, counted_spans))
    if not later:
        return [Interruption(first, words)]
    (begin, _), (_, end) = later[0], later[-1]
    return [Interruption(first, words), Interruption((begin, end), words)]


def _kind_in_words(test: TestFacts, probe: str) -> str:
    kind = asked_by(test, probe)
    if kind == "tcp" and any(streak.saw == "no answer" for streak in test.sampled(probe)):
        return "tcp: silent, or too slow to count"
    return kind


def _how_long(test: TestFacts, probe: str, span: Span) -> str:
    """Return for how long the probe was silent in that time, in words. It may have answered in between."""
    parts = [outage.low for outage in outages_of(test, probe) if touches(outage.surely, [span])]
    if len(parts) < 2:
        return f"for at least {seconds_down(seen_down(test.sampled(probe), span)):.0f} s"
    begin, end = span
    whole = f"{seconds_down(end - begin):.0f} s"
    return f"for at least {seconds_down(sum(parts)):.0f} s in all, in {len(parts)} parts within {whole}"
