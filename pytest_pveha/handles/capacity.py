"""Whether guests fit into the memory of other nodes. Pure; the interlock and the readiness checks share it."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

MEMORY_SHARE = 0.9
"""Share of a node's memory that guests may use. The hypervisor needs the rest."""


@dataclass(frozen=True, slots=True)
class Unplaced:
    """A guest that fits on no node."""

    sid: str
    size: int
    left: Mapping[str, int]
    """The nodes that it may run on → the bytes that they had left at its turn."""


def free_memory(memory: Mapping[str, tuple[int, int]]) -> dict[str, int]:
    """Return the bytes that each node could still give to guests, from its total and used bytes."""
    return {node: max(0, round(total * MEMORY_SHARE) - used) for node, (total, used) in memory.items()}


def unplaced(
    sizes: Mapping[str, int], room: Mapping[str, int], allowed: Mapping[str, Collection[str]] | None = None
) -> list[Unplaced]:
    """Place the largest guest first, each on the node with most room, and return those that are left over.

    Args:
        allowed: guest → the only nodes that it may run on. A guest that is missing may run on any.
    """
    left, over = dict(room), []
    for sid, size in sorted(sizes.items(), key=lambda guest: (-guest[1], guest[0])):
        open_to = {node: free for node, free in left.items() if node in (allowed or {}).get(sid, left)}
        best = max(open_to, key=open_to.__getitem__, default=None)
        if best is None or size > left[best]:
            over.append(Unplaced(sid, size, open_to))
        else:
            left[best] -= size
    return over


def never_placed(
    sizes: Mapping[str, int], room: Mapping[str, int], allowed: Mapping[str, Collection[str]] | None = None
) -> list[Unplaced]:
    """Return guests that are left over only if some are left over in every possible placement.

    That is so if a guest is larger than the room of each of its nodes, or if guests that are bound to the same nodes
    are together larger than all the room there.
    """
    open_to = {sid: frozenset(node for node in room if node in (allowed or {}).get(sid, room)) for sid in sizes}
    over = {one.sid: one for sid, size in sizes.items() for one in unplaced({sid: size}, room, allowed)}
    for nodes in sorted({*open_to.values(), frozenset(room)}, key=lambda nodes: (len(nodes), sorted(nodes))):
        bound = {sid: size for sid, size in sizes.items() if open_to[sid] <= nodes and sid not in over}
        if sum(bound.values()) > sum(room[node] for node in nodes):
            over |= {one.sid: one for one in unplaced(bound, room, allowed)}
    return [over[sid] for sid in sorted(over)]
