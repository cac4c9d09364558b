"""What a node's next boot changes: units that it drops, pools that nothing imports, another kernel, the time."""

import re

import pytest

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes import boot
from pytest_pveha.handles.wire.ssh import CommandResult
from tests.support.fake_site import SOON, fake_node, printed


def node(**answers: tuple[int, str] | tuple[int, str, str]) -> Node:
    """A node whose shell says this (status, output, errors) to lines that begin so; ``_`` is any of blank, - and /."""

    def run(command: str) -> CommandResult:
        parts = command.split("; ")
        if len(parts) > 1:  # several are asked at once
            said = [run(part.partition(" && ")[0]) for part in parts]
            text = b"".join(
                one.stdout + (b"pveha  failed\n" if one.exit_status else b"pveha  answered\n") for one in said
            )
            return printed(text)
        name = next((name for name in answers if re.sub(r"[-/ ]", "_", command).startswith(name)), None)
        assert name is not None, command
        status, out, *err = answers[name]
        return printed(out, status, *err)

    return fake_node(ssh=run)


CYCLES = """\
sysinit.target: Found ordering cycle on local-fs.target/start
sysinit.target: Found dependency on mnt-x.mount/start
sysinit.target: Found dependency on late.service/start
sysinit.target: Found dependency on sysinit.target/start
sysinit.target: Job local-fs.target/start deleted to break ordering cycle starting with sysinit.target/start
a.service: Found ordering cycle on pve-ha-lrm.service/start
a.service: Found dependency on a.service/start
a.service: Job pve-ha-lrm.service/start deleted to break ordering cycle starting with a.service/start
"""
"""As systemd 252 and 257 print it."""
NEWER = "a.service: Found ordering cycle: b.service/start after c.socket/start after a.service/start - after b.service"
"""As later ones do."""


def test_ordering_cycles_are_read() -> None:
    """The shortest first: a mount of /etc/fstab in a cycle draws half of the boot into it."""
    assert boot.ordering_cycles(node(systemd_analyze=(0, "", CYCLES)), SOON) == [
        ("pve-ha-lrm.service", "a.service"),
        ("local-fs.target", "mnt-x.mount", "late.service", "sysinit.target"),
    ]
    assert boot.ordering_cycles(node(systemd_analyze=(0, "", NEWER)), SOON) == [("b.service", "c.socket", "a.service")]
    assert boot.ordering_cycles(node(systemd_analyze=(0, "", "x.service: Unknown key name 'A' in section")), SOON) == []
    with pytest.raises(ProtocolError, match="ended with status 127"):
        boot.ordering_cycles(node(systemd_analyze=(127, "", "command not found")), SOON)


MOUNTS = "rpool/ROOT/pve-1 / zfs rw 0 0\n"
NEXT_BOOT = {"cmp": (0, ""), "cat__etc": (0, ""), "cat__proc": (0, MOUNTS)}
TWO = "rpool:\n    version: 5000\n    name: 'rpool'\ntank:\n    version: 5000\n"


@pytest.mark.parametrize(
    ("there", "zdb", "enabled", "lost"),
    [
        ("rpool\ntank\n", (0, TWO), "disabled", []),
        ("rpool\ntank\nnew-disks\n", (0, TWO), "disabled", ["new-disks"]),
        ("rpool\ntank\nnew-disks\n", (0, TWO), "enabled", []),
        ("rpool\ntank\n", (1, "cannot open '/etc/zfs/zpool.cache': No such file or directory\n"), "disabled", ["tank"]),
        ("rpool\nvms\n", (0, ""), "disabled", []),
        ("rpool\n", (0, ""), "disabled", []),
    ],
)
def test_a_pool_that_nothing_imports_is_named(there: str, zdb: tuple[int, str], enabled: str, lost: list[str]) -> None:
    """A boot imports the root's pool, what is in the cache or has a unit of its own, and Proxmox VE its storages'."""
    shell = node(**NEXT_BOOT, test=(0, ""), zpool=(0, there), zdb=zdb, systemctl_is_enabled=(0, f"{enabled}\n"))
    assert boot.lost_pools(shell, {"vms"}, SOON) == lost


def test_a_node_without_zfs_is_not_asked_for_pools() -> None:
    """``zpool`` would load the kernel's module."""
    assert boot.lost_pools(node(**NEXT_BOOT, test=(1, "")), (), SOON) == []


@pytest.mark.parametrize(
    ("pin", "coming"),
    [("", "6.17.10-1-pve"), ("6.14.8-2-pve\n", "6.14.8-2-pve"), ("6.8.12-1-pve\n6.14.8-2-pve\n", "6.8.12-1-pve")],
)
def test_the_next_boots_kernel(pin: str, coming: str) -> None:
    """The newest, by its number, unless one is pinned; a pin for the next boot alone comes first."""
    shell = node(
        uname=(0, "6.17.2-1-pve\n"),
        ls=(0, "config-6.17.2-1-pve\ngrub\nvmlinuz-6.17.2-1-pve\nvmlinuz-6.17.10-1-pve\nvmlinuz-6.14.8-2-pve\n"),
        cat=(0, pin),
    )
    assert boot.kernels(shell, SOON) == ("6.17.2-1-pve", coming)


@pytest.mark.parametrize(
    ("text", "is_own"),
    [("", False), ("GRUB_DEFAULT=0\n", False), ('#GRUB_DEFAULT=saved\nGRUB_DEFAULT="0"\n', False)]
    + [(f"GRUB_DEFAULT={entry}\n", True) for entry in ("saved", '"1>2"', '"Advanced options>Linux 6.14"')],
)
def test_an_entry_that_somebody_has_chosen_in_grub(text: str, *, is_own: bool) -> None:
    assert boot.has_own_grub_default(node(cat=(0, text)), SOON) is is_own


@pytest.mark.parametrize(
    ("hardware", "adjusted", "ahead"),
    [(1766329200, "", 0), (1766325600, "0.0 0 0.0\n0\nUTC\n", -3600), (1766332800, "0.0 0 0.0\n0\nLOCAL\n", 0)],
)
def test_the_hardware_clock(hardware: int, adjusted: str, ahead: int) -> None:
    """It is compared with the system's, which is an hour east of Greenwich here; it may keep the local time."""
    shell = node(date=(0, "1766329200 +0100\n"), cat__sys=(0, f"{hardware}\n"), cat__etc=(0, adjusted))
    assert boot.hardware_clock(shell, SOON) == ahead


def test_a_node_without_a_hardware_clock_cannot_tell() -> None:
    """It is no node whose clock is right."""
    shell = node(date=(0, "1766329200 +0000\n"), cat__sys=(1, ""), cat__etc=(0, ""))
    with pytest.raises(ProtocolError, match="since_epoch"):
        boot.hardware_clock(shell, SOON)
