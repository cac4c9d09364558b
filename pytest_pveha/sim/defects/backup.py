"""Planted defects of backups and restores; a site needs a `backup` block for them."""

from dataclasses import replace
from typing import Any

from pytest_pveha.sim.defects.definition import Catch, defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Guest, Node
lazy from pytest_pveha.sim.world.pbs import BackupSnapshot
lazy from pytest_pveha.sim.world.storages import Storage


def _newest_is(site: Site, **changes: Any) -> None:
    """The newest backup of every guest differs from the others."""
    site.replace("backup", lambda backup, newer: backup if newer else replace(backup, **changes))


@defect(
    "the newest backup of every guest was never verified",
    "the verify job runs on Sundays, or was never made",
    caught_by="suites/readiness/test_readiness.py::test_backups_are_ready[backups-verified]",
    verdict="accepted",
    finds="backups-verified",
    site="backups",
    also=[
        Catch(
            "suites/backup/test_restore.py::test_restored_beside_itself[vm:101]",
            "accepted",
            finds="backup-verified",
            site="backups",
        ),
    ],
)
def backup_unverified(site: Site) -> None:
    _newest_is(site, verification=None)


@defect(
    "the newest backup of every guest was verified, and is broken",
    "a disk of the backup server forgets bits, and nobody reads its mail",
    caught_by="suites/backup/test_restore.py::test_restored_beside_itself[vm:101]",
    verdict="rejected",
    finds="backup-damaged",
    site="backups",
    also=[
        Catch(
            "suites/readiness/test_readiness.py::test_backups_are_ready[backups-verified]",
            "rejected",
            finds="backup-damaged",
            naming=("vm:101",),
            site="backups",
        ),
    ],
)
def backup_verification_failed(site: Site) -> None:
    _newest_is(site, verification="failed", corrupt=True)


@defect(
    "a chunk of the newest backups has rotted since they were verified: no restore of them ends",
    "a disk of the backup server forgets bits",
    caught_by="suites/backup/test_restore.py::test_restored_beside_itself[vm:101]",
    verdict="rejected",
    finds="restore-failed",
    naming=("CRC",),
    site="backups",
)
def backup_corrupt(site: Site) -> None:
    _newest_is(site, corrupt=True)


@defect(
    "the newest backup of every guest is two and a half days old",
    "the backup job is disabled, or has been failing since Friday",
    caught_by="suites/backup/test_restore.py::test_restored_beside_itself[vm:101]",
    verdict="rejected",
    finds="backup_age",
    naming=("vm:101",),
    site="promised backups",
    also=[
        Catch(
            "suites/readiness/test_readiness.py::test_backups_are_ready[backups-recent]",
            "accepted",
            finds="backups-recent",
            naming=("vm:101",),
            site="backups",
        ),
    ],
)
def backup_too_old(site: Site) -> None:
    def age(backup: BackupSnapshot, newer: int) -> BackupSnapshot:
        spec = site.world.pbs.spec
        assert spec is not None
        return replace(backup, time=backup.time + round(spec.age_hours * 3600) - 60 * 3600)

    site.replace("backup", age)


@defect(
    "the newest backups belong to another user of the backup server than the cluster's, who may not read them",
    "somebody made them by hand as root, or the storage was given another token",
    caught_by="suites/backup/test_restore.py::test_restored_beside_itself[vm:101]",
    verdict="rejected",
    finds="restore-failed",
    naming=("backup owner check failed",),
    site="backups",
    also=[
        Catch(
            "suites/readiness/test_readiness.py::test_backup_server_agrees",
            "rejected",
            finds="backup-server-agrees",
            naming=("root@pam", "pve@pbs"),
            site="backups",
        ),
    ],
)
def backup_owner_wrong(site: Site) -> None:
    _newest_is(site, owner="root@pam")


