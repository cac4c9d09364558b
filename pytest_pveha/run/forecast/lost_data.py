"""The most data that a guest loses in a failover, as the seconds of its last confirmed writes."""

import math

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.guests.guest_devices import Drive
from pytest_pveha.observe.replication import OVERDUE, worst_lag
from pytest_pveha.observe.site_facts.cluster_state import ClusterState


def most_lost(state: ClusterState, sid: str, home: str) -> float | None:
    """Return that bound for a guest that HA restarts; None if there is none, or if a read has failed."""
    hardware = state.hardware(sid)
    if hardware is None:
        return None
    disks = [drive for drive in hardware.drives if not (drive.medium or drive.made_anew)]
    if any(disk.unsafe for disk in disks):
        return None
    local_disks = [disk for disk in disks if not _is_shared(state, disk)]
    if not local_disks:
        return 0.0
    if not all(_is_replicated(state, disk) for disk in local_disks):
        return None
    return _oldest_replica(state, sid, home)


def _is_shared(state: ClusterState, disk: Drive) -> bool:
    return disk.shared or (disk.storage in state.storages and state.storages[disk.storage].shared)


def _is_replicated(state: ClusterState, disk: Drive) -> bool:
    return disk.replicated and disk.storage in state.storages and state.storages[disk.storage].replicable


def _oldest_replica(state: ClusterState, sid: str, home: str) -> float | None:
    """Return the age of a replica just before the next run ends, on any node on which HA may start the guest.

    A node runs one job at a time, so that run may first wait for all its other jobs. A job that fails, has never
    succeeded or is long overdue keeps to no schedule. A replica that is a little overdue counts with its age.
    """
    allowed = state.ha.candidates.get(sid, state.site.nodes.names)
    jobs = [job for job in state.replicas(sid, home) or () if job.target in allowed]
    if not jobs or any(job.fail_count or not job.last_sync for job in jobs):
        return None
    lag = state.optional(lambda: worst_lag(state.site, jobs, allowed), "A replication schedule couldn't be read.")
    if lag is None or math.isinf(lag.interval):
        return None
    all_runs = 0.0
    for guest in state.guests:
        if state.guests[guest].node == home:
            all_runs += sum(job.duration for job in state.replicas(guest, home) or ())
    oldest = math.ceil(lag.interval + all_runs)
    now = state.site.clock.now().utc / SECOND
    age = math.ceil(max(now - job.last_sync for job in jobs))
    return None if age > oldest + OVERDUE else float(max(oldest, age))
