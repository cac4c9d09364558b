"""Each HA guest by itself: killed, migrated, relocated, without network, and started after many others."""

import pytest

from pytest_pveha.api import downtime, guest_state, ha, lost_writes, recovery_in_turn, recovery_time, write_stall


@pytest.mark.scenario("each-guest/killed")
@pytest.mark.destructive(blast="one guest", expected="45 s", breaks=("guest-killed",))
def test_killed(guest, home, faults, run, objectives):
    """When a guest's process is killed, HA restarts it on the same node, and it responds again within its RTO."""
    run.watch(guest)
    with faults.guest_killed(guest):
        run.expect(guest_state.started_again(guest, on=home))
        run.hold("10 s")  # its last good answer may still be from before the kill
        run.expect(guest_state.answers(guest))

    run.claim(recovery_time([guest]), at_most=objectives.rto)
    run.claim(lost_writes([guest]), none=True)


@pytest.mark.scenario("each-guest/migrated")
@pytest.mark.destructive(blast="one guest", expected="1 min 30 s", breaks=("guest-moved",))
@pytest.mark.needs(nodes=2, target="other-nodes")
def test_migrated_there_and_back(guest, home, guests, faults, run, objectives):
    """A guest responds after migration to nodes where its network is untried, and is down less than its RTO in all."""
    untried = guests.untried_nodes_for(guest)
    run.watch(guest)
    for node in untried:
        with faults.guest_moved(guest, to=node):
            run.expect(guest_state.runs_on(guest, node))
            run.expect(guest_state.answers(guest))
        run.expect(guest_state.runs_on(guest, home))
        run.expect(guest_state.answers(guest))

    run.claim(downtime([guest]), at_most=objectives.rto)
    run.claim(lost_writes([guest]), none=True)
    run.claim(write_stall([guest]), at_most=objectives.write_stall)


@pytest.mark.scenario("each-guest/relocated")
@pytest.mark.destructive(blast="one guest", expected="1 min 40 s", breaks=("guest-moved",))
@pytest.mark.needs(nodes=2, target="other-node")
def test_relocated(guest, home, guests, faults, run, objectives):
    """A relocated guest stops, starts on another node within its RTO, and returns to its own node."""
    other_node = guests.other_node_for(guest)
    run.watch(guest)
    with faults.guest_moved(guest, to=other_node, alive=False):
        run.expect(guest_state.runs_on(guest, other_node))
        run.expect(guest_state.answers(guest))
    run.expect(guest_state.runs_on(guest, home))
    run.expect(guest_state.answers(guest))

    run.claim(downtime([guest]), at_most=objectives.rto)
    run.claim(lost_writes([guest]), none=True)


@pytest.mark.scenario("each-guest/network")
@pytest.mark.destructive(blast="one guest's network", expected="1 min", breaks=("bridge-down",))
def test_without_its_network(guest, home, faults, run):
    """HA does nothing for a guest that loses its network, as it only watches processes: somebody has to act."""
    run.watch(guest)
    with faults.bridge_down(guest):
        run.hold(f"{40 + guest.blur:g} s")
        run.expect(guest_state.untouched(guest, on=home))
    run.expect(guest_state.answers(guest))

    run.claim(downtime([guest]), at_least=35)


@pytest.mark.scenario("power-cut")
@pytest.mark.destructive(blast="the node with the most guests", expected="20 min", breaks=("power-cut",))
@pytest.mark.roles("fullest")
@pytest.mark.needs(losses=1)
def test_in_its_turn_after_others(victim, residents, max_workers, nodes, guests, faults, run, objectives):
    """When the fullest node is lost, its guests start a few at a time, and even the last responds within its RTO."""
    run.watch(guests, nodes)
    with faults.power_cut(victim):
        run.expect(ha.fenced(victim))
        run.expect(ha.started(residents, on=nodes - {victim}))
        run.expect(ha.answering(residents))
    run.expect(ha.online(victim))
    run.expect(ha.quorum_whole())

    run.claim(recovery_in_turn(residents, victim), at_most=objectives.rto)
