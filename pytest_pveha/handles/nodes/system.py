"""The state of a node's whole system according to systemd: booting, running, or shutting down."""

import re

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.shell_reading import printed, whatever_printed

STARTING = "starting"
STOPPING = "stopping"
"""The system's boot isn't over; it is shutting down (systemctl(1), is-system-running)."""

SCHEDULED = "/run/systemd/shutdown/scheduled"
"""Where systemd-logind notes a shutdown that was asked for with a time, in microseconds since 1970."""

_STATES = frozenset({"initializing", STARTING, "running", "degraded", "maintenance", STOPPING, "offline", "unknown"})


def state(node: Node, deadline: Deadline | None = None) -> str:
    """Return one word: ``running``, ``degraded``, ``stopping`` … The command's status is 0 only for ``running``."""
    result = node.ssh.run(quote("systemctl", "is-system-running"), deadline=deadline)
    word = result.stdout.decode(errors="replace").strip()
    if word not in _STATES:
        output = (result.stdout + result.stderr).decode(errors="replace").strip()[:200]
        raise ProtocolError(f"node {node.name}: `systemctl is-system-running` says {output!r}, which isn't a state")
    return word


def until_shutdown(node: Node) -> int | None:
    """Return the seconds until the node's scheduled reboot or power-off; None if it has none. Raises SiteError."""
    schedule = whatever_printed("cat", SCHEDULED)
    clock = printed("date", "+%s")
    replies = node.ask_all(None, schedule, clock)
    due = re.search(r"^USEC=(\d+)$", replies.of(schedule), re.MULTILINE)
    if due is None:
        return None
    if not (now := replies.of(clock).strip()).isdecimal():
        raise ProtocolError(f"node {node.name}: `date` says {now[:40]!r}, which isn't a time")
    return int(due[1]) // 1_000_000 - int(now)
