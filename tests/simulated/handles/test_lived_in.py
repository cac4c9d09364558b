"""The simulator replies as a cluster in use does, and the handles read that."""

from pathlib import Path
from typing import Any, cast

import pytest

from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.inventory import load, simulator_spec
from pytest_pveha.sim.world.configs import rewrite
from tests.support.api_kit import PlayedApi
from tests.support.ha_kit import Site, guest

GIB = 2**30
STATUS = "/cluster/ha/status/manager_status"


def api_of(site: Site) -> Any:
    return cast("Any", PlayedApi(site.world))


def test_a_cluster_that_never_had_ha_has_no_master() -> None:
    site = Site(guest(101, "pve1", ha=False))
    reply = api_of(site).get(STATUS, deadline=None).value
    assert reply == {"manager_status": {"node_status": {}}, "quorum": {"node": "pve1", "quorate": "1"}}
    manager = Cluster(api_of(site)).manager()
    assert (manager.master, manager.timestamp, manager.nodes, manager.lrms) == ("", 0, {}, {})


@pytest.mark.parametrize("version", ["8.4.14", "9.0.11", "9.2.10"])
def test_ha_that_was_never_used_is_not_disarmed(version: str) -> None:
    assert Cluster(api_of(Site(guest(101, "pve1", ha=False), version=version))).armed() is True


def test_the_first_ha_resource_gets_a_master() -> None:
    site = Site(guest(101, "pve1", ha=False))
    site.world.pmxcfs.store.resources["vm:101"] = {"sid": "vm:101", "state": "started", "type": "vm"}
    site.play(60)
    manager = Cluster(api_of(site)).manager()
    assert (manager.nodes[manager.master], manager.services["vm:101"].state) == ("online", "started")


@pytest.mark.slow
@pytest.mark.parametrize("left", [None, {"mode": "maintenance", "state": "active", "timestamp": 1}])
def test_a_removed_node_is_no_node(left: dict[str, Any] | None) -> None:
    """HA lists it for an hour, with or without its folder, and keeps its request for maintenance after that."""
    site = Site(guest(101, "pve1"), removed_nodes=["old1"])
    site.world.pmxcfs.store.lrm |= {"old1": left} if left else {}
    site.status["node_request"] = {"old1": {"maintenance": 1}}
    for listed in (left or {"mode": "unknown"}, None):
        assert api_of(site).get(STATUS, deadline=None).value["lrm_status"].get("old1") == listed
        manager = Cluster(api_of(site)).manager()
        assert (manager.nodes.keys(), manager.lrms.keys()) == (site.world.nodes.keys(),) * 2
        assert not manager.maintenance
        site.play(3600)


def test_a_node_uses_the_memory_of_the_guests_that_run_there() -> None:
    site = Site(
        guest(101, "pve1", memory_bytes=40 * GIB),
        guest(102, "pve2", kind="ct", memory_bytes=40 * GIB),
        guest(103, "pve2", memory_bytes=40 * GIB, used_bytes=5 * GIB),
        guest(104, "pve3", memory_bytes=40 * GIB, state="stopped"),
    )
    cluster = Cluster(api_of(site))
    assert [row.used / GIB for row in cluster.guests().values()] == [36, 10, 5, 0]
    assert [load.used / GIB for load in cluster.loads().values()] == [38, 17, 2]


def test_a_booting_node_starts_what_has_onboot_now() -> None:
    """The configuration decides, and HA's ignored resources count as guests without HA."""
    site = Site(
        guest(101, "pve2", ha=False),
        guest(102, "pve2", ha=False, onboot=False, kind="ct"),
        guest(103, "pve2", ha=False),
        guest(104, "pve2", ha=False, state="stopped"),
        guest(105, "pve2", state="ignored"),
        guest(106, "pve2", state="stopped"),
    )
    world = site.world
    rewrite(world, world.guests[103], {}, ["onboot"])
    world.reset(world.nodes["pve2"], "a test")
    site.play(300)
    assert [vmid for vmid, one in world.guests.items() if one.processes] == [101, 104, 105]


def test_a_guest_with_only_its_agent_has_no_port(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(
        "site: {name: lab}\ncluster: {name: lab}\nnodes: {pve1: {}, pve2: {}, pve3: {}}\nsimulator: {}\n"
        "objectives: {tiers: {gold: {rto: 10 min}}}\nguests:\n"
        '- {id: "vm:101", tier: gold, probes: [{agent: true}]}\n'
        '- {id: "vm:102", tier: gold, probes: [{agent: true}, {tcp: {port: 80}}]}\n'
        '- {id: "vm:103", tier: gold}\n'
    )
    assert [one["probes"] for one in simulator_spec(load(tmp_path / "site.yml").model)["guests"]] == [0, 1, 1]


def test_a_template_is_listed_as_one() -> None:
    site = Site(guest(101, "pve1"), guest(900, "pve1", ha=False, state="stopped", onboot=False, template=True))
    rows = api_of(site).get("/cluster/resources", deadline=None, type="vm").value
    assert [(row["template"], row["status"]) for row in rows] == [(0, "running"), (1, "stopped")]


def test_the_migrations_of_a_node_share_its_link() -> None:
    """Twice 10 GiB take 183 s at 1 Gbit/s."""
    site = Site(*(guest(vmid, "pve1", ha=False, memory_bytes=10 * GIB) for vmid in (101, 102)), link_mbit=1000)
    start = site.now
    site.world.migrate_guest(101, "pve2")
    site.world.migrate_guest(102, "pve3")
    site.play(200)
    assert 183 + 5 < site.during(start, "guest_migrated", vmid=102) < 183 + 10


def test_a_backup_job_locks_one_guest_after_the_other_and_is_due_again_a_day_later() -> None:
    site = Site(guest(101, "pve1"), guest(102, "pve1"), backup={"storage": "pbs1", "job_seconds": 100})
    (first,) = Cluster(api_of(site)).backup_jobs()
    site.play(150 - site.now)
    assert [one.lock for one in site.world.guests.values()] == ["", "backup"]
    assert {task.type for task in Cluster(api_of(site)).running_tasks()} == {"vzdump"}
    site.play(60)
    assert not Cluster(api_of(site)).running_tasks()
    assert [job.begins - first.begins for job in Cluster(api_of(site)).backup_jobs()] == [86400]


@pytest.mark.parametrize(("seconds", "days"), [(-30, 0), (1, 1), (3 * 86400, 3)])
def test_the_cluster_tells_a_backup_jobs_first_run_from_a_later_moment(seconds: int, days: int) -> None:
    site = Site(guest(101, "pve1"), backup={"storage": "pbs1", "job_seconds": 600})
    cluster = Cluster(api_of(site))
    (first,) = cluster.backup_jobs()
    assert [job.begins - first.begins for job in cluster.backup_jobs_from(first.begins + seconds)] == [days * 86400]
