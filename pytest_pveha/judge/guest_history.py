"""What happened to a guest during a test, and what of that was asked for. The rules in ``always`` judge it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from pytest_pveha.judge.intervals import Span, ValuePeriod, changes, spells_of
from pytest_pveha.judge.intervals import touches as touches
from pytest_pveha.judge.measured import seconds_down
from pytest_pveha.judge.outages import LASTING, NOTICED, asked_by, outages, readdressed, seen_down, timing_probes
from pytest_pveha.judge.records import SECOND, TestFacts
from pytest_pveha.record.kinds import NEVER, Seen
from pytest_pveha.terms.changes import OTHERS, Change, ChangeAuthor, ChangeClues, who_did
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement, node_in, seen_name
from pytest_pveha.terms.tasks import ChangeKind, PveTask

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
    return [(seen.low, seen.high) for seen in test.told(seen_name("runs", sid)) if seen.old == "gone"]


def ends(test: TestFacts, sid: str) -> list[Seen]:
    """Return the ends of the guest's processes, on any node."""
    return [seen for seen in test.told(seen_name("runs", sid)) if seen.new == "gone"]


def unseen_ends(test: TestFacts, sid: str) -> list[Seen]:
    """Return the ends that a node's journal tells of, though no process of the guest was seen there at that time."""
    return [
        end
        for end in test.told(seen_name("ended", sid))
        for stays in [spells_of(test, seen_name("runs", sid, node_of(end)), "running", NEVER)]
        if not touches((end.low - SOON, end.high), [stay.possibly for stay in stays])
    ]


def node_of(seen: Seen) -> str:
    """Return the node on which a guest's process began or ended."""
    return node_in(seen.what)


def places(test: TestFacts, sid: str, until: int) -> set[str]:
    """Return the nodes on which the guest may have run before that moment, by its processes and by HA."""
    by_ha = {Placement.of(seen.new).node for seen in test.told(f"service/{sid}") if seen.low <= until}
    return by_ha | {node_of(seen) for seen in test.told(seen_name("runs", sid)) if seen.low <= until}


def moves(test: TestFacts, sid: str, states: Sequence[str] = MOVING) -> list[Span]:
    """Return when HA may have been moving the guest: in these states, or between two looks at its places.

    A container is stopped for that, and its start on the new node, up to two minutes later, belongs to the move.
    """
    spans: list[Span] = []
    since: int | None = None
    for seen in changes(test, f"service/{sid}"):
        (old, home), (new, place) = Placement.of(seen.old), Placement.of(seen.new)
        if new in states:
            since = seen.low if since is None else since
            continue
        if since is not None or old in states or (old == new == "started" and home != place):
            begin = seen.low if since is None else since
            there = [
                run.high for run in test.told(seen_name("runs", sid, place)) if run.old == "gone" and run.low >= begin
            ]
            spans.append((begin, max([seen.high, *(start for start in there[:1] if start <= seen.high + SOON)])))
        since = None
    return spans if since is None else [*spans, (since, NEVER)]


def failback_spans(test: TestFacts, sid: str) -> list[Span]:
    """Return the moves after HA recovered the guest from a fenced node."""
    left = (seen for seen in changes(test, f"service/{sid}") if Placement.of(seen.old).state in ("fence", "recovery"))
    recovered = min((seen.high for seen in left), default=NEVER)
    return [span for span in moves(test, sid) if span[0] >= recovered]


def outsiders(test: TestFacts, sid: str) -> Iterator[tuple[str, set[str]]]:
    """Yield each node that ran the VM while it was migrated alive between two other nodes, with those two.

    Not if there were several migrations: HA doesn't show the target of one that failed.
    """
    for move in live_migrations(test, sid):
        changed = [seen for seen in test.told(f"service/{sid}") if touches((seen.low, seen.high), [move])]
        parties = {Placement.of(state).node for seen in changed for state in (seen.old, seen.new) if state}
        if (
            len(parties) != 2
            or sum(touches(task, [(move[0] - SOON, move[1])]) for task in tasks(test, sid, ChangeKind.MOVED)) > 1
        ):
            continue
        signs = [*(seen for seen in test.told(seen_name("runs", sid)) if seen.old == "gone"), *unseen_ends(test, sid)]
        for node in sorted({node_of(seen) for seen in signs if touches((seen.low, seen.high), [move])} - parties):
            yield node, parties


