"""When guests moved away from their node, when they came home, and how often they moved.

Method: docs/explanation/method.md.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import pairwise
from typing import Any, Protocol

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.incident import effect_of
from pytest_pveha.judge.measured import Measured, at_least, between, counted, outage_between
from pytest_pveha.judge.measures import durations
from pytest_pveha.judge.records import FaultRecord, TestFacts, mapping, strings, text
from pytest_pveha.judge.registry import UNWATCHED, Definition, HasName, HasSid, Measure
from pytest_pveha.record.kinds import Seen
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement, node_in, seen_name

Params = Mapping[str, Any]


class HasGroups(Protocol):
    """Groups of guests that an HA rule keeps on one node."""

    @property
    def together(self) -> Iterable[Iterable[str]]: ...


def judge_not_moved(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return 0 if the guest surely left its node before that left the membership, 1 if it surely didn't, else 0 to 1.

    A VM must have run elsewhere by then. A container can't move live: HA must have given it to another node by then,
    and it must have started there later.
    """
    victim = _node(params)
    left = _left(test, victim)
    if not _seen_of(test, f"service/{subject}"):
        if {node_in(seen.what) for seen in test.told(seen_name("runs", subject))} == {victim}:
            return counted(1, 1)  # its node was back before HA noticed anything
        raise Inconclusive(f"where {subject} was nobody asked")
    reached = _handed_over if GuestId.of(subject).is_container else _came
    came = reached(test, subject, _begin(test), lambda node: node != victim)
    if came is None or came[0] >= left.high:
        return counted(1, 1)
    return counted(0, 0) if came[1] <= left.low else counted(0, 1)


@Definition(
    judge_not_moved,
    "count",
    above="{subject} was not migrated before {node} went down (shutdown policy: {policy})",
    title="guest that did not move",
    remedy="Check ha.shutdown_policy in the datacenter options, and read the guest's migration task",
    disproves=Premise.NOTHING,
)
def not_moved(guests: Iterable[HasSid], victim: HasName, policy: str) -> Measure:
    """0 for a guest that was seen running elsewhere before its node left. Otherwise 1."""
    return Measure(guests=tuple(guests), params={"node": victim.name, "policy": policy})


