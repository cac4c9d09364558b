"""The simulator replies as a cluster in use does, and the handles read that."""

from __future__ import annotations

from pathlib import Path
from typing import Any, cast

import pytest
from api_kit import PlayedApi
from ha_kit import Site, guest

from pytest_pveha.handles.cluster import Cluster
from pytest_pveha.inventory import load, simulator_spec
from pytest_pveha.sim.world.configs import rewrite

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


def test_the_first_ha_resource_gets_a_master() -> None:
    site = Site(guest(101, "pve1", ha=False))
    site.world.pmxcfs.store.resources["vm:101"] = {"sid": "vm:101", "state": "started", "type": "vm"}
    site.play(60)
    manager = Cluster(api_of(site)).manager()
    assert (manager.nodes[manager.master], manager.services["vm:101"].state) == ("online", "started")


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
