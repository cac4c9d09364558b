"""The fence paths of a site, from each node to every other node's BMC. All of them must have been asked."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import product
from typing import Any

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.measured import Measured, counted
from pytest_pveha.judge.records import TestFacts, strings
from pytest_pveha.judge.registry import Definition, HasName, Measure
from pytest_pveha.logbook.kinds import PathLine
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.lists import abridged

NAMED = 3
"""How many paths a reason names. The journal and the report have all."""


def judge_fence_path_time(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds that the slowest path from a node to another node's BMC took.

    The lower bound is by the asking node's clock, and the upper one by ours.
    For a path without an answer this is the time waited. A path that was refused at once has no time: it counts as
    broken.
    """
    asked, why_unasked = _asked_and_unasked(test, params)
    timed = [path for path in asked if _has_a_time(path)]
    if not timed:
        raise Inconclusive(_why(why_unasked + [_with_answer(path) for path in asked]))
    low = max(_seconds_by_peer(path) for path in timed)
    unanswered = [path for path in timed if path.answer == "no"]
    if unanswered:
        longest_wait = max(unanswered, key=_seconds_by_peer)
        return Measured(None, low, None, "s", censored=True, about=_why([_with_answer(longest_wait)]))
    doubts = why_unasked + [_with_answer(path) for path in asked if path.answer == "cant_tell"]
    if doubts:
        return Measured(None, low, None, "s", about=_why(doubts))
    high = max(path.seconds[1] for path in timed)  # by our clock
    return Measured(low, low, high, "s", about=_name(max(timed, key=_seconds_by_peer)))


def _has_a_time(path: PathLine) -> bool:
    """Return whether the BMC answered, or the asking node waited for it in vain."""
    return path.answer == "yes" or (path.answer == "no" and _seconds_by_peer(path) > 0)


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
    return _count(test, params, _can_fence, lambda path: path.may_saw if path.answer == "yes" else path.saw)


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


def _can_fence(path: PathLine) -> str:
    """Return whether the BMC answers and lets its user switch power: ``yes``, ``no`` or ``cant_tell``."""
    answers = path.answer, path.may
    if "no" in answers:
        return "no"
    return "cant_tell" if "cant_tell" in answers else "yes"


def _seconds_by_peer(path: PathLine) -> float:
    """Return the seconds that the path took by the asking node's clock."""
    return path.seconds[0]


def _with_answer(path: PathLine) -> str:
    return f"{_name(path)}: {path.saw}"


def _count(
    test: TestFacts,
    params: Mapping[str, Any],
    answer: Callable[[PathLine], str],
    reason: Callable[[PathLine], str],
) -> Measured:
    """Return how many paths have the ``answer`` "no". Those that weren't asked or can't tell raise the upper bound."""
    asked, doubts = _asked_and_unasked(test, params)
    failed = []
    for path in asked:
        if answer(path) == "no":
            failed.append(f"{_name(path)}: {reason(path)}")
        elif answer(path) != "yes":
            doubts.append(f"{_name(path)}: {reason(path)}")
    return replace(counted(len(failed), len(failed) + len(doubts)), about=_why(failed or doubts))


def _asked_and_unasked(test: TestFacts, params: Mapping[str, Any]) -> tuple[list[PathLine], list[str]]:
    """Return the last answer on each path that was asked, and a sentence for each path that wasn't."""
    nodes = strings(params.get("nodes"))
    if len(set(nodes)) < 2:
        raise Inconclusive("the claim names no two nodes, so there is no path between any")
    last_answers = {(path.peer, path.bmc): path for path in test.paths}
    asked = []
    unasked = []
    for peer, bmc in product(nodes, nodes):
        if peer == bmc:
            continue
        if (peer, bmc) in last_answers:
            asked.append(last_answers[peer, bmc])
        else:
            unasked.append(f"{peer} → {bmc}: was not asked")
    return asked, unasked


def _name(path: PathLine) -> str:
    return f"{path.peer} → {path.bmc}"


def _why(reasons: Sequence[str]) -> str:
    return abridged(reasons, NAMED, clauses=True)
