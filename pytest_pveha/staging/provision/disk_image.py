"""The test guests' own disk, which each node builds from its own files with ``programs/guest_disk.pl``."""

import re
from dataclasses import dataclass
from typing import Final

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles import programs
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.shell_reading import good
from pytest_pveha.staging.provision.own_guest import PORT, OwnGuest
from pytest_pveha.terms.packages import Program

_BUILDER: Final = "guest_disk.pl"
_INSIDE: Final = ("guest_init.sh", "guest_agent.pl", "ledger.pl", "container_init.sh")
_KERNEL_OPTIONS: Final = "quiet panic=5 kho=off"
"""As ``guest_disk.pl`` gives them to GRUB."""
_IN_A_PACKAGE: Final = re.compile(r"(\S+) \(package ([a-z0-9][a-z0-9+.-]+)\)")
"""How the builder names a missing part that can be installed."""


@dataclass(frozen=True, slots=True)
class NodeCapabilities:
    """What a node has for building and running a test guest."""

    lacks: tuple[str, ...]
    kvm: bool
    without: tuple[str, ...] = ()
    """The optional drivers that the node lacks. ``uefi`` means that it has no UEFI boot loader."""
    other_architecture: str = ""
    """Such as ``arm64``; empty on amd64, which our disk needs."""

    @property
    def programs(self) -> list[Program]:
        """Those of the missing parts that a package has."""
        return [Program(match[1], match[2]) for text in self.lacks if (match := _IN_A_PACKAGE.fullmatch(text))]


def means(node: Node) -> NodeCapabilities:
    """Ask the node which parts it has for building and running a test guest. That changes nothing there."""
    line = quote("perl", "-", "check")
    result = node.ssh.run(line, deadline=None, reads=True, input=programs.text(_BUILDER).encode())
    lines = good(node.name, line, result).stdout.decode(errors="replace").splitlines()

    def after(word: str) -> tuple[str, ...]:
        return tuple(text.removeprefix(word) for text in lines if text.startswith(word))

    machine = "".join(after("machine ")).replace("aarch64", "arm64")
    return NodeCapabilities(after("lacks "), "kvm" in lines, after("without "), machine)


def send_programs(node: Node, folder: str, deadline: Deadline) -> None:
    """Put what ``building`` needs into that folder of the node."""
    for name in (_BUILDER, *_INSIDE):
        node.disk.write(f"{folder}/{name}", programs.text(name), deadline)


def building_system(guest: OwnGuest, folder: str) -> list[tuple[str, ...]]:
    """Return the commands that write the kernel and the initramfs of a VM without a disk into that folder."""
    return [("perl", f"{folder}/{_BUILDER}", "system", folder, guest.name, guest.address, guest.gateway, str(PORT))]


def booting_system(folder: str) -> str:
    """Return the setting ``args`` with which a VM boots these files (QEMU's manual, "Direct Linux Boot").

    Proxmox VE takes no file outside of its storages as a drive (qemu-server, QemuServer.pm, cleanup_drive_path).
    """
    return f"-kernel {folder}/kernel -initrd {folder}/system.gz -append '{_KERNEL_OPTIONS}'"


def building(guest: OwnGuest, folder: str, image: str) -> list[tuple[str, ...]]:
    """Return the commands that write a VM's disk, or a container's template, to the file ``image``."""
    builder = ("perl", f"{folder}/{_BUILDER}")
    if not guest.is_vm:
        return [(*builder, "container", image)]
    disk = (*builder, "build", image, str(guest.size), guest.name, guest.address, guest.gateway, str(PORT))
    return [disk, (*builder, "add-uefi", image)] if guest.settings.get("bios") == "ovmf" else [disk]
