"""A node loses mains power, and with it its BMC. Its guests run again elsewhere."""

import pytest

from pytest_pveha.api import (
    answer_slowdown,
    downtime,
    ha,
    lost_writes,
    not_before_death,
    placement,
    recovery_time,
    write_slowdown,
    write_stall,
)


@pytest.mark.scenario("power-cut/mains")
@pytest.mark.destructive(blast="one node and its guests", expected="7 min 30 s", breaks=("mains-cut", "cord-pulled"))
@pytest.mark.roles("other", "crm-master")
@pytest.mark.needs(losses=1, mains=True)
@pytest.mark.repeats("test_power_loss_of_one_node[{victim}]")
def test_physical_power_cut(victim, residents, nodes, guests, faults, run, objectives):
    """When a node and its BMC lose mains power, its HA guests respond again elsewhere within their RTO."""
    run.watch(guests, nodes)
    with faults.mains_cut(victim):
        run.expect(ha.fenced(victim))
        run.expect(ha.started(residents, on=nodes - {victim}))
        run.expect(placement.by_the_rules(residents))
        run.expect(placement.within_memory(nodes - {victim}))
        run.expect(ha.answering(residents))
    run.expect(ha.online(victim))
    run.expect(ha.quorum_whole())
    run.hold("20 s")
    run.expect(ha.answering(guests))

    run.claim(recovery_time(residents), at_most=objectives.rto)
    run.claim(downtime(residents), at_most=objectives.rto)
    run.claim(not_before_death(residents, victim), at_least=0)
    run.claim(lost_writes(residents), none=True)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
    run.claim(write_slowdown(residents), at_most=objectives.slowdown)
    run.claim(answer_slowdown(residents), at_most=objectives.slowdown)
