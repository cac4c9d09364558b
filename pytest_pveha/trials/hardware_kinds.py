"""The kinds of virtual hardware that production uses, and the few test guests that have all of their features.

A test guest copies the combination of one real guest. A mixture might fail for a reason that production doesn't have.
Sources: qm.conf(5), pct.conf(5).
"""

from __future__ import annotations

import re
from collections.abc import Hashable, Iterator, Mapping, Set
from dataclasses import dataclass, replace
from typing import TypeVar

from pytest_pveha.handles.guest_devices import Drive, hardware, option
from pytest_pveha.provision.own_guest import DISK, MIB, OwnGuest
from pytest_pveha.terms.guest_id import GuestId

Choice = TypeVar("Choice")

_DRIVERS = {
    "virtio": "virtio_blk", "sata": "ahci", "ide": "ata_piix", "lsi": "sym53c8xx", "megasas": "megaraid_sas",
    "pvscsi": "vmw_pvscsi", "virtio-scsi-pci": "virtio_scsi", "virtio-scsi-single": "virtio_scsi",
}  # fmt: skip
"""The controllers from which our disk boots, each with its driver in Linux."""
_NOT_IN_OVMF = ("lsi", "megasas", "pvscsi")
"""OVMF may be built without their drivers, so a test guest with UEFI gets VirtIO instead."""
_CPUS_OF_32_BITS = re.compile(r"486|pentium\d?|athlon|coreduo|kvm32|qemu32")
_DISK = re.compile(r"(?:scsi|virtio|sata|ide)\d+|rootfs")
_ON = ("1", "on", "yes", "true")


@dataclass(frozen=True, slots=True)
class VmKind:
    """What decides whether a VM boots and migrates, apart from its own system."""

    storage: str
    efi: str = ""
    """The ``efitype``, which selects OVMF's files; empty for SeaBIOS."""
    machine: str = "pc"
    cpu: str = ""
    ostype: str = "l26"
    controller: str = "virtio-scsi-single"
    """The boot disk's SCSI controller, or its bus."""
    iothread: bool = False
    tpm: str = ""
    cloud_init: bool = False
    replicated_disks: bool = False
    """Whether it has several. A live migration mirrors them side by side, each from its dirty bitmap."""

    def __str__(self) -> str:
        cpu = self.cpu and f"CPU {self.cpu}"
        parts = [self._firmware, self.machine, cpu, self.ostype, self.controller, *self._devices]
        return f"VM with {', '.join(filter(None, parts))} on {self.storage}"

    @property
    def features(self) -> set[Hashable]:
        """What it shows. Proxmox sets the firmware up by machine and OS type, and the firmware reads the disk."""
        with_firmware = {(self.efi, one) for one in (self.machine, self.ostype, self.controller)}
        return {*with_firmware, ("cpu", self.cpu), *((device, self.storage) for device in self._devices)}

    @property
    def backup_features(self) -> set[Hashable]:
        """What QEMU's backup treats in a way of its own."""
        return {"VM", *replace(self, cloud_init=False)._devices}

    def beyond_our_disk(self, without: Set[str]) -> str:
        """Return why our disk can't boot with it, if the nodes build it without these parts; empty if it can."""
        driver = _DRIVERS.get(self.controller)
        if driver is None:
            return f"our disk doesn't boot from {self.controller}"
        if driver in without:
            return f"a node's kernel, which our disk uses, lacks the driver {driver}"
        if self.efi and "uefi" in without:
            return "our disk needs the package grub-efi-amd64-bin on all nodes to boot with UEFI"
        if _CPUS_OF_32_BITS.fullmatch(hardware({"cpu": self.cpu}).processor):
            return "our disk needs a CPU of 64 bits"
        if self.cpu and "kvm" in without:
            return "a node has no KVM, which its CPU type may need"
        return ""

    def twin(self, plain: OwnGuest) -> OwnGuest:
        """Return that test guest with this hardware."""
        settings, drives = {"machine": self.machine, "ostype": self.ostype}, {}
        if self.cpu:
            settings["cpu"] = self.cpu
        if self.efi:
            settings["bios"] = "ovmf"
            drives["efidisk0"] = f"{self.storage}:1,efitype={self.efi}"
        if self.tpm:
            drives["tpmstate0"] = f"{self.storage}:1,version={self.tpm}"
        if self.cloud_init:
            drives["ide2"] = f"{self.storage}:cloudinit"
        if self.replicated_disks:  # on this bus, Linux never gives it the boot disk's name
            drives["virtio1"] = f"{self.storage}:{DISK / 2**30:g},backup=0"
        twin = replace(plain, memory=512 * MIB, iothread=self.iothread, extra=settings, extra_drives=drives)
        if self.controller in ("virtio", "sata", "ide"):
            return replace(twin, bus=self.controller)
        return replace(twin, controller=self.controller)

    @property
    def _firmware(self) -> str:
        return f"OVMF {self.efi}" if self.efi else "SeaBIOS"

    @property
    def _devices(self) -> list[str]:
        present = {"iothread": self.iothread, f"TPM {self.tpm}": self.tpm, "cloud-init": self.cloud_init}
        present["several replicated disks"] = self.replicated_disks
        return list(filter(present.get, present))