def departures(test: TestFacts, sid: str) -> int:
    """Return how often HA took the guest off a node on which it had run."""
    steps = [
        (Placement.of(seen.old).node, Placement.of(seen.new).node) for seen in test.told(f"service/{sid}") if seen.old
    ]
    return sum(old != new and bool(test.told(seen_name("runs", sid, old))) for old, new in steps)


def causes(test: TestFacts, sid: str, what: ChangeKind) -> list[tuple[ChangeAuthor, PveTask]]:
    """Return the test's tasks that may have done that to the guest, or to any if ``sid`` is empty, and whose they are.

    A guest that the scene doesn't know may be under HA.
    """
    change = Change(what, sid, managed=sid not in test.scene.guests or test.scene.guest(sid).ha)
    traces = ChangeClues([PveTask(task.type, task.id, task.node, task.begin, task.end) for task in test.tasks or ()])
    return [(cause, cause.task) for cause in who_did(change, traces) if cause.task]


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
    return [
        task for cause, task in causes(test, sid, ChangeKind.INTERRUPTED) if cause.by in OTHERS and not cause.asked_ha
    ]


def _spans(test: TestFacts, sid: str, some: Sequence[PveTask]) -> list[Span]:
    """Return the periods in which the tasks affected the guest.

    If a task stopped the guest, its period lasts until the guest starts again.
    A task for several guests, such as a backup job, names none. It works on the guests of its own node.
    """
    spans = []
    for task in some:
        span, here = (task.begin, task.end), seen_name("runs", sid, task.node)
        stays = spells_of(test, here, "running", NEVER)
        if task.id or not task.node or touches(span, [stay.possibly for stay in stays]):
            again = min((high for _, high in starts(test, sid) if high >= task.begin), default=NEVER)
            ended = touches(span, [stay.end for stay in stays if stay.end[0] < NEVER])
            spans.append((task.begin, max(task.end, again) if ended else task.end))
    return spans


def asked_for(test: TestFacts, sid: str) -> list[Span]:
    """Return when HA or a task stopped, started, moved or held up the guest on request."""
    return [*moves(test, sid, ASKED_FOR), *tasks(test, sid, ChangeKind.INTERRUPTED)]


def live_migrations(test: TestFacts, sid: str) -> list[Span]:
    """Return when HA was surely migrating the VM alive, and not for a colleague."""
    by_people = [*requested_moves(test, sid), *held_up_by_others(test, sid)]
    states = [((seen.low, seen.high), Placement.of(seen.new).state) for seen in test.told(f"service/{sid}")]
    return [
        move
        for move in (moves(test, sid, ASKED_FOR) if GuestId.of(sid).is_vm else ())
        if {state for span, state in states if touches(span, [move])}.intersection(ASKED_FOR) == {"migrate"}
        and not touches(move, by_people)
    ]


def reboots(test: TestFacts, sid: str) -> int:
    """Return how often the guest surely rebooted from inside, and so by its own people's doing."""
    if GuestId.of(sid).is_vm:
        return len(test.told(f"reboots/{sid}"))
    if test.tasks is None:
        return 0
    started = tasks(test, sid, ChangeKind.STARTED)
    return sum(not touches(start, started) for start in starts(test, sid))


