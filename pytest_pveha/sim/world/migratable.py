"""What in a guest's configuration makes Proxmox refuse its migration, and what kills a VM afterwards.

Sources: qemu-server 8.4.10 and 9.2.6 (QemuMigrate.pm; check_local_resources), pve-container 6.1.10 (LXC/Migrate.pm).
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from pytest_pveha.sim.world.configs import DISK, config_of
from pytest_pveha.sim.world.model import Guest, Node
from pytest_pveha.sim.world.versions import parsed
lazy from pytest_pveha.sim.world.core import Core
lazy from pytest_pveha.sim.world.storages import Storages

_FLAGS = "fpu vme de pse tsc msr pae mce cx8 apic sep mtrr pge mca cmov pni aes avx avx2"
_MACHINES = ("10.1", "10.0+pve1", "10.0", "9.2+pve1", "9.2", "8.1", "7.2", "6.2")
_LOCAL = re.compile(r"(?:hostpci|usb|serial|parallel|virtiofs)\d+|ivshmem|amd-sev|intel-tdx")


class LocalVolume(NamedTuple):
    key: str
    volid: str
    cdrom: bool
    size: int


def processor_flags(world: Core, node: Node) -> str:
    return world.points.ask("processor_flags", _FLAGS, node)


def machine_versions(world: Core, node: Node) -> tuple[str, ...]:
    """Return the versions of the node's machine types, newest first. Proxmox VE 8 ends with QEMU 9.2."""
    known = tuple(one for one in _MACHINES if parsed(world.spec.version) >= (9,) or parsed(one) < (10,))
    return world.points.ask("machine_versions", known, node)


def running_machine(world: Core, guest: Guest, node: Node) -> str:
    """Return the type of the VM that runs there: its configured one, or the newest of the node that booted it."""
    machine = config_of(world, guest).get("machine", "").partition(",")[0]
    if "-" in machine:
        return machine
    booted_on = world.nodes[guest.processes[node.name].booted_on or node.name]
    family = "q35" if machine == "q35" else "i440fx"
    return f"pc-{family}-{machine_versions(world, booted_on)[0]}"


def snapshots(world: Core, guest: Guest) -> dict[str, dict[str, str]]:
    return world.points.ask("guest_snapshots", dict[str, dict[str, str]](), guest)


def local_resources(world: Core, guest: Guest, node: Node) -> list[str]:
    """Return the settings that keep a running VM on its node."""
    if guest.kind != "vm" or node.name not in guest.processes:
        return []
    config = _settings(world, guest)
    keys = [key for key, text in config.items() if _LOCAL.fullmatch(key) and text != "socket" and "spice" not in text]
    version = running_machine(world, guest, node).partition("+")[0]
    if "clipboard=vnc" in config.get("vga", "") and parsed(version) < (10, 1):
        keys.append("clipboard=vnc")
    return keys


def local_volumes(world: Core, storages: Storages, guest: Guest) -> Iterator[LocalVolume]:
    """Yield the volumes of the guest and of its snapshots that aren't shared."""
    shared = {storage.name for storage in storages if world.points.ask("called_shared", storage.shared, storage)}
    for section in (_settings(world, guest), *snapshots(world, guest).values()):
        for key, text in section.items():
            volid, *options = text.split(",")
            if DISK.fullmatch(key) and volid.partition(":")[0] not in {"none", *shared} and "shared=1" not in options:
                yield LocalVolume(key, volid, "media=cdrom" in options, _size(options))


def _size(options: list[str]) -> int:
    """Return the bytes that a drive's option ``size`` states, or 0 without one."""
    units = {"K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40}
    size = next((option.removeprefix("size=") for option in options if option.startswith("size=")), "0")
    return int(float(size.rstrip("KMGT")) * units.get(size[-1], 1))


def lock_error(guest: Guest) -> str:
    return f"{guest.kind.upper()} is locked ({guest.lock})"


def refusals(world: Core, storages: Storages, guest: Guest, node: Node, there: Node) -> Iterator[str]:
    """Yield the errors with which the migration fails."""
    if guest.lock:
        yield lock_error(guest)
    if resources := local_resources(world, guest, node):
        yield f"can't migrate VM which uses local devices: {', '.join(resources)}"
    for volume in local_volumes(world, storages, guest):
        if volume.volid.startswith("/"):
            yield f"can't migrate local disk '{volume.volid}': local file/device"
        elif volume.cdrom and "cloudinit" not in volume.volid:
            yield f"can't migrate local disk '{volume.volid}': local cdrom image"
    if guest.kind == "vm" and node.name in guest.processes:
        machine = running_machine(world, guest, node)
        if machine.rpartition("-")[2] in {*machine_versions(world, node)} - {*machine_versions(world, there)}:
            yield f"ERROR: online migrate failure - the installed QEMU is too old to run machine type '{machine}'"


def loses_instructions(world: Core, guest: Guest, node: Node, there: Node) -> bool:
    """Return whether the VM uses vector instructions of its node's CPU that the target's CPU lacks."""
    if config_of(world, guest).get("cpu", "").partition(",")[0].removeprefix("cputype=") not in ("host", "max"):
        return False
    lost = {*processor_flags(world, node).split()} - {*processor_flags(world, there).split()}
    return any(flag.startswith(("avx", "sse")) for flag in lost)


def _settings(world: Core, guest: Guest) -> dict[str, str]:
    config = config_of(world, guest)
    if guest.kind == "ct" or guest.created or guest.content:
        return config
    return config | world.points.ask("guest_drives", {"scsi0": config.get("scsi0", "none")}, guest)
