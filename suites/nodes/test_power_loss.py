"""A node loses power: the cluster fences it, and its guests run again elsewhere."""

import pytest

from pytest_pveha.judge import (
    answer_slowdown,
    downtime,
    lost_writes,
    not_before_death,
    recovery_time,
    unmet,
    write_slowdown,
    write_stall,
)


@pytest.mark.roles("other", "crm-master")
@pytest.mark.needs(losses=1)
def test_power_loss_of_one_node(victim, residents, power_loss, guests, run, objectives):
    """A node that loses power is fenced, and its HA guests respond again elsewhere within their RTO."""
    run.claim(recovery_time(residents), at_most=objectives.rto)
    run.claim(downtime(residents), at_most=objectives.rto)
    run.claim(not_before_death(residents, victim), at_least=0)
    run.claim(unmet("placement"), none=True)
    run.claim(lost_writes(residents), none=True)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
    run.claim(write_slowdown(residents), at_most=objectives.slowdown)
    run.claim(answer_slowdown(residents), at_most=objectives.slowdown)
