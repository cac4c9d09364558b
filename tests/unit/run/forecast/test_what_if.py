"""The rows of the forecast, from the API's replies alone."""

import json
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

import pytest

from pytest_pveha.base.errors import AuthRefused, SiteError
from pytest_pveha.handles.ceph.api import CephDaemons, PoolSize
from pytest_pveha.handles.ceph.status import CephStatus
from pytest_pveha.handles.layout import Layout
from pytest_pveha.handles.network.underlying_nics import RingWiring
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.kinds import RecoveryTimes
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.forecast.before_fault import Forecaster
from pytest_pveha.run.forecast.outlook import outlook
from pytest_pveha.run.forecast.timing import MeasuredTimes
from pytest_pveha.run.forecast.what_if import FailureRow, WhatIf, what_if
from tests.support.fake_site import EPOCH, fake_api, fake_node, fake_site, reply

GIB = 2**30
STORAGES = [
    {"storage": "nas", "type": "nfs", "shared": 1, "content": "images", "server": "192.0.2.9"},
    {"storage": "lvm", "type": "lvmthin", "content": "images"},
    {"storage": "zfs", "type": "zfspool", "content": "images"},
    {"storage": "iso", "type": "dir", "content": "iso"},
]


def start(vmid: int, seconds: int) -> dict[str, Any]:
    return {"type": "qmstart", "id": str(vmid), "starttime": EPOCH, "endtime": EPOCH + seconds, "status": "OK"}


@dataclass(frozen=True)
class Vm:
    name: str
    node: str
    storage: str = "nas"
    ha: bool = True
    gib: int = 4


@dataclass
class Cluster:
    """Nodes with 64 GiB, of which 8 are used. The first is master. There is no SSH."""

    vms: list[Vm]
    count: int = 3
    links: int = 1
    replies: dict[str, Any] = field(default_factory=dict)
    asked: Counter[str] = field(default_factory=Counter)

    def site(self, **more: Any) -> Site:
        nodes = [f"n{number + 1}" for number in range(self.count)]
        vms = dict(enumerate(self.vms, 100))
        services = {f"vm:{vmid}": {"state": "started", "node": vm.node} for vmid, vm in vms.items() if vm.ha}
        busy = {service["node"] for service in services.values()}
        status = {"master_node": "n1", "timestamp": EPOCH, "service_status": services}
        replies = {
            "/cluster/status": [
                {"type": "cluster", "name": "prod", "quorate": 1},
                *({"type": "node", "name": node, "online": 1} for node in nodes),
            ],
            "/cluster/ha/status/manager_status": {
                "manager_status": status | {"node_status": dict.fromkeys(nodes, "online")},
                "lrm_status": {
                    node: {"state": "active" if node in busy else "wait_for_agent_lock", "timestamp": EPOCH}
                    for node in nodes
                },
                "quorum": {"quorate": "1"},
            },
            "/cluster/ha/status/current": [{"type": "fencing"}],
            "/cluster/resources": [
                *({"type": "node", "node": n, "status": "online", "maxmem": 64 * GIB, "mem": 8 * GIB} for n in nodes),
                *(
                    {"type": "qemu", "vmid": vmid, "name": vm.name, "node": vm.node, "status": "running"}
                    | {"maxmem": vm.gib * GIB}
                    for vmid, vm in vms.items()
                ),
            ],
            "/cluster/ha/resources": [{"sid": sid} for sid in services],
            "/cluster/config/nodes": [
                {"node": node} | {f"ring{link}_addr": f"{node}-{link}" for link in range(self.links)} for node in nodes
            ],
            "/storage": STORAGES,
            **{f"/nodes/{node}/status": {"swap": {"total": 0}, "ksm": {"shared": 0}} for node in nodes},
            "/cluster/tasks": [start(100, 1)],
            **{f"/nodes/{vm.node}/qemu/{vmid}/config": {"scsi0": f"{vm.storage}:disk"} for vmid, vm in vms.items()},
            **self.replies,
        }

        def get(path: str) -> Any:
            self.asked[path] += 1
            if isinstance(value := replies.get(path, []), Exception):
                raise value
            return reply(value)

        members = [fake_node(node, ssh=SiteError("no SSH")) for node in nodes]
        return fake_site(nodes=members, guests=(), api=fake_api(get=get), **more)


def row(forecast: WhatIf, kind: str, name: str) -> FailureRow:
    (found,) = (row for row in forecast.rows if (row.kind, row.name) == (kind, name))
    return found


def fates(row: FailureRow) -> dict[str, str]:
    return {guest.name: guest.fate for guest in row.guests}


def single_points(forecast: WhatIf) -> list[str]:
    return [row.name for row in forecast.rows if row.single_point]


