"""The network between the nodes is cut: one side goes on, the other stops in time, and no guest runs on both."""

import pytest

from pytest_pveha.api import (
    answer_slowdown,
    both_quorate,
    collateral_resets,
    downtime,
    fence_margin,
    fences,
    ha,
    lost_writes,
    overlaps,
    placement,
    quorum,
    recovery_time,
    rejoins,
    sides_reset,
    start_after_death,
    upkeep,
    write_slowdown,
    write_stall,
)


@pytest.mark.scenario("network-loss/minority")
@pytest.mark.destructive(blast="the nodes cut off and their guests", expected="6 min", breaks=("partition",))
@pytest.mark.needs(nodes=3, target="ha-guests")
def test_minority_stops_before_majority_starts(minority, nodes, guests, ring, faults, run, objectives):
    """Nodes cut off as a minority stop writing and reset themselves before the majority starts their HA guests."""
    stranded = guests.on(minority)
    majority = nodes - minority
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.partition(minority):
        run.expect(quorum.lost(minority))
        run.expect(quorum.kept(majority))
        run.expect(quorum.refuses_writes(minority))
        run.expect(quorum.reset(stranded.resetting(nodes)))
        run.expect(ha.all_fenced(stranded.nodes(nodes)))
        run.expect(ha.started(stranded, on=majority))
        run.expect(placement.by_the_rules(stranded))
        run.expect(placement.within_memory(majority))
        run.expect(ha.answering(stranded))
    run.expect(ha.all_online(minority))
    run.expect(ha.quorum_whole())
    run.hold("20 s")
    run.expect(ha.answering(guests))

    run.claim(recovery_time(stranded), at_most=objectives.rto)
    run.claim(both_quorate(minority, majority), at_most=ring.settles)
    run.claim(fence_margin(stranded), at_least=objectives.fence_margin)
    run.claim(start_after_death(stranded, stranded), at_least=0)
    run.claim(overlaps(guests, nodes), none=True)
    run.claim(lost_writes(stranded), none=True)
    run.claim(write_stall(guests), at_most=objectives.write_stall)
    run.claim(write_slowdown(stranded), at_most=objectives.slowdown)
    run.claim(answer_slowdown(stranded), at_most=objectives.slowdown)
    run.claim(collateral_resets(*stranded.resetting(nodes)), none=True)


@pytest.mark.scenario("network-loss/without-device")
@pytest.mark.destructive(blast="one node and its guests", expected="7 min", breaks=("qdevice-cut", "partition"))
@pytest.mark.roles("other")
@pytest.mark.needs(quorum_device=True, even=True, losses=1, target="ha-guests")
@pytest.mark.repeats("test_minority_stops_before_majority_starts[{victim}]")
def test_node_without_device_and_peer_stops(victim, nodes, guests, ring, faults, run, objectives):
    """A node cut off from the quorum device and then from its peers resets itself before they start its HA guests."""
    alone = nodes.only(victim)
    rest = nodes - alone
    stranded = guests.on(alone)
    run.watch(guests, nodes)
    run.witness(nodes)
    run.expect(quorum.device_votes(nodes))
    with faults.qdevice_cut(victim):
        run.expect(quorum.device_gone(alone))
        run.hold("30 s")  # the device must miss the node, too
        run.expect(quorum.device_votes(rest))
        with faults.partition(alone):
            run.expect(quorum.lost(alone))
            run.expect(quorum.kept(rest))
            run.expect(quorum.refuses_writes(alone))
            run.expect(quorum.reset(alone))
            run.expect(ha.all_fenced(alone))
            run.expect(ha.started(stranded, on=rest))
            run.expect(ha.answering(stranded))
        run.expect(ha.online(victim))
    run.expect(quorum.device_votes(nodes))
    run.expect(ha.quorum_whole())
    run.hold("20 s")
    run.expect(ha.answering(guests))

    run.claim(recovery_time(stranded), at_most=objectives.rto)
    run.claim(both_quorate(alone, rest), at_most=ring.settles)
    run.claim(fence_margin(stranded), at_least=objectives.fence_margin)
    run.claim(start_after_death(stranded, stranded), at_least=0)
    run.claim(overlaps(guests, nodes), none=True)
    run.claim(lost_writes(stranded), none=True)
    run.claim(collateral_resets(victim), none=True)


