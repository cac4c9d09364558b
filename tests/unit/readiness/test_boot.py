"""Whether a node comes back from a boot as it is now, by its files."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.clock import LiveClock
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.boot import comes_back
from pytest_pveha.wire.ssh import CommandResult

FSTAB = """\
# <file system> <mount point> <type> <options> <dump> <pass>
/dev/pve/root / ext4 errors=remount-ro 0 1
UUID=6B1A-0B4C\t/boot/efi  vfat defaults 0 1
/dev/pve/swap none swap sw 0 0
proc /proc proc defaults 0 0
"""
"""As the installer of PVE 9 writes it."""
MOUNTS = "/dev/mapper/pve-root / ext4 rw,relatime 0 0\n/dev/sda2 /boot/efi vfat rw,relatime 0 0\n"


def asked(fstab: str, *, waits: int = 2) -> tuple[str, str]:
    """The answer of a node with that /etc/fstab, on which cmp ends with that status."""
    good, bad, now = "pveha  answered\n", "pveha  failed\n", LiveClock().now()
    said = f"{bad if waits == 2 else good}{bad if waits else good}{fstab}{good}{MOUNTS}{good}"
    ssh = SimpleNamespace(run=lambda line, **_: CommandResult(0, said.encode(), b"", now, now))
    node = Node("n1", cast("Any", ssh), None, LiveClock(), ())
    site = SimpleNamespace(clock=LiveClock(), cluster=SimpleNamespace(proxmox=True), nodes=[node])
    answer = comes_back.ask(cast("Observer", SimpleNamespace(site=site)))
    return answer.verdict, answer.saw


def test_a_change_of_the_network_that_was_never_applied_is_named() -> None:
    """None is there, or one that changes nothing; another one comes into force with the boot."""
    assert [asked(FSTAB, waits=status)[0] for status in (2, 0)] == ["yes", "yes"]
    told: Any = ("no", "n1 will apply another network configuration at its next boot (/etc/network/interfaces.new)")
    assert asked(FSTAB, waits=1) == told


@pytest.mark.parametrize(
    ("line", "lost"),
    [
        ("UUID=0b1c5d2e-7a3f-4e52-9f86-3d1e0c9a7b64 /mnt/old\\040disk ext4 defaults 0 2", "/mnt/old disk"),
        ("/dev/sdz1\t/mnt/usb\text4\tdefaults\t0\t2", "/mnt/usb"),
        ("/dev/sdz1 /mnt/usb ext4", "/mnt/usb"),
        ("LABEL=usb /mnt/usb ext4 defaults,nofail 0 2", ""),
        ("/dev/sdz1 /mnt/usb ext4 noauto 0 2", ""),
        ("10.0.0.1:/export /mnt/nfs nfs defaults 0 0", ""),
        ("  # UUID=0b1c /mnt/gone ext4 defaults 0 2", ""),
    ],
)
def test_a_disk_that_the_boot_waits_for_is_named(line: str, lost: str) -> None:
    """Only a disk that must be there keeps a boot from ending: no network file system, and none that may fail."""
    verdict, saw = asked(f"{FSTAB}{line}\n")
    assert verdict == ("no" if lost else "yes"), saw
    assert lost in saw
