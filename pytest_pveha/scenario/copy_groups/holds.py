"""How long a copy must do without a further layer of its needs, once it has shown that it waits for the first."""

from collections.abc import Mapping
from typing import Final

from pytest_pveha.judge.recovery import GuestRecovery, with_needs, with_neighbours
from pytest_pveha.logbook.kinds import GroupBoot, GuestOutlook, OutlookLine, Timed

_SLOWER: Final = 2.0
"""How much slower than now a needed guest may boot, before the record asks for a longer hold."""


def longest_wait(outlook: OutlookLine, sid: str, boots: Mapping[str, float]) -> float:
    """Return the most seconds for which the record may find that the guest must wait.

    Args:
        boots: each guest that it needs → the seconds in which its copy has just booted.
    """
    earlier = outlook.earlier
    guests = [GuestRecovery(sid, GuestOutlook(), earlier.failovers, Timed(high=0.0, group=GroupBoot(needs=[*boots])))]
    for need, seconds in boots.items():
        boot = Timed(high=_SLOWER * seconds)
        guests.append(GuestRecovery(need, outlook.guests.get(need, GuestOutlook()), earlier.failovers, boot))
    return max(with_needs(guests)[sid].longest_wait, _by_earlier_runs(outlook, sid))


def _by_earlier_runs(outlook: OutlookLine, sid: str) -> float:
    earlier = outlook.earlier
    guests = []
    for other, its_outlook in outlook.guests.items():
        guests.append(GuestRecovery(other, its_outlook, earlier.failovers, earlier.boots.get(other)))
    known = with_needs(with_neighbours(guests))
    return known[sid].longest_wait if sid in known else 0.0
