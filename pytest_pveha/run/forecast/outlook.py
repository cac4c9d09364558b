"""What would become of each production guest if its node lost power: the facts for "Would it come back?"."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pytest_pveha.handles.guests.guest_devices import boot_settings
from pytest_pveha.logbook.kinds import GuestOutlook, OutlookLine, RecoveryTimes
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.forecast.node_loss import TimedOutcome, outcomes
from pytest_pveha.run.forecast.timing import MeasuredTimes
from pytest_pveha.terms.guest_id import GuestId


def outlook(
    state: ClusterState, rtos: Mapping[str, float], test_guests: Mapping[str, str], earlier: RecoveryTimes
) -> OutlookLine:
    """Return the journal's line. Raises SiteError.

    Args:
        test_guests: those that the run will create, each with its storage.
    """
    guests = {}
    serving = {guest.sid for guest in state.site.guests if guest.probes or guest.served_slowly}
    disks = set(test_guests.items())
    for node in state.online:
        lost = outcomes(state, [node], MeasuredTimes())
        waits = _waits(lost)
        for guest in lost:
            hardware = state.hardware(guest.sid)
            identity = hardware.system.identity if hardware else ""
            settings = boot_settings(hardware.config) if hardware else None
            if guest.fate == "not-ha":
                guests[guest.sid] = GuestOutlook(guest.name, identity=identity, settings=settings)
                continue
            uses: list[str] = []
            if hardware:
                storages = {drive.storage for drive in hardware.drives if not drive.medium}
                disks.update((guest.sid, storage) for storage in storages)
                uses += hardware.used_networks
                uses += [f"storage {name}" for name in storages if name]
            guests[guest.sid] = GuestOutlook(
                guest.name,
                ha=True,
                restarts=guest.starts is not None,
                why=guest.why,
                nodes=guest.nodes,
                waits=waits.get(guest.sid, 0.0),
                has_nic=hardware is None or bool(hardware.networks),
                serves=guest.sid in serving,
                rto=rtos.get(guest.sid),
                identity=identity,
                uses=sorted(uses),
                settings=settings,
                hosts=_hosts(state, guest.sid, node),
            )
    return OutlookLine(guests, sorted(disks), earlier)


def _waits(lost: Iterable[TimedOutcome]) -> dict[str, float]:
    """Return, for each guest that restarts, how many seconds later it does so than the first one."""
    latest_starts = {}
    for guest in lost:
        if guest.starts:
            _, latest_starts[guest.sid] = guest.starts
    first = min(latest_starts.values(), default=0.0)
    return {sid: start - first for sid, start in latest_starts.items()}


def _hosts(state: ClusterState, sid: str, home: str) -> list[str]:
    """Return the nodes that the guest's HA rules and replication allow. Trials try no others."""
    if state.jobs is None:
        return []
    allowed = set(state.ha.candidates.get(sid, state.site.nodes.names))
    if jobs := state.jobs.get(GuestId.of(sid).vmid):
        allowed &= {job.target for job in jobs}
    return sorted({home, *allowed})
