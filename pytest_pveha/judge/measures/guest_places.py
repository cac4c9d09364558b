"""When guests moved away from their node, when they came home, and how often they moved.

Method: contributing/judging.md.

The observation ``service/SID`` is the guest's HA state and node, such as ``started@pve1``. Each change of it happened
between ``low`` and ``high`` (mono ns).
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Protocol

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, at_least, between, counted, outage_between
from pytest_pveha.judge.measures import durations
from pytest_pveha.judge.records import FaultRecord, TestFacts, mapping, strings, text
from pytest_pveha.judge.registry import UNWATCHED, Definition, HasName, HasSid, Measure
from pytest_pveha.judge.tested_fault import effect_of
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.terms.expectations import FAILBACK
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.placement import Placement, node_in, seen_name

Params = Mapping[str, Any]


class HasGroups(Protocol):
    """Groups of guests that an HA rule keeps on one node."""

    @property
    def together(self) -> Iterable[Iterable[str]]: ...


def judge_not_moved(test: TestFacts, subject: str, params: Params) -> Measured:
    """Return 0 if the guest had surely left its node before the node left the cluster, 1 if surely not, else 0 to 1.

    A VM must have run elsewhere by then. A container can't move live: HA must have given it to another node by then,
    and it must have started there later.
    """
    victim = _node(params)
    node_left = _departure(test, victim)
    # HA never changed the guest's state, so only its processes can tell where it ran
    if not _seen_until_claim(test, f"service/{subject}"):
        nodes = {node_in(seen.what) for seen in test.told(seen_name("runs", subject))}
        if nodes == {victim}:
            return counted(1, 1)  # its node was back before HA noticed anything
        raise Inconclusive(f"where {subject} was nobody asked")
    find_arrival = _handed_over if GuestId.of(subject).is_container else _first_ran_on
    arrival = find_arrival(test, subject, _begin(test), lambda node: node != victim)
    if arrival is None:
        return counted(1, 1)
    earliest, latest = arrival
    if earliest >= node_left.high:
        return counted(1, 1)
    return counted(0, 0) if latest <= node_left.low else counted(0, 1)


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
    left = _departure(test, victim)
    returns = _changes(test, f"membership/{victim}", "online")
    back = next((change for change in returns if change.low >= left.low), None)
    if back is None:
        raise Inconclusive(f"{victim} was not seen to come back")
    recovered = durations.recovery(test, subject)
    low = max(0, recovered.low - back.high)
    if recovered.high is None:
        return at_least(low)
    return outage_between(low, max(0, recovered.high - back.low))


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
    arrival = _first_ran_on(test, subject, low, lambda node: node != victim)
    if arrival is None:
        raise Inconclusive(f"{subject} was not seen to run elsewhere")
    earliest, latest = arrival
    return between(max(0, earliest - high), max(0, latest - low))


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
    home = _node(params)
    heal = _heal(test)
    arrival = _first_ran_on(test, subject, heal, lambda node: node == home)
    if arrival is None:
        raise Inconclusive(f"{subject} was not seen to run on {home} after the heal")
    earliest, latest = arrival
    return between(max(0, earliest - heal), max(0, latest - heal))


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
    node = _node(params)
    heal = _heal(test)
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

    The journal has only changes. So zero counts only if the HA manager, which lists every service, was read after
    the heal.
    """
    heal = _heal(test)
    if not _asked_since(test, heal):
        raise Inconclusive(f"where {subject} was after the heal nobody asked")
    count = 0
    previous: str | None = None
    for change in _seen_until_claim(test, f"service/{subject}"):
        if previous is None:  # a service has no line before its first change, whose ``old`` says where it was
            previous = change.old or change.new
        if change.high >= heal and Placement.of(change.new).node != Placement.of(previous).node:
            count += 1
        previous = change.new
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
    """Return 1 if the guest ended on a wrong node, and else 0.

    Its homes are the nodes on which its HA rule wants it. A guest without homes must not move after the heal.
    """
    homes = strings(mapping(params.get("homes")).get(subject))
    if not homes:
        has_moved = int(judge_moves(test, subject, params).low > 0)
        return counted(has_moved, has_moved)
    seen = _seen_until_claim(test, f"service/{subject}")
    if not seen:
        raise Inconclusive(f"where {subject} was nobody asked")
    is_elsewhere = int(Placement.of(seen[-1].new).node not in homes)
    if is_elsewhere:
        _require_failback_awaited(test)  # raises if the guest may still be on its way home
    return counted(is_elsewhere, is_elsewhere)