@defect(
    "the backups are encrypted, and the cluster has not got the key",
    "the key lay on the cluster alone, which was installed anew",
    caught_by="suites/backup/test_restore.py::test_restored_beside_itself[vm:101]",
    verdict="not proven",
    finds="restore-no-key",
    naming=("pve1", "backup/vm/101"),
    site="backups",
    also=[
        Catch(
            "suites/readiness/test_readiness.py::test_backups_are_ready[restore-key]",
            "rejected",
            finds="restore-key",
            naming=("pve1", "pve2", "pve3"),
            site="backups",
        ),
    ],
)
def restore_key_missing(site: Site) -> None:
    site.replace("backups_encrypted", lambda encrypted: True)
    site.replace("backup_key_there", lambda there: False)


@defect(
    "the backup server is a guest of this very cluster",
    "there was room for it",
    caught_by="suites/readiness/test_readiness.py::test_backups_are_ready[backup-server-outside]",
    verdict="accepted",
    finds="backup-server-outside",
    naming=("vm:107",),
    site="backups",
)
def pbs_on_same_ceph(site: Site) -> None:
    def server(vmid: int) -> int:
        return vmid or next((guest.vmid for guest in site.guests if not guest.spec.ha), 0)

    site.replace("backup_server_guest", server)


@defect(
    "the first HA guest has a second disk that is left out of its backups",
    "it was new, large and empty then; and of a container's mount points none is taken along unless that is said",
    caught_by="suites/readiness/test_readiness.py::test_backups_are_ready[backups-whole]",
    verdict="accepted",
    finds="backups-whole",
    naming=("vm:101", "scsi1"),
    site="backups",
)
def disk_not_backed_up(site: Site) -> None:
    def second_disk(drives: dict[str, str], guest: Guest) -> dict[str, str]:
        if guest not in site.ha_guests[:1]:
            return drives
        volume = drives["scsi0"].partition(",")[0].replace("disk-0", "disk-1")
        return drives | {"scsi1": f"{volume},backup=0,size=4G"}

    def listed(volumes: list[dict[str, Any]], storage: Storage, node: Node) -> list[dict[str, Any]]:
        vmids = [guest.vmid for guest in site.ha_guests[:1] if guest.kind == "vm"]
        first_disks = [row for row in volumes if row.get("vmid") in vmids and "disk-0" in row["volid"]]
        second_disks = [
            row | {"volid": row["volid"].replace("disk-0", "disk-1"), "size": 4 << 30} for row in first_disks
        ]
        return [*volumes, *second_disks]

    site.replace("guest_drives", second_disk)
    site.replace("storage_volumes", listed)


@defect(
    "the backup server is gone when a restore is half way",
    "it has one power supply, or its network card hangs under load",
    caught_by="suites/backup/test_restore.py::test_restored_beside_itself[vm:101]",
    verdict="rejected",
    finds="restore-failed",
    naming=("connection reset by peer",),
    site="backups",
)
def pbs_gone_in_mid_restore(site: Site) -> None:
    def go(guest: Guest, part: float) -> None:
        if part == 0.4:
            site.world.pbs.go()

    site.on("restore_goes_on", go)


@defect(
    "a restore ends well, and what it made stays locked",
    "its worker was killed after its last step, or a version forgot it",
    caught_by="suites/backup/test_restore.py::test_restored_beside_itself[vm:101]",
    verdict="rejected",
    finds="copy-locked",
    naming=("vm:101", "vm:9000"),
    site="backups",
)
def restore_leaves_lock(site: Site) -> None:
    site.replace("restore_unlocks", lambda unlocks, guest: False)


@defect(
    "a restore takes forty times as long as it should",
    "the backup server's disks turn, or its network is the one for management",
    caught_by="suites/backup/test_restore.py::test_restored_beside_itself[vm:101]",
    verdict="rejected",
    finds="restore_time",
    naming=("vm:101",),
    site="backups",
)
def restore_slow(site: Site) -> None:
    site.replace("restore_speed", lambda speed: speed / 40)


