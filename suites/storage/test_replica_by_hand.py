"""The night team practises the failover to a replica by hand, with test guests on a node that production has left."""

import pytest

from pytest_pveha.api import data_loss, ha, lost_span, overlaps, recovery_time, replication, unconfirmed_steps


@pytest.mark.scenario("replicated-storage/by-hand")
@pytest.mark.destructive(blast="one emptied node and its test guests", expected="12 min", breaks=("power-cut",))
@pytest.mark.roles("other")
@pytest.mark.needs(practice=True, losses=1, target=("replicas", "power-control"))
def test_dr_practice(victim, nodes, guests, practice, operator, faults, run):
    """When a node loses power, people start its test guests from their replicas, within the RTO and RPO."""
    left = nodes - {victim}
    replicas = practice.replicas
    procedure = practice.procedure
    run.watch(guests, nodes)
    run.witness(nodes)
    run.expect(replication.synced(replicas, trigger=True))
    with practice.without_ha():
        run.expect(practice.is_left_to_people())
        with faults.power_cut(victim, at_most="3 h"):
            run.expect(ha.membership_lost(victim))
            operator.follow(procedure.there, procedure.runbook, at=left)
            run.expect(practice.is_done())
            practice.give_to_ha()
            run.expect(ha.started(replicas, on=left))
            run.expect(replication.started_from(replicas))
            run.expect(ha.answering(guests))
    run.expect(ha.online(victim))
    run.expect(ha.quorum_whole())
    run.expect(replication.synced(replicas, trigger=True))

    run.claim(unconfirmed_steps(procedure.names), none=True)
    run.claim(recovery_time(replicas), at_most=practice.objectives.rto)
    run.claim(lost_span(replicas), at_most=practice.objectives.rpo)
    run.claim(data_loss(replicas), at_most=practice.objectives.rpo)
    run.claim(overlaps(guests, nodes), none=True)
