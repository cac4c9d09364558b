"""Which test guests a site gets, and why it gets none."""

import json
from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.sim.world.pbs import BackupSnapshot
from pytest_pveha.staging.provision.layout import OwnGuest, lay_out
from pytest_pveha.terms.finding import carried_by
from tests.support.provision_kit import RUN, ZFS, Played

TEMPLATE = {"vmid": 900, "name": "base", "node": "pve1", "ha": False, "template": True, "state": "stopped"}
BRIDGE = {"bridge": "vmbr1", "addresses": ("192.0.2.50/24",), "vlan": 20}


def nodes(**changes: Any) -> list[dict[str, Any]]:
    return [{"name": f"pve{number}", "nodeid": number, **changes} for number in (1, 2, 3)]


def test_each_node_gets_one_guest_for_each_kind_of_storage() -> None:
    unused, used = ({"name": name, "kind": "nfs", "server": "10.99.8.8"} for name in ("archive", "nas"))
    played = Played(storages=[unused, used, ZFS])
    played.after_act = lambda: pytest.fail("the layout changed something")
    guests = played.lay_out("pve3", "pve1")
    assert [(one.sid, one.node, one.storage, one.replicas) for one in guests] == [
        ("vm:9100", "pve1", "nas", ()),
        ("vm:9101", "pve1", "tank", ("pve2", "pve3")),
        ("vm:9102", "pve3", "nas", ()),
        ("vm:9103", "pve3", "tank", ("pve1", "pve2")),
    ]
    assert tuple(OwnGuest.from_json(json.loads(json.dumps(one.to_json()))) for one in guests) == guests
    other_scope = replace(played.site, replica_age=None, served={"archive": False})
    assert [one.storage for one in lay_out(other_scope, ["pve1"])] == ["nas", "archive"]


def test_a_shared_storage_that_no_guest_uses_gets_no_test_guest() -> None:
    unused = {"name": "nas", "kind": "nfs", "server": "10.99.8.8"}
    used = {"name": "lun", "kind": "san"}
    played = Played(storages=[unused, used])
    assert [guest.storage for guest in played.lay_out("pve1")] == ["lun"]
    played.world.guests[101].config = {"scsi0": "nas:101/vm-101-disk-0.raw"}
    played.world.guests[101].content = "vm:101"
    assert {guest.storage for guest in played.lay_out("pve1")} == {"nas", "lun"}


def test_guest_takes_bus_and_cache_mode_of_the_ha_guests() -> None:
    played = Played()
    for vmid, key, cache in ((101, "sata", "writeback"), (102, "virtio", "unsafe"), (103, "sata", "writeback")):
        guest = played.world.guests[vmid]
        guest.config, guest.content = {f"{key}0": f"shared:vm-{vmid}-disk-0,cache={cache}"}, guest.sid
    assert played.lay_out("pve2")[0].config["sata0"] == "shared:vm-9100-disk-0,backup=0,cache=writeback,size=128M"


def test_controller_that_cannot_boot_is_replaced() -> None:
    played = Played(guests=[{"vmid": 101, "name": "old", "node": "pve1"}])
    played.world.guests[101].config = {"scsihw": "lsi53c810"}
    assert played.lay_out("pve1")[0].config["scsihw"] == "lsi"


def test_node_without_the_storage_gets_no_guest_and_is_ruled_out() -> None:
    played = Played()
    played.world.points.replace("storage_nodes", lambda *_: ("pve1", "pve2"))
    both = ("pve1", "pve2")
    assert [(guest.node, guest.only_on) for guest in played.lay_out()] == [("pve1", both), ("pve2", both)]


def test_numbers_that_own_anything_are_skipped() -> None:
    """Only the backup of an earlier test guest doesn't count."""
    played = Played({"ids": (103, 120)}, backup={"storage": "pbs1"})
    world = played.world
    world.restores.allocate("local-lvm", world.nodes["pve3"], 104, 1 << 30)
    world.pmxcfs.store.resources["vm:105"] = {"sid": "vm:105", "state": "ignored", "type": "vm"}
    earlier = {"description": OwnGuest("vm:107", "", "", "").mark(RUN)}
    world.pbs.snapshots += [BackupSnapshot("ct", 106, 1, {}, 9), BackupSnapshot("vm", 107, 1, earlier, 9)]
    assert [guest.sid for guest in played.lay_out()] == ["vm:107", "vm:108", "vm:109"]


@pytest.mark.parametrize(("simulated", "probes"), [(False, ["agent", "tcp"]), (True, ["agent"])])
def test_address_is_probed_only_on_a_real_site(simulated: bool, probes: list[str]) -> None:
    (guest,) = lay_out(replace(Played(BRIDGE).site, simulated=simulated), ["pve1"])
    assert guest.config["net0"] == "virtio,bridge=vmbr1,tag=20"
    assert [probe.kind for probe in guest.entry("gold").probes] == probes
    assert guest.entry("gold").canary


@pytest.mark.parametrize(
    ("block", "spec", "code"),
    [
        ({"ids": (101, 105)}, {}, "test-guests-no-ids"),
        ({}, {"nodes": nodes(memory_bytes=2 << 30)}, "test-guests-no-memory"),
        ({}, {"backup": {"storage": "pbs1", "space_bytes": 24 << 30}}, "test-guests-no-space"),
        ({}, {"storages": [{"name": "luns", "kind": "iscsi", "server": "10.99.8.8"}]}, "test-guests-no-storage"),
        ({}, {"nodes": nodes(missing_tools=["busybox"])}, "test-guests-no-tool"),
        ({"template": "vm:900"}, {}, "test-guests-template"),
        ({"template": "vm:102"}, {}, "test-guests-template"),
        ({"template": "vm:900"}, {"guests": [{**TEMPLATE, "agent": False}]}, "test-guests-template"),
        ({"template": "vm:900", **BRIDGE}, {"guests": [TEMPLATE]}, "test-guests-template"),
        (BRIDGE, {}, "inventory-incomplete"),
        ({}, {"nodes": nodes(missing_tools=["pvesm"])}, "site-unreadable"),
    ],
)
def test_refusal_has_one_code(block: dict[str, Any], spec: dict[str, Any], code: str) -> None:
    with pytest.raises(PreflightRefused) as refused:
        Played(block, **spec).lay_out()
    assert [finding.code for finding in carried_by(refused.value)] == [code]
