"""The fence paths of a site, from each node to every other node's BMC. All of them must have been asked."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, counted
from pytest_pveha.judge.records import TestFacts, strings
from pytest_pveha.judge.registry import Definition, HasName, Measure
from pytest_pveha.record.kinds import PathLine
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.lists import abridged

NAMED = 3
"""How many paths a reason names. The journal and the report have all."""


def judge_fence_path_time(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds that the slowest path took: the least by the asking node's clock, the greatest by ours.

    For a path without an answer this is the time waited. A path that was refused at once has no time: it counts as
    broken.
    """
    del subject
    there, absent = _all(test, params)
    timed = [path for path in there if path.answer == "yes" or (path.answer == "no" and path.seconds[0] > 0)]
    if not timed:
        raise Inconclusive(_why([*absent, *(f"{_name(path)}: {path.saw}" for path in there)]))
    worst = max(timed, key=lambda path: (path.answer == "no", path.seconds[0]))
    low = max(path.seconds[0] for path in timed)
    if worst.answer == "no":
        return Measured(None, low, None, "s", censored=True, about=_why([f"{_name(worst)}: {worst.saw}"]))
    untold = [*absent, *(f"{_name(path)}: {path.saw}" for path in there if path.answer == "cant_tell")]
    high = None if untold else max(path.seconds[1] for path in timed)
    return Measured(low if high is not None else None, low, high, "s", about=_why(untold) or _name(worst))


@Definition(
    judge_fence_path_time,
    "s",
    above="a BMC took {value} to respond to another node, which would delay fencing (objective: {objective})",
    without_proxmox=True,
    remedy="Check the route from that node to the BMC, and restart the BMC if it is slow from everywhere",
    disproves=Premise.NOTHING,
)
def fence_path_time(nodes: Iterable[HasName]) -> Measure:
    """The slowest response of a BMC to another node, in seconds."""
    return Measure(params={"nodes": [node.name for node in nodes]})


def judge_broken_paths(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many paths are broken: no answer, a refusal, or a user that may not switch power."""
    del subject
    return _count(
        test,
        params,
        lambda path: "no" if "no" in (path.answer, path.may) else "cant_tell" if _open(path) else "yes",
        lambda path: path.saw if path.answer != "yes" else path.may_saw,
    )


@Definition(
    judge_broken_paths,
    "count",
    above="{value} of the paths from a node to another node's BMC don't work, so that node couldn't fence it",
    without_proxmox=True,
    remedy="Check the route from that node to the BMC, and that the BMC's user may switch power",
)
def broken_paths(nodes: Iterable[HasName]) -> Measure:
    """How many paths from a node to another's BMC don't respond, or lack the right to switch power."""
    return Measure(params={"nodes": [node.name for node in nodes]})


def judge_wrong_machines(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many paths lead to another machine than the one meant."""
    del subject
    return _count(test, params, lambda path: path.own, lambda path: path.own_saw)


@Definition(
    judge_wrong_machines,
    "count",
    above="{value} of the paths to a BMC lead to the wrong machine, which fencing would hit",
    without_proxmox=True,
    remedy="Correct the BMC's address in the inventory, or remove the duplicate address from the network",
)
def wrong_machines(nodes: Iterable[HasName]) -> Measure:
    """How many paths lead to the BMC of another machine than intended."""
    return Measure(params={"nodes": [node.name for node in nodes]})


def _open(path: PathLine) -> bool:
    return "cant_tell" in (path.answer, path.may)


def _count(
    test: TestFacts,
    params: Mapping[str, Any],
    answer: Callable[[PathLine], str],
    reason: Callable[[PathLine], str],
) -> Measured:
    there, absent = _all(test, params)
    harm = [f"{_name(path)}: {reason(path)}" for path in there if answer(path) == "no"]
    untold = [*absent, *(f"{_name(path)}: {reason(path)}" for path in there if answer(path) not in ("yes", "no"))]
    count = counted(len(harm), len(harm) + len(untold))
    return Measured(count.value, count.low, count.high, count.unit, about=_why(harm or untold))


def _all(test: TestFacts, params: Mapping[str, Any]) -> tuple[list[PathLine], list[str]]:
    """Return the last answer on each path that was asked, and the paths that weren't."""
    nodes = strings(params.get("nodes"))
    if len(set(nodes)) < 2:
        raise Inconclusive("the claim names no two nodes, so there is no path between any")
    asked = {(path.peer, path.bmc): path for path in test.paths}
    wanted = [(peer, bmc) for peer in nodes for bmc in nodes if peer != bmc]
    there = [asked[pair] for pair in wanted if pair in asked]
    return there, [f"{peer} → {bmc}: was not asked" for peer, bmc in wanted if (peer, bmc) not in asked]


def _name(path: PathLine) -> str:
    return f"{path.peer} → {path.bmc}"


def _why(reasons: Sequence[str]) -> str:
    return abridged(reasons, NAMED, clauses=True)
