"""The packages that a recovery depends on, and which proofs another version of each reopens.

Proxmox's names: pve-manager, PVE/API2/APT.pm, and qemu-server, debian/control.
"""

from collections.abc import Mapping
from enum import Flag, auto
from typing import Final

ADDED_PACKAGES: Final = (
    "pve-edk2-firmware", "pve-edk2-firmware-ovmf", "swtpm", "libpve-common-perl", "libpve-network-perl", "frr",
    "multipath-tools", "open-iscsi", "lvm2", "proxmox-backup-client", "libproxmox-backup-qemu0", "corosync-qdevice",
)  # fmt: skip
"""Runs of earlier versions didn't ask about these. Every node of Proxmox VE has some of them."""

PACKAGES: Final = (
    "pve-manager", "pve-ha-manager", "pve-cluster", "corosync", "libknet1t64", "libknet1", "qemu-server",
    "pve-qemu-kvm", "pve-container", "lxc-pve", "libpve-storage-perl", "pve-firewall", "pve-firmware", "ifupdown2",
    "ceph-osd", "ceph-mon", "zfsutils-linux", "systemd", "openssh-server", *ADDED_PACKAGES,
)  # fmt: skip


class Proofs(Flag):
    """The groups of proofs that an update can reopen."""

    FAILOVER = auto()
    """Each node, each guest's forecast, and the tests of a node's or a link's loss."""
    MIGRATION = auto()
    OSD = auto()
    RESTORE = auto()
    ALL = FAILOVER | MIGRATION | OSD | RESTORE


_MEMBERSHIP: Final = ("corosync", "libknet1t64", "libknet1", "corosync-qdevice", "pve-ha-manager")
_NETWORK: Final = ("ifupdown2", "libpve-network-perl", "frr", "pve-firewall")
_GUEST_START: Final = (
    "qemu-server",
    "pve-edk2-firmware",
    "pve-edk2-firmware-ovmf",
    "swtpm",
    "pve-container",
    "lxc-pve",
)

REOPENS_ONLY: Final[Mapping[str, Proofs]] = {
    # migrations go through an SSH tunnel: qemu-server, PVE/QemuMigrate.pm
    "openssh-server": Proofs.MIGRATION,
    "proxmox-backup-client": Proofs.RESTORE,
    **dict.fromkeys(_MEMBERSHIP, Proofs.FAILOVER | Proofs.MIGRATION),
    **dict.fromkeys(_NETWORK, Proofs.FAILOVER | Proofs.MIGRATION | Proofs.OSD),
    **dict.fromkeys(_GUEST_START, Proofs.FAILOVER | Proofs.MIGRATION | Proofs.RESTORE),
}
"""Any other package reopens all proofs, as a kernel does. docs/reference/acceptance.md shows this table."""
