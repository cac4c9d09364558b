"""Nobody has promised how fast a guest without an RTO boots, so a slow boot rejects nothing."""

import pytest

from tests.simulated.staging.moves.night_kit import HOME, Night, guest, local


def booting_for(seconds, slow):
    night = Night(slow)
    night.sim.replace("boot_seconds", lambda usual, booted, process: seconds if booted.vmid == 202 else usual)
    night.empty()
    return night


@pytest.mark.slow
@pytest.mark.parametrize("slow", [local(202), guest(202, kind="ct")])
def test_a_slow_boot_is_awaited(slow):
    night = booting_for(390, slow)
    assert (night.end(), night.harm, night.where(202)) == ([], [], HOME)
    assert night.world.guest_answering(202)


@pytest.mark.slow
def test_a_boot_that_never_ends_stays_open_and_proves_nothing():
    night = booting_for(9000, local(202))
    assert night.end() == ["silent vm:202"]
    (audit,) = [line.data for line in night.lines if line.kind == "audit"]
    assert [found["verdict"] for found in audit["findings"]] == ["inconclusive"]
