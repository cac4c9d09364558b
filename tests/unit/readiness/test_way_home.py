"""What stays on a lost node, and keeps its guests from migrating back."""

import pytest

from pytest_pveha.handles.guests.guest_volumes import parse
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.observe.failover.obstacles import left_behind

STORAGES = {
    "vault": Defined("vault", "rbd", True, frozenset({"images"})),
    "local-lvm": Defined("local-lvm", "lvmthin", False, frozenset({"images"})),
    "local-zfs": Defined("local-zfs", "zfspool", False, frozenset({"images"})),
}


@pytest.mark.parametrize(
    ("text", "trouble"),
    [
        ("scsi0: vault:vm-1-disk-0,size=8G\nide2: none,media=cdrom\n", []),
        ("ide2: local-lvm:vm-1-cloudinit,media=cdrom", ["ide2 is on local-lvm, which is local to each node"]),
        ("ide2: vault:vm-1-cloudinit,media=cdrom", []),
        ("ide2: cdrom,media=cdrom", ["ide2 is the CD drive of its node"]),
        ("unused0: local-lvm:vm-1-disk-1", ["unused0 is on local-lvm, which is local to each node"]),
        ("[PENDING]\nscsi1: /dev/sdb", ["scsi1 of the pending changes is /dev/sdb, a path of its node"]),
        (
            "[old]\nscsi0: vault:vm-1-disk-0\nide2: local-lvm:iso/x.iso,media=cdrom\nvmstate: vault:vm-1-state-old",
            ["ide2 of snapshot old is on local-lvm, which is local to each node"],
        ),
    ],
)
def test_what_a_migration_would_miss(text: str, trouble: list[str]) -> None:
    """Every volume that the configuration file names counts, in whichever section."""
    assert [one.why for one in left_behind(parse(text), STORAGES, has_replicas=False)] == trouble


def test_an_attached_disk_is_told_once() -> None:
    """The check of disks tells it; that a snapshot names it, too, is no news."""
    text = "scsi0: local-lvm:vm-1-disk-0\n[old]\nscsi0: local-lvm:vm-1-disk-0\n"
    assert not list(left_behind(parse(text), STORAGES, has_replicas=False))


def test_replicas_are_there_after_a_recovery() -> None:
    """Replication includes detached disks and saved memory, and no media (QemuConfig.pm, get_replicatable_volumes)."""
    named = parse("unused0: local-zfs:vm-1-disk-1\nide2: local-zfs:vm-1-cloudinit,media=cdrom\n")
    assert len(list(left_behind(named, STORAGES, has_replicas=False))) == 2
    assert [one.why[:4] for one in left_behind(named, STORAGES, has_replicas=True)] == ["ide2"]
