"""The network between the rooms is cut: one goes on, the other stops in time, and no guest runs in both."""

import pytest

from pytest_pveha.api import (
    answer_slowdown,
    arbiters,
    arbiters_apart,
    both_quorate,
    downtime,
    ha,
    overlaps,
    quorum,
    sides_reset,
)


@pytest.mark.scenario("stretched/cut")
@pytest.mark.destructive(blast="one room and its guests", expected="7 min", breaks=("room-cut",), site_reset=True)
@pytest.mark.needs(rooms=2, quorum_device=True)
def test_intersite_cut(nodes, guests, ring, faults, run, objectives):
    """When the network between two rooms is cut, one room runs all guests, and the other stops and resets itself.

    Corosync and Ceph each have a tiebreaker of their own, and both must choose the same room.
    """
    one, other = nodes.halves()
    mons = nodes.with_mon()
    run.watch(guests, nodes)
    run.witness(nodes)
    run.witness_mons(mons)
    with faults.room_cut(one):
        run.expect(quorum.one_side(one, other))
        run.expect(quorum.loser_refuses_writes(one, other))
        run.expect(arbiters.agree(one, other, mons))
        run.expect(quorum.loser_reset(one, other))
        run.expect(arbiters.data_served(nodes, mons))
        run.expect(ha.started(guests, on=nodes))
        run.expect(ha.answering(guests))
    run.expect(ha.all_online(nodes))
    run.expect(ha.quorum_whole())
    run.hold("1 min")
    run.expect(ha.answering(guests))

    run.claim(downtime(guests), at_most=objectives.rto)
    run.claim(answer_slowdown(guests), at_most=objectives.slowdown)
    run.claim(both_quorate(one, other), at_most=ring.settles)
    run.claim(arbiters_apart(one, other, mons), at_most=30)
    run.claim(sides_reset(one, other), at_most=1)
    run.claim(overlaps(guests, nodes), none=True)