def judge_time_after_return(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return the seconds from the node's return to the membership to the guest's first lasting good answer."""
    victim = _node(params)
    left = _left(test, victim)
    back = next((change for change in _changes(test, f"membership/{victim}", "online") if change.low >= left.low), None)
    if back is None:
        raise Inconclusive(f"{victim} was not seen to come back")
    recovered = durations.recovery(test, subject)
    low = max(0, recovered.low - back.high)
    return at_least(low) if recovered.high is None else outage_between(low, max(0, recovered.high - back.low))


@Definition(
    judge_time_after_return,
    "s",
    title="time from the node's return to the response",
    above="{subject} responded only {value} after {node} was back (objective: {objective})",
    remedy="Check the guest's start order and delay, and how long its application takes to start",
    disproves=Premise.NOTHING,
)
def time_after_return(guests: Iterable[HasSid], victim: HasName) -> Measure:
    """From the node's return to the membership to each guest's first lasting good answer, in seconds."""
    return Measure(guests=tuple(guests), params={"node": victim.name})


def judge_time_away(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return the seconds from the request to empty the node to the guest running elsewhere."""
    _, low, high = effect_of(test)
    victim = _node(params)
    came = _came(test, subject, low, lambda node: node != victim)
    if came is None:
        raise Inconclusive(f"{subject} was not seen to run elsewhere")
    return between(max(0, came[0] - high), max(0, came[1] - low))


@Definition(
    judge_time_away,
    "s",
    above="{subject} took {value} to leave {node} (objective: {objective})",
    title="time until away",
    remedy="Read the migration tasks, and check the migration network and max_workers",
    disproves=Premise.NOTHING,
)
def time_away(guests: Iterable[HasSid], node: HasName) -> Measure:
    """From the fault to each guest running on another node than this, in seconds."""
    return Measure(guests=tuple(guests), params={"node": node.name})


def judge_time_home(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return the seconds from the heal to the guest running on that node again."""
    home, heal = _node(params), _heal(test)
    came = _came(test, subject, heal, lambda node: node == home)
    if came is None:
        raise Inconclusive(f"{subject} was not seen to run on {home} after the heal")
    return between(max(0, came[0] - heal), max(0, came[1] - heal))


@Definition(
    judge_time_home,
    "s",
    above="{subject} took {value} to return to {node} (objective: {objective})",
    title="time until home",
    remedy="Read the migration tasks, and check the guest's HA rule and its failback setting",
    disproves=Premise.NOTHING,
)
def time_home(guests: Iterable[HasSid], node: HasName) -> Measure:
    """From the heal to each guest running on this node, in seconds."""
    chosen = tuple(guests)
    if chosen:
        return Measure(guests=chosen, params={"node": node.name})
    return Measure(params={UNWATCHED: f"HA brings none of the guests back to {node.name}"})


def judge_time_to_leave(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return the seconds from the heal until HA calls the node online."""
    del subject
    node, heal = _node(params), _heal(test)
    back = next((change for change in _changes(test, f"node_status/{node}", "online") if change.high >= heal), None)
    if back is None:
        raise Inconclusive(f"HA was not seen to call {node} online after the heal")
    return between(max(0, back.low - heal), back.high - heal)


@Definition(
    judge_time_to_leave,
    "s",
    above="HA kept {node} in maintenance for {value} after it was switched off (objective: {objective})",
    title="time to leave maintenance",
    remedy="Read the logs of pve-ha-crm and of the node's pve-ha-lrm",
    disproves=Premise.NOTHING,
)
def time_to_leave(node: HasName) -> Measure:
    """From the heal until HA calls the node online, in seconds."""
    return Measure(params={"node": node.name})


def judge_moves(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return how often the service's node changed since the heal.

    A service that never moved has no line of its own. If the HA manager was read after the heal, that proves it too,
    since it names every service.
    """
    del params
    heal = _heal(test)
    if not _asked_since(test, heal):
        raise Inconclusive(f"where {subject} was after the heal nobody asked")
    seen = _seen_of(test, f"service/{subject}")
    later = [change for change in seen if change.high >= heal]
    # a service that didn't move before the heal has no earlier line: ``old`` in its first line says where it was
    places = [change.new for change in seen if change.high < heal][-1:] or [
        change.old for change in later[:1] if change.old
    ]
    nodes = [Placement.of(place).node for place in [*places, *(change.new for change in later)]]
    count = sum(before != after for before, after in pairwise(nodes))
    return counted(count, count)


@Definition(
    judge_moves,
    "count",
    above="HA moved {subject} {value} times after the node's return (objective: {objective})",
    title="moves after the return",
    remedy="Check the guest's HA rules for conflicts, and read the log of pve-ha-crm",
    disproves=Premise.NOTHING,
)
def moves(guests: Iterable[HasSid]) -> Measure:
    """How often HA has moved each guest since the heal."""
    return Measure(guests=tuple(guests))


def judge_misplaced(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return 0 if the guest ended on one of its homes, or if it has none and never moved after the heal; else 1."""
    homes = strings(mapping(params.get("homes")).get(subject))
    if not homes:
        left = int(judge_moves(test, subject, params).low > 0)
        return counted(left, left)
    seen = _seen_of(test, f"service/{subject}")
    if not seen:
        raise Inconclusive(f"where {subject} was nobody asked")
    wrong = int(Placement.of(seen[-1].new).node not in homes)
    return counted(wrong, wrong)


@Definition(
    judge_misplaced,
    "count",
    above="{subject} is not where its HA rule wants it",
    title="guest not where its rule wants it",
    remedy="Check the guest's HA rule and its failback setting",
    disproves=Premise.NOTHING,
)
def misplaced(guests: Iterable[HasSid], homes: Mapping[str, Sequence[str]]) -> Measure:
    """1 for a guest that ends up outside its homes, or that has no home and has moved. Otherwise 0."""
    return Measure(guests=tuple(guests), params={"homes": {sid: sorted(nodes) for sid, nodes in homes.items()}})


def judge_parted(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return how many groups of guests that an HA rule keeps on one node ended on several.

    A guest that never moved has no line of its own: it is still where the others of its group came from.
    """
    del subject
    groups = [strings(group) for group in params.get("together") or ()]
    if not groups:
        return counted(0, 0)
    heal, count = _heal(test), 0
    if not _asked_since(test, heal):
        raise Inconclusive("where the guests were after the heal nobody asked")
    for group in groups:
        rows = [seen for sid in group if (seen := _seen_of(test, f"service/{sid}"))]
        places = {Placement.of(seen[-1].new).node for seen in rows}
        if rows and len(rows) < len(group):
            places |= {Placement.of(seen[0].old).node for seen in rows}
            if "" in places:
                raise Inconclusive(f"where {' and '.join(group)} were nobody asked")
        count += len(places) > 1
    return counted(count, count)


@Definition(
    judge_parted,
    "count",
    above="HA spread {value} of the groups that a rule keeps together over several nodes",
    remedy="Check the resource affinity rule, and that one node can run all its guests",
    disproves=Premise.NOTHING,
)
def parted(homes: HasGroups) -> Measure:
    """How many groups of guests ended up on several nodes, although an HA rule keeps them together."""
    return Measure(params={"together": sorted(sorted(group) for group in homes.together)})


def _came(test: TestFacts, subject: str, begin: int, fits: Callable[[str], bool]) -> tuple[int, int] | None:
    """Return when the guest first ran on such a node: HA calls it started there, and its process was seen.

    A process alone is not enough: while a VM moves live, another process waits on the target.
    """
    for row in _seen_of(test, f"service/{subject}"):
        state, node = Placement.of(row.new)
        if row.old is None or row.high < begin or state != "started" or not fits(node):
            continue
        there = [start for start in _seen_of(test, seen_name("process_start", subject, node)) if start.high >= begin]
        if there:
            first = there[0]
            return max(row.low, first.low), max(row.high, first.high)
    return None


def _handed_over(test: TestFacts, subject: str, begin: int, fits: Callable[[str], bool]) -> tuple[int, int] | None:
    """Return when HA first called the guest started on such a node, if its process was seen there since."""
    for row in _seen_of(test, f"service/{subject}"):
        state, node = Placement.of(row.new)
        if row.old is None or row.high < begin or state != "started" or not fits(node):
            continue
        if any(start.high >= row.low for start in _seen_of(test, seen_name("process_start", subject, node))):
            return row.low, row.high
    return None


def _node(params: Params) -> str:
    if not (node := text(params.get("node"))):
        raise Inconclusive("the claim names no node")
    return node


def _fault(test: TestFacts) -> FaultRecord:
    fault = test.fault()
    if fault is None:
        raise Inconclusive("the test broke nothing, so there is nothing to measure from")
    return fault


def _begin(test: TestFacts) -> int:
    begin = _fault(test).before
    if begin is None:
        raise Inconclusive("the fault was not injected, so there is nothing to measure from")
    return begin


def _heal(test: TestFacts) -> int:
    heal = _fault(test).heal_at
    if heal is None:
        raise Inconclusive("the fault was not healed, so there is nothing to measure from")
    return heal


def _seen_of(test: TestFacts, what: str) -> list[Seen]:
    """Return the changes of ``what`` until the first claim. Guests move later because the run moves them back."""
    end = test.claimed_at
    changes = (seen for seen in test.told(what) if end is None or seen.high <= end)
    return sorted(changes, key=lambda seen: (seen.high, seen.low))


def _asked_since(test: TestFacts, moment: int) -> bool:
    """Return whether anything new was read from the HA manager between that moment and the first claim."""
    end = test.claimed_at

    def asked() -> bool:
        moments = (seen.high for seen in test.seen if seen.what.startswith(("node_status/", "service/")))
        return any(high >= moment and (end is None or high <= end) for high in moments)

    return test.once(("asked since", moment, end), asked)


def _changes(test: TestFacts, what: str, new: str) -> list[Seen]:
    return [seen for seen in _seen_of(test, what) if seen.old is not None and seen.new == new]


def _left(test: TestFacts, node: str) -> Seen:
    begin = _begin(test)
    left = next((change for change in _changes(test, f"membership/{node}", "offline") if change.high >= begin), None)
    if left is None:
        raise Inconclusive(f"{node} was not seen to leave")
    return left
