"""What the checks say of SANs, networks and guests at work, as the simulator plays them."""

from dataclasses import replace
from typing import Any, cast

import pytest

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.handles.network.underlying_nics import wiring
from pytest_pveha.handles.node import JournalLine
from pytest_pveha.handles.storage.storages import Storages
from pytest_pveha.observe.answer import Answer
from pytest_pveha.observe.logs.bad_log_lines import scan
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import REGISTERED
from pytest_pveha.sim.spec import SiteSpec
from pytest_pveha.sim.timeline import Timeline
from pytest_pveha.sim.world.world import World
from tests.daemons.worlds import WorldClock, world_site
from tests.support.api_kit import PlayedApi
from tests.support.fake_site import guest as of_inventory
from tests.support.ha_kit import guest
from tests.support.servers_kit import PlayingGate


class Clock(WorldClock):
    def now(self) -> Instant:
        return Instant(self.gate.world.timeline.now, round(self.gate.world.utc() * SECOND))


class Lab:
    """Three nodes, with their shells and their API."""

    def __init__(self, *guests: dict[str, Any], **more: Any) -> None:
        nodes = [{"name": f"pve{number}", "nodeid": number, "boot_seconds": 20} for number in (1, 2, 3)]
        spec = SiteSpec.from_json({"name": "lab", "cluster": "lab", "nodes": nodes, "guests": guests, **more})
        self.world = World(spec, Timeline(), lambda kind, data: None)
        self.gate = PlayingGate(self.world)
        api = cast("Any", PlayedApi(self.world))
        self.site = replace(
            world_site(self.gate, "lab"),
            clock=cast("Any", Clock(self.gate)),
            cluster=Cluster(api),
            storages=Storages(api),
            guests=Guests(of_inventory(one.sid) for one in spec.guests),
        )

    def ask(self, part: str, *names: str) -> list[Answer]:
        observer = Observer(self.site, lambda kind, data: None)
        return [REGISTERED[part][name].ask(observer) for name in names or REGISTERED[part]]

    def found(self, part: str, *names: str) -> set[tuple[str, str, str]]:
        return {(one.code, one.subject, one.level) for answer in self.ask(part, *names) for one in answer.findings}


def san(name: str = "vault", **more: Any) -> dict[str, Any]:
    return {"name": name, "kind": "san", **more}


def without_sysfs(lab: Lab) -> Lab:
    lab.world.points.replace("file", lambda text, node, path: None if "nvme-fabrics" in path else text)
    return lab


@pytest.mark.parametrize("kind", ["", "nvmeof"])
def test_paths_of_nvme_over_fabrics_are_read(kind: str) -> None:
    lab = Lab(storages=[san(nvme=True, plugin=kind)])
    assert {answer.verdict for answer in lab.ask("storage paths")} == {"yes"}
    lab.world.points.replace("san_path_works", lambda works, node, path: (node.name, path.number) != ("pve2", 1))
    lab.world.points.replace("file", lambda text, node, path: "5" if "fast_io" in path and node.nodeid == 3 else text)
    assert lab.found("storage paths") == {
        ("storage-path-down", "pve2", "fail"),
        ("multipath-queueing", "pve3", "warning"),
    }


@pytest.mark.parametrize("storage", [san(paths=3), san(paths=3, nvme=True, plugin="nvmeof")])
def test_a_configured_path_that_all_nodes_lack_is_missed(storage: dict[str, Any]) -> None:
    lab = Lab(storages=[storage])
    managed = f"wwid: other\n\talias a\n\nwwid: 36001405{1:025x}\n\talias b\n\tpaths-expected 3\n"
    lab.world.points.replace("file", lambda text, node, path: managed if path.endswith("multipath.cfg") else text)
    assert lab.found("storage paths") == set()
    lab.world.points.replace("san_path_listed", lambda listed, node, path: path.number < 2)
    assert lab.found("storage paths") == {("storage-paths-missing", node, "warning") for node in lab.world.nodes}


@pytest.mark.parametrize("kind", ["arrayplugin", "dir", "zfspool", "lvmthin"])
def test_a_dead_path_is_found_below_any_type_of_storage(kind: str) -> None:
    lab = Lab(storages=[san(plugin=kind)])
    assert lab.found("storage paths") == set()
    lab.world.points.replace("san_path_works", lambda works, node, path: (node.name, path.number) != ("pve2", 1))
    assert lab.found("storage paths") == {("storage-path-down", "pve2", "warning")}


