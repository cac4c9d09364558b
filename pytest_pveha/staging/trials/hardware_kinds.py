"""The kinds of virtual hardware that production uses, and the few test guests that have all of their features.

A test guest copies the combination of one real guest. A mixture might fail for a reason that production doesn't have.
Sources: qm.conf(5), pct.conf(5).
"""

import re
from collections.abc import Hashable, Iterator, Mapping, Set
from dataclasses import dataclass, replace

from pytest_pveha.handles.guests.guest_devices import (
    Drive,
    boot_disk,
    controller_of,
    disks_of,
    effective_cpu,
    hardware,
    nics,
    option,
)
from pytest_pveha.staging.provision.own_guest import DISK, MIB, OwnGuest
from pytest_pveha.terms.guest_id import GuestId

VM_MEMORY = 512 * MIB

_DRIVERS = {
    "virtio": "virtio_blk", "sata": "ahci", "ide": "ata_piix", "lsi": "sym53c8xx", "megasas": "megaraid_sas",
    "pvscsi": "vmw_pvscsi", "virtio-scsi-pci": "virtio_scsi", "virtio-scsi-single": "virtio_scsi",
}  # fmt: skip
"""The controllers from which our disk boots, each with its driver in Linux."""
_NOT_IN_OVMF = ("lsi", "megasas")
"""OVMF may be built without their drivers, so a test guest with UEFI gets VirtIO instead. Proxmox's builds have the
one for PVSCSI (pve-edk2-firmware 4.2025.05, debian/rules)."""
_BOOT_DISK = "boot disk"
_EFI_DISK = "EFI disk"
_TPM = "TPM state"
_CLOUD_INIT = "cloud-init drive"
_RAW = "raw"
_FORMAT_IN_NAME = re.compile(r"\.(qcow2|vmdk)$")
_CPUS_OF_32_BITS = re.compile(r"486|pentium\d?|athlon|coreduo|kvm32|qemu32")
_ON = ("1", "on", "yes", "true")


