"""How people start a lost node's guests elsewhere (pve-docs 9.2: pmxcfs.adoc, "Recovery"; pvesr.adoc)."""

from collections.abc import Iterator
from dataclasses import dataclass

from pytest_pveha.handles.storage.replicas import start_by_hand
from pytest_pveha.observe.failover.model import start_trouble
from pytest_pveha.observe.site_facts.cluster_state import ClusterState


@dataclass(frozen=True, slots=True)
class ManualMove:
    sid: str
    name: str
    home: str
    target: str
    """Empty if no node can take the guest."""
    why_not: str
    replicated: bool

    @property
    def command(self) -> str:
        """The line to type on the target."""
        return start_by_hand(self.sid, self.home, self.target)


def moves(state: ClusterState, home: str) -> Iterator[ManualMove]:
    """Yield a move for each running guest of ``home`` without HA, to the suitable node with the most free memory."""
    free = {node: total - used for node, (total, used) in state.memory.items() if node != home}
    for sid, node in state.running.items():
        if node != home or sid in state.manager.services:
            continue
        obstacle_by_node = {other: _obstacle(state, sid, home, other) for other in sorted(free)}
        suitable = [other for other, obstacle in obstacle_by_node.items() if not obstacle]
        target = max(suitable, key=lambda other: free[other], default="")
        if target:
            free[target] -= state.guests[sid].memory
        why_not = "" if target else next(iter(obstacle_by_node.values()), "there is no other node")
        yield ManualMove(sid, state.names[sid], home, target, why_not, bool(state.replicas(sid, home)))


def _obstacle(state: ClusterState, sid: str, home: str, node: str) -> str:
    """Return why a guest of ``home`` couldn't be started on ``node``, or an empty string if it could."""
    hardware = state.hardware(sid)
    replicas = state.state.replicas(sid)
    if hardware is None or replicas is None or not state.storages:
        return "its disks couldn't be read"
    trouble = start_trouble(state.state, sid, home, node)
    return trouble.why if trouble else ""
