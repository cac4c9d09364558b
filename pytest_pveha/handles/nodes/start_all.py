"""What a node does with its guests without HA when it boots: pve-guests.service runs the task ``startall``.

That starts every such guest with ``onboot``, whether or not it ran before (pve-manager 9.2.11, API2/Nodes.pm). The
service logs its tasks under its own name, which tells them from those of people (recorded on PVE 9.2).
"""

import re
from typing import Literal

from pytest_pveha.handles.node import Node
from pytest_pveha.terms.tasks import START_ALL

MOST_DELAY = 300.0
"""Most seconds by which a node delays its ``startall`` (pve-manager 9.2.11, NodeConfig.pm, startall-onboot-delay)."""

_TASK = re.compile(r"^<\S+> (starting|end) task (UPID:\S+)", re.MULTILINE)


def state(node: Node) -> Literal["not begun", "running", "ended"]:
    """Return how far the ``startall`` of the node's present boot has come."""
    seen = {word for word, upid in _logged(node, "-b") if f":{START_ALL}:" in upid}
    return "ended" if "end" in seen else "running" if seen else "not begun"


def tasks_since(node: Node, since: float) -> frozenset[str]:
    """Return the ids of the tasks that the node's boots and shutdowns began since then (epoch s)."""
    return frozenset(upid for _, upid in _logged(node, "--since", f"@{int(since)}"))


def _logged(node: Node, *when: str) -> list[tuple[str, str]]:
    return _TASK.findall(node.command(None, "journalctl", "-q", "--no-pager", "-o", "cat", "-t", "pve-guests", *when))
