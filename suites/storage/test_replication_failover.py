"""A node with replicated guests loses power: they start from their replicas, and lose no more than promised."""

import pytest

from pytest_pveha.api import (
    answer_slowdown,
    data_loss,
    lost_span,
    not_before_death,
    older_than_told,
    recovery_time,
    unmet,
    worst_lost_span,
)


@pytest.mark.scenario("replicated-storage/failover")
@pytest.mark.needs(replication=True, losses=1, target="replicas")
@pytest.mark.roles("other", "crm-master")
def test_failover_to_a_replica(victim, residents, power_loss, run, objectives):
    """When a node loses power, its replicated guests start from a replica and lose no more data than their RPO."""
    replicas = power_loss.replicas
    run.claim(unmet("replicas"), none=True)
    run.claim(worst_lost_span([*replicas, *power_loss.rarely_replicated]), at_most=objectives.rpo)
    run.claim(lost_span(replicas), at_most=objectives.rpo)
    run.claim(older_than_told(replicas), at_most=0)
    run.claim(data_loss(replicas), at_most=objectives.rpo)
    run.claim(recovery_time(replicas), at_most=objectives.rto)
    run.claim(answer_slowdown(replicas), at_most=objectives.slowdown)
    run.claim(not_before_death(replicas, victim), at_least=0)