def test_node_row_tells_the_fate_of_each_guest() -> None:
    vms = [Vm("erp", "n2"), Vm("build", "n2", ha=False), Vm("big", "n2", gib=72), Vm("old", "n2", "lvm")]
    forecast = what_if(Cluster(vms).site())
    assert row(forecast, "node", "n2").sentences == (
        "erp restarts on n1 in 2 min to 2 min 40 s, plus its boot.",
        "big doesn't fit where HA puts it (it needs 72.0 GiB; even with ballooning, KSM and swap, n3 has 64.0 GiB left "
        "for it).",
        "old can't start where HA puts it (scsi0 is on the local storage lvm).",
        "build stays down (not under HA, and “Start at boot” is off, so the node's return doesn't help).",
    )
    assert single_points(forecast) == ["n2", "0", "nas"]
    assert [storage.name for storage in forecast.topology.storages] == ["lvm", "nas", "zfs"]
    assert json.loads(json.dumps(forecast.to_json()))["rows"][1]["guests"][0]["nodes"] == ["n1"]


def test_guest_that_overcommits_its_new_node_restarts_and_is_no_single_point() -> None:
    lost = row(what_if(Cluster([Vm("big", "n2", gib=56)]).site()), "node", "n2")
    assert ([(guest.fate, guest.overfills) for guest in lost.guests], lost.single_point) == (
        [("restarts", "n1")],
        False,
    )


def test_guest_whose_mapping_one_node_lacks_may_stay_down() -> None:
    config = {"/nodes/n2/qemu/100/config": {"scsi0": "nas:disk", "usb0": "mapping=key"}}
    for nodes, fate in (("n1 n2 n3", "restarts"), ("n2 n3", "may-stay-down"), ("n2", "cannot-start")):
        mapping = {"/cluster/mapping/usb": [{"id": "key", "map": [f"node={node}" for node in nodes.split()]}]}
        forecast = what_if(Cluster([Vm("a", "n2")], replies=config | mapping).site())
        assert fates(row(forecast, "node", "n2")) == {"a": fate}


def test_master_takes_longer_and_a_busy_target_needs_no_lock() -> None:
    forecast = what_if(Cluster([Vm("a", "n1"), Vm("b", "n2"), Vm("c", "n3")]).site())
    assert [row(forecast, "node", node).guests[0].starts for node in ("n1", "n2")] == [(170, 205), (120, 155)]


def test_loss_while_the_master_is_dead_may_wait_for_its_successor() -> None:
    members = [{"type": "node", "name": f"n{number}", "online": int(number > 1)} for number in range(1, 6)]
    replies = {"/cluster/status": [{"type": "cluster", "name": "prod", "quorate": 1}, *members]}
    forecast = what_if(Cluster([Vm("a", "n2")], count=5, replies=replies).site())
    assert row(forecast, "node", "n2").guests[0].starts == (120, 210)


@pytest.mark.parametrize(("tasks", "latest"), [([start(100, 38)], [195, 195, 235]), ([], [180, 180, 205])])
def test_guests_wait_for_a_worker_as_long_as_starts_take(tasks: list[dict[str, Any]], latest: list[int]) -> None:
    replies = {"/cluster/tasks": tasks, "/cluster/options": {"max_workers": 2}}
    guests = row(what_if(Cluster([Vm("", "n2")] * 6, replies=replies).site()), "node", "n2").guests
    assert [guest.starts for guest in guests if guest.nodes == ("n1",)] == [(120, end) for end in latest]


DEVICE = {"QNetd host": "192.0.2.5:5403", "Algorithm": "Fifty-Fifty split", "State": "Connected"}


@pytest.mark.parametrize(
    ("storages", "fate", "waits"),
    [
        ("zfs zfs zfs zfs nas", "may-stay-down", 300),
        ("zfs zfs zfs nas", "restarts", 0),
        ("zfs zfs zfs lvm nas", "restarts", 5),
        ("lvm lvm lvm lvm nas", "restarts", 5),
        ("nas zfs zfs zfs zfs", "restarts", 0),
    ],
)
def test_starts_that_fail_take_workers_and_those_that_hang_keep_them(storages: str, fate: str, waits: int) -> None:
    """The inventory promises none of these guests. The forecast and the record's outlook agree."""
    vms = [Vm(f"{storage}{number}", "n2", storage) for number, storage in enumerate(storages.split())]
    site = Cluster(vms, count=2, replies={"/cluster/config/qdevice": DEVICE}).site()
    (healthy,) = (guest for guest in row(what_if(site), "node", "n2").guests if guest.name.startswith("nas"))
    signed = outlook(ClusterState(site), {}, {}, RecoveryTimes()).guests[healthy.sid]
    assert (healthy.fate, signed.waits, signed.why) == (fate, waits, healthy.why)
    assert ("zfs3" in signed.why) == (fate == "may-stay-down")


