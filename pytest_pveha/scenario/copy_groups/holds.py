"""How long a copy must do without other guests: before its first request, and for a further layer of its needs."""

from collections.abc import Callable, Iterable, Mapping
from itertools import chain
from typing import Final

from pytest_pveha.judge.recovery import GuestRecovery, with_needs, with_neighbours
from pytest_pveha.logbook.kinds import GroupBoot, GuestOutlook, OutlookLine, Timed
from pytest_pveha.terms import ha_timers

_SLOWER: Final = 2.0
"""How much slower than now a needed guest may boot, before the record asks for a longer hold."""


def latest_start(guest: GuestOutlook) -> float:
    """Return the most seconds by which the guest's boot begins later than that of another guest of its lost node."""
    return ha_timers.STARTED[1] + guest.waits


def longest_absence(outlook: OutlookLine, sids: Iterable[str], boots: Mapping[str, float]) -> float:
    """Return for how many seconds these guests may be away after a failover has started a neighbour.

    Args:
        boots: the seconds in which copies have just booted.
    """
    absences = [0.0]
    for sid in sids:
        earlier = outlook.earlier.boots.get(sid)
        earlier_boot = earlier.high if earlier and earlier.can_prove else 0.0
        absences.append(latest_start(outlook.guests.get(sid, GuestOutlook())) + boots.get(sid, earlier_boot))
    return max(absences)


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


def staggered_starts[Copy](needs: Mapping[Copy, Iterable[Copy]], boot: Callable[[Copy], float]) -> dict[Copy, float]:
    """Return the seconds after which each copy starts, so that those that need it have booted. A circle is cut."""

    def start(copy: Copy, later: frozenset[Copy]) -> float:
        clients = [client for client, its_needs in needs.items() if copy in its_needs and client not in later]
        return max((start(client, later | {client}) + boot(client) for client in clients), default=0.0)

    copies = dict.fromkeys([*needs, *chain(*needs.values())])
    return {copy: start(copy, frozenset({copy})) for copy in copies}


def _by_earlier_runs(outlook: OutlookLine, sid: str) -> float:
    earlier = outlook.earlier
    guests = []
    for other, its_outlook in outlook.guests.items():
        guests.append(GuestRecovery(other, its_outlook, earlier.failovers, earlier.boots.get(other)))
    known = with_needs(with_neighbours(guests))
    return known[sid].longest_wait if sid in known else 0.0
