"""Regressions that updates of Proxmox VE really had, as defects of a simulated site.

Each docstring names the version with the fix, or the report. The simulator plays the symptom, not the cause. Where the
cause lay in a guest's own system, only that guest and its restored copies show it. A quick run finds those
only when it is that guest's turn to be restored. Here it is, because no other guest has UEFI or Windows.

Two more can't be played: an LRM that hangs if it is updated during a migration (pve-ha-manager 3.3-4), and a race in
which corosync corrupts messages when members change (corosync 3.1.5-pve2).
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from pytest_pveha.sim.defects import Site
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.storage_facts import configured

VMID = 110
"""The guest that has what the regression needs. It runs on the fullest node."""
UEFI = {"bios": "ovmf", "machine": "q35", "efidisk0": f"shared:vm-{VMID}-disk-1,efitype=4m,size=4M"}
WINDOWS = {**UEFI, "ostype": "win11", "tpmstate0": f"shared:vm-{VMID}-disk-2,size=4M,version=v2.0"}
CONTAINER = {"id": f"ct:{VMID}"}
CEPH = {"ceph": {}}


@dataclass(frozen=True)
class Regression:
    plant: Callable[[Site], None]
    finds: str = ""
    """What the site's first quick run must have in its findings, or in its refusal; empty if it misses the defect."""
    night_finds: str = ""
    """The same of its first default night, for a defect that the quick run misses."""
    guest: dict[str, Any] = field(default_factory=dict)
    blocks: dict[str, Any] = field(default_factory=dict)
    simulator: dict[str, Any] = field(default_factory=dict)


REGRESSIONS: dict[str, Regression] = {}


def regression(**how):
    return lambda plant: REGRESSIONS.setdefault(plant.__name__, Regression(plant, **how))


def _has(site, guest, text: str) -> bool:
    """Return whether the text is in the guest's configuration."""
    config = configured(NodeFacts(site.world, site.last_node), guest)
    return any(text in f"{key}: {value}" for key, value in config.items())


def _no_boot_if(site, affected) -> None:
    site.on("started", lambda: site.replace("guest_boots", lambda boots, guest: boots and not affected(guest)))


def _freeze(guest) -> None:
    for process in guest.processes.values():
        process.answering = process.agent_up = False


def _has_its_system(guest) -> bool:
    return (guest.content or guest.sid).endswith(f":{VMID}")


@regression(finds="not_moved")
def ha_migration_fails_at_shutdown(site) -> None:
    """qemu-server 9.1.3"""
    site.replace("migration_error", lambda why, guest, node, target: "migration aborted" if node.going_down else why)


@regression(finds="no shared or replicated storage", blocks=CEPH)
def rbd_commands_fail(site) -> None:
    """Ceph 20.2.4, as reported in discussion 13964 of apache/cloudstack"""
    site.on("started", lambda: site.replace("storage_active", lambda on, storage, node: on and storage.kind != "rbd"))


@regression(finds="network-trial-failed")
def kernel_renames_nics(site) -> None:
    """The guide for the upgrade from 8 to 9. udev predicts no other name."""
    lives = {node.name: node.life for node in site.nodes}
    site.replace("uplink", lambda plugged_in, node: plugged_in and node.life == lives[node.name])
    site.replace("guest_reachable", lambda reached, guest, node: reached and node.life == lives[node.name])


@regression(finds="node-not-back")
def no_network_after_boot(site) -> None:
    """Report 177 of CumulusNetworks/ifupdown2"""
    site.on("started", lambda: site.on("node_booted", site.cut_network))


@regression(night_finds="OSD", blocks=CEPH)
def new_osds_stay_down(site) -> None:
    """pve-manager 9.0.6"""
    site.replace("ceph_starts_at_boot", lambda starts, node, kind: starts and (node.name, kind) != ("pve1", "ceph-osd"))


@regression(finds="migration-trial-failed")
def guests_stall_after_migration(site) -> None:
    """Kernel 6.5.11-5"""
    site.on("guest_migrated", lambda guest, node, target: _freeze(guest))


@regression(finds="migration-trial-failed")
def migration_to_newer_kernel_breaks_guests(site) -> None:
    """Kernel 6.2.16-5. It shows only while the nodes' kernels differ: here pve1 has the new one."""
    site.on("guest_migrated", lambda guest, node, target: target.name == "pve1" and _freeze(guest))


