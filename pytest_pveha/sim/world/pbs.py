"""A Proxmox Backup Server: a machine of its own with a datastore and backups of the cluster's guests.

Names of fields and of files in a snapshot: the public API viewer of Proxmox Backup Server 3.
"""

import re
from dataclasses import dataclass, field
from datetime import UTC, datetime

from pytest_pveha.sim.spec import GIB, GuestSpec
from pytest_pveha.sim.world.configs import DISK, config_of, new_uuid, with_new_mac
from pytest_pveha.sim.world.model import Guest
lazy from pytest_pveha.sim.world.core import Core

OWNER = "pve@pbs!cluster"
"""The token of the cluster's storage on the server, and so the owner of its backups."""
KEY = "e9:04:5c:17:a8:3b:d2:60"
"""The fingerprint's first bytes, as the tools show it, of the key that encrypts."""
DAY = 86400
KEPT = 3
"""How many backups are kept of each guest."""
TOTAL = 4000 * GIB


@dataclass(slots=True)
class BackupSnapshot:
    """One backup of one guest."""

    kind: str
    vmid: int
    time: int
    """Epoch seconds by the server's clock."""
    config: dict[str, str]
    """The guest's configuration at that time."""
    size: int
    owner: str = OWNER
    verification: str | None = "ok"
    """``ok``, ``failed``; None = never verified."""
    protected: bool = False
    fingerprint: str = ""
    """The fingerprint of its encryption key."""
    corrupt: bool = False
    """Whether one of its chunks is corrupt."""
    content: str = ""
    """The sid of the guest whose data it has."""
    files: tuple[str, ...] = field(default=())
    finished: bool = True
    system: GuestSpec | None = None
    """The guest as it was then: how it boots, and what runs in it."""

    @property
    def saved(self) -> list[str]:
        """The keys of the drives whose data it has (qemu-server 9.2.6, QemuConfig.pm, get_backup_volumes)."""
        return [
            key
            for key, value in sorted(self.config.items())
            if DISK.fullmatch(key)
            and not {"backup=0", "media=cdrom"} & set(value.split(","))
            and (key != "efidisk0" or self.config.get("bios") == "ovmf")
        ]

    @property
    def name(self) -> str:
        """``vm/101/2026-01-02T02:00:00Z``."""
        return f"{self.kind}/{self.vmid}/{datetime.fromtimestamp(self.time, UTC):%Y-%m-%dT%H:%M:%SZ}"

    @property
    def verify_state(self) -> dict[str, str]:
        """How its last verification ended, and the verification's task."""
        upid = f"UPID:pbs:00000A10:0000B000:00000000:{self.time + 7200:08X}:verificationjob:main:root@pam:"
        return {"state": self.verification or "", "upid": upid}


