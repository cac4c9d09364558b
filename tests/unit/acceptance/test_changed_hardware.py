"""A guest's proof depends on the settings that its trials, its boot and its forecast relied on, and on no others."""

import pytest

from pytest_pveha.handles.backup.backups import Contents
from pytest_pveha.handles.guests.guest_devices import boot_settings, hardware
from pytest_pveha.terms.boot_settings import (
    BOOT_STORAGE,
    BOOT_VOLUME,
    BOOT_VOLUME_SIZE,
    DISK_STORAGES,
    changed_settings,
)
from pytest_pveha.terms.completeness import State
from tests.unit.acceptance.conftest import Lab, restore_test
from tests.unit.acceptance.test_changing_site import web_now
from tests.unit.acceptance.test_completeness import (
    BACKUP,
    SEEN,
    UNTIMED,
    answers,
    due,
    finish,
    open_,
    spared,
    turn,
    turns,
)

__all__ = ["spared"]

DISK = "nas:vm-102-disk-0"
NIC = "virtio=BC:24:11:00:00:01,bridge=vmbr0"
VM = {"scsi0": DISK, "scsi1": "nas:vm-102-disk-1", "net0": NIC, "memory": "2048", "cores": "2"}
SIZED = VM | {"scsi0": f"{DISK},size=32G"}
CONTAINER = {"rootfs": DISK, "features": "nesting=1,keyctl=1"}
ON_HDD = "hdd:vm-102-disk-1"
SPREAD = VM | {"scsi1": ON_HDD}
OLD = boot_settings(VM)
NEW = boot_settings(VM | {"cpu": "host"})


@pytest.mark.parametrize(
    ("config", "edit", "changed"),
    [
        (VM, {"cpu": "host", "machine": "q35"}, ["CPU type", "machine type"]),
        (VM, {"cpu": "kvm64,flags=+aes", "machine": "pc-i440fx-9.0"}, ["CPU type", "machine type"]),
        (VM, {"bios": "ovmf", "efidisk0": f"{DISK},pre-enrolled-keys=1"}, ["Secure Boot", "firmware"]),
        (VM, {"ostype": "win11", "tpmstate0": DISK}, ["OS type", "TPM"]),
        (VM, {"scsihw": "pvscsi", "boot": "order=scsi1"}, ["boot disk", "boot volume", "disk controller"]),
        (VM, {"scsi0": "nas:vm-102-disk-2", "unused0": DISK}, ["boot volume"]),
        (SIZED, {"scsi0": "ceph:vm-102-disk-0,size=3584M"}, ["boot storage", "boot volume's size"]),
        (SIZED, {"scsi0": "files:102/vm-102-disk-1.qcow2,size=32G", "unused0": DISK}, ["boot storage"]),
        (SIZED, {"scsi0": f"{DISK},size=1T", "scsi1": "nas:vm-102-disk-2"}, []),
        (VM, {"scsi1": ON_HDD}, [DISK_STORAGES]),
        (VM, {"scsi2": ON_HDD}, [DISK_STORAGES]),
        (SPREAD, {"scsi1": "nas:vm-102-disk-1"}, [DISK_STORAGES]),
        (SPREAD, {"scsi1": f"{ON_HDD},size=1T", "scsi2": "nas:vm-102-disk-2"}, []),
        (CONTAINER, {"rootfs": "nas:vm-102-disk-1"}, ["boot volume"]),
        (VM, {"scsi0": f"{DISK},iothread=1", "net0": f"{NIC},queues=4"}, ["I/O thread", "multiqueue"]),
        (VM, {"net1": "e1000,bridge=vmbr0", "hostpci0": "mapping=gpu"}, ["NIC model", "devices"]),
        (VM, {"args": "-no-hpet", "hookscript": "nas:snippets/a"}, ["QEMU arguments", "hook script"]),
        (VM, {"memory": "512", "cores": "1"}, ["memory", "number of cores"]),
        (VM, {"memory": "current=16384", "cores": "10", "scsi0": f"{DISK},size=90G,discard=on"}, []),
        (VM, {"description": "x", "tags": "x", "name": "x", "onboot": "1", "net0": f"{NIC},rate=5"}, []),
        (VM, {"parent": "x", "lock": "backup", "vmgenid": "x", "meta": "x", "runningcpu": "x", "unused0": DISK}, []),
        (VM, {"ide2": "nas:iso/a.iso,media=cdrom", "boot": "order=scsi0;ide2;net0"}, []),
        (VM, {"cpu": "cputype=kvm64", "machine": "type=pc", "bios": "seabios", "numa": "0", "kvm": "1"}, []),
        (VM, {"boot": "order=net0", "freeze": "1"}, ["boot order", "frozen start"]),
        (VM, {"net0": f"{NIC},link_down=1"}, ["disconnected NICs"]),
        (VM, {"net0": f"{NIC},link_down=0", "freeze": "0", "boot": "cdn"}, []),
        (CONTAINER, {"features": "fuse=1", "unprivileged": "1"}, ["features", "privileges"]),
        (CONTAINER, {"cores": "1"}, ["number of cores"]),
        (CONTAINER, {"features": "keyctl=1,fuse=0,nesting=1", "hostname": "x"}, []),
    ],
)
def test_which_edits_change_the_hardware(config: dict[str, str], edit: dict[str, str], changed: list[str]) -> None:
    assert changed_settings(boot_settings(config), boot_settings(config | edit)) == changed


