"""A shared storage loses a path, fails over or stops answering: guests wait for it, and HA does nothing."""

import pytest

from pytest_pveha.api import (
    checks_about,
    downtime,
    failed_reads,
    failed_requests,
    fences,
    ha,
    ha_acts,
    lost_writes,
    restarts,
    storage_stall,
    storages,
    storages_redundant,
    write_stall,
)


@pytest.mark.scenario("shared-storage/outage")
@pytest.mark.destructive(
    blast="the guests whose disks lie there: their writes hang", expected="2 min", breaks=("storage-cut",)
)
@pytest.mark.needs(storages=True, target="disks")
def test_guests_outlast_a_silent_server(served, nodes, guests, faults, run, objectives):
    """Guests whose storage stops responding for 30 seconds wait and go on without errors, and HA moves none."""
    waiting = guests.with_disk_on(served)
    run.watch(guests, nodes)
    run.witness(nodes)
    run.expect(storages.errors_read(waiting))
    with faults.storage_cut(served, lasting="30 s"):
        run.expect(storages.noticed(served, nodes), within="30 s")
        run.hold_broken("30 s")
    run.hold("1 min")
    run.expect(storages.active(served, nodes))
    run.expect(ha.answering(guests))
    run.expect(storages.errors_read(waiting))

    run.claim(failed_requests(waiting), none=True)
    run.claim(lost_writes(waiting), none=True)
    run.claim(write_stall(waiting), at_most=objectives.write_stall.plus(served.late))
    run.claim(restarts(waiting, nodes), none=True)
    run.claim(ha_acts(waiting, nodes), none=True)
    run.claim(downtime(guests), at_most=5)
    run.claim(fences(), none=True)


def claim_unharmed(served, waiting, nodes, guests, run):
    """No request failed, no write is lost, and no guest or node was restarted."""
    run.expect(storages.active(served, nodes))
    run.expect(ha.answering(guests))
    run.expect(storages.errors_read(waiting))
    run.claim(failed_reads(served), none=True)
    run.claim(failed_requests(waiting), none=True)
    run.claim(lost_writes(waiting), none=True)
    run.claim(restarts(waiting, nodes), none=True)
    run.claim(fences(), none=True)


def lose_each(links, node, served, nodes, guests, faults, run, objectives):
    """Lose these links in turn, on that node or on all."""
    waiting = guests.with_disk_on(served, node)

    def lose(link):
        with run.timed_reads(served, nodes), faults.storage_path_loss(served, link, node, lasting="30 s"):
            run.hold_broken("30 s")
        run.expect(storages.paths_back(served))

    run.watch(guests, nodes)
    run.witness(nodes)
    run.expect(storages.errors_read(waiting))
    run.one_by_one(links, lose)

    claim_unharmed(served, waiting, nodes, guests, run)
    run.claim(storage_stall(served), at_most=min(map(objectives.write_stall.of, waiting)))
    run.claim(write_stall(waiting), at_most=objectives.write_stall)


@pytest.mark.scenario("shared-storage/path")
@pytest.mark.destructive(
    blast="one node's guests on that storage: their writes pause", expected="2 min", breaks="storage-path-loss"
)
@pytest.mark.needs(storages=True, san=True, target=("disks-of-one-node", "paths-of-one-node"))
def test_loss_of_one_path(served, nodes, guests, faults, run, objectives):
    """When a node loses any one path to its SAN, requests go on in time and without errors, and the path returns."""
    node = nodes.busiest_on(served)
    lose_each(nodes.links_to(served, node), node, served, nodes, guests, faults, run, objectives)


@pytest.mark.scenario("shared-storage/portal")
@pytest.mark.destructive(
    blast="the guests whose disks lie there: their writes pause", expected="2 min", breaks="storage-path-loss"
)
@pytest.mark.needs(storages=True, san=True, target=("disks", "portals"))
def test_loss_of_a_portal(served, nodes, guests, faults, run, objectives):
    """When all nodes lose any one portal of a SAN, requests go on in time and without errors, and all paths return."""
    lose_each(nodes.links_to(served), None, served, nodes, guests, faults, run, objectives)


@pytest.mark.scenario("shared-storage/controller")
@pytest.mark.destructive(
    blast="all users of that storage, also outside of the cluster: their writes pause",
    expected="5 min",
    breaks="storage-failover",
)
@pytest.mark.needs(storages=True, storage_failover=True, target="disks")
def test_controller_failover(served, nodes, guests, faults, run, objectives):
    """When a storage's other controller or server takes over, requests go on in time and without errors."""
    waiting = guests.with_disk_on(served)
    run.watch(guests, nodes)
    run.witness(nodes)
    run.expect(storages.errors_read(waiting))
    with run.timed_reads(served, nodes):
        with faults.storage_failover(served):
            run.hold("3 min")
        run.expect(storages.paths_back(served), within="15 min")
        run.hold("30 s")

    claim_unharmed(served, waiting, nodes, guests, run)
    run.claim(storage_stall(served), at_most=min(map(objectives.write_stall.of, waiting)))
    run.claim(write_stall(waiting), at_most=objectives.write_stall)


@pytest.mark.scenario("shared-storage/one-node")
@pytest.mark.destructive(
    blast="one node's guests on that storage: their writes hang", expected="2 min", breaks="storage-cut"
)
@pytest.mark.needs(storages=True, target="disks-of-one-node")
def test_one_node_without_storage(served, served_node, nodes, guests, faults, run):
    """HA doesn't move the guests of a node that loses its storage. They hang for 30 seconds, and go on unharmed."""
    waiting = guests.with_disk_on(served, served_node)
    run.watch(guests, nodes)
    run.witness(nodes)
    run.expect(storages.errors_read(waiting))
    with run.timed_reads(served, nodes), faults.storage_cut(served, lasting="30 s", node=served_node):
        run.hold_broken("30 s")
        run.expect(storages.left_on(waiting, served_node), within="5 s")
    run.expect(storages.paths_back(served))

    claim_unharmed(served, waiting, nodes, guests, run)
    run.claim(storage_stall(served, unaided=False), at_most=120)


@pytest.mark.scenario("shared-storage")
@pytest.mark.readiness
@pytest.mark.needs(storages=True)
@pytest.mark.parametrize("check", checks_about("storage paths"), ids=lambda check: check.name)
def test_paths_are_redundant(check, run):
    """Every node has the same LUNs of a SAN, uses them over several working paths, and waits for a failover."""
    run.check(check)


@pytest.mark.scenario("shared-storage")
@pytest.mark.readiness
@pytest.mark.needs(storages=True)
def test_the_server_is_no_single_point_of_failure(run):
    """The inventory declares that shared storages survive the failure of any single machine, switch or cable."""
    run.check(storages_redundant)
