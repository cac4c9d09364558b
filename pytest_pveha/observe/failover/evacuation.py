"""Where a node's guests can go before it is broken on purpose, and which of them must stop for that. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from pytest_pveha.observe.failover.memory import free_memory, needs, needs_to_move
from pytest_pveha.observe.failover.mobility import MobilityFacts, against_move, against_stop, neighbours
from pytest_pveha.observe.failover.model import FailoverState
from pytest_pveha.observe.failover.obstacles import MoveObstacle, left_behind, obstacles
from pytest_pveha.terms.guest_id import GuestId

Group = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Evacuation:
    """How one node is emptied."""

    node: str
    moves: Mapping[str, str] = field(default_factory=dict)
    """Guest → the node to which it migrates: a VM live, a container by a restart."""
    shutdowns: Mapping[str, str] = field(default_factory=dict)
    """Guest that is shut down until the node's tests are over → why it can't leave, as a clause."""
    no_room: Mapping[str, int] = field(default_factory=dict)
    """Guest for which no other node has the memory → the bytes that it needs. The node can't be emptied then."""
    together: tuple[tuple[str, ...], ...] = ()
    """Groups of guests that work only on the same node, and so move at the same time."""
    kept: tuple[str, ...] = ()
    """Stopped HA guests that HA must not recover, because their disks would stay behind."""
    stuck: Mapping[str, str] = field(default_factory=dict)
    """Guest that may neither move nor stop → why, as a clause. The node can't be emptied then."""
    crowded: tuple[str, ...] = ()
    """Guests that join another member of their service, because no other node can take them."""

    @property
    def guests(self) -> list[str]:
        """All that move or stop."""
        return sorted({*self.moves, *self.shutdowns})

    @property
    def stops(self) -> dict[str, str]:
        """The guests that can't keep running, each with the reason."""
        return {sid: "it is a container" for sid in self.moves if GuestId.of(sid).is_container} | {**self.shutdowns}


class _Turn(NamedTuple):
    """When a group is placed. The lowest is first."""

    choices: int
    smallness: int


def evacuation(
    facts: MobilityFacts,
    node: str,
    reserved: Mapping[str, int],
    own: Collection[str] = (),
    services: Sequence[Collection[str]] = (),
    alike: Collection[str] = (),
) -> Evacuation:
    """Decide what becomes of each of the node's guests. Raises SiteError if a fact can't be read.

    Args:
        reserved: each node that may take guests → the bytes that it must keep free.
        own: the run's test guests, which stay.
        services: the members of each clustered service, which stay apart if they can.
        alike: the nodes with this one's software. They come first, because guests can always return from them.
    """
    state = facts.state
    free = free_memory(state.memory)
    targets = sorted(reserved.keys() & state.ha.nodes.keys() - {node})
    room = {target: free.get(target, 0) - reserved[target] for target in targets}
    leaving = [sid for sid, home in state.running.items() if home == node and sid in state.guests and sid not in own]

    open_to, immovable = _choices(facts, leaving, targets)
    groups = _groups(open_to, lambda sid: neighbours(facts, sid).union(state.ha.partners.get(sid, ())))
    choices = {group: [to for to in targets if all(to in open_to[sid] for sid in group)] for group in groups}
    for group in groups:
        if not choices[group]:
            immovable |= dict.fromkeys(group, f"no node can take all of {', '.join(group)}, which must stay together")
            del choices[group]

    needed = {sid: needs(state.guests[sid]) for group in choices for sid in group}
    moves = _place(state, choices, needed, room, services, alike)
    if moves.keys() != needed.keys():  # filling some targets first may leave no gap for a large guest
        moves = _place(state, choices, needed, room, services)
    if moves.keys() != needed.keys():  # the targets are overcommitted only if they must be
        needed = {sid: needs_to_move(state.guests[sid], facts.held_memory) for sid in needed}
        moves = _place(state, choices, needed, room, services)
    stuck = _stuck(facts, [sid for sid in moves if GuestId.of(sid).is_container], immovable)
    return Evacuation(
        node,
        moves={sid: target for sid, target in moves.items() if sid not in stuck},
        shutdowns={sid: why for sid, why in immovable.items() if sid not in stuck},
        no_room={sid: size for sid, size in needed.items() if sid not in moves},
        together=tuple(group for group in choices if len(group) > 1),
        kept=tuple(sid for sid in state.ha.recovered_from([node]) if sid not in own and _must_stay(facts, sid)),
        stuck=stuck,
        crowded=tuple(sid for sid in moves if moves[sid] in _nodes_of_peers([sid], services, state.running | moves)),
    )