@pytest.mark.parametrize(
    ("config", "counts"),
    [
        (VM, True),
        (SPREAD, False),
        (VM | {"scsi1": "/dev/disk/by-id/wwn-1"}, False),
        (VM | {"scsi1": f"{ON_HDD},backup=0", "unused0": ON_HDD}, True),
        (VM | {"efidisk0": ON_HDD, "tpmstate0": ON_HDD}, True),
        (VM | {"ide0": "hdd:vm-102-cloudinit,media=cdrom", "ide2": "hdd:iso/a.iso,media=cdrom"}, True),
        (CONTAINER | {"mp0": f"{ON_HDD},mp=/srv,backup=1"}, False),
        (CONTAINER | {"mp0": "nas:vm-102-disk-1,mp=/srv,backup=1", "mp1": "/mnt/a,mp=/a"}, True),
    ],
)
def test_a_copy_counts_only_if_its_storage_has_all_the_guests_disks(config: dict[str, str], counts: bool) -> None:
    settings = boot_settings(config)
    assert changed_settings(settings | {BOOT_STORAGE: "nas"}, settings) == ([] if counts else [DISK_STORAGES])


def test_a_run_that_recorded_no_storages_of_disks_still_counts() -> None:
    now = boot_settings(SPREAD)
    then = {name: value for name, value in now.items() if name != DISK_STORAGES}
    assert changed_settings(then, now) == []


@pytest.mark.parametrize(("config", "state"), [(VM, State.MISSING), (SPREAD, State.UNPROVABLE)])
def test_only_a_restart_proves_a_vm_on_several_storages(lab: Lab, spared, config, state) -> None:
    lab.blocks["backup"] = BACKUP
    settings = boot_settings(config)
    turns(lab, **answers(web={"settings": settings, **UNTIMED}))
    assert open_(lab, guests=web_now(settings=settings))["vm:102"] == state
    assert ("Allow the restart" in str(finish(lab, guests=web_now(settings=settings)))) == (config is SPREAD)
    turn(lab, "pve1", judged=answers(web={"settings": settings}))
    assert "vm:102" not in open_(lab, guests=web_now(settings=settings))


def test_a_run_that_recorded_no_boot_volume_still_counts() -> None:
    now = boot_settings(SIZED)
    then = {name: value for name, value in now.items() if name not in (BOOT_VOLUME, BOOT_VOLUME_SIZE)}
    assert changed_settings(then, now) == []


@pytest.mark.parametrize(
    ("saved", "present", "is_foreign"),
    [
        (VM | {"smbios1": "uuid=a"}, VM | {"smbios1": "uuid=b"}, True),
        (VM | {"smbios1": "uuid=a"}, VM | {"smbios1": "uuid=A"}, False),
        (VM, VM | {"smbios1": "uuid=b"}, False),
        (CONTAINER | {"net0": "hwaddr=BC:24:11:00:00:01"}, CONTAINER | {"net0": "hwaddr=02:00"}, True),
    ],
)
def test_the_backup_of_a_predecessor_is_another_guests(saved, present, is_foreign) -> None:
    of_template = {"meta": "ctime=1", "hostname": "worker"}
    assert Contents(saved | of_template).is_of_another(present | of_template) == is_foreign


