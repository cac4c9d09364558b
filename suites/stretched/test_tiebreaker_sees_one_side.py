"""The network between the rooms is cut, and only one of them reaches the tiebreaker: that one goes on."""

import pytest

from pytest_pveha.api import (
    answer_slowdown,
    both_quorate,
    collateral_resets,
    downtime,
    fence_margin,
    ha,
    overlaps,
    quorum,
    start_after_death,
)


@pytest.mark.scenario("stretched/one-side")
@pytest.mark.destructive(
    blast="one room and its guests",
    expected="7 min",
    breaks=("room-cut",),
    may=("service-stopped",),
    site_reset=True,
)
@pytest.mark.roles("room-with-master", "other-room")
@pytest.mark.needs(rooms=2, tiebreaker=True, target="ha-guests")
def test_tiebreaker_sees_one_side(room, nodes, guests, ring, faults, run, objectives):
    """A room that reaches neither the other nor the tiebreaker stops and resets itself; the other one goes on."""
    seen = nodes - room
    lost = guests.on(room)
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.room_cut(room, blind=True):
        run.expect(quorum.lost(room))
        run.expect(quorum.kept(seen))
        run.expect(quorum.refuses_writes(room))
        run.expect(quorum.reset(lost.resetting(nodes)))
        run.expect(ha.all_fenced(lost.nodes(nodes)))
        run.expect(ha.started(lost, on=seen))
        run.expect(ha.answering(lost))
    run.expect(ha.all_online(nodes))
    run.expect(ha.quorum_whole())
    run.hold("1 min")
    run.expect(ha.answering(guests))

    run.claim(downtime(guests), at_most=objectives.rto)
    run.claim(answer_slowdown(lost), at_most=objectives.slowdown)
    run.claim(both_quorate(room, seen), at_most=ring.settles)
    run.claim(fence_margin(lost), at_least=objectives.fence_margin)
    run.claim(start_after_death(lost, lost), at_least=0)
    run.claim(overlaps(guests, nodes), none=True)
    run.claim(collateral_resets(*lost.resetting(nodes)), none=True)
