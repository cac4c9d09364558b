"""What would become of each production guest if its node lost power: the facts for "Would it come back?"."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final

from pytest_pveha.handles.cluster.ha_homes import only_homes
from pytest_pveha.handles.cluster.tasks import RecentTask
from pytest_pveha.handles.guests.guest_devices import Hardware, boot_settings
from pytest_pveha.logbook.kinds import GuestOutlook, OutlookLine, RecoveryTimes
from pytest_pveha.observe.failover.memory import room_despite_a_loss, room_on_each_node
from pytest_pveha.observe.failover.model import hanging
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.private_bridges import PrivateBridges
from pytest_pveha.observe.site_facts.storage_access import StorageAccess
from pytest_pveha.run.forecast.lost_data import most_lost
from pytest_pveha.run.forecast.node_loss import TimedOutcome, outcomes
from pytest_pveha.run.forecast.timing import MeasuredTimes
from pytest_pveha.terms.crashed_disks import mount_wait, without_mounts
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.ha_timers import QUICK_START

_NEWEST: Final = 3
"""How many of a guest's start tasks count."""
_NOT_IN_A_COPY: Final = ("hook script", "devices")
"""The settings that can slow a start down, and that a restored copy starts without."""


def outlook(
    state: ClusterState, rtos: Mapping[str, float], test_guests: Mapping[str, str], earlier: RecoveryTimes
) -> OutlookLine:
    """Forecast the loss of each online node, and return the journal's line with each guest's fate. Raises SiteError.

    Args:
        test_guests: those that the run will create, each with its storage.
    """
    guests = {}
    restore = state.site.backups.block.restore if state.site.backups else None
    with_service_probe = {guest.sid for guest in state.site.guests if guest.probes or guest.served_slowly}
    guest_storage_pairs = set(test_guests.items())
    start_seconds_by_vmid = longest_starts(state)
    node_ids = state.site.cluster.node_ids()
    lowest_id = min(node_ids, key=node_ids.__getitem__, default="")
    fails_back_to = only_homes(state.ha.rules, state.site.nodes.names)
    accesses = {node: StorageAccess(state, node) for node in state.online}
    # without quorum, the other nodes' guests go down too
    without_quorum = next(filter(None, map(StorageAccess.why_quorum_is_lost, accesses.values())), "")
    for node, access in accesses.items():
        lost = outcomes(state, [node], MeasuredTimes(tasks=start_seconds_by_vmid))
        waits = _waits(lost, start_seconds_by_vmid)
        # a node that returns before its fence starts all its HA guests itself
        starts_together = sum(1 for guest in lost if guest.fate != "not-ha")
        bridges = PrivateBridges(state, node, {guest.sid: guest.nodes for guest in lost if guest.starts is not None})
        for guest in lost:
            hardware = state.hardware(guest.sid)
            identity = hardware.system.identity if hardware else ""
            settings = boot_settings(hardware.config) if hardware else None
            if guest.fate == "not-ha":
                guests[guest.sid] = GuestOutlook(guest.name, identity=identity, settings=settings)
                continue
            guest_storage_pairs.update((guest.sid, storage) for storage in _storages(hardware))
            # a restore of its backup can't show how long such a guest takes to start
            differs_from_copy = settings is not None and any(map(settings.get, _NOT_IN_A_COPY))
            hosts = _hosts(state, guest.sid, node)
            why = guest.why or access.why_lost(guest.sid, guest.nodes) or bridges.why_cut_off(guest.sid)
            why = why or without_quorum
            if not why and hardware is None:
                why = "we couldn't read its configuration"
            guests[guest.sid] = replace(
                guest.outlook,
                name=guest.name,
                ha=True,
                restarts=guest.starts is not None,
                why=why,
                nodes=guest.nodes,
                waits=waits.get(guest.sid, 0.0),
                has_nic=hardware is None or bool(hardware.networks),
                serves=guest.sid in with_service_probe,
                rto=rtos.get(guest.sid),
                identity=identity,
                uses=_networks_and_storages(hardware),
                settings=settings,
                hosts=hosts,
                start_unseen=differs_from_copy and GuestId.of(guest.sid).number not in start_seconds_by_vmid,
                starts_together=starts_together if guest.nodes else 0,
                kept_from=_kept_from(state, guest.sid, node),
                confined_to=_confined_to(state, guest.sid, node),
                outside_needs=restore.of(guest.sid).needs if restore else (),
                has_own_node=len(lost) == 1,
                home=node,
                lowest_id=lowest_id if lowest_id in hosts or not hosts else "",
                fails_back_to=fails_back_to.get(guest.sid, "") if GuestId.of(guest.sid).is_container else "",
                loses=None if guest.starts is None else most_lost(state, guest.sid, node),
            )
    for node in state.online:
        # HA doesn't help a guest that loses a disk with another node, so no time holds for it
        for sid, need in hanging(state.state, [node]).items():
            if need.use == "disk" and sid in guests and guests[sid].ha:
                guests[sid] = replace(guests[sid], restarts=False, why=str(need))
    has_ha_guests = any(guest.ha for guest in guests.values())
    line = OutlookLine(guests, sorted(guest_storage_pairs), earlier)
    if has_ha_guests:
        return line
    memory = state.memory if state.memory.keys() == set(state.site.nodes.names) else {}
    return replace(line, guest_memory=room_despite_a_loss(memory), memory_on_each_node=room_on_each_node(memory))


