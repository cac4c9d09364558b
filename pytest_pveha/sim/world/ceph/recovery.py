"""Recovery: copies what placement groups lack, a few at a time at a limited speed, and slows clients down.

An OSD takes part in one copy as the source and in one as the target (osd_max_backfills 1). Flags stop it, and so does a
target that is too full. Source: Ceph's documentation, osd_max_backfills, backfillfull_ratio, osd set.
"""

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.ceph.model import Group, RecoveryJob
lazy from pytest_pveha.sim.world.ceph.cluster_map import CephMap

_MIB = 1 << 20
_AT_ONCE = 1
_LEAST = 0.2
"""Seconds that even the smallest copy takes."""
"""How many times as much copies cost clients' writes where a defect lets them."""
_QUIET = 2.0
_LOADED = 14.0
"""Milliseconds that an OSD takes to commit a write: usually, and while it copies (typical for a disk, not measured)."""


class Recovery:
    """Copies placement groups of one cluster."""

    def __init__(self, ceph: CephMap) -> None:
        self._ceph = ceph
        ceph.groups.recovery = self
        self.waiting: dict[Group, None] = {}
        self.running: dict[Group, None] = {}

    @property
    def bytes_per_second(self) -> int:
        """The present speed of all copies."""
        return round(len(self.running) * self._rate())

    def objects_per_second(self) -> int:
        """Return the present speed of all copies, in objects."""
        return round(sum(self._rate() / max(1.0, group.bytes / max(1, group.objects)) for group in self.running))

    def latency_ms(self, osd: int) -> int:
        """Return how long the OSD takes to commit a client's write."""
        disk = self._ceph.osds[osd]
        return round(_LOADED if disk.sources or disk.sinks else _QUIET)

    def want(self, group: Group) -> None:
        """Queue the copies that the group lacks after peering."""
        if group.stuck or not group.acting:
            return
        lacking = tuple(osd for osd in group.acting if group.held.get(osd, 0))
        new = tuple(osd for osd in group.up if osd not in group.acting and group.held.get(osd) != 0)
        if not lacking and not new:
            self._ceph.groups.complete(group)
            return
        group.job = RecoveryJob(lacking or new, not lacking, 0)
        self.waiting[group] = None
        self._ceph.groups.count(group)

    def stop(self, group: Group) -> None:
        """Stop copying the group, and keep what was copied."""
        job = group.job
        self.waiting.pop(group, None)
        if job is None:
            return
        group.job = None
        if job.begun:
            self._account(group, job)
            self._release(group, job)
            self.burden()

    def account(self) -> None:
        """Enter what has been copied until now."""
        for group in list(self.running):
            if group.job is not None:
                self._account(group, group.job)
                self._ceph.groups.count(group)

    def pump(self) -> None:
        """Begin the copies that may begin."""
        for group in sorted(self.waiting, key=lambda group: (group.active, len(group.acting))):
            job = group.job
            if job is not None and self._may(group, job):
                self._begin(group, job)
        self.burden()

    def burden(self) -> None:
        """Slow clients' writes down as long as any copies are made."""
        added = self._ceph.world.points.ask("rebuild_burden", (_LOADED - _QUIET) / 1000)
        self._ceph.io.drag(added if self.running else 0.0)

    def held_up(self) -> None:
        """Follow a changed flag: stop what it forbids, and go on with what it no longer forbids."""
        for group in list(self.running):
            if group.job is not None and self._forbidden(group, group.job):
                self.stop(group)
                self.want(group)
        self.pump()

    # one copy

    def _may(self, group: Group, job: RecoveryJob) -> bool:
        osds = self._ceph.osds
        full = any(osds[osd].fullness >= self._ceph.ratios["backfillfull"] for osd in job.targets)
        if full != job.too_full:
            job.too_full = full
            self._ceph.groups.count(group)
        if full or self._forbidden(group, job):
            return False
        free = all(osds[osd].sinks < _AT_ONCE for osd in job.targets)
        return free and osds[group.acting[0]].sources < _AT_ONCE

    def _forbidden(self, group: Group, job: RecoveryJob) -> bool:
        flags = self._ceph.flags
        if "norecover" in flags and not job.backfill:
            return True
        stalled = not self._ceph.world.points.ask("backfills", True)
        rebalance = "norebalance" in flags and not group.degraded_objects()
        return job.backfill and ("nobackfill" in flags or rebalance or stalled)

    def _rate(self) -> float:
        return self._ceph.world.points.ask("recovery_speed", self._ceph.spec.recovery_mib * _MIB)

    def _begin(self, group: Group, job: RecoveryJob) -> None:
        timeline = self._ceph.world.timeline
        del self.waiting[group]
        self.running[group] = None
        job.begun = timeline.now
        job.lacking = {osd: group.held.get(osd, group.objects) for osd in job.targets}
        size = sum(job.lacking.values()) * group.bytes / max(1, group.objects)
        job.seconds = max(_LEAST, size / self._rate())
        job.event = timeline.after(job.seconds, lambda: self._end(group, job), f"{group.name} is copied")
        job.source = group.acting[0]
        self._ceph.osds[job.source].sources += 1
        for osd in job.targets:
            self._ceph.osds[osd].sinks += 1
        self._ceph.groups.count(group)

    def _release(self, group: Group, job: RecoveryJob) -> None:
        if job.event is not None:
            job.event.cancel()
        self.running.pop(group, None)
        self._ceph.osds[job.source].sources -= 1
        for osd in job.targets:
            self._ceph.osds[osd].sinks -= 1

    def _account(self, group: Group, job: RecoveryJob) -> None:
        """Enter what has been copied until now."""
        part = min(1.0, (self._ceph.world.timeline.now - job.begun) / SECOND / job.seconds)
        for osd, lacking in job.lacking.items():
            self._ceph.groups.copied(group, osd, max(1, round(lacking * (1 - part))))
            if job.backfill:
                group.partial.add(osd)

    def _end(self, group: Group, job: RecoveryJob) -> None:
        self._release(group, job)
        group.job = None
        for osd in job.targets:
            self._ceph.groups.copied(group, osd, 0)
            group.left.pop(osd, None)
            group.partial.discard(osd)
        self.want(group)
        self.pump()
        self._ceph.recovered()
        self._ceph.io.follow()