def _choices(
    facts: MobilityFacts, leaving: Sequence[str], targets: Sequence[str]
) -> tuple[dict[str, list[str]], dict[str, str]]:
    """Return the targets of each guest that has any, and why the others have none."""
    open_to, immovable = dict[str, list[str]](), dict[str, str]()
    for sid in leaving:
        against = {target: next(against_move(facts, sid, target), None) for target in targets}
        if possible := [target for target in targets if against[target] is None]:
            open_to[sid] = possible
        else:
            immovable[sid] = _in_words(filter(None, against.values())) or "no other node may take it"
    for sid in list(immovable):
        for partner in sorted(facts.state.ha.partners.get(sid, frozenset()) & open_to.keys()):
            immovable[partner] = f"HA keeps it with {sid}, which can't leave"
            del open_to[partner]
    return open_to, immovable


def _in_words(hindrances: Iterable[MoveObstacle]) -> str:
    """Return the first hindrance for each remedy, so that the text doesn't grow with the number of nodes."""
    first: dict[str, MoveObstacle] = {}
    for hindrance in hindrances:
        first.setdefault(hindrance.remedy, hindrance)
    return ", and ".join(map(str, first.values()))


def _groups(sids: Collection[str], company: Callable[[str], frozenset[str]]) -> list[Group]:
    """Divide the guests so that each is in one group with its company, and with the company of those."""
    groups: list[frozenset[str]] = []
    for sid in sids:
        linked = company(sid).intersection(sids) | {sid}
        merged = linked.union(*(group for group in groups if group & linked))
        groups = [*(group for group in groups if not group & linked), merged]
    return sorted(tuple(sorted(group)) for group in groups)


def _place(
    state: FailoverState,
    choices: Mapping[Group, list[str]],
    needed: Mapping[str, int],
    room: Mapping[str, int],
    services: Sequence[Collection[str]],
    preferred: Collection[str] = (),
) -> dict[str, str]:
    """Return the target of each guest that fits: away from its service's other members, where most memory is free."""
    sizes = {group: sum(needed[sid] for sid in group) for group in choices}
    totals = {node: total for node, (total, _) in state.memory.items()}
    left, moves = dict(room), dict[str, str]()

    def best(group: Group) -> list[str]:
        largest = max(needs(state.guests[sid]) for sid in group)  # QEMU asks for all of it at once
        large_enough = [target for target in choices[group] if largest <= totals.get(target, 0)]
        fitting = [target for target in large_enough if sizes[group] <= left[target]]
        taken = _nodes_of_peers(group, services, state.running | moves)
        return [target for target in fitting if target not in taken] or fitting

    for group in sorted(choices, key=lambda group: _Turn(choices=len(best(group)), smallness=-sizes[group])):
        if targets := best(group):
            target = max([one for one in targets if one in preferred] or targets, key=left.__getitem__)
            left[target] -= sizes[group]
            moves |= dict.fromkeys(group, target)
    return moves


def _nodes_of_peers(sids: Collection[str], services: Sequence[Collection[str]], nodes: Mapping[str, str]) -> set[str]:
    """Return the nodes on which other members of these guests' services run."""
    peers = {peer for members in services if any(sid in members for sid in sids) for peer in members}
    return {nodes[peer] for peer in peers.difference(sids) if peer in nodes}


def _stuck(facts: MobilityFacts, restarted: Sequence[str], immovable: Mapping[str, str]) -> dict[str, str]:
    """Return the guests that would have to stop but must not, each with the reason."""
    stuck = {sid: f"it is {role}" for sid, role in facts.needed(immovable).items()}
    for sid in (*restarted, *immovable):
        if hindrance := next(against_stop(facts, sid), None):
            stuck[sid] = str(hindrance)
    for sid in stuck.keys() & immovable.keys():
        stuck[sid] += f", and it can't leave, because {immovable[sid]}"
    return stuck


def _must_stay(facts: MobilityFacts, sid: str) -> bool:
    """Return whether the HA guest is stopped, and a recovery could part it from its disks or devices."""
    state = facts.state
    if sid in state.running:
        return False
    home, hardware, storages = state.ha.services[sid].node, facts.hardware(sid), state.storages()
    # A replica may be older than the disk, and the way home would overwrite the disk with it.
    tied = any(any(obstacles(hardware, home, node, storages, replicas=list)) for node in state.ha.nodes)
    return tied or any(left_behind(facts.volumes(sid), storages, has_replicas=False))
