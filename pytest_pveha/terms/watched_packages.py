"""The packages that a recovery depends on, and which proofs another version of each reopens."""

from collections.abc import Mapping
from enum import Flag, auto
from typing import Final

_OF_PROXMOX: Final = """
    amd64-microcode ceph ceph-fuse corosync criu dnsmasq frr-pythontools gfs2-utils ifupdown ifupdown2 intel-microcode
    ksm-control-daemon ksmtuned libjs-extjs libknet1 libproxmox-acme-perl libproxmox-backup-qemu0 libproxmox-rs-perl
    libpve-access-control libpve-apiclient-perl libpve-cluster-api-perl libpve-cluster-perl libpve-common-perl
    libpve-guest-common-perl libpve-http-server-perl libpve-network-perl libpve-notify-perl libpve-rs-perl
    libpve-storage-perl libqb0 libspice-server1 lvm2 lxc-pve lxcfs novnc-pve openvswitch-switch proxmox-backup-client
    proxmox-backup-file-restore proxmox-backup-restore-image proxmox-enterprise-support-keyring proxmox-firewall
    proxmox-kernel-helper proxmox-mail-forward proxmox-mini-journalreader proxmox-offline-mirror-helper proxmox-ve
    proxmox-widget-toolkit pve-cluster pve-container pve-docs pve-edk2-firmware pve-esxi-import-tools pve-firewall
    pve-firmware pve-ha-manager pve-i18n pve-manager pve-qemu-kvm pve-xtermjs pve-zsync qemu-server smartmontools
    spiceterm swtpm vncterm zfsutils-linux
"""
"""What ``pveversion -v`` lists: pve-manager 9.2.11, PVE/API2/APT.pm, versions. The kernel is read apart."""

_FURTHER: Final = """
    ceph-common librados2 librbd1 ceph-mon ceph-osd corosync-qdevice libknet1t64 frr multipath-tools open-iscsi
    openssh-server pve-edk2-firmware-ovmf systemd
"""

_HARMLESS: Final = """
    libjs-extjs proxmox-widget-toolkit pve-docs pve-i18n novnc-pve pve-xtermjs spiceterm vncterm
    libproxmox-acme-perl libpve-notify-perl proxmox-mail-forward proxmox-mini-journalreader smartmontools
    proxmox-ve proxmox-enterprise-support-keyring proxmox-offline-mirror-helper
    proxmox-backup-file-restore proxmox-backup-restore-image pve-esxi-import-tools pve-zsync
"""
"""By line: the web interface; certificates and messages; packaging; tools that no failover or whole restore uses."""

PACKAGES: Final = tuple(sorted({*_OF_PROXMOX.split(), *_FURTHER.split()} - {*_HARMLESS.split()}))

_FIRST_ASKED: Final = frozenset({
    "pve-manager", "pve-ha-manager", "pve-cluster", "corosync", "libknet1t64", "libknet1", "qemu-server",
    "pve-qemu-kvm", "pve-container", "lxc-pve", "libpve-storage-perl", "pve-firewall", "pve-firmware", "ifupdown2",
    "ceph-osd", "ceph-mon", "zfsutils-linux", "systemd", "openssh-server",
})  # fmt: skip
_THEN_ASKED: Final = frozenset({
    "pve-edk2-firmware", "pve-edk2-firmware-ovmf", "swtpm", "libpve-common-perl", "libpve-network-perl", "frr",
    "multipath-tools", "open-iscsi", "lvm2", "proxmox-backup-client", "libproxmox-backup-qemu0", "corosync-qdevice",
})  # fmt: skip
ADDED_PACKAGES: Final = (_THEN_ASKED, frozenset(PACKAGES) - _FIRST_ASKED - _THEN_ASKED)
"""Each group that runs of earlier versions didn't ask about. Every node of Proxmox VE has some of each."""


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
"""Any other of ``PACKAGES`` reopens all proofs, as a kernel does. docs/reference/acceptance.md shows this table."""
