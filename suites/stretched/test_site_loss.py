"""A whole room loses power at once, and the other one takes over its guests."""

import pytest

from pytest_pveha.api import (
    answer_slowdown,
    downtime,
    ha,
    overlaps,
    placement,
    power_spread,
    quorum,
    recovery_in_turn,
    start_after_death,
)


@pytest.mark.scenario("stretched/room")
@pytest.mark.destructive(
    blast="one room and its guests",
    expected="9 min",
    breaks=("room-power-cut",),
    may=("service-stopped",),
    site_reset=True,
)
@pytest.mark.roles("room-with-master", "other-room")
@pytest.mark.needs(rooms=2, tiebreaker=True, target="ha-guests")
def test_site_loss(room, nodes, guests, faults, run, objectives):
    """When all nodes of a room lose power at once, the other room runs all their HA guests within their RTO."""
    left = nodes - room
    lost = guests.on(room)
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.room_power_cut(room):
        run.expect(quorum.kept(left))
        run.expect(ha.all_fenced(lost.nodes(nodes)))
        run.expect(ha.started(lost, on=left))
        run.expect(placement.by_the_rules(lost))
        run.expect(placement.within_memory(left))
        run.expect(ha.answering(lost))
    run.expect(ha.all_online(nodes))
    run.expect(ha.quorum_whole())
    run.hold("1 min")
    run.expect(ha.answering(guests))

    run.claim(power_spread(room), at_most=5)
    run.claim(recovery_in_turn(lost, *room), at_most=objectives.rto)
    run.claim(downtime(lost), at_most=objectives.rto)
    run.claim(answer_slowdown(lost), at_most=objectives.slowdown)
    run.claim(start_after_death(lost, lost), at_least=0)
    run.claim(overlaps(guests, nodes), none=True)