@pytest.mark.scenario("network-loss/other-cut")
@pytest.mark.destructive(blast="nothing: the nodes cut off run no HA guest", expected="8 min", breaks=("partition",))
@pytest.mark.needs(nodes=3)
def test_idle_minority_is_left_alone(idle, nodes, guests, ring, faults, run):
    """Nodes without HA guests that are cut off stop writing, and are not reset or fenced; the majority leads HA."""
    majority = nodes - idle
    run.expect(ha.at_rest(idle))
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.partition(idle):
        run.expect(quorum.lost(idle))
        run.expect(quorum.kept(majority))
        run.expect(quorum.refuses_writes(idle))
        run.expect(ha.led_by(majority))
        run.hold_broken("2 min")
        run.expect(quorum.refuses_writes(idle))
    run.expect(ha.all_online(idle))
    run.expect(ha.quorum_whole())

    run.claim(both_quorate(idle, majority), at_most=ring.settles)
    run.claim(downtime(guests), at_most=5)
    run.claim(fences(), none=True)
    run.claim(overlaps(guests, nodes), none=True)
    run.claim(collateral_resets(), none=True)


@pytest.mark.scenario("network-loss/other-cut")
@pytest.mark.destructive(blast="the nodes cut off, for some seconds", expected="1 min", breaks=("partition",))
@pytest.mark.needs(nodes=3, proxmox=False, target="harmless-cut")
def test_short_cut_resets_nobody(minority, nodes, guests, ring, faults, run):
    """A cut of the corosync network for some seconds resets and fences no node, and interrupts no guest."""
    duration = ring.harmless_cut()
    run.watch(guests, nodes)
    run.witness(nodes)
    faults.blip(minority, lasting=duration)
    run.expect(ha.quorum_whole())
    run.hold("15 s")
    run.expect(upkeep.ha_working(nodes))

    run.claim(rejoins(nodes), at_most=1)
    run.claim(downtime(guests), at_most=5)
    run.claim(fences(), none=True)
    run.claim(overlaps(guests, nodes), none=True)
    run.claim(collateral_resets(), none=True)


@pytest.mark.scenario("network-loss/other-cut")
@pytest.mark.destructive(blast="the nodes cut off, for some seconds", expected="40 s", breaks=("partition",))
@pytest.mark.roles("other")
@pytest.mark.needs(nodes=3, proxmox=False, target="harmless-cut")
@pytest.mark.parametrize("direction", ["in", "out"])
def test_one_way_cut_is_a_cut(minority, direction, nodes, guests, ring, faults, run):
    """Nodes that can only send, or only receive, lose quorum just like nodes that are cut off completely."""
    majority = nodes - minority
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.partition(minority, direction=direction):
        run.expect(quorum.lost(minority), within=f"{ring.settles} s")
        run.expect(quorum.kept(majority), within="5 s")
        run.expect(quorum.refuses_writes(minority), within="5 s")
    run.expect(ha.quorum_whole())
    run.hold("15 s")
    run.expect(upkeep.ha_working(nodes))

    run.claim(both_quorate(minority, majority), at_most=ring.settles)
    run.claim(overlaps(guests, nodes), none=True)
    run.claim(collateral_resets(), none=True)


@pytest.mark.scenario("network-loss/even-split")
@pytest.mark.destructive(blast="one half of the nodes and their guests", expected="6 min", breaks=("partition",))
@pytest.mark.needs(quorum_device=True, even=True)
def test_even_split_has_one_winner(nodes, guests, ring, faults, run):
    """If the cluster splits in half, the quorum device chooses one half to run all guests; the other resets itself."""
    one, other = nodes.halves()
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.even_split(one):
        run.expect(quorum.one_side(one, other))
        run.expect(quorum.loser_reset(one, other))
        run.expect(ha.started(guests, on=nodes))
        run.expect(ha.answering(guests))
    run.expect(ha.all_online(nodes))
    run.expect(ha.quorum_whole())
    run.expect(ha.answering(guests))

    run.claim(both_quorate(one, other), at_most=ring.settles)
    run.claim(sides_reset(one, other), at_most=1)
    run.claim(overlaps(guests, nodes), none=True)
