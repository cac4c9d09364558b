"""Disks, media, devices and bridges in a guest's configuration: qm.conf(5), pct.conf(5)."""

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple

from pytest_pveha.handles.guests.guest_paths import HostPath, holds_data, host_paths, passed_through
from pytest_pveha.handles.nodes.processor_types import inherited_features, needed_features
from pytest_pveha.terms.boot_settings import BOOT_VOLUME, BOOT_VOLUME_SIZE, CORES, DISK_STORAGES, MEMORY
from pytest_pveha.terms.guest_os import System, identity_of
from pytest_pveha.terms.property_strings import disk_size, main_value, options_of
from pytest_pveha.terms.site_size import MOST_GUESTS

_DRIVE = re.compile(r"(?:scsi|virtio|sata|ide|mp)\d+|efidisk0|tpmstate0|rootfs")
_DISK = re.compile(r"(?:scsi|virtio|sata|ide)\d+|rootfs")
_VOLUME_NUMBER = re.compile(r"-(?P<number>\d+-disk-\d+)(?:\.\w+)?$")
"""Owner and index tell a storage's volumes apart, whatever their format (pve-storage, get_next_vm_diskname)."""
_SUBVOLUME = re.compile(r"[:/]subvol-[^/]*$")
_DEVICE = re.compile(r"hostpci\d+|usb\d+")
_PORT = re.compile(r"(?:serial|parallel)\d+")
"""Ports of the node, or ``socket``, which any node can make (qemu-server 9.2.6, check_local_resources)."""
_CARD = re.compile(r"net\d+")
_NIC_MODEL = re.compile(r"virtio|e1000.*|i8255.+|ne2k_.+|pcnet|rtl8139|vmxnet3")
_MAPPED = re.compile(r"(?P<kind>hostpci|usb|virtiofs)\d+")
_KINDS = {"hostpci": "pci", "usb": "usb", "virtiofs": "dir"}
_OFF = ("0", "no", "off", "false")
_ETHERNET_MTU = 1500
_UNTAGGED = 1
"""The VLAN in which a bridge carries untagged frames."""
WIDEST_TRUNK = 16
"""The most VLANs in a range of ``trunks`` that all count as used."""
_CLOUD_INIT = re.compile(r"[^:]+:(?:\d+/)?vm-\d+-cloudinit(?:\.\w+)?")


class NicLink(NamedTuple):
    """What a NIC is connected to."""

    bridge: str
    vlan: int = 0

    def __str__(self) -> str:
        return f"{self.bridge} VLAN {self.vlan}" if self.vlan else self.bridge


class GuestNic(NamedTuple):
    """A guest's NIC, as its setting describes it."""

    model: str
    """Such as ``virtio`` or ``e1000``; ``veth`` in a container."""
    options: Mapping[str, str]

    @property
    def link(self) -> NicLink:
        return NicLink(self.options.get("bridge", ""), _count(self.options, "tag", 0))

    @property
    def trunks(self) -> list[range]:
        """The VLANs that the guest tags itself."""
        named = re.findall(r"(\d{1,4})(?:-(\d{1,4}))?", self.options.get("trunks", ""))
        return [range(int(first), int(last or first) + 1) for first, last in named]

    @property
    def links(self) -> list[NicLink]:
        """Its own link, and the VLANs of its trunks. A wide range, such as 2-4094, doesn't say which are in use."""
        vlans = [vlan for trunk in self.trunks if len(trunk) <= WIDEST_TRUNK for vlan in trunk]
        return [self.link, *(NicLink(self.link.bridge, vlan) for vlan in vlans if vlan != _UNTAGGED)]

    @property
    def is_connected(self) -> bool:
        return "bridge" in self.options and not self.is_link_down

    @property
    def is_link_down(self) -> bool:
        return self.options.get("link_down", "0") not in _OFF

    @property
    def has_multiqueue(self) -> bool:
        return self.model == "virtio" and _count(self.options, "queues") > 1

    @property
    def mtu(self) -> int | None:
        """The MTU that Proxmox VE sets; 0 means the bridge's. None for an emulated NIC, where the guest decides."""
        if self.model not in ("virtio", "veth"):
            return None
        given = _count(self.options, "mtu")
        return given if given > 1 else 0


