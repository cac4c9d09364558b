"""What uses a node's memory. The format of arcstats is that of OpenZFS 2.3 (a kstat of named 64-bit values)."""

from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.world.model import SYSTEM_BYTES, Node

ARCSTATS = "/proc/spl/kstat/zfs/arcstats"
_KEPT_FREE = 1 << 30


def used(facts: NodeFacts, node: Node) -> int:
    """Return the bytes of memory that the node's system, its running guests and ZFS's cache use."""
    return min(_needed(facts, node) + cache_size(facts, node), _total(facts, node))


def arcstats(facts: NodeFacts) -> str | None:
    """Return the kernel's file about ZFS's cache; None without ZFS."""
    if not (most := facts.world.spec.arc_max_bytes):
        return None
    figures = {"c_min": _least(facts, facts.node), "c_max": most, "size": cache_size(facts, facts.node), "l2_size": 0}
    rows = "".join(f"{name:<32}4    {value}\n" for name, value in figures.items())
    return f"9 1 0x01 147 39984 3415917207 86400000000000\n{'name':<32}type data\n{rows}"


def _total(facts: NodeFacts, node: Node) -> int:
    return facts.world.points.ask("node_memory", node.spec.memory_bytes, node)


def _needed(facts: NodeFacts, node: Node) -> int:
    return SYSTEM_BYTES + sum(guest.spec.uses for guest in facts.world.guests.values() if node.name in guest.processes)


def _least(facts: NodeFacts, node: Node) -> int:
    return min(facts.world.spec.arc_max_bytes, _total(facts, node) // 32)


def cache_size(facts: NodeFacts, node: Node) -> int:
    if not (most := facts.world.spec.arc_max_bytes):
        return 0
    unused = _total(facts, node) - _needed(facts, node) - _KEPT_FREE
    return max(_least(facts, node), min(most, unused))
