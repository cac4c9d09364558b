"""QEMU's machine types, such as ``pc-q35-9.2+pve1``. Source: qemu-server 9.2.6, QemuServer/Machine.pm."""

from collections.abc import Iterable

from pytest_pveha.terms.versions import version_numbers


def version(machine: str) -> tuple[int, ...]:
    """Return the numbers of the type's version, including Proxmox's revision; none if it has no version."""
    _, dash, numbers = machine.rpartition("-")
    if not dash:
        return ()
    return version_numbers(numbers)


def newest(machines: Iterable[str], *, q35: bool = False) -> str:
    """Return the type that a VM without a version gets from a QEMU with these types; empty if there is none."""
    family = "pc-q35-" if q35 else "pc-i440fx-"
    return max((machine for machine in machines if machine.startswith(family)), key=version, default="")