class Pbs:
    """The backup server of one world, if it has one."""

    def __init__(self, world: Core) -> None:
        self._world = world
        self.spec = world.spec.backup
        self.up = True
        self.address = "10.99.7.7"
        self.clock_offset = world.rng("clock pbs").uniform(-0.05, 0.05)
        self.snapshots: list[BackupSnapshot] = []

    @property
    def there(self) -> bool:
        """Whether the site has a backup server."""
        return self.spec is not None

    @property
    def guest(self) -> int:
        """The number of the server's guest if it runs on this very cluster; 0 if it is a machine of its own."""
        return self._world.points.ask("backup_server_guest", self.spec.guest) if self.spec is not None else 0

    @property
    def answering(self) -> bool:
        """Whether it can be reached: as a guest of this cluster, only while that runs."""
        if self.spec is None or not self.up:
            return False
        guest = self._world.guests.get(self.guest)
        return guest is None or guest.answering

    @property
    def key_there(self) -> bool:
        """Whether the cluster has the key that its backups are encrypted with."""
        return self.spec is not None and self._world.points.ask("backup_key_there", self.spec.encrypted)

    @property
    def encrypted(self) -> bool:
        """Whether backups are encrypted before they leave the cluster."""
        return self.spec is not None and self._world.points.ask("backups_encrypted", self.spec.encrypted)

    def begin(self) -> None:
        """Fill the datastore with the backups of the last days."""
        if self.spec is None:
            return
        world = self._world
        newest = world.spec.epoch_utc - round(self.spec.age_hours * 3600)
        for place, guest in enumerate(world.guests.values()):
            if guest.vmid == self.guest:
                continue
            config = config_of(world, guest) | (dict(self.spec.extra_config) if guest.kind == "vm" else {})
            for number in range(KEPT):
                self.add(guest, config, newest - number * DAY + place * 60, number)
        for spec in self.spec.synced:
            guest = Guest(spec.vmid, spec.name, spec.kind, spec, spec.node)
            config = self._of_another_site(guest)
            for number in range(KEPT):
                self.add(guest, config, newest - number * DAY - 30, number)

    def _of_another_site(self, guest: Guest) -> dict[str, str]:
        """Return its configuration, without the marks that a guest of this site with the same number has."""
        world = self._world
        config = config_of(world, guest)
        config["net0"] = with_new_mac(world, config["net0"])
        if guest.kind == "vm":
            config |= {"smbios1": f"uuid={new_uuid(world)}", "meta": f"ctime={world.spec.epoch_utc - 400 * DAY}"}
        return config

    def add(
        self, guest: Guest, config: dict[str, str], time: int, newer: int = 0, verification: str | None = "ok"
    ) -> None:
        """Store a backup of the guest, which has so many newer ones."""
        snapshot = BackupSnapshot(
            guest.kind,
            guest.vmid,
            time,
            config,
            guest.spec.disk_bytes,
            verification=verification,
            fingerprint=KEY if self.encrypted else "",
            content=guest.sid,
            files=_files(guest.kind),
            system=guest.spec,
        )
        self.snapshots.append(self._world.points.ask("backup", snapshot, newer))

    @property
    def files(self) -> bool:
        """Whether the backups are vzdump files in a shared folder instead."""
        return self.spec is not None and self.spec.files

    @property
    def storages(self) -> list[str]:
        """The cluster's storages for backups."""
        return [] if self.spec is None else [*self.spec.others, self.spec.storage]

    def on(self, storage: str, vmid: int | None = None) -> list[BackupSnapshot]:
        """Return the backups on that storage: all, or those with that number."""
        numbered = self.snapshots if vmid is None else [one for one in self.snapshots if one.vmid == vmid]
        return [snapshot for snapshot in numbered if self._storage_of(snapshot) == storage]

    def type_of(self, storage: str) -> str:
        if self.spec is not None and storage == self.spec.nas:
            return "nfs"
        return "dir" if self.files else "pbs"

    def is_file(self, snapshot: BackupSnapshot) -> bool:
        return self.type_of(self._storage_of(snapshot)) != "pbs"

    def _storage_of(self, snapshot: BackupSnapshot) -> str:
        assert self.spec is not None
        return next((name for name, vmids in self.spec.others.items() if snapshot.vmid in vmids), self.spec.storage)

    def volume(self, snapshot: BackupSnapshot) -> str:
        """Return the backup's name on its storage (pve-storage 9.1.7: PBSPlugin.pm; Storage.pm, archive_info)."""
        if not self.is_file(snapshot):
            return f"backup/{snapshot.name}"
        kind, ending = ("qemu", "vma.zst") if snapshot.kind == "vm" else ("lxc", "tar.zst")
        taken = datetime.fromtimestamp(snapshot.time, UTC)
        return f"backup/vzdump-{kind}-{snapshot.vmid}-{taken:%Y_%m_%d-%H_%M_%S}.{ending}"

    def find(self, volume: str) -> BackupSnapshot | None:
        """Return the backup with that name on its storage."""
        numbers = {int(number) for number in re.findall(r"[0-9]+", volume)}
        candidates = [snapshot for snapshot in self.snapshots if snapshot.vmid in numbers]
        return next((snapshot for snapshot in candidates if self.volume(snapshot) == volume), None)

    def cannot_open(self, snapshot: BackupSnapshot) -> str:
        """Return the error with which the cluster fails to open that backup; empty if it can."""
        client = "proxmox-backup-client failed: Error:"
        if snapshot.owner != OWNER:
            return f"{client} backup owner check failed!"
        if snapshot.fingerprint and not self.key_there:
            return f"{client} missing key - manifest was created with key {snapshot.fingerprint}"
        if snapshot.fingerprint not in ("", KEY):
            keys = f"manifest's key {snapshot.fingerprint} does not match provided key {KEY}"
            return f"{client} wrong key - unable to verify signature since {keys}"
        return ""

    def go(self) -> None:
        """Take the server off the network without a message."""
        self.up = False
        self._world.truth("pbs_gone", {})

    @property
    def used(self) -> int:
        """Bytes used in the datastore; equal chunks are stored once."""
        return sum({(snapshot.kind, snapshot.vmid): snapshot.size for snapshot in self.snapshots}.values())


def whole(fingerprint: str) -> str:
    """Return all 32 bytes of a key's fingerprint, as the API tells it."""
    return fingerprint + ":00" * 24


def _files(kind: str) -> tuple[str, ...]:
    disks = ("drive-scsi0.img.fidx", "qemu-server.conf.blob") if kind == "vm" else ("root.pxar.didx", "pct.conf.blob")
    return (*disks, "client.log.blob", "index.json.blob")
