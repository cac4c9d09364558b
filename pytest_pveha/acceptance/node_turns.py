"""Which node's turn it is, and which nodes a renewal must lose."""

from collections.abc import Collection
from typing import NamedTuple

from pytest_pveha.acceptance.proving.shared_software import shared_software
from pytest_pveha.acceptance.proving.watchdogs import needs_reset_soon
from pytest_pveha.acceptance.proving_runs import TRIES, AdvisedStatus, needed_runs, tries_in_vain
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.verdicts import Outcome


class _Turn(NamedTuple):
    """A node's sort key for the next test. Each true field puts it further back; the first weighs most."""

    has_nothing_to_repeat: bool
    is_proven_or_given_up: bool
    nothing_else_needs_it: bool
    last_turn: str
    """The folder of the last run that took it down, or tried to empty it."""
    passes: int


def node_turns(status: AdvisedStatus) -> dict[str, int]:
    """Return each node's place in the queue for the next test. Nodes of equal rank share a place.

    A node whose test wasn't accepted keeps its turn. One that couldn't be emptied has had it.
    """
    site = status.evidence
    turns = {}
    needed_nodes = _needed_by_others(status)
    runs_and_killed = [*site.runs, *(gap.killed for gap in site.gaps if gap.killed)]
    for node in status.of(Kind.NODE):
        name = node.id
        its_runs = [run for run in runs_and_killed if name in run.tested_nodes or name in run.entry.not_emptied]
        last_run = max(its_runs, key=lambda run: run.folder, default=None)
        is_given_up = tries_in_vain(site, name) >= TRIES
        turns[name] = _Turn(
            has_nothing_to_repeat=last_run is None or last_run.loss_of(name) in (Outcome.ACCEPTED, Outcome.NOT_PROVEN),
            is_proven_or_given_up=node.state is State.PROVEN or is_given_up,
            nothing_else_needs_it=name not in needed_nodes or is_given_up,
            last_turn=last_run.folder if last_run else "",
            passes=sum(name in result.targets for result in site.passes),
        )
    queue = sorted(turns.values())
    return {name: queue.index(turn) for name, turn in turns.items()}


def _needed_by_others(status: AdvisedStatus) -> set[str]:
    """Return the nodes whose test would also prove a classic test or a guest."""
    return {proving_run.node for kind in (Kind.TEST, Kind.GUEST) for proving_run in needed_runs(status, kind)}


def nodes_to_lose(status: AdvisedStatus, due: Collection[str], tried: Collection[str]) -> list[str]:
    """Return the fewest of the ``due`` nodes whose loss proves them all, if one is CRM master then.

    These are the nodes whose own proof is missing or expires soon, or else the one whose turn it is. A node for which
    they can't stand follows them.

    Args:
        tried: the nodes that the run's test guests can try in place of a loss.
    """
    site = status.evidence
    turns = node_turns(status)
    needed = _needed_by_others(status)
    lost = []
    waiting = []
    for node in sorted(due, key=lambda node: (turns[node], node)):
        software = shared_software(site, node)
        needs_its_turn = node in needed or node not in tried or needs_reset_soon(site, node)
        if software is None or site.expires_soon(software.own_run) or needs_its_turn:
            lost.append(node)
        else:
            waiting.append(software)
    while unproven := next((software for software in waiting if not software.would_follow_from(lost)), None):
        waiting.remove(unproven)
        lost.append(unproven.node)
    return lost
