"""Backups and restores, read from the replies of a real control plane."""

import json
from pathlib import Path
from typing import Any

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.handles.backup.backups import Backups
from pytest_pveha.handles.backup.isolation import foreign_volumes, kept_volumes, new_volumes
from pytest_pveha.handles.backup.restored_guests import RestoredGuests
from pytest_pveha.inventory.storage import Backup
from tests.support.fake_site import fake_api, reply

RECORDED = json.loads((Path(__file__).parents[1] / "recorded" / "restores-pve-9.2.11.json").read_text("utf-8"))
DEADLINE = LiveClock().deadline(60)


def answering(name: str) -> Any:
    """An API that gives that recorded reply."""
    return fake_api(get=reply(RECORDED[name]))


def backups(name: str) -> Backups:
    return Backups(answering(name), Backup(storage="backup"))


CT, VM = backups("backups").every("pve1", DEADLINE)


def test_vzdump_files_are_listed_newest_first() -> None:
    assert [(one.sid, one.taken, one.is_file) for one in (CT, VM)] == [
        ("ct:102", 1798301330, True),
        ("vm:101", 1798301211, True),
    ]


def test_a_restore_replaces_every_volume_of_these_backups() -> None:
    """Until then the configurations name the originals' volumes."""
    vm = backups("vm_config").contents(VM, "pve1", DEADLINE)
    ct = backups("ct_config").contents(CT, "pve1", DEADLINE)
    assert kept_volumes(vm.settings, vm.saved) == []
    assert (new_volumes(vm.settings, vm.saved), new_volumes(ct.settings, ct.saved)) == ([32 << 20], [128 << 20])
    assert foreign_volumes(vm.settings, "vm:9001") == {"virtio0": "shared:101/vm-101-disk-0.raw"}
    assert foreign_volumes(ct.settings, "ct:9001") == {"rootfs": "shared:102/vm-102-disk-0.raw"}


def test_a_volume_that_the_restore_attached_is_not_one_that_it_created() -> None:
    """vm-9001-disk-7.raw was planted while the restore ran."""
    created = RestoredGuests(answering("restore_log")).created("UPID", "pve1", DEADLINE)
    assert (created.volumes, created.attached) == ({"shared:9001/vm-9001-disk-0.raw"}, True)
