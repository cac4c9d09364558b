"""A host with OSDs and a mon loses power: Ceph goes on as size, min_size and failure domain promise."""

import pytest

from pytest_pveha.api import (
    answer_slowdown,
    flaps,
    full_ratios,
    lost_writes,
    unmet,
    unreadable_data,
    unserved,
    write_stall,
)


@pytest.mark.scenario("ceph/host")
@pytest.mark.roles("other", "crm-master")
@pytest.mark.needs(ceph=True, losses=1, target="osds")
def test_ceph_survives_the_loss_of_a_host(victim, power_loss, guests, run, objectives):
    """Without one host's OSDs and mon the guests elsewhere go on writing, and Ceph does what its maps predict."""
    osds = power_loss.osds
    run.claim(unmet("ceph"), none=True)
    run.claim(write_stall(power_loss.spared), at_most=objectives.write_stall)
    run.claim(lost_writes(guests), at_most=0)
    run.claim(answer_slowdown(guests), at_most=objectives.slowdown)
    run.claim(unserved(before_repair=True), at_most=objectives.peering)
    run.claim(unserved(), at_most=objectives.peering_with_election)
    run.claim(unreadable_data(), none=True)
    run.claim(full_ratios(), none=True)
    run.claim(flaps(osds), none=True)
