"""Whether a node comes back from a boot as it is now, by its files."""

import pytest

from pytest_pveha.handles.nodes import boot
from pytest_pveha.readiness.boot import comes_back, starts_all
from pytest_pveha.terms.finding import Finding
from tests.support.fake_site import fake_node, fake_observer, printed

FSTAB = """\
# <file system> <mount point> <type> <options> <dump> <pass>
/dev/pve/root / ext4 errors=remount-ro 0 1
UUID=6B1A-0B4C\t/boot/efi  vfat defaults 0 1
/dev/pve/swap none swap sw 0 0
proc /proc proc defaults 0 0
"""
"""As the installer of PVE 9 writes it."""
MOUNTS = "/dev/mapper/pve-root / ext4 rw,relatime 0 0\n/dev/sda2 /boot/efi vfat rw,relatime 0 0\n"


def asked(fstab: str, *, waits: int = 2, crypttab: str = "") -> tuple[Finding, ...]:
    """The findings of a node with that /etc/fstab, on which cmp ends with that status."""
    good = "pveha  answered\n"
    bad = "pveha  failed\n"
    said = f"{bad if waits == 2 else good}{bad if waits else good}{fstab}{good}{MOUNTS}{good}{crypttab}{good}{bad}"
    answer = comes_back.ask(fake_observer(nodes=[fake_node(ssh=printed(said))]))
    assert answer.verdict == ("no" if answer.findings else "yes")
    return answer.findings


def test_a_change_of_the_network_that_was_never_applied_is_named() -> None:
    """None is there, or one that changes nothing; another one comes into force with the boot."""
    assert [asked(FSTAB, waits=status) for status in (2, 0)] == [(), ()]
    assert [(found.code, found.subject) for found in asked(FSTAB, waits=1)] == [("boot", "n1")]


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
    found = [(one.code, one.subject, one.fields) for one in asked(f"{FSTAB}{line}\n")]
    assert found == ([("boot-disk-missing", "n1", {"mounts": [lost]})] if lost else [])


@pytest.mark.parametrize(
    ("unit", "code", "level"), [("pve-ha-lrm.service", "boot-units", "fail"), ("motd.service", "boot-order", "warning")]
)
def test_an_ordering_cycle_fails_only_with_a_unit_of_the_cluster(
    unit: str, code: str, level: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(boot, "ordering_cycles", lambda *_: [("a.service", "b.service"), ("own.service", unit)])
    (found,) = starts_all.ask(fake_observer(nodes=["n1"])).findings
    assert (found.code, found.level, found.subject) == (code, level, "n1")


@pytest.mark.parametrize(
    ("line", "waits"),
    [
        ("system /dev/sda3 none luks,discard", True),
        ("system\t/dev/sda3", True),
        ("system /dev/sda3 - nofail,initramfs", True),
        ("system /dev/sda3 group luks,keyscript=decrypt_keyctl", True),
        ("# system /dev/sda3 none luks", False),
        ("system /dev/sda3 /etc/keys/system luks", False),
        ("system /dev/sda3 none luks,noauto", False),
        ("system /dev/sda3 none tpm2-device=auto", False),
        ("system /dev/sda3 none luks,keyscript=/sbin/fetch-key", False),
    ],
)
def test_a_passphrase_at_boot_is_a_warning(line: str, waits: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(boot, "has_unlocker", lambda node: False)
    found = [(finding.code, finding.level, finding.fields) for finding in asked(FSTAB, crypttab=f"{line}\n")]
    assert found == [("boot-needs-passphrase", "warning", {"volumes": ["system"]})] * waits


def test_a_passphrase_that_a_program_may_give_is_only_a_guess(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(boot, "has_unlocker", lambda node: True)
    assert [found.code for found in asked(FSTAB, crypttab="system /dev/sda3\n")] == ["boot-may-need-passphrase"]


@pytest.mark.parametrize(
    ("properties", "volumes"),
    [(["rpool/ROOT", "prompt"], ["rpool/ROOT"]), (["rpool/ROOT", "file:///key"], []), (["-"], [])],
)
def test_an_encrypted_root_on_zfs_may_need_a_passphrase(properties: list[str], volumes: list[str]) -> None:
    files = "pveha  answered\n".join(["", "", "", "rpool/ROOT/pve-1 / zfs rw 0 0\n", "", "", ""])
    replies = iter([files, *properties])
    assert boot.locked_volumes(fake_node(ssh=lambda: printed(next(replies)))) == volumes
