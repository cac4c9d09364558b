"""What a heal did to the guests of a crashed run before it sealed that run. It decides no verdict.

A heal has no probes, and reads no process tables. So this follows HA's states, the changes that the heal opened and
undid, and its watch on each guest that it moved.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise, takewhile
from typing import NamedTuple

from pytest_pveha.judge.crash import is_by_healer, was_closed_by_heal
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import ChangeLine, Seen
from pytest_pveha.logbook.open_runs import open_changes
from pytest_pveha.terms.guest_id import GuestId, is_guest
from pytest_pveha.terms.placement import Placement, node_in, on_any_node, seen_name

_MOVING = ("migrate", "relocate")
_RUNNING = ("started", *_MOVING)
"""HA's states of a guest that runs, or did until its move began. It leaves a lost node in other states."""


class Silence(NamedTuple):
    """A guest didn't respond for at least ``low`` ns, and at most ``high``; None if that is unknown."""

    began: str
    """When that was first seen (UTC)."""
    low: int
    high: int | None


@dataclass(frozen=True, slots=True)
class HealHarm:
    """What one guest suffered."""

    restarts: int = 0
    migrations: int = 0
    silences: Sequence[Silence] = ()


def harm_by_heals(lines: Sequence[Line]) -> dict[str, HealHarm]:
    """Return guest → its harm, for the guests that had any. Empty unless a heal has closed the journal."""
    if not was_closed_by_heal(lines):
        return {}
    of_the_run = [line for line in lines if not is_by_healer(line)]
    of_heals = [line for line in lines if is_by_healer(line)]
    harm_by_guest = {}
    for sid in sorted(_guests_named(of_heals)):
        harm = _harm(sid, of_the_run, of_heals)
        if harm != HealHarm():
            harm_by_guest[sid] = harm
    return harm_by_guest


def _guests_named(lines: Sequence[Line]) -> set[str]:
    names = {change.guest for _, change in of_kind(lines, ChangeLine)}
    names.update(seen.what.removeprefix("service/") for _, seen in of_kind(lines, Seen))
    return set(filter(is_guest, names))


def _harm(sid: str, of_the_run: Sequence[Line], of_heals: Sequence[Line]) -> HealHarm:
    """Count each move of a container, and each shutdown, as a restart. A VM's other moves are live migrations."""
    nodes = _nodes_in_turn(sid, of_the_run, of_heals)
    moves = sum(bool(source and target) and source != target for source, target in pairwise(nodes))
    shutdowns = _shutdowns(sid, of_the_run, of_heals)
    restarts = max(moves, shutdowns) if GuestId.of(sid).is_container else shutdowns
    silences = tuple(_silences(sid, of_heals))
    if restarts and not silences:  # nothing of it could be asked
        silences = (Silence(of_heals[0].utc, 0, None),)
    return HealHarm(restarts, max(0, moves - restarts), silences)


def _nodes_in_turn(sid: str, of_the_run: Sequence[Line], of_heals: Sequence[Line]) -> list[str]:
    """Return the nodes that ran the guest, one after the other; an empty name while it didn't run.

    Only a guest that the run had moved is followed from the crash on. HA may have recovered any other meanwhile.
    """
    places = [Placement.of(seen.new) for _, seen in _told(of_heals, f"service/{sid}")]
    nodes = [place.node if place.state in _RUNNING else "" for place in places]
    move = next((change for change in open_changes(of_the_run) if change.change == f"moved {sid}"), None)
    if move is None:
        # HA still calls a guest started on a node that has just been lost, and no heal moves a guest from its home
        at_home = Placement("started", _first_node(sid, of_the_run))
        first_looks = len(list(takewhile(lambda place: place == at_home, places)))
        return nodes[first_looks:]
    params = move.params or {}
    at_crash = _node_at_crash(sid, of_the_run)
    if places and places[0].state in _MOVING and at_crash not in ("", nodes[0]):
        nodes = nodes[1:]  # HA names the source for a round longer, and the run has counted that move
    if not nodes and _told(of_heals, f"responds/{sid}"):  # the heal has watched it on its way home
        nodes.append(str(params.get("target") or ""))
    if any(state == ChangeLine.UNDONE for state in _states_of(move.change, of_heals)):
        nodes.append(str(params.get("home") or ""))
    return [at_crash, *nodes]


def _first_node(sid: str, of_the_run: Sequence[Line]) -> str:
    """Return the node on which the run first saw the guest's process."""
    for _, seen in of_kind(of_the_run, Seen):
        if on_any_node(seen.what) == seen_name("runs", sid) and seen.new == "running":
            return node_in(seen.what)
    return ""


def _node_at_crash(sid: str, of_the_run: Sequence[Line]) -> str:
    """Return the node of the guest's oldest process whose end the run hasn't seen, and so hasn't counted."""
    nodes: list[str] = []
    for _, seen in of_kind(of_the_run, Seen):
        if on_any_node(seen.what) != seen_name("runs", sid):
            continue
        node = node_in(seen.what)
        if seen.new != "running":
            nodes = [other for other in nodes if other != node]
        elif node not in nodes:
            nodes.append(node)
    return nodes[0] if nodes else ""


def _shutdowns(sid: str, of_the_run: Sequence[Line], of_heals: Sequence[Line]) -> int:
    """Count how often a heal began to keep the guest down. A change is written again if its undo fails."""
    name = f"stopped {sid}"
    state_at_crash = [ChangeLine.UNDONE, *_states_of(name, of_the_run)][-1]
    states = [state_at_crash, *_states_of(name, of_heals)]
    return sum(old != ChangeLine.OPEN and new == ChangeLine.OPEN for old, new in pairwise(states))


def _silences(sid: str, of_heals: Sequence[Line]) -> Iterator[Silence]:
    """Yield each time in which the guest surely didn't respond. A heal's first look bounds no silence."""
    looks = _told(of_heals, f"responds/{sid}")
    for (line, silent), (_, following) in pairwise([*looks, (of_heals[-1], Seen())]):
        if silent.new != "no":
            continue
        if following.old != "no":  # that heal saw no end
            yield Silence(line.utc, 0, None)
        elif silent.old is None:
            yield Silence(line.utc, max(0, following.low - silent.high), None)
        elif following.low > silent.high:
            yield Silence(line.utc, following.low - silent.high, following.high - silent.low)


def _told(lines: Sequence[Line], what: str) -> list[tuple[Line, Seen]]:
    return [(line, seen) for line, seen in of_kind(lines, Seen) if seen.what == what]


def _states_of(name: str, lines: Sequence[Line]) -> list[str]:
    return [change.state for _, change in of_kind(lines, ChangeLine) if change.change == name]
