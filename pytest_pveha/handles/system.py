"""The state of a node's whole system according to systemd: booting, running, or shutting down."""

from __future__ import annotations

from pytest_pveha.clock import Deadline
from pytest_pveha.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote

STARTING, STOPPING = "starting", "stopping"
"""The system's boot isn't over; it is shutting down (systemctl(1), is-system-running)."""

_STATES = frozenset({"initializing", STARTING, "running", "degraded", "maintenance", STOPPING, "offline", "unknown"})


def state(node: Node, deadline: Deadline | None = None) -> str:
    """Return one word: ``running``, ``degraded``, ``stopping`` … The command's status is 0 only for ``running``."""
    result = node.ssh.run(quote("systemctl", "is-system-running"), deadline=deadline)
    word = result.stdout.decode(errors="replace").strip()
    if word not in _STATES:
        output = (result.stdout + result.stderr).decode(errors="replace").strip()[:200]
        raise ProtocolError(f"node {node.name}: `systemctl is-system-running` says {output!r}, which isn't a state")
    return word
