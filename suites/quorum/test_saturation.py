"""Migrations or storage traffic fill a network: corosync must keep its margin."""

import pytest

from pytest_pveha.api import fences, membership_changes, nic_load, resent_messages, token_wait, worst_latency


@pytest.mark.scenario("latency")
@pytest.mark.destructive(blast="the network's bandwidth", expected="35 s", breaks=("saturation",))
@pytest.mark.needs(nodes=2, target="harmless-cut")
def test_saturated_migration_network(nodes, guests, ring, faults, run, objectives):
    """When the migration network is full, corosync stays within its token timeout, and no node leaves."""
    duration = ring.harmless_cut()
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.saturation("migration"):
        run.hold_broken(duration)
    run.hold("5 s")

    run.claim(nic_load(), at_least=objectives.unset)
    run.claim(worst_latency(nodes), at_most=ring.token_ms)
    run.claim(token_wait(nodes), at_most=ring.token_ms)
    run.claim(resent_messages(nodes), none=True)
    run.claim(membership_changes(nodes), none=True)
    run.claim(fences(), none=True)


@pytest.mark.scenario("latency")
@pytest.mark.destructive(blast="the speed of all guests' disks", expected="35 s", breaks=("saturation",))
@pytest.mark.needs(nodes=2, storage_network=True, target="harmless-cut")
def test_saturated_storage_networks(nodes, guests, ring, faults, run, objectives):
    """When the storage networks are full, corosync stays within its token timeout, and no node leaves."""
    duration = ring.harmless_cut()
    run.watch(guests, nodes)
    run.witness(nodes)
    with faults.saturation("storage"):
        run.hold_broken(duration)
    run.hold("5 s")

    run.claim(nic_load(), at_least=objectives.unset)
    run.claim(worst_latency(nodes), at_most=ring.token_ms)
    run.claim(token_wait(nodes), at_most=ring.token_ms)
    run.claim(resent_messages(nodes), none=True)
    run.claim(membership_changes(nodes), none=True)
    run.claim(fences(), none=True)