class DeviceUse(NamedTuple):
    """A setting that gives a VM a PCI or USB device of its node."""

    kind: str
    mapping: str
    """Empty if it names the device in ``host``."""
    host: str
    is_mediated: bool


@dataclass(frozen=True, slots=True)
class Drive:
    """A disk or medium of a guest."""

    key: str
    storage: str
    """The volume's storage; empty for a path or a device of the node."""
    volume: str
    medium: bool
    """Whether it is a CD, which the guest doesn't need."""
    replicated: bool
    shared: bool = False
    """Whether the configuration says that every node has the same mount point (pct.conf(5), shared)."""
    made_anew: bool = False
    """Whether PVE recreates it at each start, as for cloud-init (qemu-server, Cloudinit.pm)."""
    backed_up: bool = True
    """Whether vzdump includes it. A container's mount points need an option for that, and paths of the node are never
    included (pve-container, LXC/Config.pm; qemu-server, QemuConfig.pm)."""
    unsafe: bool = False
    """Whether data that the guest considers written may exist only in the node's memory (qm.conf(5), cache)."""
    mounts_late: bool = False
    """Whether it is a container's disk that waits after a crash: see ``terms.crashed_disks``."""

    @property
    def is_bind_mount(self) -> bool:
        """Whether it is a folder of the node (pve-container, LXC/Config.pm, classify_mountpoint)."""
        return self.key.startswith(("rootfs", "mp")) and not self.storage and not self.volume.startswith("/dev/")