@dataclass(frozen=True, slots=True)
class ContainerKind:
    """The same of a container."""

    storage: str
    unprivileged: bool
    options: str
    """Its setting ``features``."""
    in_folder: bool
    """Whether its root has the size 0, and so is no image."""

    def __str__(self) -> str:
        privilege = "unprivileged" if self.unprivileged else "privileged"
        options = self.options and f" with {self.options}"
        return f"{privilege} container{options} on {self.storage}"

    @property
    def features(self) -> set[Hashable]:
        options = filter(None, self.options.split(","))
        return {("root", self.storage, self.in_folder), *((self.unprivileged, one) for one in ("container", *options))}

    @property
    def backup_features(self) -> set[Hashable]:
        return {"container"}

    def twin(self, plain: OwnGuest) -> OwnGuest:
        settings = {"unprivileged": str(int(self.unprivileged))}
        if self.options:
            settings["features"] = self.options
        size = 0 if self.in_folder else DISK
        return replace(plain, sid=str(GuestId("ct", plain.number)), memory=64 * MIB, size=size, extra=settings)


Kind = VmKind | ContainerKind


def kind_of(config: Mapping[str, str]) -> Kind | None:
    """Return a guest's kind; None if it has no disk, or is a VM of another architecture."""
    if (disk := _boot_disk(config)) is None:
        return None
    if disk.key == "rootfs":
        in_folder = option(config, "rootfs", "size").rstrip("KMGT") == "0"
        return ContainerKind(disk.storage, config.get("unprivileged") in _ON, config.get("features", ""), in_folder)
    if config.get("arch", "x86_64") != "x86_64":
        return None
    drives = {drive.key: drive for drive in hardware(config).drives}
    storage = drives.get("tpmstate0", disk).storage  # not every storage can hold a TPM's state
    controller = _controller(config, disk)
    if config.get("bios") == "ovmf" and controller in _NOT_IN_OVMF:
        controller = "virtio-scsi-single"
    has_iothread = any(option(config, key, "iothread") in _ON for key in drives)
    return VmKind(
        storage,
        efi=option(config, "efidisk0", "efitype", "2m") if config.get("bios") == "ovmf" else "",
        machine=config.get("machine", "pc"),
        cpu=config.get("cpu", ""),
        ostype=config.get("ostype", "other"),
        controller=controller,
        iothread=has_iothread and controller in ("virtio", "virtio-scsi-single"),
        tpm=option(config, "tpmstate0", "version", "v1.2") if "tpmstate0" in drives else "",
        cloud_init=any(drive.made_anew and drive.storage == storage for drive in drives.values()),
    )


def as_replicated(config: Mapping[str, str], kind: Kind) -> Kind:
    """Return the kind of a guest that has a replication job."""
    if not isinstance(kind, VmKind):
        return kind
    disks = [disk for disk in _disks(config).values() if disk.replicated and disk.storage == kind.storage]
    return replace(kind, replicated_disks=len(disks) > 1)


def never_copied(config: Mapping[str, str], kind: Kind) -> Iterator[str]:
    """Yield what a guest of that kind has, and its test guest doesn't get."""
    found = hardware(config)
    if config.get("bios") == "ovmf" and option(config, "efidisk0", "pre-enrolled-keys") in _ON:
        yield "Secure Boot"
    if isinstance(kind, VmKind) and (disk := _boot_disk(config)) and _controller(config, disk) != kind.controller:
        yield f"the controller {_controller(config, disk)} with UEFI"
    if found.devices or found.mapped:
        yield "devices of the node"
    if any(drive.made_anew and drive.storage != kind.storage for drive in found.drives):
        yield "cloud-init on a second storage"
    yield from (f"the setting {key}" for key in ("args", "hugepages", *found.not_live) if key in config)


def fewest(offers: Mapping[Choice, Set[Hashable]], wanted: Set[Hashable]) -> list[Choice]:
    """Return few choices that together offer as much of what is wanted as all do, the most useful first."""
    chosen, left = [], set(wanted)
    while gains := {choice: len(left & offer) for choice, offer in offers.items() if left & offer}:
        chosen.append(max(gains, key=gains.__getitem__))
        left -= offers[chosen[-1]]
    return chosen


def _disks(config: Mapping[str, str]) -> dict[str, Drive]:
    return {one.key: one for one in hardware(config).drives if _DISK.fullmatch(one.key) and not one.medium}


def _boot_disk(config: Mapping[str, str]) -> Drive | None:
    disks = _disks(config)
    order = [*option(config, "boot", "order").split(";"), config.get("bootdisk", ""), *disks]
    return next((disks[key] for key in order if key in disks), None)


def _controller(config: Mapping[str, str], disk: Drive) -> str:
    bus = disk.key.rstrip("0123456789")
    return config.get("scsihw", "lsi") if bus == "scsi" else bus
