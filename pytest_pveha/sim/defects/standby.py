"""Planted defects of a standby; a site needs the block `standby` for them."""

from dataclasses import replace

from pytest_pveha.sim.defects.definition import defect
from pytest_pveha.sim.spec import GIB
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.pbs import BackupSnapshot

_DRILL = "suites/backup/test_standby.py::test_tier_taken_over[all]"


@defect(
    "no backup has arrived on the standby for five days",
    "the first site's backup server got a new certificate, and the remote still has the old fingerprint",
    caught_by=_DRILL,
    verdict="rejected",
    finds="standby-sync-stopped",
    naming=("offsite",),
    site="standby",
)
def standby_sync_stopped(site: Site) -> None:
    site.replace("backup", lambda backup, newer: replace(backup, time=backup.time - 5 * 86400))


@defect(
    "the synced backups are encrypted, and the standby doesn't have the key",
    "a sync needs no key, so nobody missed it",
    caught_by=_DRILL,
    verdict="rejected",
    finds="standby-no-key",
    naming=("vm:101", "offsite"),
    site="standby",
)
def standby_lacks_the_key(site: Site) -> None:
    site.replace("backups_encrypted", lambda encrypted: True)
    site.replace("backup_key_there", lambda there: False)


@defect(
    "the first site's VMs are on a bridge that the standby doesn't have",
    "the first site got a new network after the standby was built",
    caught_by=_DRILL,
    verdict="rejected",
    finds="standby-lacks",
    naming=("vm:101", "bridge vmbr7"),
    site="standby",
)
def standby_lacks_a_bridge(site: Site) -> None:
    def moved(backup: BackupSnapshot, newer: int) -> BackupSnapshot:
        card = backup.config["net0"].replace("vmbr0", "vmbr7")
        return replace(backup, config=backup.config | {"net0": card}) if backup.kind == "vm" else backup

    site.replace("backup", moved)


@defect(
    "the standby has the memory for each guest, but not for a whole tier",
    "it is last decade's server, and restores were only ever tried one by one",
    caught_by=_DRILL,
    verdict="rejected",
    finds="standby-too-little-memory",
    naming=("gold",),
    site="standby",
)
def standby_too_small(site: Site) -> None:
    site.replace("node_memory", lambda size, node: 8 * GIB)


@defect(
    "a guest of the first site starts on the standby, and never boots",
    "it has `cpu: host`, and its system needs instructions that the standby's older processor lacks",
    caught_by=_DRILL,
    verdict="rejected",
    finds="copy-not-booting",
    naming=("vm:101",),
    site="standby",
)
def standby_guest_does_not_boot(site: Site) -> None:
    site.replace("guest_boots", lambda boots, guest: boots and guest.content != "vm:101")
