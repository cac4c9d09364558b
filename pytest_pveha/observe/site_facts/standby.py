"""What a standby has of the first site's guests, and on which nodes it could start them. It asks only the standby.

A pull sync writes a snapshot's manifest last, and the manifest has the state of its last verification (proxmox-backup
3.2.4, src/server/pull.rs, pull_snapshot). So PVE lists a snapshot that is still arriving as unfinished, and one that
failed its verification at the first site as failed.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.handles.backup.backups import LOCKED, NOT_OWNER, WRONG_KEY, Backup, Contents, StorageUsage
from pytest_pveha.handles.backup.isolation import new_volumes
from pytest_pveha.handles.guests import guest_process
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.handles.nodes.processor_types import needed_features
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storages import LVM, Defined, volumes
from pytest_pveha.observe.site_facts.backups import SEARCHED, stated_size
from pytest_pveha.observe.site_facts.guest_needs import Needs
from pytest_pveha.terms import backup_gaps
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.startup import start_order
from pytest_pveha.terms.versions import version_numbers

AHEAD = 300.0
"""Seconds by which the first site's clock may be ahead. A backup from further in the future has no known age."""
LOCK_TRIES = 12
LOCK_PAUSE = 10.0
"""How often a backup that a sync has locked is opened, and the seconds between two tries."""
_NO_STORAGE = re.compile(r"storage '[^']+' (?:does not exist|is disabled|is not available on node)")
"""The errors of ``pvesm list`` for a storage that the node doesn't have (pve-storage, Storage.pm)."""

NO_BACKUP = define(
    "standby-no-backup",
    "storage {storage} has no usable backup of {subject}",
    "Check the sync job's namespace and group filter, and that the storage's user has the role DatastoreReader on the "
    "backup server: synced backups belong to the job's owner. Remove a retired guest from `standby.guests`",
)
NO_KEY = define(
    "standby-no-key",
    "the standby lacks the encryption key for the backup of {subject}",
    "Copy the first site's key from its /etc/pve/priv/storage, and run `pvesm set {storage} --encryption-key FILE`. If "
    "that replaces another key, save the old one first",
)
NOT_READABLE = define(
    "standby-may-not-read",
    "the standby may not read the backup of {subject}",
    "Give the user of storage {storage} the role DatastoreReader on the backup server",
)
LACKING = define(
    "standby-lacks",
    "{subject} couldn't start on the standby, which lacks {what}",
    "Provide that on a node of the standby, or change the guest at the first site so that it doesn't need it",
)


@dataclass(frozen=True, slots=True)
class Saved:
    """The backups of one of the first site's guests."""

    usable: tuple[Backup, ...]
    """Newest first."""
    damaged: tuple[Backup, ...]
    """Newer ones that failed their verification."""
    contents: Contents
    """What the newest usable one says; nothing if there is an obstacle."""
    obstacle: Finding | None = None
    """Why none can be restored."""


