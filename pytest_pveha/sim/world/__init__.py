"""The pure discrete-event world of a simulated site: no sockets, no threads, no wall time.

The behaviour of Proxmox VE belongs here, with its source. It may import only ``sim``.
"""

from pytest_pveha.sim.world.model import (
    Facts,
    Guest,
    GuestProcess,
    JournalLine,
    Node,
    PveTask,
    Refused,
    Report,
    UnitState,
)
from pytest_pveha.sim.world.view import ClusterView
from pytest_pveha.sim.world.world import World

__all__ = [
    "ClusterView",
    "Facts",
    "Guest",
    "GuestProcess",
    "JournalLine",
    "Node",
    "PveTask",
    "Refused",
    "Report",
    "UnitState",
    "World",
]