@defect(
    "what was restored runs, and nothing in it answers",
    "its boot order names a disk that the backup leaves out",
    caught_by="suites/backup/test_restore.py::test_restored_beside_itself[vm:101]",
    verdict="rejected",
    finds="copy-not-booting",
    naming=("vm:101",),
    site="backups",
)
def restored_guest_does_not_boot(site: Site) -> None:
    site.replace("guest_boots", lambda boots, guest: not guest.content)


@defect(
    "what was restored has another guest's data",
    "two clusters back up to one namespace, and use the same numbers",
    caught_by="suites/backup/test_restore.py::test_restored_beside_itself[vm:101]",
    verdict="rejected",
    finds="same-content",
    naming=("/srv/fixed.bin", "vm:101"),
    site="backups",
    also=[
        Catch(
            "suites/backup/test_restore.py::test_live_restored_beside_itself[vm:101]",
            "rejected",
            finds="same-content",
            naming=("/srv/fixed.bin", "vm:101"),
            site="live restores",
            long=True,
        )
    ],
)
def restored_content_differs(site: Site) -> None:
    def neighbours(backup: BackupSnapshot, newer: int) -> BackupSnapshot:
        vmids = list(site.world.guests)
        return replace(backup, content=site.guests[vmids.index(backup.vmid) - 1].sid)

    site.replace("backup", neighbours)


_RESTORED = "suites/backup/test_restore.py::test_restored_beside_itself[vm:101]"


@defect(
    "a restored guest boots, and its database never finishes its recovery",
    "the backup was made without freezing the file systems, and the database's log is on another disk",
    caught_by=_RESTORED,
    verdict="rejected",
    finds="copy-command-failed",
    naming=("vm:101", "pg_isready", "rejecting connections"),
    site="complete restores",
)
def restored_database_is_broken(site: Site) -> None:
    site.replace("application_error", lambda error, guest: "rejecting connections" if guest.content else error)


@defect(
    "a unit fails in a restored guest that works in the original; another one has failed in both",
    "it needs a disk that the backup leaves out",
    caught_by=_RESTORED,
    verdict="accepted",
    finds="copy-units-failed",
    naming=("vm:101", "failed in vm:9000: srv-data.mount"),
    site="complete restores",
)
def restored_unit_fails(site: Site) -> None:
    site.replace("failed_units", lambda units, guest: ["fwupd.service", *["srv-data.mount"] * bool(guest.content)])


@defect(
    "a restored Windows guest doesn't listen on the port of its database",
    "somebody started the service by hand, and it doesn't start at boot",
    caught_by="suites/backup/test_restore.py::test_restored_beside_itself[vm:102]",
    verdict="accepted",
    finds="copy-ports-closed",
    naming=("vm:102", "TCP 1433"),
    site="complete restores",
)
def restored_windows_lacks_a_port(site: Site) -> None:
    _runs_windows(site, 102)
    site.replace("listening_ports", lambda ports, guest: ports if guest.content else (*ports, 1433))


@defect(
    "a canary runs Windows, so nobody can tell whether it writes",
    "it was cloned from the site's usual template",
    caught_by=_RESTORED,
    verdict="inconclusive",
    finds="guest-cannot-write",
    naming=("vm:101 runs Windows",),
    site="complete restores",
    long=True,
)
def canary_runs_windows(site: Site) -> None:
    _runs_windows(site, 101)


def _runs_windows(site: Site, vmid: int) -> None:
    site.replace("guest_config", lambda config, guest: config | {"ostype": "win11"} if guest.vmid == vmid else config)


@defect(
    "each guest is restored within the objective for one guest, but a whole tier takes too long",
    "the time was promised after a test with one guest",
    caught_by="suites/backup/test_restore.py::test_whole_tier_restored[gold]",
    verdict="rejected",
    finds="tier_restore_time",
    naming=("gold", "MiB/s"),
    site="complete restores",
)
def tier_restore_slow(site: Site) -> None:
    site.replace("restore_speed", lambda speed: speed / 3)
