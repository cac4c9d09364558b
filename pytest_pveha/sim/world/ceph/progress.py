"""The manager's progress events: what is under way, and how far it has come (ceph progress, module progress)."""

from dataclasses import dataclass
from uuid import NAMESPACE_OID, uuid5

lazy from pytest_pveha.sim.world.ceph.cluster_map import CephMap


@dataclass(slots=True)
class _Event:
    message: str
    at: int
    most: int = 0
    part: float = 0.0


class ProgressEvents:
    """The events of one cluster."""

    def __init__(self, ceph: CephMap) -> None:
        self._ceph = ceph
        self.events: dict[str, _Event] = {}

    def begin(self, message: str) -> None:
        """Begin an event that ends when no copy is missing or misplaced."""
        now = self._ceph.world.timeline.now
        number = str(uuid5(NAMESPACE_OID, f"{self._ceph.fsid}/{message}/{now}"))
        self.events[number] = _Event(message, now, self._lacking())

    def follow(self) -> None:
        """Update how far the events have come."""
        lacking = self._lacking()
        for number, event in list(self.events.items()):
            event.most = max(event.most, lacking)
            event.part = 1.0 - lacking / event.most if event.most else 1.0
            if not lacking:
                del self.events[number]

    def _lacking(self) -> int:
        return self._ceph.groups.degraded + self._ceph.groups.misplaced