@pytest.mark.parametrize(
    "storages",
    [[san(nvme=True)], [san(nvme=True, plugin="arrayplugin")], [san("scsi"), san(nvme=True, plugin="arrayplugin")]],
)
def test_paths_that_are_not_read_do_not_pass(storages: list[dict[str, Any]]) -> None:
    lab = without_sysfs(Lab(storages=storages))
    assert "yes" not in {answer.verdict for answer in lab.ask("storage paths")}
    assert lab.found("storage paths") == {("storage-paths-unread", "vault", "warning")}


def test_a_shared_folder_without_luns_neither_passes_nor_warns() -> None:
    answers = without_sysfs(Lab(storages=[san(nvme=True, plugin="dir")])).ask("storage paths")
    assert {answer.verdict for answer in answers} == {"not_there"}


def test_paths_that_left_their_map_are_missed() -> None:
    lab = Lab(storages=[san(fibre=True, paths=4)])
    lab.world.points.replace("san_path_listed", lambda listed, node, path: node.name != "pve2" or path.number < 2)
    assert lab.found("storage paths") == {("storage-paths-missing", "pve2", "warning")}


@pytest.mark.parametrize(
    ("disk", "harm"), [("sdc", False), ("sdc1", False), ("sdb", True), ("sda", True), ("dm-5", True)]
)
def test_only_a_standby_path_may_refuse_reads(disk: str, harm: bool) -> None:
    lab = Lab(storages=[san(fibre=True, standby=True)])
    node = lab.world.nodes["pve2"]
    lab.world.reset(node, "a test")
    lab.gate.play(60)
    texts = [line.text for line in node.journal if "I/O error" in line.text]
    assert len(texts) == 2
    lines = [JournalLine(1.0, "kernel", text.replace("sdc", disk)) for text in texts]
    answer = scan(lab.site.nodes.named(["pve2"]), lambda node: lines, ())
    assert [one.code for one in answer.findings] == ["log-disk-failed"] * harm


def test_a_vnet_on_a_tunnel_has_no_nic() -> None:
    wired = wiring(Lab(vxlan_vnets=["tenant"]).site.nodes["pve1"])
    assert (wired.kind("tenant"), wired.cards_alone()) == ("bridge", {"vmbr0": "eno1"})


@pytest.mark.parametrize("kind", ["vm", "ct"])
def test_migrating_guests_are_in_no_trouble(kind: str) -> None:
    """From the start of the first task until HA has seen the last one end, also while they wait for a worker."""
    lab = Lab(*(guest(number, "pve1", kind=kind, memory_bytes=8 << 30) for number in range(101, 107)))
    for one in lab.world.guests.values():
        lab.world.crm_command("pve1", f"migrate {one.sid} pve2")
    while not lab.world.nodes["pve1"].tasks:
        lab.gate.play(1)
    states = set()
    for _ in range(20):
        states |= {row.state for row in lab.site.cluster.manager().services.values()}
        assert lab.found("site", "services", "one-process") == set()
        lab.gate.play(3)
    assert {"started"} < states


def test_a_state_that_no_task_explains_is_trouble() -> None:
    lab = Lab(guest(101, "pve1"), guest(102, "pve2"))
    lab.world.open_task(lab.world.nodes["pve2"], "qmigrate", "102", "root@pam")
    lab.world.open_task(lab.world.nodes["pve1"], "vncproxy", "101", "root@pam")
    lab.world.pmxcfs.store.manager["service_status"]["vm:101"] |= {"state": "migrate", "target": "pve3"}
    assert lab.found("site", "services") == {("services", "vm:101", "fail")}


@pytest.mark.parametrize(
    ("task", "nodes", "code"),
    [("qmigrate", 2, ""), ("qmreboot", 2, "one-process"), ("qmreboot", 0, ""), ("qmsnapshot", 0, "runs-nowhere")],
)
def test_only_the_right_task_explains_a_guests_processes(task: str, nodes: int, code: str) -> None:
    lab = Lab(guest(101, "pve1"))
    vm = lab.world.guests[101]
    vm.processes = dict.fromkeys(["pve1", "pve2"][:nodes], vm.processes["pve1"])
    lab.world.open_task(lab.world.nodes["pve1"], task, "101", "root@pam")
    assert {one[0] for one in lab.found("site", "one-process")} == {code} - {""}
