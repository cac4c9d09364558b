"""Corosync's packets are late or get lost, by less than its timeouts allow: the cluster must not notice."""

import pytest

from pytest_pveha.api import downtime, fences, membership_changes, token_wait, worst_latency


@pytest.mark.scenario("latency/link")
@pytest.mark.destructive(blast="nothing", expected="35 s", breaks=("slow-network",))
@pytest.mark.needs(links=2)
def test_slow_and_lossy_link(nodes, guests, ring, faults, run):
    """When corosync's preferred link is slow and lossy, it stays within its token timeout, and no node leaves."""
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.slow_link(nodes, loss=1):
        run.hold_broken("20 s")
    run.hold("5 s")

    run.claim(worst_latency(nodes), at_most=ring.token_ms)
    run.claim(token_wait(nodes), at_most=ring.token_ms)
    run.claim(membership_changes(nodes), none=True)
    run.claim(fences(), none=True)
    run.claim(downtime(guests), at_most=5)


@pytest.mark.scenario("latency/node")
@pytest.mark.destructive(blast="nothing", expected="35 s", breaks=("slow-network",))
@pytest.mark.needs(nodes=2)
def test_slow_links_of_one_node(node, nodes, guests, ring, faults, run):
    """When all of corosync's links to one node are slow, it stays within its token timeout, and no node leaves."""
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.slow_node(node):
        run.hold_broken("20 s")
    run.hold("5 s")

    run.claim(worst_latency(nodes), at_most=ring.token_ms)
    run.claim(token_wait(nodes), at_most=ring.token_ms)
    run.claim(membership_changes(nodes), none=True)
    run.claim(fences(), none=True)
    run.claim(downtime(guests), at_most=5)


@pytest.mark.scenario("latency/rooms")
@pytest.mark.destructive(blast="nothing", expected="35 s", breaks=("slow-network",))
@pytest.mark.roles("other")
@pytest.mark.needs(rooms=2)
def test_slow_links_between_rooms(room, nodes, guests, ring, faults, run):
    """When corosync's links between the rooms are slow, it stays within its token timeout, and no node leaves."""
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.slow_room(room):
        run.hold_broken("20 s")
    run.hold("5 s")

    run.claim(worst_latency(nodes), at_most=ring.token_ms)
    run.claim(token_wait(nodes), at_most=ring.token_ms)
    run.claim(membership_changes(nodes), none=True)
    run.claim(fences(), none=True)
    run.claim(downtime(guests), at_most=5)
