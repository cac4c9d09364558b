"""Clients' reads and writes: which pools hang, and which storages hang with them.

A placement group answers nothing while it peers or has too few acting OSDs. It acknowledges no write while an acting
OSD is dead or unheard, until the map says so. A guest's disk is spread over all groups of its pool, so one hanging
group is enough to stall it. A guest whose node is cut off from the public network waits until that is back (seen with
Ceph 18.2.7, tests/real_runs/ceph).
"""

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.ceph.model import Group, Pool
lazy from pytest_pveha.sim.world.ceph.core import CephCore

_COMPLAINT = 30.0
"""osd_op_complaint_time."""
_REASON = "ceph"


class Io:
    """The state of client I/O in one Ceph cluster."""

    def __init__(self, ceph: CephCore) -> None:
        self._ceph = ceph
        self.blocked: dict[str, int] = {}
        """Pools that answer nothing, and since when (ns)."""
        self.dragged = 0.0
        """Seconds by which writes are slower now."""
        self._slow_until = 0

    def follow(self) -> None:
        """Find out which pools hang now."""
        now = self._ceph.world.timeline.now
        hanging = self._hanging()
        for pool in self._ceph.pools.values():
            blocked = pool.name in hanging
            if blocked and pool.name not in self.blocked:
                self.blocked[pool.name] = now
                self._ceph.world.truth("pool_stalls", {"pool": pool.name})
            elif not blocked and (since := self.blocked.pop(pool.name, None)) is not None:
                self._ceph.world.truth("pool_resumes", {"pool": pool.name})
                if now - since >= _COMPLAINT * SECOND:
                    self._slow_until = now + round(self._ceph.rng.uniform(2.0, 6.0) * SECOND)
        cut_off = self._cut_off()
        for storage in self._ceph.storages():
            self._ceph.world.storages.cut_off(storage, cut_off)
            name = self._ceph.pool_of(storage).name
            (storage.stall if name in self.blocked else storage.resume)(_REASON)

    def drag(self, seconds: float) -> None:
        """Make writes to the guests' storages that many seconds slower."""
        self.dragged = seconds
        for storage in self._ceph.storages():
            storage.drag(seconds)

    def slow_seconds(self) -> float:
        """Return how long the oldest request has waited if OSDs complain of it, else 0."""
        now = self._ceph.world.timeline.now
        waited = max((now - since for since in self.blocked.values()), default=0) / SECOND
        if waited > _COMPLAINT:
            return waited
        lingering = [osd for osd in self._ceph.osds.values() if osd.up and now < osd.slow_until]
        return _COMPLAINT + 1 if now < self._slow_until or lingering else 0.0

    def _cut_off(self) -> set[str]:
        """Return the nodes whose clients don't reach every running OSD that the map calls up."""
        ceph = self._ceph
        if not ceph.network_parted():
            return set()
        serving = {osd.host for osd in ceph.osds.values() if osd.up and ceph.runs(osd)}
        return {name for name in ceph.world.nodes if not all(ceph.serves(host, name) for host in serving)}

    def _hanging(self) -> set[str]:
        ceph = self._ceph
        if "pause" in ceph.flags:
            return set(ceph.pools)
        hanging = {pool.name for pool in ceph.pools.values() if pool.unserved}
        if any(osd.fullness >= ceph.ratios["full"] for osd in ceph.osds.values() if osd.up):
            return set(ceph.pools)
        for osd in ceph.osds.values():
            if osd.up and osd.fault:
                hanging |= {group.pool.name for group in osd.groups if osd.number in group.acting}
        return hanging | {pool.name for pool in ceph.pools.values() if self._parted(pool)}

    def _parted(self, pool: Pool) -> bool:
        """Return whether some acting OSDs of a group don't hear each other, even if the map doesn't say so yet."""
        return self._ceph.network_parted() and any(self._apart(group) for group in pool.groups)

    def _apart(self, group: Group) -> bool:
        hosts = {self._ceph.osds[osd].host for osd in group.acting}
        return any(not self._ceph.hears(one, other) for one in hosts for other in hosts if one < other)