def silences(test: TestFacts, probe: str) -> list[ValuePeriod]:
    """Return the probe's outages. Good answers for less than ten seconds end none.

    The first bound is 0 if the first answer was bad already, and the last one is ``NEVER`` if no good answer came.
    """
    spells: list[ValuePeriod] = []
    for outage in outages(test.sampled(probe), test.limit(probe)):
        begin = outage.start_low or 0, outage.start_high
        end = outage.end_low, outage.end_high or NEVER
        if spells and begin[1] - spells[-1].end[0] < LASTING:
            begin = spells.pop().begin
        spells.append(ValuePeriod(begin, end))
    return spells


def surely_down(test: TestFacts, probe: str, silence: ValuePeriod) -> int:
    """Return how long (ns) one of the probe's silences lasted at least. Time in which we couldn't ask doesn't count."""
    return seen_down(test.sampled(probe), silence.surely)


def interruptions(test: TestFacts, sid: str) -> Iterator[list[Interruption]]:
    """Yield, for each probe that times the guest, its outages since the first fault that nobody asked for.

    Outages under five seconds count only if there are three, or if they add up to ten seconds. Then the first is one
    interruption, and all later ones together are a second. A live migration explains only outages under ten seconds.
    A new address explains the time in which the probe asked the old one (see ``readdressed``).
    """
    first = min((fault.before for fault in test.faults if fault.before is not None), default=NEVER)
    wanted, live = asked_for(test, sid), live_migrations(test, sid)
    # A task's times are less exact than HA's states, so the migration's task may reach beyond them.
    live += [task for task in tasks(test, sid, ChangeKind.MOVED) if touches(task, live)]

    def explained(probe: str, spell: ValuePeriod) -> bool:
        is_long = surely_down(test, probe, spell) >= LASTING
        return touches(spell.begin, wanted) and not (is_long and touches(spell.begin, live))

    stall = test.scene.guest(sid).stall or 0
    for probe in timing_probes(test, sid):
        kind = asked_by(test, probe)
        least = stall * SECOND if kind in NEED_DISKS else 0
        away = [spell for spell in silences(test, probe) if spell.begin[1] >= first]
        away = [spell for spell in away if not explained(probe, spell) and surely_down(test, probe, spell) >= least]
        if kind != "agent":
            away = [spell for spell in away if not readdressed(test, sid, spell.surely)]
        if any(streak.saw == "no answer" for streak in test.sampled(probe)) and kind == "tcp":
            kind = "tcp: silent, or too slow to count"
        unbroken = [
            (one.start_high, one.end_low)
            for one in outages(test.sampled(probe), test.limit(probe))
            if one.low >= NOTICED
        ]
        long = [
            spell.surely
            for spell in away
            if surely_down(test, probe, spell) >= LASTING or touches(spell.surely, unbroken)
        ]
        found = [Interruption(span, f"{_how_long(test, probe, span)} ({kind})") for span in long]
        brief = [spell.surely for spell in away if spell.surely not in long]
        short = [
            outage
            for outage in outages(test.sampled(probe), test.limit(probe))
            if outage.low >= SECOND and touches((outage.start_high, outage.end_low), brief)
        ]
        total = sum(outage.low for outage in short)
        if len(short) >= OFTEN or total >= LASTING:
            words = f"{len(short)} times, for at least {seconds_down(total):.0f} s in all ({kind})"
            spans = [span for span in brief if touches(span, [(one.start_high, one.end_low) for one in short])]
            earliest, *later = spans
            found.append(Interruption(earliest, words))
            found += [Interruption((later[0][0], later[-1][1]), words)] if later else []
        yield found


def _how_long(test: TestFacts, probe: str, span: Span) -> str:
    """Return for how long the probe was silent in that time, in words. It may have answered in between."""
    every = outages(test.sampled(probe), test.limit(probe))
    parts = [one.low for one in every if touches((one.start_high, one.end_low), [span])]
    if len(parts) < 2:
        return f"for at least {seconds_down(seen_down(test.sampled(probe), span)):.0f} s"
    whole = f"{seconds_down(span[1] - span[0]):.0f} s"
    return f"for at least {seconds_down(sum(parts)):.0f} s in all, in {len(parts)} parts within {whole}"