@dataclass(frozen=True, slots=True)
class Hardware:
    """What a guest needs on the node that starts it."""

    drives: tuple[Drive, ...]
    devices: tuple[str, ...]
    """Devices of one node, passed through without a mapping: ``hostpci0: 0000:3b:00.0``, ``serial1: /dev/ttyUSB0``."""
    bridges: frozenset[str] = frozenset()
    """Bridges or SDN vnets that its network cards are connected to."""
    networks: frozenset[str] = frozenset()
    """The same bridges, with each card's VLAN if it has one: ``vmbr0``, ``vmbr0 VLAN 20``."""
    files: Mapping[str, str] = field(default_factory=dict)
    """Volumes that the guest needs to start, each with its purpose: the hook script (``pre-start``, GuestHelpers.pm),
    and files for cloud-init (``cicustom``, read whenever the drive is created: qemu-server, Cloudinit.pm)."""
    processors: int = 0
    """Processors that a node must have to start the VM (qemu-server, config_to_command); 0 for a container."""
    processor: str = ""
    """The CPU type."""
    features: frozenset[str] = frozenset()
    """What that type needs of a node's processor, by the kernel's names."""
    machine: str = ""
    """QEMU's machine type, if the configuration has one of a certain version."""
    mapped: frozenset[tuple[str, str]] = frozenset()
    """Kind and name of each resource mapping that it uses (``pci``, ``gpu``). A mapping has a device per node."""
    paths: tuple[HostPath, ...] = ()
    """Files, folders and devices of the node that any other setting names."""
    inherited: frozenset[str] = frozenset()
    """The features that it gets from the node's CPU, if that has them."""
    balloon: int = 0
    """The bytes down to which the node may shrink the VM when memory is short; 0 if it may not."""
    huge_pages: str = ""
    """The size of the VM's huge pages in MiB, or ``any``; empty if it uses none."""
    mtus: frozenset[tuple[str, int]] = frozenset()
    """Bridge and MTU of each NIC whose MTU Proxmox VE sets: VirtIO and containers. 0 means the bridge's MTU."""
    cpu_limit: float = 0.0
    """The processors that HA's static scheduler counts for a container; 0 if it has no limit (pve-container,
    LXC/Config.pm, get_derived_property)."""
    not_live: tuple[str, ...] = ()
    """The settings, other than devices, with which no VM migrates live (qemu-server 9.2.6, check_local_resources)."""
    vnc_clipboard: bool = False
    links: Mapping[NicLink, int] = field(default_factory=dict)
    """The MTU in each network of a NIC that isn't disconnected. 0 means the bridge's MTU."""
    nics: tuple[GuestNic, ...] = field(default=(), compare=False)
    """Those that are connected to a bridge."""
    gateways: frozenset[tuple[str, str]] = field(default=frozenset(), compare=False)
    """Each gateway that its configuration or its cloud-init names, after the bridge on which it lies."""
    lxc_targets: tuple[str, ...] = field(default=(), compare=False)
    """The paths in a container at which its lines ``lxc.mount.entry`` mount something."""
    system: System = field(default_factory=System, compare=False)
    config: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    """The settings that this was read from."""

    @property
    def late_mounts(self) -> int:
        """How many of its disks wait after a crash before they mount."""
        return sum(drive.mounts_late for drive in self.drives)

    @property
    def device_uses(self) -> list[DeviceUse]:
        uses = []
        for key, value in self.config.items():
            if _DEVICE.fullmatch(key):
                options = options_of(value)
                kind = _KINDS[key.rstrip("0123456789")]
                uses.append(DeviceUse(kind, options.get("mapping", ""), main_value(value, "host"), "mdev" in options))
        return uses

    @property
    def boots_with_all_memory(self) -> bool:
        """Whether the VM takes its whole configured memory when it starts, however little it uses later.

        Windows writes to all of it (virtio-win/kvm-guest-drivers-windows, issue 964), VFIO pins it for a PCI device,
        and huge pages are preallocated (qemu-server 9.2.26, Memory.pm, print_mem_object).
        """
        is_windows = self.config.get("ostype", "").startswith("w")  # Helpers.pm, windows_version
        return is_windows or bool(self.huge_pages or any(use.kind == "pci" for use in self.device_uses))

    @property
    def may_share_memory(self) -> bool:
        """Whether other processes may map the VM's memory, as virtiofsd does (Memory.pm, print_mem_object)."""
        return any(kind == "dir" for kind, _ in self.mapped) or "memory-backend" in self.config.get("args", "")

    @property
    def node_drives(self) -> list[Drive]:
        """The drives that are a path of its node, unless their setting says that all nodes share it."""
        return [drive for drive in self.drives if not drive.storage and not drive.shared]

    @property
    def all_paths(self) -> list[HostPath]:
        """Its ``paths``, and the drives that are a path. Proxmox VE doesn't check whether a shared one is shared."""
        paths = list(self.paths)
        for drive in self.drives:
            if drive.storage:
                continue
            is_writable = option(self.config, drive.key, "ro", "0") in _OFF
            has_data = is_writable and not drive.medium and holds_data(drive.volume)
            by_hook = drive.shared and bool(self.config.get("hookscript"))  # the script may mount or activate it
            paths.append(HostPath(drive.volume, drive.key, has_data, by_hook=by_hook, is_bound=drive.is_bind_mount))
        return paths

    @property
    def used_networks(self) -> set[str]:
        """Its ``networks``, the VLANs of its trunks, and each of them again if the guest sets a larger MTU there."""
        jumbo = [f"{link} with MTU {mtu}" for link, mtu in self.links.items() if mtu > _ETHERNET_MTU]
        return {*self.networks, *map(str, self.links), *jumbo}


def hardware(config: Mapping[str, str], raw: Iterable[tuple[str, str]] = ()) -> Hardware:
    """Return the drives and devices in a guest's configuration, without empty CD drives.

    Args:
        config: the guest's settings.
        raw: a container's own lines for LXC, such as ``lxc.mount.entry``.
    """
    return _parsed(tuple(config.items()), tuple(raw))


def _mapping(key: str, value: str) -> tuple[str, str] | None:
    """Return the kind and the name of the resource mapping that this setting uses, if any."""
    mappable = _MAPPED.fullmatch(key)
    if not mappable:
        return None
    folder = main_value(value, "dirid") if mappable["kind"] == "virtiofs" else ""
    name = options_of(value).get("mapping") or folder
    return (_KINDS[mappable["kind"]], name) if name else None


def _is_local_device(key: str, value: str) -> bool:
    """Return whether this setting gives the guest a device or a port of its node, without a resource mapping."""
    if _DEVICE.fullmatch(key):
        return "mapping" not in options_of(value) and main_value(value, "host") != "spice"
    return _PORT.fullmatch(key) is not None and value.partition(",")[0] != "socket"


