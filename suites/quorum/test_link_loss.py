"""A corosync link fails, and the other links carry the cluster."""

import pytest

from pytest_pveha.api import downtime, fences, ha, membership_changes, quorum, quorum_losses


@pytest.mark.scenario("network-loss/link")
@pytest.mark.destructive(blast="nothing", expected="1 min 20 s", breaks=("link-loss",))
@pytest.mark.needs(second_link=True, proxmox=False, target="links-apart")
def test_loss_of_a_link_everywhere(link, nodes, guests, faults, run):
    """When corosync loses a link on all nodes, no node loses its membership or quorum, and no guest stops."""
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.link_loss(nodes, link):
        run.hold("1 min")
    run.expect(quorum.link_up(nodes, link))
    run.expect(ha.quorum_whole())
    run.hold("10 s")

    run.claim(membership_changes(nodes), none=True)
    run.claim(quorum_losses(nodes), none=True)
    run.claim(fences(), none=True)
    run.claim(downtime(guests), at_most=5)


@pytest.mark.scenario("network-loss/link")
@pytest.mark.destructive(blast="nothing", expected="50 s", breaks=("link-loss",))
@pytest.mark.needs(second_link=True, proxmox=False, target="links-apart")
def test_loss_of_a_link_of_one_node(link, node, nodes, guests, faults, run):
    """When one node loses a corosync link, no node loses its membership or quorum, and no guest stops."""
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.link_loss(nodes.only(node), link):
        run.hold("30 s")
    run.expect(quorum.link_up(nodes, link))
    run.expect(ha.quorum_whole())
    run.hold("10 s")

    run.claim(membership_changes(nodes), none=True)
    run.claim(quorum_losses(nodes), none=True)
    run.claim(fences(), none=True)
    run.claim(downtime(guests), at_most=5)
