"""No guest runs twice."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations, pairwise
from typing import Final

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import scene
from pytest_pveha.judge.guest_history import SOON, touches
from pytest_pveha.judge.intervals import Span, spells_of
from pytest_pveha.judge.measured import seconds_down, seconds_up
from pytest_pveha.judge.measures.writes import judge_double_runs
from pytest_pveha.judge.records import PROCESSES, SECOND, TestFacts
from pytest_pveha.judge.rules.rule import Breach, rule
from pytest_pveha.terms.finding import Premise, define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import seen_name
from pytest_pveha.terms.tasks import ChangeKind

UNREAD: Final = 120 * SECOND
"""Where a living node's guests ran was not seen if its processes were unread for a longer time (ns)."""

BOTH_WROTE: Final = define(
    "guest-wrote-twice",
    "two instances of {subject} wrote to its disk at the same time",
    "Find out what started the second instance. If the guest is yours, check its file systems or restore a backup",
    disproves=Premise.WATCHDOG | Premise.TESTED,
)
THIRD_NODE: Final = define(
    "third-node-ran-guest",
    "a third node ran {subject} during its live migration",
    "Read that node's task log and journal to see what started the guest. If it is yours, check its disks for damage",
)


@rule(
    "{subject} ran on two nodes at the same time",
    "Find out what started the guest on each node. If it is yours, check its disks for damage",
    since=3,
    rank=1,
    cause=True,
    in_updates=True,
    watchers=("guest_processes",),
    disproves=Premise.WATCHDOG | Premise.TESTED,
)
def runs_on_two_nodes(test: TestFacts) -> Iterator[Breach]:
    """A guest never runs on two nodes at the same time, except while HA or a task moves it between them.

    Nor does a canary write from two lives at the same time.
    """
    for sid in sorted({line.guest for line in test.ledger}):
        if lives := _lives_at_once(test, sid):
            yield Breach(sid, lives, "", BOTH_WROTE)
    begin = min((fault.before for fault in test.faults if fault.before is not None), default=0)  # a trial, too
    seen_until = {node: _read_until(test, node, begin) for node in scene.nodes(test)}
    for sid, guest in sorted(test.scene.guests.items()):
        stays = {
            node: spans for node, end in seen_until.items() if (spans := _surely_there(test, sid, node, begin, end))
        }
        managed = guest.ha and test.update is None  # an update may take guests out of HA for a while
        moves = history.moves(test, sid) + ([] if managed else history.tasks(test, sid, ChangeKind.MOVED))
        if test.tasks is not None:
            yield from _unseen_duplicates(test, sid, stays, moves)
            for node, parties in history.outsiders(test, sid):
                yield Breach(
                    sid, 1, f"{node} ran it while it migrated between {' and '.join(sorted(parties))}", THIRD_NODE
                )
        for (here, spans), (there, others) in combinations(sorted(stays.items()), 2):
            both = [(max(one[0], other[0]), min(one[1], other[1])) for one in spans for other in others]
            total = sum(end - start for span in both for start, end in _without(span, moves))
            if total > 0 and not managed and test.tasks is None:
                raise Inconclusive(f"{here} and {there} both ran {sid}, and whether a task moved it was not asked")
            if total > 0:
                yield Breach(sid, 1, f"{here} and {there} both ran it for at least {seconds_down(total):.0f} s")


def _lives_at_once(test: TestFacts, sid: str) -> int:
    """Return how many pairs of the canary's lives surely wrote at the same time.

    Raises:
        Inconclusive: two of them may have. Not for a container that HA moved: each move begins a new life, which may
            be too short to be read, so only its processes tell.
    """
    try:
        twice = judge_double_runs(test, sid, {})
    except Inconclusive:
        return 0  # nobody read its writes; where it went is known from the processes
    moved = GuestId.of(sid).is_container and history.moves(test, sid)
    if not twice.low and twice.high and not moved:
        raise Inconclusive(f"two lives of {sid} may have written at the same time")
    return int(twice.low)


def _unseen_duplicates(
    test: TestFacts, sid: str, stays: Mapping[str, list[Span]], moves: list[Span]
) -> Iterator[Breach]:
    """Yield a breach for each second process of the guest that only a node's journal shows, outside any move."""
    for end in history.unseen_ends(test, sid):
        here = history.node_of(end)
        others = [node for node, spans in stays.items() if any(a <= end.low and end.high <= b for a, b in spans)]
        if others and not touches((end.low - SOON, end.high), moves):
            yield Breach(sid, 1, f"{here} and {others[0]} both ran it: by its journal, it ended on {here}")


def _read_until(test: TestFacts, node: str, begin: int) -> int:
    """Return when the node's processes were read last (mono ns).

    Raises:
        Inconclusive: they were not read since the fault, or for too long while the node lived.
    """
    answers = sorted(
        (streak.first, streak.last_end, streak.last)
        for streak in test.sampled(f"{PROCESSES}{node}")
        if streak.answer == "good"
    )
    if not answers or answers[-1][1] < begin:
        raise Inconclusive(f"the processes of {node} were not read after the fault")
    boots = scene.boots(test, node)
    for (_, last, _), (first, _, _) in pairwise(answers):
        if first - last > UNREAD and not any(boot.low <= first and boot.high >= last for boot in boots):
            raise Inconclusive(f"the processes of {node} were not read for {seconds_up(first - last):.0f} s")
    return answers[-1][2]


def _surely_there(test: TestFacts, sid: str, node: str, begin: int, end: int) -> list[Span]:
    """Return from when to when the guest's process was surely on that node since the fault."""
    spells = spells_of(test, seen_name("runs", sid, node), "running", end)
    spans = [(max(begin, spell.begin[1]), spell.end[0]) for spell in spells]
    return [span for span in spans if span[0] < span[1]]


def _without(span: Span, others: Sequence[Span]) -> list[Span]:
    """Return what is left of the span without the others."""
    left = [span]
    for begin, end in others:
        left = [part for start, stop in left for part in ((start, min(stop, begin)), (max(start, end), stop))]
    return [(start, stop) for start, stop in left if start < stop]
