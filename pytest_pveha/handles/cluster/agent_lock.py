"""A node's HA agent lock, as pmxcfs on one member has it.

The lock is a folder, and its time of modification is its holder's last renewal (pve-ha-manager 5.2.0, Env/PVE2.pm,
get_pve_lock). An expired one stays until somebody wants it.
"""

from dataclasses import dataclass

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell_reading import printed, whatever_printed

_PMXCFS_AGE = printed("ps", "-C", "pmxcfs", "-o", "etimes=")


@dataclass(frozen=True, slots=True)
class AgentLock:
    """A lock that exists."""

    renewed: int
    """Epoch seconds by its holder's clock."""
    pmxcfs_age: int
    """Seconds for which pmxcfs has run on the member that was asked."""


def read_agent_lock(member: Node, of: str) -> AgentLock | None:
    """Ask ``member`` when the node ``of`` last renewed its HA agent lock; None if there is no such lock.

    The result also has the seconds for which the member's pmxcfs has run.
    """
    renewal = whatever_printed("stat", "-c", "%Y", f"/etc/pve/priv/lock/ha_agent_{of}_lock")
    answers = member.ask_all(None, renewal, _PMXCFS_AGE)
    renewed = answers.of(renewal).strip()
    ages = answers.of(_PMXCFS_AGE).split()
    if not renewed:
        return None
    if not ages or not all(word.isdecimal() for word in (renewed, *ages)):
        raise ProtocolError(f"node {member.name}: the lock of {of} has the time {renewed[:60]!r}, expected seconds")
    return AgentLock(int(renewed), max(map(int, ages)))
