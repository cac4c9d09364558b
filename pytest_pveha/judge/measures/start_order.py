"""Behind how many others each of a lost node's guests was started: a node starts only a few at a time.

Method: contributing/judging.md, "Time to recover". Source: pve-ha-manager LRM.pm, max_workers of datacenter.cfg(5).
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, between
from pytest_pveha.judge.measures import durations
from pytest_pveha.judge.records import TestFacts, strings, text
from pytest_pveha.judge.registry import Definition, HasName, HasSid, Measure, names
from pytest_pveha.judge.tested_fault import begin_of
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.placement import node_in, seen_name


class Start(NamedTuple):
    """A guest was started on that node between two moments (mono ns)."""

    guest: str
    node: str
    low: int
    high: int


def judge_recovery_in_turn(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the guest's recovery time, with a remark on how many guests its new node started before it.

    Raises:
        Inconclusive: it recovered, but nobody saw when and where it was started.
    """
    recovery = durations.judge_recovery_time(test, subject, params)
    begin = begin_of(test)
    victims = {text(params.get("node")), *strings(params.get("nodes"))}
    own_start = _start(test, subject, begin, victims)
    if own_start is None:
        if recovery.high is not None:
            raise Inconclusive(f"when and where {subject} was started was not seen on the nodes themselves")
        return replace(recovery, about="it was not seen to be started elsewhere")
    guests = frozenset(strings(params.get("guests")))
    starts_by_node = test.once(("starts", guests, frozenset(victims)), lambda: _starts(test, guests, begin, victims))
    others = [start for start in starts_by_node.get(own_start.node, ()) if start.guest != subject]
    return replace(recovery, about=_turn_in_words(own_start, others))


@Definition(
    judge_recovery_in_turn,
    "s",
    above="{subject} had to wait for its turn to start, and responded again only after {value} (objective: "
    "{objective})",
    remedy="Raise max_workers in the datacenter options, or spread the guests over more nodes",
    disproves=Premise.NOTHING,
)
def recovery_in_turn(guests: Iterable[HasSid], *victims: HasName) -> Measure:
    """Like ``recovery_time``. The result also says how many guests started before each one."""
    guests = tuple(guests)
    nodes = names(victims)
    return Measure(guests=guests, params={"nodes": nodes, "guests": sorted(guest.sid for guest in guests)})


def _starts(test: TestFacts, guests: Iterable[str], begin: int, victims: set[str]) -> dict[str, list[Start]]:
    """Return the starts of these guests on each node."""
    starts = [_start(test, sid, begin, victims) for sid in guests]
    return grouped(filter(None, starts), lambda start: start.node)


def _start(test: TestFacts, sid: str, begin: int, victims: set[str]) -> Start | None:
    """Return the first start of the guest's process on another node, by the process's age."""
    starts = []
    for seen in test.told(seen_name("process_start", sid)):
        node = node_in(seen.what)
        if node not in {"", *victims} and seen.high >= begin:
            starts.append(Start(sid, node, seen.low, seen.high))
    return min(starts, key=lambda start: start.high, default=None)


def _turn_in_words(own_start: Start, others: list[Start]) -> str:
    """Return in words behind how many of the others on its node a guest was started, and how long after the first."""
    if not others:
        return f"started on {own_start.node}, alone"
    surely_before = sum(start.high <= own_start.low for start in others)
    unclear = sum(start.low < own_start.high and start.high > own_start.low for start in others)
    behind = f"{surely_before} to {surely_before + unclear}" if unclear else f"{surely_before}"
    first = min([*others, own_start], key=lambda start: start.high)
    after_first = between(max(0, own_start.low - first.high), max(0, own_start.high - first.low))
    return f"started on {own_start.node} behind {behind} of {len(others)} others, {after_first} after the first"
