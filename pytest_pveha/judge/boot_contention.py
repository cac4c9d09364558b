"""How much the guests that HA starts at once can slow each other's boots.

At worst, all boots share one resource in equal parts. A boot's *load* is the seconds that it would then take alone.
Another boot delays it by the smaller of their two loads.
"""

from collections.abc import Iterable, Mapping
from itertools import pairwise

from pytest_pveha.base.clock import SECOND
from pytest_pveha.logbook.kinds import BootLoad, Timed


def loads_of(boots: Mapping[str, tuple[int, int]]) -> dict[str, BootLoad]:
    """Return the load of each boot of a group, from their begins and ends (mono ns)."""
    seconds = dict.fromkeys(boots, 0.0)
    for since, until in pairwise(sorted(moment for boot in boots.values() for moment in boot)):
        booting = [sid for sid, (began, ended) in boots.items() if began <= since < ended]
        for sid in booting:
            seconds[sid] += (until - since) / SECOND / len(booting)
    own = {sid: round(load, 1) for sid, load in seconds.items()}
    loads = {}
    for sid, load in own.items():
        others = [own[other] for other in own if other != sid]
        loads[sid] = BootLoad(load, delay(load, others, len(others)))
    return loads


def delay(load: float, others: Iterable[float], count: int) -> float:
    """Return the most seconds by which so many of these boots delay one. Those that we don't know are the worst."""
    delays = sorted((min(load, other) for other in others), reverse=True)[:count]
    unknown = count - len(delays)
    return round(sum(delays) + unknown * load, 1)


def load_of(boot: Timed | None) -> BootLoad | None:
    """Return the load of the boot in a group that counts; None if no group has timed the guest."""
    group = (boot.shared or boot.group) if boot else None
    if boot is None or group is None or group.load is None:
        return None
    if boot.by == Timed.RESTART and not (boot.shared or boot.after_failover):  # no other boot has delayed that restart
        return BootLoad(max(group.load.own, boot.high))
    return group.load