@pytest.mark.parametrize(
    ("option", "gained"), [("trunks=30", {"vmbr0 VLAN 30"}), ("mtu=9000", {"vmbr0 with MTU 9000"}), ("mtu=1400", set())]
)
def test_trunks_and_large_frames_count_as_networks(option: str, gained: set[str]) -> None:
    assert hardware({"net0": f"{NIC},{option}"}).used_networks - hardware(VM).used_networks == gained


def test_new_hardware_reopens_the_guest_until_a_run_has_tried_it(lab: Lab) -> None:
    lab.blocks["backup"], restore = BACKUP, restore_test("vm:102")
    turns(lab, **answers(web={"settings": OLD}))
    assert open_(lab, guests=web_now(settings=OLD)) == {}
    assert open_(lab, "web", guests=web_now(settings=NEW)) == {"vm:102": State.MISSING}
    assert due(lab, "pve1", restore, guests=web_now(settings=NEW)).only == [restore]
    turn(lab, "pve1", judged=answers(web={"settings": NEW}))
    assert open_(lab, guests=web_now(settings=NEW)) == {}


@pytest.mark.parametrize(
    ("boots_from", "onto", "lacking"),
    [
        ("nas", {}, {}),
        ("nas", {"storage": "nas"}, {}),
        ("hdd", {}, {"vm:102": State.MISSING}),
        ("hdd", {"storage": "hdd"}, {"vm:102": State.MISSING}),
    ],
)
def test_a_moved_boot_disk_needs_a_boot_on_its_new_storage(lab: Lab, spared, boots_from, onto, lacking) -> None:
    lab.blocks["backup"] = BACKUP | {"restore": BACKUP["restore"] | onto}
    turns(lab, **answers(web={"settings": OLD}))
    now = boot_settings(VM | {"scsi0": f"{boots_from}:vm-102-disk-0"})
    assert open_(lab, "web", guests=web_now(settings=now)) == lacking


@pytest.mark.parametrize(
    ("onto", "state"),
    [({}, State.MISSING), ({"storage": "nas"}, State.MISSING), ({"storage": "ssd"}, State.UNPROVABLE)],
)
def test_no_restore_to_another_storage_is_due_for_a_boot(lab: Lab, spared, onto, state) -> None:
    lab.blocks["backup"] = BACKUP | {"restore": BACKUP["restore"] | onto}
    turns(lab, **answers(web={"settings": OLD, "boot": None, "in_time": "unknown", "result": "not shown"}))
    assert open_(lab, guests=web_now(settings=OLD))["vm:102"] == state


@pytest.mark.parametrize(("need", "lacking"), [("hardware", ["vm:102"]), ("network", [])])
def test_an_earlier_trial_says_nothing_about_new_hardware(lab: Lab, need: str, lacking: list[str]) -> None:
    turns(lab, **answers(web={"settings": OLD}))
    unseen = {"result": "shown in part", "shown": SEEN | {need: "unknown"}, "settings": NEW}
    turn(lab, "pve1", judged=answers(web=unseen))
    assert list(open_(lab)) == lacking


def test_a_rule_that_allows_another_node_reopens_the_guest(lab: Lab) -> None:
    turns(lab, **answers(web={"hosts": ["pve1", "pve2"]}))
    assert open_(lab, guests=web_now(hosts=["pve1", "pve2"])) == {}
    assert open_(lab, guests=web_now(hosts=["pve1", "pve3"])) == {"vm:102": State.MISSING}


def test_a_run_that_recorded_no_hardware_still_counts(lab: Lab) -> None:
    turns(lab)
    assert open_(lab, guests=web_now(settings=NEW, hosts=["pve3"])) == {}


def test_a_longer_queue_reopens_only_a_guest_that_may_be_late(lab: Lab) -> None:
    turns(lab, **answers(web={"waits": 10}))
    assert open_(lab, guests=web_now(waits=75)) == {}
    assert open_(lab, guests=web_now(waits=76)) == {"vm:102": State.MISSING}
    assert due(lab, "pve1", guests=web_now(waits=76)).reasons