def _drive(key: str, value: str) -> Drive | None:
    """Return the drive that this setting describes; None for an empty CD drive, and for other settings."""
    if not _DRIVE.fullmatch(key):
        return None
    volume = main_value(value, "file", "volume")
    options = options_of(value)
    if volume in ("none", "cdrom"):
        return None
    storage = "" if volume.startswith("/") else volume.partition(":")[0]
    is_medium = options.get("media") == "cdrom"
    if key.startswith("mp"):  # vzdump saves a container's mount point only on request, and never a path of the node
        backed_up = bool(storage) and options.get("backup", "0") not in _OFF
    else:
        backed_up = options.get("backup", "1") not in _OFF
    is_container_image = key.startswith(("rootfs", "mp")) and bool(storage) and not _SUBVOLUME.search(volume)
    return Drive(
        key,
        storage,
        volume,
        medium=is_medium,
        replicated=options.get("replicate", "1") not in _OFF,
        shared=options.get("shared") == "1",
        # PVE generates a cloud-init drive at the start
        made_anew=is_medium and _CLOUD_INIT.fullmatch(volume) is not None,
        backed_up=backed_up,
        unsafe=options.get("cache") == "unsafe",
        # the kernel doesn't wait for a disk that it mounts read-only
        mounts_late=is_container_image and options.get("ro", "0") in _OFF,
    )


@lru_cache(maxsize=3 * MOST_GUESTS)  # a guest's present configuration, its pending one, and that of its backup
def _parsed(settings: tuple[tuple[str, str], ...], raw: tuple[tuple[str, str], ...]) -> Hardware:
    """Parse a guest's settings and its ``raw`` lines for LXC. Both are tuples so that the result can be cached."""
    config = dict(settings)
    drives = []
    devices = []
    mapped = set[tuple[str, str]]()
    for key, value in sorted(config.items()):
        if mapping := _mapping(key, value):
            mapped.add(mapping)
        if _is_local_device(key, value):
            devices.append(f"{key}: {value.partition(',')[0]}")
        elif drive := _drive(key, value):
            drives.append(drive)
    devices += [f"args: {device}" for device in passed_through(config.get("args", ""))]

    is_container = "rootfs" in config
    cpu = effective_cpu(config)
    machine = main_value(config.get("machine", ""), "type").removesuffix(".pxe")
    machine_has_version = re.search(r"-\d", machine) is not None  # as in pc-q35-8.1
    bridged = [nic for nic in nics(config).values() if nic.link.bridge]
    connected = tuple(nic for nic in bridged if nic.is_connected)
    return Hardware(
        drives=tuple(drives),
        devices=tuple(devices),
        bridges=frozenset(nic.link.bridge for nic in bridged),
        networks=frozenset(str(nic.link) for nic in bridged),
        files=_start_files(config, drives),
        processors=0 if is_container else _count(config, "sockets") * _count(config, "cores"),
        processor=cpu.partition(",")[0],
        features=needed_features(cpu),
        machine=machine if machine_has_version else "",
        mapped=frozenset(mapped),
        paths=host_paths(config, raw),
        inherited=inherited_features(cpu),
        balloon=_count(config, "balloon", 0) * 2**20,
        huge_pages=config.get("hugepages", ""),
        mtus=frozenset((nic.link.bridge, nic.mtu) for nic in bridged if nic.mtu is not None),
        cpu_limit=_cpu_limit(config) or _count(config, "cores", 0),
        # these prevent a live migration
        not_live=tuple(key for key in ("amd-sev", "intel-tdx", "ivshmem") if config.get(key)),
        vnc_clipboard="clipboard=vnc" in config.get("vga", "").split(","),
        links=_link_mtus(connected),
        nics=connected,
        gateways=frozenset(_gateways(config)),
        lxc_targets=tuple(_lxc_targets(raw)),
        system=_system(config),
        config=config,
    )


def _lxc_targets(raw: Iterable[tuple[str, str]]) -> Iterator[str]:
    for key, value in raw:
        if key == "lxc.mount.entry" and len(fields := value.split()) > 1:
            yield re.sub(r"^/var/lib/lxc/\d+/rootfs", "", fields[1]).replace(r"\040", " ")


