"""Who was quorate during a cut and after it, by what each node itself said.

Method: contributing/judging.md, "The two sides of a cut".
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.deaths import death_if_seen
from pytest_pveha.judge.intervals import ValuePeriod, changes, shared, spells_of
from pytest_pveha.judge.measured import Measured, between, counted
from pytest_pveha.judge.observed_during_fault import answered_since, inside, watched_since
from pytest_pveha.judge.records import FaultRecord, TestFacts, strings
from pytest_pveha.judge.registry import Definition, HasName, Measure, names
from pytest_pveha.judge.tested_fault import cut_of
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import node_in, seen_name
from pytest_pveha.terms.poll_intervals import BLIND


def judge_both_quorate(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds of the cut in which nodes of both sides called themselves quorate.

    Raises:
        Inconclusive: a node was not asked often enough before it lost quorum.
    """
    fault, _, heal = cut_of(test)
    sides = [strings(params.get("one")), strings(params.get("other"))]
    if not all(sides):
        raise Inconclusive("the claim names no two sides")
    quorate_by_side = [list(_side_quorate(test, side, fault, heal)) for side in sides]
    return between(shared(quorate_by_side, surely=True), shared(quorate_by_side, surely=False))


@Definition(
    judge_both_quorate,
    "s",
    title="time until one side gave up quorum",
    above="both sides of the cut were quorate for {value} (objective: {objective})",
    without_proxmox=True,
    remedy="Compare the votes and timeouts in corosync.conf on all nodes, and remove two_node where it doesn't belong",
)
def both_quorate(one: Iterable[HasName], other: Iterable[HasName]) -> Measure:
    """Seconds in which both sides of a cut reported quorum."""
    return Measure(params={"one": names(one), "other": names(other)})


def _side_quorate(test: TestFacts, side: Iterable[str], fault: FaultRecord, heal: int) -> Iterator[ValuePeriod]:
    """Yield when each node of one side of the cut called itself quorate."""
    for node in side:
        yield from _quorate(test, node, fault, heal)


def _quorate(test: TestFacts, node: str, fault: FaultRecord, heal: int) -> list[ValuePeriod]:
    """Return the periods in which the node called itself quorate, clipped to the time from the fault to its heal."""
    begin = 0 if fault.before is None else fault.before
    if not answered_since(test, node, begin):
        raise Inconclusive(f"{node} was not asked whether it is quorate")
    clipped = []
    for spell in spells_of(test, seen_name("quorate", node=node), "yes", heal):
        (start_low, start_high), (end_low, end_high) = spell.begin, spell.end
        # Skip a period that may have begun only after the heal, if we saw the node dead or without quorum at most
        # ``BLIND`` before the heal.
        last_without_quorum = max(start_low, _silent_until(test, node, start_high))
        if start_low <= heal <= start_high and heal - last_without_quorum <= BLIND:
            continue
        start = max(begin, start_low), max(begin, start_high)
        end = min(heal, end_low), min(heal, end_high)
        during_cut = ValuePeriod(start, end)
        if during_cut.longest > 0:
            clipped.append(during_cut)
    return clipped


def _silent_until(test: TestFacts, node: str, moment: int) -> int:
    """Return the last time before that moment at which we asked the node in vain after its death; 0 if it lived."""
    death = death_if_seen(test, node)
    if death is None:
        return 0
    unanswered = [streak for streak in inside(test, node) if streak.answer == "bad" and streak.last_end <= moment]
    return max((streak.last for streak in unanswered if streak.last >= death.high), default=0)


