"""The tiebreaker fails while both rooms work: they go on, and every node reports the loss."""

import pytest

from pytest_pveha.api import downtime, fences, ha, membership_changes, quorum, quorum_losses


@pytest.mark.scenario("stretched/tiebreaker")
@pytest.mark.destructive(blast="the quorum device's vote", expected="3.5 min", breaks=("qdevice-loss",))
@pytest.mark.needs(rooms=2, quorum_device=True)
def test_tiebreaker_loss(nodes, guests, faults, run):
    """Without the quorum device both rooms go on undisturbed, every node reports its loss, and it returns."""
    run.watch(guests, nodes)
    run.witness(nodes)
    run.expect(quorum.device_votes(nodes))
    with faults.qdevice_loss():
        run.expect(quorum.device_gone(nodes))
        run.expect(quorum.device_missed(nodes))
        run.expect(quorum.kept(nodes))
        run.hold("2 min")
        run.expect(quorum.kept(nodes))
    run.expect(quorum.device_votes(nodes))
    run.expect(ha.quorum_whole())
    run.hold("1 min")

    run.claim(quorum_losses(nodes), none=True)
    run.claim(membership_changes(nodes), none=True)
    run.claim(fences(), none=True)
    run.claim(downtime(guests), at_most=5)


@pytest.mark.scenario("stretched/tiebreaker")
@pytest.mark.destructive(blast="the tiebreaker node", expected="6 min", breaks=("power-cut",))
@pytest.mark.needs(rooms=2, tiebreaker_node=True)
def test_tiebreaker_node_loss(nodes, guests, faults, run):
    """When the tiebreaker node fails, both rooms stay one quorate cluster, and the node returns."""
    tiebreaker = nodes.tiebreaker()
    rooms = nodes - {tiebreaker}
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.power_cut(tiebreaker):
        run.expect(ha.membership_lost(tiebreaker))
        run.expect(quorum.kept(rooms))
        run.hold("2 min")
        run.expect(quorum.kept(rooms))
    run.expect(ha.online(tiebreaker))
    run.expect(ha.quorum_whole())

    run.claim(quorum_losses(rooms), none=True)
    run.claim(downtime(guests), at_most=5)