def test_guest_with_a_usb_device_restarts_without_it() -> None:
    config = {"/nodes/n2/qemu/100/config": {"scsi0": "nas:disk", "usb0": "host=067b:2303"}}
    lost = row(what_if(Cluster([Vm("a", "n2")], replies=config).site()), "node", "n2")
    assert (fates(lost), lost.single_point, "usb0" in lost.sentences[-1]) == ({"a": "restarts"}, False, True)


def test_guest_that_the_gate_does_not_check_is_compared_with_its_new_node() -> None:
    replies = {
        "/nodes/n2/qemu/100/config": {"scsi0": "nas:disk", "usb0": "mapping=key"},
        "/cluster/mapping/usb": [{"id": "key", "map": ["node=n2"]}],
    }
    state = ClusterState(Cluster([Vm("a", "n2")], replies=replies).site())
    assert not outlook(state, {}, {}, RecoveryTimes()).guests["vm:100"].restarts


@pytest.mark.parametrize(("ports", "single_point"), [(("eno1",), True), (("eno1", "eno2"), False)])
def test_link_takes_the_bridges_along_that_have_no_other_nics(
    monkeypatch: pytest.MonkeyPatch, ports: tuple[str, ...], single_point: bool
) -> None:
    links = {
        "vmbr0": {"linkinfo": {"info_kind": "bridge"}, "addr_info": [{"local": "192.0.2.1"}]},
        "eno3": {"addr_info": [{"local": "198.51.100.1"}]},
        **{port: {"master": "vmbr0"} for port in ports},
    }
    monkeypatch.setattr("pytest_pveha.run.forecast.what_if.wiring", lambda node: RingWiring(links))
    rings = {"ring0_addr": "192.0.2.1", "ring1_addr": "198.51.100.1"}
    replies = {
        "/cluster/config/nodes": [{"node": node} | rings for node in ("n1", "n2", "n3")],
        "/nodes/n2/qemu/100/config": {"net0": "virtio=BC:24:11:00:00:01,bridge=vmbr0"},
    }
    forecast = what_if(Cluster([Vm("a", "n2")], replies=replies).site())
    shared = row(forecast, "link", "0")
    own = row(forecast, "link", "1")
    assert (fates(shared), shared.single_point) == ({"a": "unreachable"}, single_point)
    assert (fates(own), own.single_point) == ({}, False)


def test_measured_boot_decides_about_the_rto() -> None:
    vms = [Vm("slow", "n2"), Vm("quick", "n2"), Vm("new", "n2")]
    measured = MeasuredTimes({"vm:100": (400, 420), "vm:101": (20, 20)})
    forecast = what_if(Cluster(vms).site(), measured, dict.fromkeys(("vm:100", "vm:101", "vm:102"), 300))
    guests = row(forecast, "node", "n2").guests
    assert [(guest.responds, guest.misses_rto) for guest in guests] == [
        ((420, 690), True),
        ((135, 190), False),
        (None, None),
    ]
    assert forecast.missed_objectives == ["If n2 failed now, slow would miss its RTO."]


def test_replicated_guest_loses_an_interval_and_needs_its_replica() -> None:
    """HA would take n1 for db today, but no rule keeps it from n3."""
    jobs = [{"id": f"{vmid}-0", "guest": vmid, "target": "n1", "last_sync": EPOCH - 60} for vmid in (100, 101)]
    replies = {"/cluster/replication": jobs, "/nodes/n2/replication": jobs}
    site = Cluster([Vm("db", "n2", "zfs"), Vm("web", "n2", "zfs")], replies=replies).site(replication={"interval": 900})
    lost = row(what_if(site), "node", "n2")
    assert [(guest.fate, guest.loses) for guest in lost.guests] == [("may-stay-down", 900), ("cannot-start", None)]
    assert "db loses up to 15 min of data (replication every 15 min)." in lost.sentences


def test_one_of_two_nodes_is_a_single_point_unless_a_device_votes() -> None:
    vms = [Vm("a", "n1"), Vm("b", "n2")]
    alone = what_if(Cluster(vms, count=2, links=2).site())
    assert fates(row(alone, "node", "n1")) == {"a": "not-recovered", "b": "stops"}
    assert any("two_node" in sentence for sentence in alone.unknown)
    helped = what_if(Cluster(vms, count=2, links=2, replies={"/cluster/config/qdevice": DEVICE}).site())
    assert fates(row(helped, "node", "n1")) == {"a": "restarts"}
    assert (single_points(helped), helped.rows[-1].name) == (["nas"], "192.0.2.5")


