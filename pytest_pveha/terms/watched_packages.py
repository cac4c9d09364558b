"""The packages and other parts of a node that a recovery depends on, and which proofs a change of each reopens."""

import re
from collections.abc import Iterable, Mapping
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

_OF_STORAGES_AND_BOOT: Final = """
    drbd-utils linstor-proxmox linstor-satellite linstor-controller nfs-common cifs-utils glusterfs-client nvme-cli
    libiscsi7 dmsetup thin-provisioning-tools btrfs-progs ocfs2-tools dlm-controld ceph-mgr ceph-mds libqb100
    grub-common grub-pc grub-efi-amd64 grub-efi-amd64-signed shim-signed systemd-boot systemd-boot-efi
    initramfs-tools zfs-initramfs
"""
"""We also watch each kernel module that DKMS builds, such as DRBD's, and each package with a storage plugin."""

_HARMLESS: Final = """
    libjs-extjs proxmox-widget-toolkit pve-docs pve-i18n novnc-pve pve-xtermjs spiceterm vncterm
    libproxmox-acme-perl libpve-notify-perl proxmox-mail-forward proxmox-mini-journalreader smartmontools
    proxmox-ve proxmox-enterprise-support-keyring proxmox-offline-mirror-helper
    proxmox-backup-file-restore proxmox-backup-restore-image pve-esxi-import-tools pve-zsync
"""
"""By line: the web interface; certificates and messages; packaging; tools that no failover or whole restore uses."""

PACKAGES: Final = frozenset((_OF_PROXMOX + _FURTHER + _OF_STORAGES_AND_BOOT).split()) - {*_HARMLESS.split()}

NICS = "NICs"
CEPH_DAEMONS = "Ceph daemons"
"""Parts of a node's software: the names of its physical NICs, and the versions that its mons and OSDs run."""
ALL_LINKS: Final = "network cards"
"""A second key for ``NICS`` in stored records. Without that key beside it, it may have VNets and bridges too."""
NIC_NAME: Final = re.compile(r"(?:en[ospP]|ib[ops]?|eth|nic)\d+(?:[a-z]{1,2}\d+)*|enx[0-9a-f]{12}")
"""The names that the kernel, udev (systemd.net-naming-scheme(7)) and Proxmox's pinning give to a NIC."""

_FIRST_ASKED: Final = frozenset({
    "pve-manager", "pve-ha-manager", "pve-cluster", "corosync", "libknet1t64", "libknet1", "qemu-server",
    "pve-qemu-kvm", "pve-container", "lxc-pve", "libpve-storage-perl", "pve-firewall", "pve-firmware", "ifupdown2",
    "ceph-osd", "ceph-mon", "zfsutils-linux", "systemd", "openssh-server",
})  # fmt: skip
_THEN_ASKED: Final = frozenset({
    "pve-edk2-firmware", "pve-edk2-firmware-ovmf", "swtpm", "libpve-common-perl", "libpve-network-perl", "frr",
    "multipath-tools", "open-iscsi", "lvm2", "proxmox-backup-client", "libproxmox-backup-qemu0", "corosync-qdevice",
})  # fmt: skip
_ASKED_SINCE: Final = {
    **dict.fromkeys((_OF_PROXMOX + _FURTHER).split(), 2),
    **dict.fromkeys(_THEN_ASKED, 1),
    **dict.fromkeys(_FIRST_ASKED, 0),
}
"""Package → the group with which we began to watch it. All others are the newest group."""


def not_asked(packages: Iterable[str], recorded: Iterable[str]) -> set[str]:
    """Return those of the packages that a run didn't ask about, going by the ones that it has recorded.

    Every node of Proxmox VE has some package of each group.
    """
    asked_groups = {0, *map(_ASKED_SINCE.get, recorded)}
    return {name for name in packages if _ASKED_SINCE.get(name) not in asked_groups}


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
    # Their packages reopen everything. A test that boots a node restarts them, and must not end its own proof.
    CEPH_DAEMONS: Proofs.OSD,
    **dict.fromkeys(_MEMBERSHIP, Proofs.FAILOVER | Proofs.MIGRATION),
    **dict.fromkeys(_NETWORK, Proofs.FAILOVER | Proofs.MIGRATION | Proofs.OSD),
    **dict.fromkeys(_GUEST_START, Proofs.FAILOVER | Proofs.MIGRATION | Proofs.RESTORE),
}
"""Any other of ``PACKAGES`` reopens all proofs, as a kernel does. docs/reference/acceptance.md shows this table."""
