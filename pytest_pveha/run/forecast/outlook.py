"""What would become of each production guest if its node lost power: the facts for "Would it come back?"."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.record.kinds import GuestOutlook, OutlookLine, RecoveryTimes
from pytest_pveha.run.forecast.node_loss import outcomes
from pytest_pveha.run.forecast.timing import MeasuredTimes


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
        first = min((one.starts[1] for one in lost if one.starts), default=0.0)
        for one in lost:
            hardware = state.hardware(one.sid)
            identity = hardware.system.identity if hardware else ""
            if one.fate == "not-ha":
                guests[one.sid] = GuestOutlook(one.name, identity=identity)
                continue
            storages = {drive.storage for drive in hardware.drives if not drive.medium} if hardware else set()
            disks.update((one.sid, storage) for storage in storages)
            uses = [*(hardware.networks if hardware else ()), *(f"storage {name}" for name in storages if name)]
            guests[one.sid] = GuestOutlook(
                one.name,
                ha=True,
                restarts=one.starts is not None,
                why=one.why,
                nodes=one.nodes,
                waits=one.starts[1] - first if one.starts else 0.0,
                has_nic=hardware is None or bool(hardware.networks),
                serves=one.sid in serving,
                rto=rtos.get(one.sid),
                identity=identity,
                uses=sorted(uses),
            )
    return OutlookLine(guests, sorted(disks), earlier)
