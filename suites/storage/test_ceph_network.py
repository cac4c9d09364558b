"""A host loses one of Ceph's networks: Ceph gives up its OSDs, and the others go on."""

import pytest

from pytest_pveha.api import (
    ceph_state,
    fences,
    flaps,
    full_ratios,
    ha,
    lost_writes,
    silent_health,
    unreadable_data,
    unserved,
    write_stall,
)


@pytest.mark.scenario("ceph/network")
@pytest.mark.destructive(
    blast="one node's OSDs; on the public network its guests' disks", expected="3 min", breaks=("ceph-network-cut",)
)
@pytest.mark.roles("other")
@pytest.mark.needs(ceph=True, target="osds")
@pytest.mark.parametrize("network", ["cluster", "public"])
def test_network_of_one_host(victim, network, ceph, guests, faults, run, objectives):
    """When a host is cut off from a Ceph network, guests elsewhere write again within the promised stall."""
    osds = ceph.osds_of(victim)
    spared = guests.off(victim, at_least=0)
    run.watch(guests)
    run.watch_ceph()
    with faults.ceph_network_cut(victim, network):
        run.expect(ceph_state.all_down(osds))
        run.hold("1 min")
    run.expect(ceph_state.all_up(osds))
    run.expect(ceph_state.clean())
    run.expect(ha.answering(guests))

    run.claim(write_stall(spared), at_most=objectives.write_stall)
    run.claim(lost_writes(guests), at_most=0)
    run.claim(unserved(before_repair=True), at_most=objectives.peering)
    run.claim(unserved(), at_most=objectives.peering_with_election)
    run.claim(silent_health(), at_most=objectives.peering)
    run.claim(unreadable_data(), none=True)
    run.claim(full_ratios(), none=True)
    run.claim(flaps(osds), none=True)
    run.claim(fences(), none=True)
