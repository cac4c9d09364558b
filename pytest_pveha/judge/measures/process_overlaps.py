"""Whether a guest ran on two nodes at the same time, by the nodes' own process tables.

Method: docs/explanation/method.md, "The two sides of a cut".
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from itertools import combinations, product
from typing import Any

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.deaths import death_if_seen
from pytest_pveha.judge.incident import cut_of
from pytest_pveha.judge.intervals import Span, ValuePeriod, spells_of
from pytest_pveha.judge.measured import Measured, counted, seconds_up
from pytest_pveha.judge.records import TestFacts, strings
from pytest_pveha.judge.registry import Definition, HasName, HasSid, Measure, names
from pytest_pveha.judge.watched import answered_since, inside
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import seen_name
from pytest_pveha.terms.watching import BLIND


def judge_overlaps(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many pairs of nodes ran the guest at the same time during the cut.

    The upper bound adds the pairs for which this can't be excluded. The count ends with the heal: guests are moved back
    afterwards, and a live migration has two processes.

    Raises:
        Inconclusive: no pair was seen, and a node's processes were not read, or not for long while it lived.
    """
    _, begin, heal = cut_of(test)
    nodes = strings(params.get("nodes"))
    if not nodes:
        raise Inconclusive("the claim names no nodes")
    for node in nodes:
        if not test.once(("asked", node), partial(answered_since, test, node, begin)):
            raise Inconclusive(f"nobody looked at the processes of {node}")
    spells = [ran for node in nodes if (ran := ran_on(test, subject, node, begin, heal))]
    if not spells:
        raise Inconclusive(f"{subject} was not seen running anywhere")
    surely = maybe = 0
    for here, there in combinations(spells, 2):
        if any(_meet(one.surely, other.surely) for one, other in product(here, there)):
            surely += 1
        elif any(_meet(one.possibly, other.possibly) for one, other in product(here, there)):
            maybe += 1
    for node in nodes if not surely else ():
        if (unseen := test.once(("unseen", node), partial(_unseen, test, node, begin, heal))) > BLIND:
            raise Inconclusive(f"nobody looked at the processes of {node} for {seconds_up(unseen):.1f} s of the cut")
    return counted(surely, surely + maybe)


@Definition(
    judge_overlaps,
    "count",
    above="{subject} ran on two nodes at the same time",
    without_proxmox=True,
    remedy="Find out why the guest's old node wasn't reset in time. If the guest is yours, check its disks for damage",
    disproves=Premise.WATCHDOG | Premise.TESTED,
)
def overlaps(guests: Iterable[HasSid], nodes: Iterable[HasName]) -> Measure:
    """How many pairs of these nodes ran each guest at the same time."""
    return Measure(guests=tuple(guests), params={"nodes": names(nodes)})


def _unseen(test: TestFacts, node: str, begin: int, end: int) -> int:
    """Return the longest time (ns) between those moments in which the node gave no answer and may have lived.

    A node that died counts as dead until it answers again.
    """
    death = death_if_seen(test, node)
    answered = sorted((streak.first, streak.last_end) for streak in inside(test, node) if streak.answer == "good")
    longest, last = 0, begin
    for first, until in [*answered, (end, end)]:
        back = min(first, end)
        if death is not None and last <= death.high <= back:
            back = death.high
        longest, last = max(longest, back - last), max(last, until)
    return longest


def ran_on(test: TestFacts, subject: str, node: str, begin: int, end: int) -> list[ValuePeriod]:
    """Return when the guest's process ran on that node between those moments; a node's death ends it."""
    starts = test.told(seen_name("process_start", subject, node))
    spells = []
    for spell in spells_of(test, seen_name("process", subject, node), "running", end):
        if spell.end[1] < begin or spell.begin[0] >= end:
            continue
        births = [(seen.low, seen.high) for seen in starts if _touch((seen.low, seen.high), spell.begin)]
        first = max(births, default=spell.begin)
        last = spell.end
        death = death_if_seen(test, node)
        if death is not None and last[0] <= death.high <= last[1]:
            last = last[0], death.high
        last = min(end, last[0]), min(end, last[1])
        spells.append(ValuePeriod((max(first[0], spell.begin[0]), min(first[1], spell.begin[1])), last))
    return spells


def _meet(one: Span, other: Span) -> bool:
    return max(one[0], other[0]) < min(one[1], other[1])


def _touch(one: Span, other: Span) -> bool:
    return max(one[0], other[0]) <= min(one[1], other[1])