def _storages(hardware: Hardware | None) -> set[str]:
    """Return the storages of the guest's disks; none if its hardware couldn't be read.

    No test guest can try a bind mount. The failover model has compared its folder on the nodes instead.
    """
    drives = hardware.drives if hardware else ()
    return {drive.storage for drive in drives if not (drive.medium or drive.is_bind_mount)}


def _networks_and_storages(hardware: Hardware | None) -> list[str]:
    networks = hardware.used_networks if hardware else ()
    storages = [f"storage {name}" for name in _storages(hardware) if name]
    return sorted([*networks, *storages])


def longest_starts(state: ClusterState) -> dict[str, int]:
    """Return VMID → the seconds of the longest of its newest successful start tasks."""
    took = dict(state.start_tasks)
    for vmid, tasks in state.past_starts.items():
        if seconds := [_own_seconds(state, task) for task in tasks if not task.error]:
            took[vmid] = max(seconds[-_NEWEST:])
    return took


def _own_seconds(state: ClusterState, start: RecentTask) -> int:
    """Return the seconds of a start task without the mounts after a crash, which the forecast adds by itself."""
    hardware = state.hardware(f"ct:{start.id}") if start in state.recoveries else None
    return int(without_mounts(start.took or 0, hardware.late_mounts if hardware else 0))


def _waits(lost: Iterable[TimedOutcome], took: Mapping[str, int]) -> dict[str, float]:
    """Return how many seconds each restarting guest starts later than a guest that is first and starts quickly.

    The wait comes from its place in HA's order, or from start tasks: those queued before it, and its own.
    ``took`` has the seconds of the start tasks by VMID.
    """
    latest_starts = {}
    for_tasks = {}
    for guest in lost:
        if guest.starts:
            _, latest_starts[guest.sid] = guest.starts
            own_task = took.get(GuestId.of(guest.sid).number, 0)
            mounts = mount_wait(guest.outlook.late_mounts)
            queued = max(guest.queued, guest.queued_at_home)
            for_tasks[guest.sid] = queued + max(0.0, own_task - QUICK_START) + mounts
    first = min(latest_starts.values(), default=0.0)
    return {sid: max(start - first, for_tasks[sid]) for sid, start in latest_starts.items()}


def _kept_from(state: ClusterState, sid: str, home: str) -> list[str]:
    """Return the guests that a rule in force keeps apart from this one, and that HA has really put elsewhere."""
    ha = state.ha
    rivals = ha.rivals.get(sid, frozenset()).difference(ha.untold) if sid not in ha.untold else frozenset()
    return sorted(rival for rival in rivals if state.running.get(rival, home) != home)


def _confined_to(state: ClusterState, sid: str, home: str) -> list[str]:
    """Return the only nodes that HA allows the guest; none if it allows all, or if the guest isn't there yet."""
    allowed = state.ha.candidates.get(sid, frozenset())
    return sorted(allowed) if home in allowed and sid not in state.ha.untold else []


def _hosts(state: ClusterState, sid: str, home: str) -> list[str]:
    """Return ``home`` and the nodes that the guest's HA rules and replication allow. Trials try no others.

    Returns none if the replication jobs couldn't be read.
    """
    if state.jobs is None:
        return []
    allowed = set(state.ha.candidates.get(sid, state.site.nodes.names))
    if jobs := state.jobs.get(GuestId.of(sid).vmid):
        allowed &= {job.target for job in jobs}
    return sorted({home, *allowed})
