"""A node loses each network card of its bonds in turn: the others of the bond take over."""

import pytest

from pytest_pveha.api import downtime, fences, ha, membership_changes, quorum, quorum_losses


@pytest.mark.scenario("network-loss/bond")
@pytest.mark.destructive(blast="nothing: the bond's others carry on", expected="1 min 30 s", breaks="bond-member-loss")
@pytest.mark.roles("other", "crm-master")
@pytest.mark.needs(target="bond")
def test_bond_member_loss(victim, nodes, guests, faults, run):
    """When a node loses any one member of a bond, corosync keeps its links, and the guests there stay reachable."""
    members = nodes.bond_members(victim)

    def lose(member):
        with faults.bond_member_loss(victim, member):
            run.hold("30 s")
            run.expect(quorum.links_up(nodes), within="10 s")
        run.hold("10 s")

    run.watch(guests, nodes)
    run.witness(nodes)
    run.one_by_one(members, lose)
    run.expect(ha.quorum_whole())

    run.claim(membership_changes(nodes), none=True)
    run.claim(quorum_losses(nodes), none=True)
    run.claim(fences(), none=True)
    run.claim(downtime(guests), at_most=5)
