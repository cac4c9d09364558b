"""A node's huge pages.

Sources: Linux, Documentation/admin-guide/mm/hugetlbpage.rst; qemu-server 9.2.6, QemuServer/Memory.pm.
"""

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.guests.guest_paths import exists
from pytest_pveha.handles.node import Node

SMALL = 2
LARGE = 1024
"""The sizes of huge pages, in MiB."""


def free_pages(node: Node, size: int, deadline: Deadline | None = None) -> int | None:
    """Return how many huge pages of that size (MiB) are reserved and unused; None if the kernel lacks the size."""
    path = f"/sys/kernel/mm/hugepages/hugepages-{size * 1024}kB/free_hugepages"
    if not exists(node, path, deadline):
        return None
    text = node.command(deadline, "cat", path).strip()
    if not text.isdecimal():
        raise ProtocolError(f"node {node.name}: {path} holds {text[:60]!r}, expected a number")
    return int(text)
