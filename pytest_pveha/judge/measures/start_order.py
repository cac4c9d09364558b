"""Behind how many others each of a lost node's guests was started: a node starts only a few at a time.

Method: docs/explanation/method.md, "Time to recover". Source: pve-ha-manager LRM.pm, max_workers of datacenter.cfg(5).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.incident import begin_of
from pytest_pveha.judge.measured import Measured, between
from pytest_pveha.judge.measures import durations
from pytest_pveha.judge.records import TestFacts, strings, text
from pytest_pveha.judge.registry import Definition, HasName, HasSid, Measure, names
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import node_in, seen_name

Start = tuple[str, int, int]
"""The node on which a guest was started, and the moments between which that was (mono ns)."""


def judge_recovery_in_turn(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the guest's recovery time. The reason names behind how many of the lost node's guests it was started.

    Raises:
        Inconclusive: it recovered, but nobody saw when and where it was started.
    """
    recovery = durations.judge_recovery_time(test, subject, params)
    begin = begin_of(test)
    victims = {text(params.get("node")), *strings(params.get("nodes"))}
    own = _start(test, subject, begin, victims)
    if own is None:
        if recovery.high is not None:
            raise Inconclusive(f"when and where {subject} was started was not seen on the nodes themselves")
        return replace(recovery, about="it was not seen to be started elsewhere")
    guests = frozenset(strings(params.get("guests")))
    on = test.once(("starts", guests, frozenset(victims)), lambda: _starts(test, guests, begin, victims))
    others = [start for sid, start in on.get(own[0], ()) if sid != subject]
    return replace(recovery, about=_turn(own, others))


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


def _starts(
    test: TestFacts, guests: Iterable[str], begin: int, victims: set[str]
) -> dict[str, list[tuple[str, Start]]]:
    """Return node → the guests that were started there, each with its start."""
    on: dict[str, list[tuple[str, Start]]] = {}
    for sid in guests:
        if (start := _start(test, sid, begin, victims)) is not None:
            on.setdefault(start[0], []).append((sid, start))
    return on


def _start(test: TestFacts, sid: str, begin: int, victims: set[str]) -> Start | None:
    """Return the first start of the guest's process on another node, by the process's age."""
    starts = []
    for seen in test.told(seen_name("process_start", sid)):
        node = node_in(seen.what)
        if node not in {"", *victims} and seen.high >= begin:
            starts.append((node, seen.low, seen.high))
    return min(starts, key=lambda seen: seen[2], default=None)


def _turn(own: Start, others: list[Start]) -> str:
    node, low, high = own
    surely = sum(start[2] <= low for start in others)
    maybe = surely + sum(start[1] < high and start[2] > low for start in others)
    behind = f"{surely}" if surely == maybe else f"{surely} to {maybe}"
    if not others:
        return f"started on {node}, alone"
    first = min([*others, own], key=lambda start: start[2])
    after = between(max(0, low - first[2]), max(0, high - first[1]))
    return f"started on {node} behind {behind} of {len(others)} others, {after} after the first"