@dataclass(frozen=True, slots=True)
class VmKind:
    """What decides whether a VM boots and migrates, apart from its own system."""

    storage: str
    """Of its boot disk."""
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
    nics: tuple[str, ...] = ()
    """The models of its NICs, each once."""
    multiqueue: bool = False
    elsewhere: tuple[tuple[str, str], ...] = ()
    """Each of its small drives that isn't beside the boot disk, with its storage."""
    formats: tuple[tuple[str, str], ...] = ()
    """Each of its drives that isn't raw, with its format. A storage's default may be one with which the machine type
    doesn't start: a volume chain's qcow2 needs version 10.0 (qemu-server 9.2.6, print_drive_commandline_full)."""

    def __str__(self) -> str:
        cpu = self.cpu and f"CPU {self.cpu}"
        parts = [self._firmware, self.machine, cpu, self.ostype, self.controller, *self._devices, *self._nics]
        parts += [f"{name} {drive}" for drive, name in self.formats]
        others = "".join(f", {drive} on {storage}" for drive, storage in self.elsewhere)
        return f"VM with {', '.join(filter(None, parts))} on {self.storage}{others}"

    @property
    def storages(self) -> set[str]:
        return {self.storage, *(storage for _, storage in self.elsewhere)}

    @property
    def features(self) -> set[Hashable]:
        """The combinations that its boot proves. Firmware is paired with machine, OS type and disk controller."""
        with_firmware = {(self.efi, part) for part in (self.machine, self.ostype, self.controller)}
        on_storage = {(device, self.storage) for device in (_BOOT_DISK, *self._devices)}
        with_machine = {(nic, self.machine) for nic in self._nics}
        with_format = {(drive, name, self._storage_of(drive)) for drive, name in self.formats}
        return {*with_firmware, ("cpu", self.cpu), *on_storage, *self.elsewhere, *with_machine, *with_format}

    @property
    def backup_features(self) -> set[Hashable]:
        """What QEMU's backup treats in a way of its own."""
        return {"VM", *self.for_backup._devices}

    @property
    def for_backup(self) -> VmKind:
        """The kind as a backup holds it. A restore puts all drives on one storage, which must hold a TPM's state."""
        return replace(self.all_on(self._storage_of(_TPM)), cloud_init=False, nics=(), multiqueue=False)

    def all_on(self, storage: str) -> VmKind:
        """Return the kind with all drives on that storage. They are raw, which every storage takes."""
        return replace(self, storage=storage, elsewhere=(), formats=())

    @property
    def needs_bridge(self) -> bool:
        """Whether its NIC is like production's only on a bridge. VirtIO takes its offloads and MTU from there."""
        return "virtio" in self.nics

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

    def applied_to(self, plain: OwnGuest, bridge: str = "") -> OwnGuest:
        """Return that test guest with this hardware. Its NICs are disconnected."""
        settings = {"machine": self.machine, "ostype": self.ostype}
        drives = {}
        settings |= {f"net{index}": self._nic(model, bridge) for index, model in enumerate(self.nics)}
        if self.cpu:
            settings["cpu"] = self.cpu
        if self.efi:
            settings["bios"] = "ovmf"
            options = f"efitype={self.efi},format={self._format_of(_EFI_DISK)}"
            drives["efidisk0"] = f"{self._storage_of(_EFI_DISK)}:1,{options}"
        if self.tpm:
            drives["tpmstate0"] = f"{self._storage_of(_TPM)}:1,version={self.tpm}"
        if self.cloud_init:
            drives["ide2"] = f"{self._storage_of(_CLOUD_INIT)}:cloudinit,format={self._format_of(_CLOUD_INIT)}"
        disk_format = self._format_of(_BOOT_DISK)
        if self.replicated_disks:  # on this bus, Linux never gives it the boot disk's name
            drives["virtio1"] = f"{self.storage}:{DISK / 2**30:g},backup=0,format={disk_format}"
        guest = replace(plain, memory=VM_MEMORY, iothread=self.iothread, extra=settings, extra_drives=drives)
        guest = replace(guest, disk_format=disk_format)
        if self.controller in ("virtio", "sata", "ide"):
            return replace(guest, bus=self.controller)
        return replace(guest, controller=self.controller)

    def _nic(self, model: str, bridge: str) -> str:
        """Return a NIC's setting. Only VirtIO gets the bridge: QEMU announces a migrated VM on each link that is up.

        Proxmox doesn't disconnect the NIC again on the target (qemu-server 9.2.6, vm_start_nolock). VirtIO brings that
        state along (QEMU, virtio_net_post_load_device), but we don't know that of every model.
        """
        if model != "virtio" or not bridge:
            return f"{model},link_down=1"
        queues = ",queues=2" if self.multiqueue else ""
        return f"virtio,bridge={bridge},link_down=1{queues}"

    def _storage_of(self, drive: str) -> str:
        return dict(self.elsewhere).get(drive, self.storage)

    def _format_of(self, drive: str) -> str:
        return dict(self.formats).get(drive, _RAW)

    @property
    def _nics(self) -> list[str]:
        names = [f"{model} NIC" for model in self.nics]
        return [*names, "multiqueue"] if self.multiqueue else names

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
    """What decides whether a container starts, apart from its own system."""

    storage: str
    unprivileged: bool
    options: str
    """Its setting ``features``."""
    in_folder: bool
    """Whether its root has the size 0, and so is no image."""
    has_nic: bool = False

    def __str__(self) -> str:
        privilege = "unprivileged" if self.unprivileged else "privileged"
        parts = " and ".join(filter(None, [self.options, "a NIC" if self.has_nic else ""]))
        return f"{privilege} container{parts and f' with {parts}'} on {self.storage}"

    @property
    def storages(self) -> set[str]:
        return {self.storage}

    @property
    def features(self) -> set[Hashable]:
        options = filter(None, [*self.options.split(","), "NIC" if self.has_nic else ""])
        with_privilege = {(self.unprivileged, part) for part in ("container", *options)}
        return {("root", self.storage, self.in_folder), *with_privilege}

    @property
    def backup_features(self) -> set[Hashable]:
        return {"container"}

    @property
    def for_backup(self) -> ContainerKind:
        return replace(self, has_nic=False)

    @property
    def needs_bridge(self) -> bool:
        return self.has_nic

    def applied_to(self, plain: OwnGuest, bridge: str = "") -> OwnGuest:
        """Return that test guest as a container of this kind. Its NIC is disconnected.

        Proxmox never plugs a disconnected NIC into its bridge (pve-container 6.1.10, LXC.pm, net_tap_plug).
        """
        settings = {"unprivileged": str(int(self.unprivileged))}
        if self.has_nic and bridge:
            settings["net0"] = f"name=eth0,bridge={bridge},link_down=1"
        if self.options:
            settings["features"] = self.options
        size = 0 if self.in_folder else DISK
        return replace(plain, sid=str(GuestId("ct", plain.number)), memory=64 * MIB, size=size, extra=settings)


Kind = VmKind | ContainerKind


def kind_of(config: Mapping[str, str]) -> Kind | None:
    """Return a guest's kind; None if it has no disk, or is a VM of another architecture."""
    if (disk := boot_disk(config)) is None:
        return None
    if disk.key == "rootfs":
        in_folder = option(config, "rootfs", "size").rstrip("KMGT") == "0"
        unprivileged = config.get("unprivileged") in _ON
        options = config.get("features", "")
        return ContainerKind(disk.storage, unprivileged, options, in_folder, has_nic=bool(nics(config)))
    return _vm_kind(config, disk) if config.get("arch", "x86_64") == "x86_64" else None


