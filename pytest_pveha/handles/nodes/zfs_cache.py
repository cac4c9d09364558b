"""The memory that ZFS's cache (the ARC) gives back when guests need it.

Proxmox VE counts it as used, because it isn't part of MemAvailable (pve-common 9.2.1, ProcFSTools.pm, read_meminfo).
Without ``zfs_arc_max``, it fills half of the memory, or nearly all since OpenZFS 2.3. It shrinks down to ``c_min``.
"""

import re
from collections.abc import Collection, Mapping
from typing import Final

from pytest_pveha.base.clock import Clock, Deadline
from pytest_pveha.handles.cluster.cluster import Cluster, GuestRow
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node

ARCSTATS: Final = "/proc/spl/kstat/zfs/arcstats"
_FIGURE: Final = re.compile(r"^(size|c_min) +\d+ +(\d{1,18})$", re.MULTILINE)
_LEAST_SHARE: Final = 32
"""By default, ``c_min`` is the memory divided by this (OpenZFS, zfs(4), zfs_arc_min). The API doesn't show it."""
_PATIENCE: Final = 3.0
"""Seconds for a node's answer. The API lists a node as online for a while after it has died."""


def without_cache(
    memory: Mapping[str, tuple[int, int]], guests: Collection[GuestRow], nodes: Nodes, cluster: Cluster, clock: Clock
) -> dict[str, tuple[int, int]]:
    """Return each node's total and used bytes, with ZFS's cache counted as free where the node reports its size."""
    nodes_to_ask = [name for name, (total, used) in memory.items() if _may_have_cache(name, total, used, guests)]

    def reclaimable(node: Node) -> int:
        """Return the bytes of the cache above its minimum size. The API doesn't show that, so assume the default."""
        if node.ssh.exists:
            return _reclaimable(node, clock.deadline(_PATIENCE))
        min_cache = memory[node.name][0] // _LEAST_SHARE
        return max(0, cluster.zfs_cache(node.name) - min_cache)

    # node → bytes, without the nodes that don't answer
    cache = nodes.named(nodes_to_ask).answering(reclaimable)
    return {name: (total, max(0, used - cache.get(name, 0))) for name, (total, used) in memory.items()}


def _may_have_cache(node: str, total: int, used: int, guests: Collection[GuestRow]) -> bool:
    """Return whether the guests leave more than ``c_min`` unexplained. On a full node, KSM may hide that."""
    of_guests = sum(guest.used for guest in guests if guest.node == node)
    return used - of_guests > total / _LEAST_SHARE or used > total * 0.7


def _reclaimable(node: Node, deadline: Deadline) -> int:
    figures = dict(_FIGURE.findall(node.command(deadline, "cat", ARCSTATS)))
    if len(figures) < 2:
        return 0
    return max(0, int(figures["size"]) - int(figures["c_min"]))
