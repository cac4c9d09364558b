"""So many nodes are cut off that none is quorate: no node may write, and those with HA guests reset themselves."""

import pytest

from pytest_pveha.api import (
    answer_slowdown,
    both_quorate,
    collateral_resets,
    downtime,
    fences,
    ha,
    ha_timers,
    last_reset,
    lost_writes,
    overlaps,
    quorum,
    quorum_losses,
    recovery_time,
    starved_for,
    time_to_quorum,
    upkeep,
    write_slowdown,
)


@pytest.mark.scenario("quorum/lost")
@pytest.mark.destructive(blast="quorum, for some seconds", expected="1 min 30 s", breaks=("partition",))
@pytest.mark.needs(nodes=3, target="harmless-loss-of-quorum")
def test_short_loss_of_quorum_resets_nobody(nodes, guests, ring, faults, run):
    """When all nodes lose quorum for some seconds, no node is reset or fenced, and no guest is interrupted."""
    majority = nodes.majority()
    duration = ring.harmless_loss_of_quorum()
    run.watch(guests, nodes)
    run.witness(nodes)
    faults.blip_of_quorum(majority, lasting=duration)
    run.expect(ha.quorum_whole())
    run.hold("15 s")
    run.expect(upkeep.ha_working(nodes))

    run.claim(quorum_losses(nodes), at_least=len(nodes))
    run.claim(both_quorate(majority, nodes - majority), at_most=ring.settles)
    run.claim(downtime(guests), at_most=5)
    run.claim(fences(), none=True)
    run.claim(collateral_resets(), none=True)


@pytest.mark.scenario("quorum/lost")
@pytest.mark.destructive(blast="all nodes and guests", expected="9 min", breaks=("partition",), site_reset=True)
@pytest.mark.needs(nodes=3)
def test_long_loss_of_quorum_resets_the_site(nodes, guests, ring, faults, run, objectives):
    """If quorum stays lost, no node writes, each node with HA guests resets itself in time, and all return."""
    majority = nodes.majority()
    guarding = nodes.guarding()
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.site_without_quorum(majority):
        run.expect(quorum.lost(nodes))
        run.expect(quorum.refuses_writes(nodes))
        run.hold_broken("40 s")
        run.expect(quorum.refuses_writes(nodes), within="5 s")
        run.expect(quorum.reset(guarding))
    run.expect(ha.all_online(nodes))
    run.expect(ha.started(guests, on=nodes))
    run.expect(ha.answering(guests))
    run.expect(ha.quorum_whole())
    run.hold("30 s")

    run.claim(starved_for(guarding), at_least=ha_timers.WATCHDOG_CLIENT)
    run.claim(last_reset(guarding), at_most=ring.gives_up + ha_timers.WATCHDOG_CLIENT + ha_timers.WATCHDOG_GIVEN_UP)
    run.claim(time_to_quorum(nodes), at_most=objectives.unset)
    run.claim(recovery_time(guests), at_most=objectives.unset)
    run.claim(downtime(guests), at_most=run.outage_limit(objectives.rto, without_quorum=True))
    run.claim(overlaps(guests, nodes), none=True)
    run.claim(lost_writes(guests), none=True)
    run.claim(write_slowdown(guests), at_most=objectives.slowdown)
    run.claim(answer_slowdown(guests), at_most=objectives.slowdown)
    run.claim(collateral_resets(*guarding), none=True)
