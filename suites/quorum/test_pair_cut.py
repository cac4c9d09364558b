"""Two nodes can't reach each other, and all others reach both: corosync may leave one out, or stand still."""

import pytest

from pytest_pveha.api import (
    collateral_resets,
    downtime,
    fences,
    ha,
    lost_writes,
    membership_changes,
    overlaps,
    quorum,
    quorum_losses,
    upkeep,
)


@pytest.mark.scenario("quorum/pair")
@pytest.mark.destructive(blast="quorum, for some seconds", expected="1 min 40 s", breaks=("partition",))
@pytest.mark.needs(nodes=3, target="harmless-loss-of-quorum")
def test_short_cut_between_two_nodes(nodes, guests, ring, faults, run):
    """If two nodes can't reach each other for some seconds, one may lose quorum, but no guest is interrupted."""
    (one, other), duration = nodes.neighbours(), ring.harmless_loss_of_quorum()
    run.watch(guests, nodes)
    run.witness(nodes)
    run.expect_news("slow-round")
    faults.blip_of_pair(one, other, lasting=duration)
    run.expect(ha.quorum_whole())
    run.hold("15 s")
    run.expect(upkeep.ha_working(nodes))

    run.claim(quorum_losses(nodes), at_most=1)
    run.claim(downtime(guests), at_most=5)
    run.claim(fences(), none=True)
    run.claim(overlaps(guests, nodes), none=True)
    run.claim(collateral_resets(), none=True)


@pytest.mark.scenario("quorum/pair")
@pytest.mark.destructive(blast="nothing", expected="1 min 40 s", breaks=("partition",))
@pytest.mark.needs(nodes=4, target="harmless-loss-of-quorum")
def test_cut_that_the_token_does_not_need(nodes, guests, ring, faults, run):
    """If two nodes can't reach each other that don't hand on corosync's token to each other, nothing happens."""
    (one, other), duration = nodes.no_neighbours(), ring.harmless_loss_of_quorum()
    run.watch(guests, nodes)
    run.witness(nodes)
    run.expect_news("retransmits")
    faults.blip_of_pair(one, other, lasting=duration)
    run.expect(ha.quorum_whole())
    run.hold("15 s")
    run.expect(upkeep.ha_working(nodes))

    run.claim(membership_changes(nodes), none=True)
    run.claim(quorum_losses(nodes), none=True)
    run.claim(downtime(guests), at_most=5)
    run.claim(fences(), none=True)
    run.claim(collateral_resets(), none=True)


@pytest.mark.scenario("quorum/pair")
@pytest.mark.destructive(blast="all nodes and guests", expected="7 min 30 s", breaks=("partition",), site_reset=True)
@pytest.mark.needs(nodes=3)
def test_long_cut_between_two_nodes(pair, nodes, guests, faults, run, objectives):
    """If two nodes can't reach each other for minutes, at most one is quorate, and all guests return in time."""
    one, other = pair
    run.watch(guests, nodes)
    run.witness(nodes)
    run.expect_news("slow-round")
    with faults.pair_cut(one, other):
        run.expect(quorum.one_side(nodes.only(one), nodes.only(other)))
        run.hold_broken("2 min")
    run.expect(ha.all_online(nodes))
    run.expect(ha.started(guests, on=nodes))
    run.expect(ha.answering(guests))
    run.expect(ha.quorum_whole())
    run.hold("30 s")

    run.claim(downtime(guests), at_most=run.outage_limit(objectives.rto))
    run.claim(overlaps(guests, nodes), none=True)
    run.claim(lost_writes(guests), none=True)
