"""A site with replication between two rooms, where people do the failover by the runbook."""

import pytest

from pytest_pveha.api import (
    answer_slowdown,
    data_loss,
    downtime,
    ha,
    lost_span,
    overlaps,
    quorum,
    recovery_time,
    replication,
    unconfirmed_steps,
    worst_lost_span,
)


@pytest.mark.scenario("second-site/rooms")
@pytest.mark.destructive(
    blast="one room and its guests",
    expected="12.5 min",
    breaks=("room-power-cut",),
    may=("service-stopped",),
    site_reset=True,
)
@pytest.mark.roles("other-room")
@pytest.mark.needs(rooms=2, manual_failover=True)
def test_dr_procedure(room, nodes, guests, procedure, operator, faults, run, objectives):
    """When a room loses power, people start its guests in the other by the runbook, within their RTO and RPO."""
    left = nodes - room
    lost = guests.on(room)
    replicas = guests.replicas_of(lost, at_least=0)
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.room_power_cut(room, by_hand=True, at_most="3 h"):
        run.expect(quorum.kept(left))
        operator.follow(procedure.there, procedure.runbook, at=left)
        run.expect(ha.started(lost, on=left))
        run.expect(replication.started_from(replicas))
        run.expect(ha.answering(lost))
    run.expect(ha.all_online(nodes))
    run.expect(ha.quorum_whole())
    operator.follow(procedure.back, procedure.runbook, at=left)
    run.expect(ha.started(lost, on=room))
    run.hold("1 min")
    run.expect(ha.answering(guests))

    run.claim(unconfirmed_steps(procedure.names), none=True)
    run.claim(recovery_time(lost), at_most=objectives.rto)
    run.claim(downtime(lost), at_most=objectives.rto)
    run.claim(answer_slowdown(lost), at_most=objectives.slowdown)
    run.claim(worst_lost_span(lost), at_most=objectives.rpo)
    run.claim(lost_span(lost), at_most=objectives.rpo)
    run.claim(data_loss(lost), at_most=objectives.rpo)
    run.claim(overlaps(guests, nodes), none=True)
