"""The numbers that the datacenter option ``next-id`` allows new guests since Proxmox VE 9.3.

With ``enforce`` and ``unique``, a number is refused once any guest has had it (pve-guest-common, GuestID.pm and its
tests). That ``enforce`` also refuses numbers outside of ``lower`` and ``upper`` is known only from another client, so
we prefer that range, and leave the refusal to Proxmox VE.
"""

import re
from dataclasses import dataclass

from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell_reading import whatever_printed

_USED = whatever_printed("cat", "/etc/pve/virtual-guest/used-guest-ids")


@dataclass(frozen=True, slots=True)
class NextIdPolicy:
    """What is enforced."""

    numbers: range = range(100, 10**9)
    unique: bool = False

    @property
    def hint(self) -> str:
        """What to add to a message about too few free numbers."""
        return " (the datacenter option next-id allows no number twice)" if self.unique else ""


def policy(cluster: Cluster) -> NextIdPolicy:
    parts = cluster.options(None, "next-id").get("next-id")
    if not isinstance(parts, dict) or parts.get("enforce") != "1":
        return NextIdPolicy()
    limits = {key: int(text) for key, text in parts.items() if text.isdecimal()}
    return NextIdPolicy(range(limits.get("lower", 100), limits.get("upper", 10**6)), parts.get("unique") == "1")


def used_before(node: Node) -> list[range]:
    """Return the numbers that the cluster has recorded as used."""
    rows = re.findall(r"^(\d+)(?:-(\d+))?$", node.ask_all(None, _USED).of(_USED), re.MULTILINE)
    return [range(int(first), int(last or first) + 1) for first, last in rows]
