"""A guest that we stop and start again is back when it offers what it offered before."""

from __future__ import annotations

import pytest

from pytest_pveha.clock import SECOND
from pytest_pveha.logbook.kinds import BootLine, Services
from pytest_pveha.staging.moves.restarts import PATIENCE
from tests.simulated.staging.moves.night_kit import Night, guest, local
from tests.support.moves_kit import CONSENT

pytestmark = pytest.mark.slow

LOST = "services-lost-by-restart"
RESTART = {"consent": CONSENT | {"restart_once": ["vm:110"]}}
CLEAN_STOP = {"consent": CONSENT | {"clean_stops": ["ct:110"]}}


def boots(night: Night) -> list[BootLine]:
    return [BootLine.from_json(line.data) for line in night.lines if line.kind == BootLine.KIND]


def since_its_start(night: Night, mono: int) -> float:
    """Return the seconds from the last start of guest 110 until that moment."""
    (process,) = night.world.guests[110].processes.values()
    return (night.world.timeline.now - process.booted_at - (night.site.clock.now().mono - mono)) / SECOND


@pytest.mark.parametrize(("kind", "blocks"), [("vm", RESTART), ("ct", CLEAN_STOP)])
def test_a_boot_ends_when_its_late_port_opens_even_behind_a_firewall(kind: str, blocks: dict) -> None:
    late = guest(110, kind=kind, ha=True, boot_seconds=20, firewall=True, services=[{"port": 5432, "late": 90}])
    night = Night(late, blocks=blocks)
    night.empty()
    (boot,) = boots(night)
    assert (boot.ended, boot.services) == (True, Services([22, 80, 5432], compared=True))
    assert 105 < since_its_start(night, boot.at) < 120
    assert night.harm == []


def test_a_failed_unit_is_named_at_once() -> None:
    night = Night(guest(110, ha=True, services=[{"port": 5432, "starts": "fails"}]), blocks=RESTART)
    night.empty()
    assert boots(night)[0].services.missing == ["port 5432", "service-5432.service"]
    assert night.harm == [(LOST, "vm:110")]
    assert since_its_start(night, night.site.clock.now().mono) < PATIENCE / 4


def test_a_guest_that_was_shut_down_loses_the_service_that_somebody_started_by_hand() -> None:
    night = Night(local(110, services=[{"port": 8080, "starts": "by hand"}]))
    night.empty()
    assert night.end() == []
    assert boots(night)[0].services.missing == ["port 8080"]
    assert night.harm == [(LOST, "vm:110")]


def test_what_had_failed_before_or_came_and_went_is_no_loss() -> None:
    night = Night(guest(110, ha=True), blocks=RESTART)
    once = [(4000,)]
    night.sim.replace("listening_ports", lambda ports, _: (*ports, *(once.pop() if once else ())))
    night.sim.replace("failed_units", lambda units, _: ("fwupd.service",))
    night.empty()
    assert (once, boots(night)[0].services, night.harm) == ([], Services([22, 80], compared=True), [])


@pytest.mark.parametrize("mute", [{"agent": False}, {"guest_exec": False}, {"programs": False}])
def test_we_dont_wait_for_a_vm_that_runs_none_of_our_programs(mute: dict[str, bool]) -> None:
    night = Night(local(110, **mute))
    night.empty()
    assert (night.end(), boots(night)) == ([], [])
    assert since_its_start(night, night.site.clock.now().mono) < PATIENCE / 4


def test_a_distroless_container_responds_and_moves() -> None:
    night = Night(guest(110, kind="ct", ha=True, programs=False))
    night.site.inside("ct:110", night.where(110)).ping()
    night.empty()
    assert (night.end(), night.harm, boots(night)) == ([], [], [])