class Takeover:
    """The standby as it is now. Asks each question once, and raises SiteError if that has no answer."""

    def __init__(self, site: Site) -> None:
        assert site.standby is not None
        assert site.backups is not None
        assert site.backups.block.restore is not None
        self.site = site
        self.block = site.standby
        """The inventory's block ``standby``."""
        self.terms = site.backups.block.restore
        """The inventory's block ``backup.restore``: where and how guests are restored."""
        assert self.terms.storage is not None
        self.onto = self.terms.storage
        """The storage that guests are restored to."""
        self._default = site.backups.block.storage
        """The storage with the backups of the guests that name none of their own."""
        self._once = Needs(site).once
        """``self._once(read, *args)`` returns ``read(*args)``, and caches the answer or its SiteError."""

    def storage(self, name: str) -> Defined:
        """Return that storage's configuration."""
        found = self._once(self.site.storages.defined).get(name)
        if found is None or not any(map(found.on, self.site.nodes.names)):
            raise SiteError(f"no node has an enabled storage {name}; is its name right, and may our token see it?")
        return found

    def source(self, sid: str) -> Defined:
        """Return the only storage on which the guest's backups count."""
        return self.storage(self.block.guests[sid].storage or self._default)

    def readers(self, storage: Defined) -> list[str]:
        """Return the nodes that see the backups there. Of a folder that isn't shared, only one node's counts."""
        having = sorted(filter(storage.on, self.site.nodes.names), key=lambda name: name != self.terms.node)
        return having if storage.shared else having[:1]

    def age(self, backup: Backup) -> float:
        """Return its age in seconds."""
        return self.site.clock.now().utc / SECOND - backup.taken

    def saved(self, sid: str) -> Saved:
        """Return the guest's backups."""
        return self._once(self._saved, sid)

    def gaps(self, sid: str) -> tuple[float | None, float]:
        """Return the seconds between the guest's regular backups, and those of the last week's longest certain gap."""
        return self._once(self._gaps, sid)

    def _gaps(self, sid: str) -> tuple[float | None, float]:
        """Return two durations in seconds: the guest's backup interval (None if unknown), and its longest certain gap.

        A gap is certain if it is of the last week, and pruning can't have made it. If the standby has a guest with the
        same VMID, only backups from the first site count.
        """
        saved = self.saved(sid)
        backups = list(saved.usable)
        if not saved.obstacle and sid in self._once(self.site.cluster.guests):  # ``_once`` caches the read
            backups = [backup for backup in backups[:SEARCHED] if self._is_synced(backup)]
        now = round(self.site.clock.now().utc / SECOND)
        ages = [now - backup.taken for backup in backups]
        # pruning spares protected backups, so they say nothing about its rules or the schedule
        protected = [now - backup.taken for backup in backups if backup.protected]
        interval = backup_gaps.interval(ages)
        if interval is not None:  # a schedule may pause at night or at weekends
            interval = max(interval, backup_gaps.likely_pause(ages, interval, protected))
        return interval, backup_gaps.certain_gap(ages, protected)

    def _is_synced(self, backup: Backup) -> bool:
        try:
            return not self._is_local(backup, self._contents(backup))
        except ProtocolError:  # a backup that we can't open closes no gap
            return False

    def missing_images(self, sid: str, node: str) -> dict[str, str]:
        """Return the CD drives whose ISO images the node lacks, each with its image. A takeover leaves them empty."""
        missing = {}
        for drive in hardware(self.saved(sid).contents.settings).drives:
            is_image = drive.medium and ":iso/" in drive.volume
            if is_image and drive.volume not in self._once(self._volumes, node, drive.volume.partition(":")[0]):
                missing[drive.key] = drive.volume
        return missing

    def in_start_order(self, sids: Iterable[str]) -> list[str]:
        """Return the guests in the order of the option ``startup`` in their backups, and then by number."""

        def turn(sid: str) -> tuple[float, int]:
            return start_order(self.saved(sid).contents.settings.get("startup", "")), GuestId.of(sid).vmid

        return sorted(sids, key=turn)

    def size(self, sid: str) -> int:
        """Return the most bytes that the guest's restore takes. On a thin storage, a container takes only its data."""
        saved = self.saved(sid)
        backup = saved.usable[0]
        # the inventory states the size, which counts on a thin storage
        if data_size := stated_size(self.site, sid, self.onto):
            return data_size
        takes_whole_volumes = self.storage(self.onto).type == LVM
        if GuestId.of(sid).is_container and not (takes_whole_volumes or backup.is_file):
            return backup.size
        return max(backup.size, sum(new_volumes(saved.contents.settings, saved.contents.saved)))

    def usage(self, node: str) -> StorageUsage:
        """Return the size and use of the storage for the restored disks, as that node sees it."""
        return self._once(self._usage, node)

    def _usage(self, node: str) -> StorageUsage:
        name = self.onto
        return self.site.storages.backups(name).room(name, node)

    def free_space(self, node: str) -> int:
        """Return the free bytes there; 0 if the storage isn't active."""
        usage = self.usage(node)
        return usage.total - usage.used if usage.active else 0

    def nodes_for(self, sid: str) -> list[str]:
        """Return the nodes that have all that the guest needs, apart from room."""
        return [node for node in self._candidates(sid) if not any(self._lacking(sid, node))]

    def obstacle(self, sid: str) -> Finding | None:
        """Return why the guest can't be restored and started here; None if nothing is known against that."""
        if (found := self.saved(sid).obstacle) or self.nodes_for(sid):
            return found
        lacking = {node: list(self._lacking(sid, node)) for node in self._candidates(sid)}
        nearest = min(lacking, key=lambda node: len(lacking[node]))
        return LACKING(sid, what=f"{' and '.join(lacking[nearest])} on {nearest}")

    def _candidates(self, sid: str) -> list[str]:
        readers = self.readers(self.source(sid))
        return [node for node in readers if node == self.terms.node] or readers

    def _lacking(self, sid: str, node: str) -> Iterator[str]:
        """Yield each thing that the guest in the backup needs and wouldn't find on ``node``, such as a bridge."""
        site = self.site
        needed = hardware(self.saved(sid).contents.settings)
        target_storage = self.storage(self.onto)
        is_vm = GuestId.of(sid).is_vm
        if not (target_storage.on(node) and ("images" if is_vm else "rootdir") in target_storage.content):
            yield f"storage {target_storage.name} for the disks of {'VMs' if is_vm else 'containers'}"
        links = self._once(guest_process.links, site.nodes[node])  # ``_once`` caches the read
        yield from (f"bridge {bridge}" for bridge in sorted(needed.bridges.difference(links)))
        processor_count, features = self._once(site.cluster.processor, node)
        if needed.processors > processor_count:
            yield f"{needed.processors} processors"
        # only the type counts: the kernel has no name for many of the flags that a VM may add
        if absent := needed_features(needed.processor) - features:
            yield f"the features of CPU type {needed.processor} ({', '.join(sorted(absent))})"
        if needed.machine and _version(needed.machine) > self._newest_machine(node):
            yield f"machine type {needed.machine}"
        for volume, purpose in needed.files.items():
            if volume not in self._once(self._volumes, node, volume.partition(":")[0]):
                yield f"{purpose} {volume}"

    def _newest_machine(self, node: str) -> tuple[int, ...]:
        if not (machines := self._once(self.site.cluster.machines, node)):
            raise SiteError(f"{node} lists no machine types")
        return max(map(_version, machines))

    def _volumes(self, node: str, storage: str) -> frozenset[str]:
        try:
            return volumes(self.site.nodes[node], storage)
        except ProtocolError as error:
            if _NO_STORAGE.search(str(error)):
                return frozenset()
            raise

    def _saved(self, sid: str) -> Saved:
        """Return the guest's newest usable backups with their contents, or the obstacle that leaves it none."""
        storage = self.source(sid)
        backups = self.site.storages.backups(storage.name)
        node = self.readers(storage)[0]
        # a backup from further in the future than a clock's error explains has no known age
        listed = [backup for backup in backups.of(sid, node) if self.age(backup) > -AHEAD]
        undamaged = tuple(backup for backup in listed if backup.verification != "failed")
        for index, backup in enumerate(undamaged[:SEARCHED]):
            damaged = tuple(newer for newer in listed if newer.verification == "failed" and newer.taken > backup.taken)
            saved = Saved(undamaged[index:], damaged, Contents({}))
            if backup.key and not backups.key_on(self.site.nodes[node]):
                return replace(saved, obstacle=NO_KEY(sid, "the storage has no key", storage=storage.name))
            try:
                contents = self._contents(backup)
            except ProtocolError as error:
                if LOCKED.search(str(error)):
                    raise
                return _unopened(sid, saved, storage.name, str(error))
            if self._is_local(backup, contents):  # it may be of the standby's own guest, so try the next older one
                continue
            if contents.is_template:
                return _unknown(sid, f"{sid} is a template, which never starts", "Move it to `standby.left_out`")
            return replace(saved, contents=contents)
        if undamaged:
            return _unknown(
                sid,
                f"the backups of {sid} on storage {storage.name} may be those of the standby's own {sid}",
                "If that is a restored copy, give it another number. Otherwise give each site a namespace of its own",
            )
        why = "all have failed their verification" if listed else ""
        return Saved((), (), Contents({}), NO_BACKUP(sid, why, storage=storage.name))

    def _contents(self, backup: Backup) -> Contents:
        """Read the backup's contents. While a sync holds its lock, try again, up to ``LOCK_TRIES`` times."""
        backups = self.site.storages.backups(backup.storage)
        node = self.readers(self.source(backup.sid))[0]
        for _ in range(LOCK_TRIES - 1):
            try:
                return backups.contents(backup, node)
            except ProtocolError as error:
                if not LOCKED.search(str(error)):
                    raise
            self.site.clock.sleep(LOCK_PAUSE)
        return backups.contents(backup, node)

    def _is_local(self, backup: Backup, contents: Contents) -> bool:
        """Return whether the backup may be of the standby's own guest with that VMID, instead of the first site's.

        Such a backup would hide that the sync has stopped. But a stopped guest that no job here backs up to that
        storage is only a copy that somebody has restored in advance.
        """
        site = self.site
        if (row := self._once(site.cluster.guests).get(backup.sid)) is None:  # ``_once`` caches the read
            return False
        local_settings = self._once(site.copies.settings, backup.sid, row.node)
        if contents.is_of_another_site(local_settings or {}):
            return False
        jobs = self._once(site.cluster.backup_jobs)
        return row.status != "stopped" or any(job.storage == backup.storage for job in jobs)


def _unopened(sid: str, saved: Saved, storage: str, error: str) -> Saved:
    """Return the result for a backup that can't be opened. Only a wrong key or owner is a certain obstacle."""
    if WRONG_KEY in error:
        return replace(saved, obstacle=NO_KEY(sid, error, storage=storage))
    if NOT_OWNER in error:
        return replace(saved, obstacle=NOT_READABLE(sid, error, storage=storage))
    return _unknown(sid, f"the backup of {sid} can't be opened: {error}", "Verify that backup")


def _unknown(sid: str, headline: str, remedy: str) -> Saved:
    """Return the backups of a guest of which we can't tell whether it has a usable one."""
    return Saved((), (), Contents({}), NO_BACKUP.unknown(headline, sid).advising(remedy))


def _version(machine: str) -> tuple[int, ...]:
    """Return QEMU's version in a machine type, such as ``pc-q35-9.2+pve1``."""
    return version_numbers(machine.partition("+")[0].rpartition("-")[2])