def _require_failback_awaited(test: TestFacts) -> None:
    """Raise Inconclusive if the last wait for HA's failback was cut short, so that guests may still be on their way."""
    waits = [expectation for expectation in test.expects if expectation.code == FAILBACK]
    if waits and waits[-1].outcome == "cant_tell":
        raise Inconclusive("we didn't see the end of HA's failback")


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
    """Return how many groups of guests ended on several nodes, although an HA rule keeps each on one node."""
    groups = [strings(group) for group in params.get("together") or ()]
    if not groups:
        return counted(0, 0)
    if not _asked_since(test, _heal(test)):
        raise Inconclusive("where the guests were after the heal nobody asked")
    count = sum(len(_final_nodes(test, group)) > 1 for group in groups)
    if count:
        _require_failback_awaited(test)  # raises if guests may still be on their way
    return counted(count, count)


def _final_nodes(test: TestFacts, group: Sequence[str]) -> set[str]:
    """Return the nodes on which the group's guests ended; none if no guest moved.

    A guest that never moved was never recorded. It is still on the node that the others of its group came from.
    """
    origins = set()
    destinations = set()
    has_unmoved_guest = False
    for sid in group:
        if changes := _seen_until_claim(test, f"service/{sid}"):
            origins.add(Placement.of(changes[0].old).node)
            destinations.add(Placement.of(changes[-1].new).node)
        else:
            has_unmoved_guest = True
    if not has_unmoved_guest:
        return destinations
    if "" in origins | destinations:
        raise Inconclusive(f"where {' and '.join(group)} were nobody asked")
    return origins | destinations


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


def _first_ran_on(test: TestFacts, subject: str, begin: int, fits: Callable[[str], bool]) -> tuple[int, int] | None:
    """Return the bounds of when the guest first ran, since ``begin``, on a node that ``fits``; None if it didn't.

    HA must call it started there, and its process must have been seen. A process alone is not enough: during a live
    migration, one already waits on the target.
    """
    for change, process_starts in _started_by_ha(test, subject, begin, fits):
        for start in process_starts:
            if start.high >= begin:
                return max(change.low, start.low), max(change.high, start.high)
    return None


def _handed_over(test: TestFacts, subject: str, begin: int, fits: Callable[[str], bool]) -> tuple[int, int] | None:
    """Return when HA first called the guest started on such a node, if its process was seen there since."""
    for change, process_starts in _started_by_ha(test, subject, begin, fits):
        if any(start.high >= change.low for start in process_starts):
            return change.span
    return None


def _started_by_ha(
    test: TestFacts, subject: str, begin: int, fits: Callable[[str], bool]
) -> Iterator[tuple[Seen, list[Seen]]]:
    """Yield each change since ``begin`` to "started" on a node that fits, with the guest's process starts there."""
    for change in _seen_until_claim(test, f"service/{subject}"):
        state, node = Placement.of(change.new)
        if change.old is not None and change.high >= begin and state == "started" and fits(node):
            yield change, _seen_until_claim(test, seen_name("process_start", subject, node))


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


def _seen_until_claim(test: TestFacts, what: str) -> list[Seen]:
    """Return the changes of ``what`` until the first claim. Guests move later because the run moves them back."""
    end = test.claimed_at
    changes = (seen for seen in test.told(what) if end is None or seen.high <= end)
    return sorted(changes, key=lambda seen: (seen.high, seen.low))


def _asked_since(test: TestFacts, moment: int) -> bool:
    """Return whether HA's status was surely read between that moment and the first claim. Only a change proves that."""
    end = test.claimed_at

    def asked() -> bool:
        moments = (seen.high for seen in test.seen if seen.what.startswith(("node_status/", "service/")))
        return any(high >= moment and (end is None or high <= end) for high in moments)

    return test.once(("asked since", moment, end), asked)


def _changes(test: TestFacts, what: str, new: str) -> list[Seen]:
    return [seen for seen in _seen_until_claim(test, what) if seen.old is not None and seen.new == new]


def _departure(test: TestFacts, node: str) -> Seen:
    """Return when the node first left the membership since the fault. Raises Inconclusive if it didn't."""
    begin = _begin(test)
    left = next((change for change in _changes(test, f"membership/{node}", "offline") if change.high >= begin), None)
    if left is None:
        raise Inconclusive(f"{node} was not seen to leave")
    return left