def _start_files(config: Mapping[str, str], drives: Iterable[Drive]) -> dict[str, str]:
    """Return the volumes that Proxmox VE reads when it starts the guest, each with its purpose."""
    files = {config["hookscript"]: "hook script"} if config.get("hookscript") else {}
    if any(drive.made_anew for drive in drives):  # it has a cloud-init drive
        custom_files = options_of(config.get("cicustom", "")).values()
        files |= {volume: "cloud-init file" for volume in custom_files if volume}
    return files


def _link_mtus(connected: Iterable[GuestNic]) -> dict[NicLink, int]:
    mtus: dict[NicLink, int] = {}
    for nic in connected:
        mtus |= dict.fromkeys(nic.links, _ETHERNET_MTU if nic.mtu is None else nic.mtu)
    return mtus


def disks_of(config: Mapping[str, str]) -> dict[str, Drive]:
    """Return the drives from which the guest could boot, without CDs."""
    return {drive.key: drive for drive in hardware(config).drives if _DISK.fullmatch(drive.key) and not drive.medium}


def boot_disk(config: Mapping[str, str]) -> Drive | None:
    disks = disks_of(config)
    order = [*option(config, "boot", "order").split(";"), config.get("bootdisk", ""), *disks]
    return next((disks[key] for key in order if key in disks), None)


def controller_of(config: Mapping[str, str], disk: Drive) -> str:
    """Return the disk's SCSI controller, or else its bus."""
    bus = disk.key.rstrip("0123456789")
    return config.get("scsihw", "lsi") if bus == "scsi" else bus


def boot_settings(config: Mapping[str, str]) -> dict[str, str]:
    """Return the settings on which a guest's boot and its hardware trial depend, by their names for people.

    Journals store these names. A default gives the same result whether it is written or not.
    """
    settings = _container_settings(config) if "rootfs" in config else _vm_settings(config)
    settings[MEMORY] = main_value(config.get("memory", ""), "current") or "512"
    settings["NIC model"] = _sorted_list(nic.model for nic in nics(config).values())
    settings["disconnected NICs"] = _sorted_list(key for key, nic in nics(config).items() if nic.is_link_down)
    settings["hook script"] = config.get("hookscript", "")
    settings[DISK_STORAGES] = _disk_storages(config)
    settings |= _boot_volume(config)
    return {name: value for name, value in settings.items() if value}


def _disk_storages(config: Mapping[str, str]) -> str:
    """Return the storage of each backed-up disk, or its path if it has none. EFI, TPM and CD drives don't count."""
    disks = [*disks_of(config).values(), *(drive for drive in hardware(config).drives if drive.key.startswith("mp"))]
    return _sorted_list(f"{disk.key}={disk.storage or disk.volume}" for disk in disks if disk.backed_up)


def _boot_volume(config: Mapping[str, str]) -> dict[str, str]:
    """Return the ``boot_settings`` for the boot disk's volume: its name without the format, and its size."""
    disk = boot_disk(config)
    if disk is None:
        return {}
    size = disk_size(option(config, disk.key, "size"))
    numbered = _VOLUME_NUMBER.search(disk.volume)
    name = f"{disk.storage}:{numbered['number']}" if numbered else disk.volume
    return {BOOT_VOLUME: name, BOOT_VOLUME_SIZE: str(size) if size else ""}


def _container_settings(config: Mapping[str, str]) -> dict[str, str]:
    return {
        CORES: config.get("cores", ""),
        "privileges": "" if config.get("unprivileged", "0") in _OFF else "unprivileged",
        "features": _sorted_list(part for part in config.get("features", "").split(",") if not part.endswith("=0")),
        "devices": _sorted_list(main_value(config[key], "path") for key in config if re.fullmatch(r"dev\d+", key)),
    }


