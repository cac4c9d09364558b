"""No guest runs twice."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations, pairwise, product
from typing import Final

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge import scene
from pytest_pveha.judge.guest_history import SOON
from pytest_pveha.judge.intervals import Span, spells_of, touches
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
    begin = min(test.injection_times(), default=0)
    read_until = {node: _read_until(test, node, begin) for node in scene.nodes(test)}
    for sid in sorted(test.scene.guests.keys() - history.stayed_put(test)):
        stays = {}
        for node, end in read_until.items():
            if spans := _surely_there(test, sid, node, begin, end):
                stays[node] = spans
        yield from _double_runs_of(test, sid, stays)


def _double_runs_of(test: TestFacts, sid: str, stays: Mapping[str, list[Span]]) -> Iterator[Breach]:
    """Yield a breach for each second node that ran the guest outside a move.

    A node that takes no part in a move is a breach too. Raises Inconclusive if an unread task may have moved it.

    Args:
        stays: when its process surely ran on each node.
    """
    only_ha_moves_it = test.scene.guest(sid).ha and test.update is None  # an update may take guests out of HA
    moves = history.moves(test, sid)
    if not only_ha_moves_it:
        moves += history.tasks(test, sid, ChangeKind.MOVED)
    if test.tasks is not None:
        yield from _unseen_duplicates(test, sid, stays, moves)
        for node, source_and_target in history.outsiders(test, sid):
            why = f"{node} ran it while it migrated between {' and '.join(sorted(source_and_target))}"
            yield Breach(sid, 1, why, THIRD_NODE)

    for here, there in combinations(sorted(stays), 2):
        overlap = _time_on_both(stays[here], stays[there], moves)
        if not overlap:
            continue
        if not only_ha_moves_it and test.tasks is None:
            raise Inconclusive(f"{here} and {there} both ran {sid}, and whether a task moved it was not asked")
        yield Breach(sid, 1, f"{here} and {there} both ran it for at least {seconds_down(overlap):.0f} s")


def _time_on_both(here: Sequence[Span], there: Sequence[Span], moves: Sequence[Span]) -> int:
    """Return for how long (ns) the stays on two nodes overlap outside the moves."""
    total = 0
    for (begin, end), (other_begin, other_end) in product(here, there):
        on_both = max(begin, other_begin), min(end, other_end)
        total += sum(stop - start for start, stop in _without(on_both, moves))
    return total


def _lives_at_once(test: TestFacts, sid: str) -> int:
    """Return how many pairs of the canary's boots ("lives") surely wrote to its disk at the same time.

    Raises:
        Inconclusive: two of them may have. Not for a container that HA moved: each move begins a new life, which may
            be too short to be read, so only its processes tell.
    """
    try:
        pairs = judge_double_runs(test, sid, {})
    except Inconclusive:
        return 0  # nobody read its writes; where it went is known from the processes
    is_moved_container = GuestId.of(sid).is_container and history.moves(test, sid)
    if not pairs.low and pairs.high and not is_moved_container:
        raise Inconclusive(f"two lives of {sid} may have written at the same time")
    return int(pairs.low)


def _unseen_duplicates(
    test: TestFacts, sid: str, stays: Mapping[str, list[Span]], moves: list[Span]
) -> Iterator[Breach]:
    """Yield a breach for each second process of the guest that only a node's journal shows, outside any move."""
    for end in history.unseen_ends(test, sid):
        # the process may be the target of a migration that failed shortly before
        if touches((end.low - SOON, end.high), moves):
            continue
        here = history.node_of(end)
        for there, spans in stays.items():
            if any(since <= end.low and end.high <= until for since, until in spans):
                yield Breach(sid, 1, f"{here} and {there} both ran it: by its journal, it ended on {here}")
                break


def _read_until(test: TestFacts, node: str, begin: int) -> int:
    """Return when the node's processes were read last (mono ns).

    Raises:
        Inconclusive: they were not read since the fault, or for too long while the node lived.
    """
    readings = [streak for streak in test.sampled(f"{PROCESSES}{node}") if streak.answer == "good"]
    readings.sort(key=lambda streak: (streak.first, streak.last_end, streak.last))
    if not readings or readings[-1].last_end < begin:
        raise Inconclusive(f"the processes of {node} were not read after the fault")
    boots = [boot.span for boot in scene.boots(test, node)]
    for earlier, later in pairwise(readings):
        gap = later.first - earlier.last_end
        if gap > UNREAD and not touches((earlier.last_end, later.first), boots):
            raise Inconclusive(f"the processes of {node} were not read for {seconds_up(gap):.0f} s")
    return readings[-1].last


def _surely_there(test: TestFacts, sid: str, node: str, begin: int, end: int) -> list[Span]:
    """Return from when to when the guest's process was surely on that node since the fault."""
    spans = []
    for spell in spells_of(test, seen_name("runs", sid, node), value="running", until=end):
        since, until = spell.surely
        if max(begin, since) < until:
            spans.append((max(begin, since), until))
    return spans


def _without(span: Span, others: Sequence[Span]) -> list[Span]:
    """Return what is left of the span without the others."""
    parts = [span]
    for begin, end in others:
        before = [(start, min(stop, begin)) for start, stop in parts]
        after = [(max(start, end), stop) for start, stop in parts]
        parts = [(start, stop) for start, stop in before + after if start < stop]
    return [(start, stop) for start, stop in parts if start < stop]