def _vm_kind(config: Mapping[str, str], disk: Drive) -> VmKind:
    """Return the kind of a VM with this configuration and boot disk."""
    drives = {drive.key: drive for drive in hardware(config).drives}
    controller = controller_of(config, disk)
    # the UEFI firmware may lack these controllers' drivers
    if config.get("bios") == "ovmf" and controller in _NOT_IN_OVMF:
        controller = "virtio-scsi-single"
    has_iothread = any(option(config, key, "iothread") in _ON for key in drives)
    small = _small_drives(config)
    own_nics = nics(config).values()
    return VmKind(
        disk.storage,
        efi=option(config, "efidisk0", "efitype", "2m") if config.get("bios") == "ovmf" else "",
        machine=config.get("machine", "pc"),
        cpu=effective_cpu(config),
        ostype=config.get("ostype", "other"),
        controller=controller,
        iothread=has_iothread and controller in ("virtio", "virtio-scsi-single"),
        tpm=option(config, "tpmstate0", "version", "v1.2") if "tpmstate0" in drives else "",
        cloud_init=_CLOUD_INIT in small,
        nics=tuple(sorted({nic.model for nic in own_nics if nic.model})),
        multiqueue=any(nic.has_multiqueue for nic in own_nics),
        elsewhere=tuple(sorted((name, own.storage) for name, own in small.items() if own.storage != disk.storage)),
        formats=tuple(sorted(_formats(config, {_BOOT_DISK: disk, **small}))),
    )


def as_replicated(config: Mapping[str, str], kind: Kind) -> Kind:
    """Return the kind of a guest that has a replication job."""
    if not isinstance(kind, VmKind):
        return kind
    disks = [disk for disk in disks_of(config).values() if disk.replicated and disk.storage == kind.storage]
    return replace(kind, replicated_disks=len(disks) > 1)


def never_copied(config: Mapping[str, str], kind: Kind) -> Iterator[str]:
    """Yield, in words, each part of the guest's hardware that a test guest of its kind doesn't get."""
    parts = hardware(config)
    if config.get("bios") == "ovmf" and option(config, "efidisk0", "pre-enrolled-keys") in _ON:
        yield "Secure Boot"
    if isinstance(kind, VmKind) and (disk := boot_disk(config)) and controller_of(config, disk) != kind.controller:
        yield f"the controller {controller_of(config, disk)} with UEFI"
    if parts.devices or parts.mapped:
        yield "devices of the node"
    yield from (f"the setting {key}" for key in ("args", "hugepages", *parts.not_live) if key in config)


def other_storages(config: Mapping[str, str], kind: Kind) -> set[str]:
    """Return the storages of the guest's further disks, on which its test guest has nothing."""
    drives = hardware(config).drives
    return {drive.storage for drive in drives if drive.storage and not drive.medium} - kind.storages


def fewest[Choice](offers: Mapping[Choice, Set[Hashable]], wanted: Set[Hashable]) -> list[Choice]:
    """Return few choices that together cover as much of ``wanted`` as possible: greedily, the most useful first."""
    chosen = []
    left = set(wanted)
    while gains := {choice: len(left & offer) for choice, offer in offers.items() if left & offer}:
        chosen.append(max(gains, key=gains.__getitem__))
        left -= offers[chosen[-1]]
    return chosen


def _formats(config: Mapping[str, str], drives: Mapping[str, Drive]) -> Iterator[tuple[str, str]]:
    """Yield each of these drives that isn't raw, with its format. Proxmox chooses that of a TPM's state itself."""
    for name, drive in drives.items():
        ending = _FORMAT_IN_NAME.search(drive.volume)
        disk_format = ending[1] if ending else option(config, drive.key, "format", _RAW)
        if disk_format != _RAW and name != _TPM:
            yield name, disk_format


def _small_drives(config: Mapping[str, str]) -> dict[str, Drive]:
    """Return the TPM state, the EFI disk and the cloud-init drive, as far as the VM has them, by our names for them."""
    name_by_key = {"tpmstate0": _TPM}
    if config.get("bios") == "ovmf":
        name_by_key["efidisk0"] = _EFI_DISK
    drives = [drive for drive in hardware(config).drives if drive.storage]
    name_by_key |= {drive.key: _CLOUD_INIT for drive in drives if drive.made_anew}
    return {name_by_key[drive.key]: drive for drive in drives if drive.key in name_by_key}