@regression(finds="migration-trial-failed", guest={"settings": WINDOWS})
def windows_with_efi_cannot_migrate(site) -> None:
    """qemu-server 9.0.28"""

    def error(why, guest, node, target):
        return "migration aborted" if _has(site, guest, "ostype: win") and _has(site, guest, "efidisk0") else why

    site.replace("migration_error", error)


@regression(
    finds="migration-trial-failed",
    guest={"storage": "tank", "settings": {"scsi1": f"tank:vm-{VMID}-disk-1,size=8G"}},
    simulator={
        "storages": {"shared": {"type": "nfs"}, "tank": {"type": "zfs"}},
        "replication": [{"guest": f"vm:{VMID}", "target": node} for node in ("pve2", "pve3")],
    },
)
def migration_of_replicated_disks_crashes(site) -> None:
    """pve-qemu 9.2.0-2"""

    def crash(guest, node, target):
        disks = [value for value in configured(NodeFacts(site.world, target), guest).values() if "tank:" in str(value)]
        if len(disks) > 1 and any(job.guest is guest for job in site.world.replication.jobs.values()):
            site.kill_guest(guest)

    site.on("guest_migrated", crash)


@regression(finds="copy-not-booting", guest={"settings": UEFI})
def some_linux_does_not_boot_with_ovmf(site) -> None:
    """pve-edk2-firmware 4.2025.02-2"""
    _no_boot_if(site, _has_its_system)


@regression(finds="copy-not-booting", guest={"settings": WINDOWS})
def windows_with_vbs_does_not_boot(site) -> None:
    """qemu-server 9.1.12"""
    _no_boot_if(site, _has_its_system)


@regression(guest={"settings": WINDOWS})
def localised_windows_loses_its_network(site) -> None:
    """pve-qemu 8.1.2-2"""
    booted = set()
    site.on("started", lambda: site.on("guest_started", lambda guest, node, seconds: booted.add(guest.vmid)))
    site.replace(
        "guest_reachable", lambda ok, guest, node: ok and not (_has_its_system(guest) and guest.vmid in booted)
    )


@regression(finds="hardware-trial-failed", guest={"settings": {"scsihw": "megasas"}})
def no_boot_from_megaraid(site) -> None:
    """pve-qemu 9.0.2-1 and 7.2.0-6"""
    _no_boot_if(site, lambda guest: _has(site, guest, "scsihw: megasas"))


@regression(
    finds="hardware-trial-failed",
    guest={"storage": "lvm", "settings": {"ide2": f"lvm:vm-{VMID}-cloudinit,media=cdrom"}},
    simulator={"storages": {"shared": {"type": "nfs"}, "lvm": {"type": "san"}}},
)
def no_start_with_cloud_init_on_lvm(site) -> None:
    """qemu-server 9.2.6"""

    def error(why, guest, node):
        return "can't write the cloud-init disk" if _has(site, guest, f"lvm:vm-{guest.vmid}-cloudinit") else why

    site.on("started", lambda: site.replace("start_error", error))


@regression(night_finds=f"ct:{VMID}", guest=CONTAINER)
def old_container_needs_cgroup_v1(site) -> None:
    """pve-container 4.0-5"""
    _no_boot_if(site, _has_its_system)


@regression(finds="backup-trial-failed", guest=CONTAINER)
def containers_cannot_be_restored(site) -> None:
    """pve-container 6.0.17"""
    site.replace("restore_error", lambda why, guest: "error extracting archive" if guest.kind == "ct" else why)


@regression(finds="backup-trial-failed", guest={"settings": WINDOWS})
def backup_with_tpm_hangs(site) -> None:
    """pve-qemu 10.1.2-5"""
    site.replace("backup_seconds", lambda seconds, guest: 86_400 if _has(site, guest, "tpmstate0") else seconds)


@regression(finds="backup-trial-failed", guest={"settings": {"scsihw": "virtio-scsi-single"}})
def iothread_hangs_after_backup(site) -> None:
    """pve-qemu 8.1.5-2"""
    stuck = set()

    def with_iothread(drives, guest):
        return {"scsi0": f"{drives['scsi0']},iothread=1"} if guest.vmid == VMID else drives

    site.replace("guest_drives", with_iothread)
    site.on("guest_backed_up", lambda guest: _has(site, guest, "iothread=1") and stuck.add(guest.vmid))
    site.replace("guest_disk_error", lambda why, guest: "Input/output error" if guest.vmid in stuck else why)
