"""When each node was last proven, and which one is next."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from pytest_pveha.judge.tested_nodes import UNTESTED
from pytest_pveha.results.history.entry import HistoryEntry
from pytest_pveha.results.history.history import History


def last_proven(history: History) -> dict[str, HistoryEntry]:
    """Return for each node the newest run that proved its loss.

    A node is missing if no run has tested it, or if its last test wasn't accepted.
    """
    return {node: run for node, run in _last_tested(history).items() if run.nodes[node] == "accepted"}


class _Standing(NamedTuple):
    """Why a node can wait, with the weightiest reason first. Runs count by their place in the history."""

    nothing_to_repeat: bool
    last_turn: int
    all_proofs: list[int]
    """The newest first. Of nodes that the same run tested, the one that had fewer tests is next."""


def node_turns(history: History, nodes: Collection[str]) -> dict[str, int]:
    """Return how many of these nodes come before each. The oldest proof is first, but a failed node keeps its turn.

    A node that couldn't be emptied has had its turn. Otherwise an unattended job would never reach the others.
    """
    places = {run.run: place for place, run in enumerate(history.runs)}  # a simulated clock begins anew each time
    last_turn = {node: places[run.past.run] for node, run in _last_tested(history).items()}
    failed = last_turn.keys() - last_proven(history).keys()
    for run in (*history.entries, *history.killed):
        for node in run.not_emptied:
            if places[run.past.run] > last_turn.get(node, -1):
                last_turn[node] = places[run.past.run]
                failed.discard(node)

    def standing(node: str) -> _Standing:
        proofs = [places[proof.run] for proof in history.proofs if proof.cell.subject == node and proof.cell.role]
        return _Standing(node not in failed, last_turn.get(node, -1), sorted(proofs, reverse=True))

    queue = sorted(map(standing, nodes))
    return {node: queue.index(standing(node)) for node in nodes}


def _last_tested(history: History) -> dict[str, HistoryEntry]:
    runs = history.oldest_first
    return {node: run for run in runs for node, verdict in run.nodes.items() if verdict != UNTESTED}