def judge_time_to_quorum(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds from the last death among the nodes until all were quorate again.

    If none died, the time counts from the heal. A reset removes the rules that cut a node off, so nodes can find each
    other before the heal.

    Raises:
        Inconclusive: a node was not seen to be quorate again.
    """
    _, _, heal = cut_of(test)
    nodes = strings(params.get("nodes"))
    if not nodes:
        raise Inconclusive("the claim names no nodes")
    deaths = [death for node in nodes if (death := death_if_seen(test, node)) is not None]
    begin_low = max((death.low for death in deaths), default=heal)
    begin_high = max((death.high for death in deaths), default=heal)
    returns = [_quorate_again(test, node, begin_low) for node in nodes]
    back_low = max(seen.low for seen in returns)
    back_high = max(seen.high for seen in returns)
    return between(max(0, back_low - begin_high), back_high - begin_low)


@Definition(
    judge_time_to_quorum,
    "s",
    above="the nodes took {value} to regain quorum (objective: {objective})",
    remedy="Read corosync's log, and check its links with “corosync-cfgtool -s”",
    disproves=Premise.NOTHING,
)
def time_to_quorum(nodes: Iterable[HasName]) -> Measure:
    """Seconds from the last death among these nodes, or the heal if none died, until all of them are quorate again."""
    return Measure(params={"nodes": names(nodes)})


def _quorate_again(test: TestFacts, node: str, begin: int) -> Seen:
    """Return the node's last change from no quorum to quorum. Raises Inconclusive unless it stayed quorate since."""
    states = changes(test, seen_name("quorate", node=node))
    if not states or (states[-1].old, states[-1].new) != ("no", "yes"):
        raise Inconclusive(f"{node} was not seen to be quorate again")
    regained = states[-1]
    if regained.high < begin and not answered_since(test, node, begin):  # it was quorate before ``begin``
        raise Inconclusive(f"{node} was not asked whether it stayed quorate")
    return regained


def judge_membership_changes(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many nodes counted other members than before, or were missed by the cluster, since the fault."""
    nodes = strings(params.get("nodes"))
    begin = watched_since(test, *nodes)
    # a change in the fault's short trial counts too
    begin = test.trial_began_at() or begin
    changed = set()
    for node in nodes:
        own_view = test.told(seen_name("members", node=node))
        clusters_view = test.told(f"membership/{node}")
        if any(seen.is_change and seen.high >= begin for seen in (*own_view, *clusters_view)):
            changed.add(node)
    return counted(len(changed), len(changed))


@Definition(
    judge_membership_changes,
    "count",
    above="{value} of the nodes lost members that they should have kept",
    without_proxmox=True,
    remedy="Check with “corosync-cfgtool -s” that every link works, and that the links share no NIC or switch",
)
def membership_changes(nodes: Iterable[HasName]) -> Measure:
    """How many of these nodes saw the membership change, or dropped out of it."""
    return Measure(params={"nodes": names(nodes)})


def judge_quorum_losses(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many nodes said since the fault that they are not quorate."""
    nodes = strings(params.get("nodes"))
    begin = watched_since(test, *nodes)
    lost = {node_in(seen.what) for seen in test.seen if seen.high >= begin and _is_loss(seen)} & set(nodes)
    return counted(len(lost), len(lost))


@Definition(
    judge_quorum_losses,
    "count",
    above="{value} of the nodes lost quorum, and should have kept it",
    below="only {value} of the nodes lost quorum (expected: {objective})",
    without_proxmox=True,
    remedy="Check the votes with “pvecm status”, including those of the quorum device",
)
def quorum_losses(nodes: Iterable[HasName]) -> Measure:
    """How many of these nodes said that they are not quorate. Needs ``run.witness(nodes)`` before the fault."""
    return Measure(params={"nodes": names(nodes)})


def _is_loss(seen: Seen) -> bool:
    return seen.what.startswith(seen_name("quorate")) and seen.new == "no"


def judge_rejoins(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the most times that any one node regained quorum since the fault. One return ends every cut."""
    nodes = strings(params.get("nodes"))
    begin = watched_since(test, *nodes)
    # a change that may lie before this fault doesn't count: the node returned from an earlier, short cut
    regained = Counter(seen.what for seen in test.seen if seen.low >= begin and (seen.old, seen.new) == ("no", "yes"))
    most = max(regained[seen_name("quorate", node=node)] for node in nodes)
    return counted(most, most)


@Definition(
    judge_rejoins,
    "count",
    above="a node regained quorum {value} times, so it was lost again after its return",
    without_proxmox=True,
    remedy="Check corosync's links for packet loss and for other traffic",
)
def rejoins(nodes: Iterable[HasName]) -> Measure:
    """The most times that one of these nodes regained quorum."""
    return Measure(params={"nodes": names(nodes)})


def judge_arbiters_apart(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds of the cut in which the side that kept quorum until the heal had no Ceph mon in quorum.

    Each mon is asked on its own node: a tiebreaker mon that both sides reach would answer for either.

    Raises:
        Inconclusive: neither side or both sides kept quorum, or a mon of that side was not asked often enough.
    """
    fault, begin, heal = cut_of(test)
    winners = []
    for side in (strings(params.get("one")), strings(params.get("other"))):
        # the periods are clipped at the heal, so one that lasted until then has ``heal`` as a bound
        if any(heal in spell.possibly for spell in _side_quorate(test, side, fault, heal)):
            winners.append(side)
    if len(winners) != 1:
        raise Inconclusive(f"{'both sides were' if winners else 'neither side was'} seen to go on until the heal")
    (winner,) = winners
    mons = [node for node in strings(params.get("mons")) if node in winner]
    if not mons:
        raise Inconclusive(f"no mon stands on the side that went on ({', '.join(winner)})")
    watched_since(test, *(f"mon:{node}" for node in mons))  # raises if a mon wasn't asked often enough

    in_quorum = []
    for node in mons:
        in_quorum += spells_of(test, seen_name("mon", node=node), "in quorum", heal)
    cut = ValuePeriod((begin, begin), (heal, heal))
    least_with_mon = shared([in_quorum, [cut]], surely=True)
    most_with_mon = shared([in_quorum, [cut]], surely=False)
    without_mon = between(max(0, cut.longest - most_with_mon), cut.longest - least_with_mon)
    return replace(without_mon, about=f"{', '.join(winner)} went on; its mons: {', '.join(mons)}")


@Definition(
    judge_arbiters_apart,
    "s",
    above="corosync and Ceph chose different rooms, so guests ran without their data for {value} (objective: "
    "{objective})",
    remedy="Put the quorum device and Ceph's tiebreaker monitor in the same third location",
)
def arbiters_apart(one: Iterable[HasName], other: Iterable[HasName], mons: Iterable[HasName]) -> Measure:
    """Seconds in which the quorate side of a cut had none of these mons in Ceph's quorum.

    Without a mon Ceph is out of scope, and nothing is claimed.
    """
    mon_nodes = names(mons)
    return Measure(params={"one": names(one), "other": names(other), "mons": mon_nodes}, applies=bool(mon_nodes))