def test_only_link_resets_the_nodes_that_feed_a_watchdog() -> None:
    vms = [Vm("a", "n2"), Vm("on-master", "n1", ha=False), Vm("spared", "n3", ha=False)]
    assert fates(row(what_if(Cluster(vms).site()), "link", "0")) == {"a": "stops", "on-master": "stops"}


def test_storage_that_the_inventory_calls_redundant_is_no_single_point() -> None:
    assert single_points(what_if(Cluster([Vm("a", "n2")], links=2).site(served={"nas": True}))) == []


def test_ceph_pool_at_its_min_size_stops_the_guests_of_all_nodes() -> None:
    hosts = ("n1", "n2", "n3")
    storages = [{"storage": name, "type": "rbd", "shared": 1, "pool": name} for name in ("two", "three")]
    ceph = {
        "daemons": CephDaemons({host: (osd,) for osd, host in enumerate(hosts)}, {host: (host,) for host in hosts}),
        "status": CephStatus("HEALTH_OK", (), hosts, 3, 3, 3, 3, {}),
        "pools": {"two": PoolSize(2, 2), "three": PoolSize(3, 2)},
    }
    cluster = Cluster([Vm("a", "n1", "two"), Vm("b", "n2", "three")], replies={"/storage": storages})
    forecast = what_if(cluster.site(ceph=ceph))
    assert fates(row(forecast, "node", "n2")) == {"a": "stops", "b": "restarts"}
    assert fates(row(forecast, "ceph-host", "n3")) == {"a": "stops"}
    assert any("CRUSH" in sentence for sentence in forecast.unknown)


def test_refused_configuration_is_said_and_blames_no_guest() -> None:
    cluster = Cluster([Vm("a", "n2", "lvm")], replies={"/nodes/n2/qemu/100/config": AuthRefused("403")})
    forecast = what_if(cluster.site())
    assert (fates(row(forecast, "node", "n2")), len(forecast.unknown)) == ({"a": "restarts"}, 1)


@pytest.mark.slow
def test_large_cluster_is_read_once_and_told_in_few_sentences() -> None:
    cluster = Cluster([Vm(f"g{number}", f"n{number % 16 + 1}", gib=1) for number in range(320)], count=16)
    lost = row(what_if(cluster.site()), "node", "n2")
    assert (len(lost.guests), len(lost.sentences)) == (20, 1)
    assert cluster.asked.total() <= 320 + 16 + 20  # each guest's settings, and without SSH each node's addresses


def test_node_that_another_fault_has_taken_is_no_target_and_its_guests_come_first() -> None:
    """The API still calls that node online, and its guests started."""
    forecaster = Forecaster(Cluster([Vm("a", "n2"), Vm("b", "n3")], count=5).site(), MeasuredTimes())
    line = forecaster.line("cut", ["n2"], lives_on=0, gone=["n3"], alone=False)
    assert {sid: guest.nodes for sid, guest in line.guests.items()} == {"vm:100": ("n1", "n4", "n5")}


def test_run_reads_only_the_lost_guests_and_each_only_once() -> None:
    cluster = Cluster([Vm("a", "n2"), Vm("b", "n2", ha=False), Vm("c", "n3")])
    forecaster = Forecaster(cluster.site(), MeasuredTimes({"vm:100": (20, 20)}))
    first, second = (forecaster.line("cut", ["n2"], lives_on=0, gone=(), alone=alone) for alone in (True, False))
    assert first.to_json()["guests"] == {"vm:100": {"nodes": ["n1"], "starts": [120, 160], "responds": [135, 190]}}
    assert second.guests["vm:100"].responds is None
    assert [(path, count) for path, count in cluster.asked.items() if "qemu" in path] == [
        ("/nodes/n2/qemu/100/config", 1)
    ]


def test_the_small_room_is_survived_and_the_large_one_is_a_single_point() -> None:
    layout = Layout(rooms={"north": ("n1", "n2", "n3"), "south": ("n4", "n5")})
    forecast = what_if(Cluster([Vm("erp", "n1"), Vm("vpn", "n4")], count=5).site(layout=layout))
    north = row(forecast, "room", "north")
    south = row(forecast, "room", "south")
    assert (north.single_point, fates(north)) == (True, {"erp": "stops", "vpn": "stops"})
    assert (south.single_point, fates(south)) == (False, {"vpn": "restarts"})


def test_a_bind_mount_is_no_storage_that_a_test_guest_must_try() -> None:
    config = {"scsi0": "nas:disk", "mp0": "/mnt/documents,mp=/files,shared=1"}
    site = Cluster([Vm("files", "n1")], replies={"/nodes/n1/qemu/100/config": config}).site()
    line = outlook(ClusterState(site), {}, {}, RecoveryTimes())
    assert list(line.disks) == [("vm:100", "nas")]
    assert "/mnt/documents" in line.guests["vm:100"].why  # without SSH, we can't tell what the nodes have there