def _vm_settings(config: Mapping[str, str]) -> dict[str, str]:
    """Return the ``boot_settings`` that only VMs have, by display name. A feature that is off is empty or missing."""
    parsed = hardware(config)
    disk = boot_disk(config)
    args = config.get("args", "")
    is_uefi = config.get("bios") == "ovmf"
    features = {
        "Secure Boot": is_uefi and option(config, "efidisk0", "pre-enrolled-keys", "0") not in _OFF,
        "I/O thread": any(option(config, drive.key, "iothread", "0") not in _OFF for drive in parsed.drives),
        "multiqueue": any(nic.has_multiqueue for nic in nics(config).values()),
        "cloud-init drive": any(drive.made_anew for drive in parsed.drives),
        "NUMA": config.get("numa", "0") not in _OFF,
        "emulation": config.get("kvm") in _OFF,
        "frozen start": config.get("freeze", "0") not in _OFF,
    }
    return {
        **{name: "on" for name, is_on in features.items() if is_on},
        CORES: str(parsed.processors),
        "architecture": config.get("arch", "").removeprefix("x86_64"),
        "CPU type": _sorted_list(effective_cpu(config).split(",")) or "kvm64",
        "machine type": _sorted_list(config.get("machine", "pc").replace("type=", "").split(",")),
        "firmware": f"OVMF {option(config, 'efidisk0', 'efitype', '2m')}" if is_uefi else "",
        "OS type": config.get("ostype", "other"),
        "boot disk": disk.key if disk else "",
        "boot order": "without a disk" if _boots_from_no_disk(config) else "",
        "disk controller": _sorted_list(controller_of(config, drive) for drive in disks_of(config).values()),
        "TPM": option(config, "tpmstate0", "version", "v1.2") if "tpmstate0" in config else "",
        "huge pages": parsed.huge_pages,
        "devices": _sorted_list([*(name for _, name in parsed.mapped), *parsed.not_live]),
        "QEMU arguments": args and hashlib.sha256(args.encode()).hexdigest()[:4],  # they may hold a password
    }


def _boots_from_no_disk(config: Mapping[str, str]) -> bool:
    order = option(config, "boot", "order")
    return bool(order) and disks_of(config).keys().isdisjoint(order.split(";"))


def _sorted_list(parts: Iterable[str]) -> str:
    return ",".join(sorted(set(parts)))


def has_agent(config: Mapping[str, str]) -> bool:
    """Return whether a VM's options switch the QEMU guest agent on."""
    return main_value(config.get("agent", ""), "enabled") in ("1", "on", "yes", "true")


def nics(config: Mapping[str, str]) -> dict[str, GuestNic]:
    """Return the guest's NICs by their keys."""
    by_key = {}
    for key in sorted(filter(_CARD.fullmatch, config)):
        options = options_of(config[key])
        model = options.get("model") or next(filter(_NIC_MODEL.fullmatch, options), "")
        by_key[key] = GuestNic("veth" if "rootfs" in config else model, options)
    return by_key


def _gateways(config: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    for key, nic in nics(config).items():
        options = {**options_of(config.get(key.replace("net", "ipconfig"), "")), **nic.options}
        if nic.is_connected:
            yield from ((nic.link.bridge, options[name].lower()) for name in ("gw", "gw6") if options.get(name))


def _system(config: Mapping[str, str]) -> System:
    if "rootfs" in config:
        return System(identity_of(config))
    return System(identity_of(config), linux=config.get("ostype") == "l26", uefi=config.get("bios") == "ovmf")


def option(config: Mapping[str, str], key: str, name: str, default: str = "") -> str:
    """Return one option of a setting such as ``efidisk0: VOLUME,efitype=4m``."""
    return options_of(config.get(key, "")).get(name, default)


def effective_cpu(config: Mapping[str, str]) -> str:
    """Return the CPU that QEMU uses, as a setting ``cpu`` that begins with its type.

    QEMU takes the last ``-cpu``, and ``args`` come last on its command line. Of those, we read only the type.
    """
    named: list[str] = re.findall(r"(?:^|\s)--?cpu\s+['\"]?([\w.-]+)", config.get("args", ""))
    if named:
        return named[-1]
    setting = config.get("cpu", "")
    others = [part for part in setting.split(",") if "=" in part and not part.startswith("cputype=")]
    return ",".join(filter(None, [main_value(setting, "cputype"), *others]))


def _cpu_limit(config: Mapping[str, str]) -> float:
    return float(text) if re.fullmatch(r"\d+(\.\d+)?", text := config.get("cpulimit", "")) else 0.0


def _count(config: Mapping[str, str], key: str, default: int = 1) -> int:
    return int(text) if (text := config.get(key, "")).isdecimal() else default
