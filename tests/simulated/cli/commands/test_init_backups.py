"""``pveha init`` on a site whose backups are vzdump files."""

from pathlib import Path

import pytest

from pytest_pveha.cli.describe.rehearsal import rehearsal
from pytest_pveha.inventory import load
from tests.simulated.cli.commands.test_init import described, undescribed

FILES = """\
site: {name: files}
cluster: {name: files}
nodes: {pve1: {}, pve2: {}, pve3: {}}
guests:
  - {id: "vm:101", name: web, tier: gold}
  - {id: "ct:102", name: dns, tier: gold}
objectives: {tiers: {gold: {rto: 6 min}}}
backup: {storage: dumps}
simulator: {backup: {files: true}}
"""


@pytest.mark.slow
def test_restores_from_files_are_set_up(tmp_path: Path) -> None:
    """From the storage that has the guests' backups, not from ``local``, which could have some. No file is guessed."""
    with undescribed(tmp_path, FILES) as somebody:
        model = load(described(somebody, "site.yml")[1]).model
    assert model.backup is not None
    assert model.backup.restore is not None
    assert (model.backup.storage, model.backup.restore.storage) == ("dumps", "shared")
    assert model.backup.restore.checksum_file is None
    assert model.objectives.restore_rto is None


@pytest.mark.slow
def test_guests_on_several_storages_get_no_storage_for_all_copies(tmp_path: Path) -> None:
    storages = "storages: {ssd: {type: nfs}, hdd: {type: nfs}}"
    guests = 'guests: [{id: "vm:101", storage: ssd}, {id: "ct:102", storage: hdd}]'
    mixed = FILES.replace("{files: true}}", f"{{files: true}}, {storages}, {guests}}}")
    with undescribed(tmp_path, mixed) as somebody:
        assert load(described(somebody, "site.yml")[1]).model.backup.restore.storage is None


def test_a_rehearsal_keeps_backups_apart_from_disks() -> None:
    """One storage may hold both on a real site, but not on a simulated one."""
    backup = {"storage": "nas", "restore": {"ids": [9000, 9099], "storage": "nas"}}
    written = {"site": {"name": "a"}, "cluster": {"name": "a"}, "nodes": {}, "backup": backup}
    assert rehearsal(written, None)["backup"] == {**backup, "storage": "nas-backups"}


@pytest.mark.slow
def test_copies_are_not_restored_to_bare_luns(tmp_path: Path) -> None:
    """Proxmox VE can't make a disk on an iSCSI storage, although the guests' disks are there."""
    luns = FILES.replace("ct:102", "vm:102").replace("{backup: {files: true}}", "{storages: {lun: {type: iscsi}}}")
    with undescribed(tmp_path, luns) as somebody:
        assert load(described(somebody, "site.yml")[1]).model.backup.restore.storage == "local-lvm"
