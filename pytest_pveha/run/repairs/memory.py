"""How much memory to free on which nodes, so that failovers, emptied nodes and restored copies all have room. Pure."""

from bisect import bisect_left
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from pytest_pveha.observe.failover.memory import Coming, Memory, unplaced

GIB: Final = 2**30
_MARGIN: Final = 1
"""GiB to free besides, because guests grow."""

Freed = Mapping[str, int]
"""Node → bytes that are no longer in use."""


@dataclass(frozen=True)
class Failover:
    """The HA guests of a lost node."""

    survivors: Memory
    coming: Coming

    def blocked(self, freed: Freed) -> Collection[str]:
        nodes = {node: (total, used - freed[node]) for node, (total, used) in self.survivors.nodes.items()}
        return replace(self.survivors, nodes=nodes).lacking(self.coming).keys()


@dataclass(frozen=True)
class Arrivals:
    """The guests that leave a node for its tests, or the restored copy of one guest."""

    subject: str
    """That node or guest."""
    sizes: Mapping[str, int]
    allowed: Coming
    room: Mapping[str, int]
    """Node → the bytes that it can give now; negative if it is too full."""

    def blocked(self, freed: Freed) -> Collection[str]:
        """What is freed on the emptied node needn't leave it. We assume that it comes from the smallest guests."""
        sizes = {}
        spared = freed.get(self.subject, 0)
        for sid in sorted(self.sizes, key=self.sizes.__getitem__):
            if spared < self.sizes[sid]:
                sizes[sid] = self.sizes[sid] - spared
            spared = max(0, spared - self.sizes[sid])
        room = {node: size + freed[node] for node, size in self.room.items()}
        return [self.subject] if unplaced(sizes, room, self.allowed) else []


class MemoryAnswer(NamedTuple):
    to_free: dict[str, int]
    """Node → GiB."""
    blocked: list[str]
    """The guests and nodes that lack memory now."""
    too_large: list[str]
    """Those of them that would lack it even if the nodes were empty."""


def memory_to_free(demands: Sequence[Failover | Arrivals], memory: Mapping[str, tuple[int, int]]) -> MemoryAnswer:
    """Return the smaller of two answers: the nodes free alike, or they end with the same free memory.

    Each is raised until it suffices, and then lowered for every node that can spare some.

    Args:
        memory: node → its total and its used bytes.
    """
    nothing = dict.fromkeys(memory, 0)
    unmet = [demand for demand in demands if demand.blocked(nothing)]

    def blocked(to_free: Mapping[str, int]) -> list[str]:
        freed = {node: size * GIB for node, size in to_free.items()}
        subjects = list[str]()
        for demand in unmet:
            subjects += demand.blocked(freed)
        return list(dict.fromkeys(subjects))

    def alike(size: int) -> dict[str, int]:
        return {node: min(used // GIB, size) for node, (_, used) in memory.items()}

    def up_to(level: int) -> dict[str, int]:
        return {node: min(used // GIB, max(0, level - (total - used) // GIB)) for node, (total, used) in memory.items()}

    most = max(total for total, _ in memory.values()) // GIB + 1
    too_large = blocked(alike(most))

    def least(shares: Callable[[int], dict[str, int]]) -> dict[str, int]:
        to_free = shares(bisect_left(range(most), True, key=lambda size: blocked(shares(size)) == too_large))
        for node in sorted(to_free, key=to_free.__getitem__, reverse=True):
            sizes = range(to_free[node])
            to_free[node] = bisect_left(sizes, True, key=lambda size: blocked(to_free | {node: size}) == too_large)
        return to_free

    to_free = min(least(alike), least(up_to), key=lambda answer: sum(answer.values()))
    with_margin = {node: size + _MARGIN for node, size in sorted(to_free.items()) if size}
    return MemoryAnswer(with_margin, blocked(nothing), too_large)
