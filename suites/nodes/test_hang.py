"""A node hangs: the daemons that talk to the cluster stand still, while its kernel and its guests run on."""

import pytest

from pytest_pveha.api import (
    answer_slowdown,
    ha,
    half_alive,
    life,
    lost_writes,
    recovery_time,
    write_slowdown,
    write_stall,
)


@pytest.mark.scenario("watchdog")
@pytest.mark.destructive(blast="one node and its guests", expected="6 min", breaks=("daemons-frozen",))
@pytest.mark.roles("other")
@pytest.mark.needs(losses=1)
def test_hang_of_one_node(victim, residents, nodes, guests, faults, run, objectives):
    """A node that hangs is reset before its HA guests start elsewhere, and they respond again within their RTO."""
    run.watch(guests)
    with faults.hang(victim):
        run.expect(ha.membership_lost(victim))
        run.expect(life.recovered(residents, victim))
        run.expect(ha.answering(residents))
    run.expect(ha.online(victim))
    run.expect(ha.quorum_whole())
    run.hold("20 s")
    run.expect(ha.answering(guests))

    run.claim(recovery_time(residents), at_most=objectives.rto)
    run.claim(half_alive(residents, victim), none=True)
    run.claim(lost_writes(residents), none=True)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
    run.claim(write_slowdown(residents), at_most=objectives.slowdown)
    run.claim(answer_slowdown(residents), at_most=objectives.slowdown)
