"""Something else fails while HA recovers the guests of a lost node."""

import pytest

from pytest_pveha.api import answer_slowdown, downtime, guest_state, ha


@pytest.mark.scenario("power-cut/second-failure")
@pytest.mark.destructive(
    blast="one node and its guests, and one more guest",
    expected="7 min 30 s",
    breaks=("power-cut", "guest-killed"),
    combined=True,
)
@pytest.mark.roles("other")
# three nodes, so that most of them know what is undone for the guest
@pytest.mark.needs(nodes=3, losses=1, guests=2, target="ha-guests-elsewhere")
def test_a_guest_dies_meanwhile(victim, residents, nodes, guests, faults, run, objectives):
    """A guest that dies while HA recovers a lost node's guests is restarted too, and all respond within their RTO."""
    other = guests.off(victim)[0]
    home = guests.home_of(other)
    run.watch(guests, nodes)
    with faults.power_cut(victim):
        run.expect(ha.membership_lost(victim))
        with faults.guest_killed(other):
            run.expect(guest_state.started_again(other, on=home))
        run.expect(ha.started(residents, on=nodes - {victim}))
        run.expect(ha.answering(guests))
    run.expect(ha.online(victim))
    run.expect(ha.quorum_whole())

    run.claim(downtime(guests), at_most=objectives.rto)
    run.claim(answer_slowdown(guests), at_most=objectives.slowdown)


@pytest.mark.scenario("power-cut/second-failure")
@pytest.mark.destructive(blast="two nodes and their guests", expected="14 min", breaks=("power-cut",), combined=True)
@pytest.mark.roles("other")
@pytest.mark.needs(losses=2)
def test_a_second_node_is_lost_meanwhile(victim, residents, nodes, guests, faults, run, objectives):
    """If a second node is lost while HA recovers the first one's guests, all guests still respond within their RTO."""
    second = nodes.busy(but=victim)
    run.need_data_without(victim, second)
    run.watch(guests, nodes)
    with faults.power_cut(victim):
        run.expect(ha.membership_lost(victim))
        with faults.power_cut(second):
            run.expect(ha.membership_lost(second))
            run.expect(ha.started(guests, on=nodes - {victim, second}))
            run.expect(ha.answering(guests))
        run.expect(ha.online(second))
    run.expect(ha.online(victim))
    run.expect(ha.quorum_whole())

    run.claim(downtime(guests), at_most=objectives.rto)
    run.claim(answer_slowdown(guests), at_most=objectives.slowdown)
