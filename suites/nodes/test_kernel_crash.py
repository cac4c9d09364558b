"""A node's kernel crashes: its guests run again elsewhere, and it restarts if it is configured to."""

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


@pytest.mark.scenario("power-cut")
@pytest.mark.destructive(blast="one node and its guests", expected="8 min", breaks=("kernel-crash",))
@pytest.mark.roles("other")
@pytest.mark.needs(losses=1)
def test_kernel_crash_of_one_node(victim, residents, nodes, guests, faults, run, objectives):
    """When a node's kernel crashes, its HA guests respond within their RTO, and the node restarts if it is set to."""
    run.watch(guests)
    with faults.kernel_crash(victim):
        run.expect(life.recovered(residents, victim))
        run.expect(ha.answering(residents))
        run.expect(life.restarted_as_set(victim))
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
