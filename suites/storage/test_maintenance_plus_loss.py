"""A node is off for work, and another one is lost: Ceph does what its maps predict."""

import pytest

from pytest_pveha.api import ceph_state, full_ratios, ha, unreadable_data, unserved, write_stall


@pytest.mark.scenario("ceph")
@pytest.mark.destructive(
    blast="two nodes and their guests", expected="90 min", breaks=("noout", "clean-power-off", "power-cut")
)
@pytest.mark.roles("other")
@pytest.mark.needs(ceph=True, losses=2, target="osds")
def test_loss_while_a_node_is_off_for_work(victim, ceph, nodes, guests, faults, run, objectives):
    """With one node off for work and noout set, Ceph still serves all data after the loss of another node."""
    resting = nodes.least_busy(but=victim)
    loss = ceph.loss_during_work(victim, off=resting)
    run.watch(guests, nodes)
    run.watch_ceph()
    with faults.noout(resting), faults.clean_power_off(resting):
        run.expect(ha.shut_down(resting))
        run.expect(ceph_state.degraded())
        with faults.power_cut(victim):
            run.expect(ha.membership_lost(victim))
            run.expect(ceph_state.mons_in_quorum(loss.mons))
            run.expect(ceph_state.as_predicted(loss.told))
            run.expect(ha.fenced(victim))
            run.expect(ha.answering(guests))
        run.expect(ha.online(victim))
    run.expect(ha.online(resting))
    run.expect(ceph_state.clean())
    run.expect(ha.quorum_whole())
    run.expect(ha.answering(guests))

    run.claim(write_stall(guests), at_most=objectives.write_stall)
    run.claim(unserved(before_repair=True), at_most=objectives.peering)
    run.claim(unserved(), at_most=objectives.peering_with_election)
    run.claim(unreadable_data(), none=True)
    run.claim(full_ratios(), none=True)
