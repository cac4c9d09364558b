"""How soon the node with the lowest id was a member again after a restart. Before its fence, that delays HA."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from pytest_pveha.judge.intervals import spells_of
from pytest_pveha.judge.measured import seconds_down, seconds_up
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.logbook.kinds import NEVER, GuestOutlook, RecoveryTimes, Timed

_REST_OF_SHUTDOWN: Final = 90.0
"""Seconds that a shutdown may go on after corosync has stopped, if a unit hangs (systemd, DefaultTimeoutStopSec)."""


def rejoins(test: TestFacts, node: str) -> Iterator[tuple[str, Timed]]:
    """Yield how the test restarted the node, and for how long that kept it out of the cluster."""
    for fault in test.faults:
        if fault.node != node:
            continue
        for absence in spells_of(test, f"membership/{node}", value="offline", until=NEVER):
            left_after, left_by = absence.begin
            back_after, back_by = absence.end
            if not left_after or not absence.has_ended:
                continue
            if fault.proves == "clean-reboot":
                yield RecoveryTimes.REBOOT, _timed(node, back_after - left_by, back_by - left_after)
            elif fault.proves == "power-cut" and fault.heal_at is not None and fault.heal_at < back_by:
                yield RecoveryTimes.POWER_ON, _timed(node, back_after - fault.heal_at, back_by - fault.heal_at)


def _timed(node: str, least: int, most: int) -> Timed:
    return Timed(seconds_down(max(0, least)), seconds_up(most), nodes=[node])


def with_rejoin(guest: GuestOutlook, newest: Mapping[str, Timed]) -> GuestOutlook:
    """Return the outlook with the least time that its node with the lowest id needs to rejoin after a reset.

    That needs both measurements. Firmware may test the memory only at a power-on, and a reboot includes a shutdown.
    """
    seconds = {how: timed.low for how, timed in newest.items() if guest.lowest_id in timed.nodes}
    if seconds.keys() != {RecoveryTimes.REBOOT, RecoveryTimes.POWER_ON}:
        return guest
    after_shutdown = max(0.0, seconds[RecoveryTimes.REBOOT] - _REST_OF_SHUTDOWN)
    return replace(guest, rejoins_after=min(after_shutdown, seconds[RecoveryTimes.POWER_ON]))
