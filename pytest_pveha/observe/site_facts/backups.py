"""The guests' newest backups, on whichever storage they are."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Literal

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel, once_per_plan
from pytest_pveha.handles.backup.backups import Backup, Backups, Contents, unseen
from pytest_pveha.handles.guests.guest_devices import boot_disk
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory.storage import Restore
from pytest_pveha.terms.grouping import grouped

SEARCHED = 12
"""Most backups with a guest's number that are opened to find its own. Each takes a node about a second."""

type _Owner = Literal["this guest", "another", "perhaps another"]


@dataclass(slots=True)
class Listed:
    """The backups on the storages that were read."""

    newest: dict[str, Backup] = field(default_factory=dict)
    """By guest."""
    storages: list[Backups] = field(default_factory=list)
    """Those on which our token's lack of rights may hide a backup."""
    unread: list[str] = field(default_factory=list)
    """Why other storages gave no list."""
    foreign: dict[str, Backup] = field(default_factory=dict)
    """Guest → a backup of another guest with its number, newer than its own."""
    unsure: dict[str, str] = field(default_factory=dict)
    """Guest → why it isn't known whether a backup with its number is its own."""
    contents: dict[str, Contents] = field(default_factory=dict)
    """By volume, for the backups that were opened."""

    def hiding(self, sids: Collection[str]) -> str:
        """Return why these guests may have backups that aren't listed; empty if they have none."""
        hidden = (backups.hidden(sids) for backups in self.storages)
        unsure = (self.unsure[sid] for sid in sids if sid in self.unsure and sid not in self.newest)
        return "; ".join([*map(unseen, filter(None, hidden)), *self.unread, *unsure]) if sids else ""

    def missing(self, sids: Iterable[str]) -> tuple[list[str], str]:
        """Return which of these guests surely have no backup, and why that can't be told of others."""
        unlisted = [sid for sid in sids if sid not in self.newest]
        why = self.hiding(unlisted)
        return [sid for sid in unlisted if not why or not self.hiding([sid])], why


def newest_backups(site: Site, sids: Iterable[str]) -> Listed:
    """Return each guest's newest backup on the inventory's storage, or on any if it has no recent one there.

    Args:
        sids: the guests for which the other storages are read, and whose backups are told from those of others.
    """
    configured = site.backups
    sids = list(sids)
    listed = Listed()
    max_age = 0.0
    if configured is not None:
        listed = listed_on(site, configured, sids)
        max_age = configured.block.max_age
    oldest_recent = site.clock.now().utc / SECOND - max_age
    have_recent = {sid for sid, backup in listed.newest.items() if backup.taken >= oldest_recent}
    if wanted := [sid for sid in sids if sid not in have_recent]:
        _add_other_storages(site, listed, wanted, have_recent)
    if any(sid not in listed.newest for sid in wanted):  # it may be on a storage that we can't list
        listed.unread += _out_of_sight(site)
    return listed


def _add_other_storages(site: Site, listed: Listed, wanted: Collection[str], settled: set[str]) -> None:
    """Add the ``wanted`` guests' newer backups from each storage but the inventory's. ``settled`` keep their backup."""
    configured = site.backups
    for name, storage in sorted(site.storages.defined().items()):
        if not storage.takes_backups or (configured is not None and name == configured.block.storage):
            continue
        try:
            on_storage = listed_on(site, site.storages.backups(name), wanted)
        except SiteError as error:
            listed.unread.append(f"storage {name} doesn't list its backups: {error}")
            continue
        # ``storages`` are those where missing rights may hide a backup. A node's local folder counts only if it may be
        # in use: every node has one, and few tokens may read it.
        if configured is None or storage.shared or any(job.storage == name for job in site.cluster.backup_jobs()):
            listed.storages += on_storage.storages
        _merge_newer(listed, on_storage, settled)


def _merge_newer(merged: Listed, other: Listed, settled: set[str]) -> None:
    """Add another storage's newer backups and doubts to ``merged``. The guests in ``settled`` keep their backup.

    ``foreign`` has other guests' backups with the same VMID, and ``unsure`` why a backup's owner is in doubt.
    """
    merged.foreign |= other.foreign
    merged.contents |= other.contents
    for backup in other.newest.values():
        if backup.sid not in settled and backup.taken >= merged.newest.get(backup.sid, backup).taken:
            merged.newest[backup.sid] = backup
            merged.unsure.pop(backup.sid, None)
    # a doubt counts only if it is about the backup that is now the newest, or neither storage has one
    merged.unsure |= {sid: why for sid, why in other.unsure.items() if merged.newest.get(sid) is other.newest.get(sid)}


def _out_of_sight(site: Site) -> list[str]:
    """Return a sentence for each storage that a backup job writes to, but that we can't list.

    A hook script may enable a NAS only while its job runs.
    """
    listed = {name for name, storage in site.storages.defined().items() if storage.takes_backups}
    try:
        written = {job.storage for job in site.cluster.backup_jobs() if job.storage}
    except SiteError:
        return []
    why = "which is disabled or hidden from our token"
    return [f"a backup job writes to storage {name}, {why}" for name in sorted(written - listed)]


def listed_on(site: Site, backups: Backups, sids: Collection[str]) -> Listed:
    """Return the guests' newest backups on that storage. On a shared one, skip other guests' with the same VMID."""
    name = backups.block.storage
    if (storage := site.storages.defined().get(name)) is None or storage.disabled:
        raise SiteError(
            f"the cluster lists no enabled storage {name}; is backup.storage right, and may our token see it?"
        )
    on_storage = site.storages.backups_on(storage, site.nodes.names, sids)
    # the backups are sorted newest first, so the newest of each guest remains
    listed = Listed({backup.sid: backup for backup in reversed(on_storage)}, [backups])
    if storage.shared and (with_backup := [sid for sid in sids if sid in listed.newest]):
        rows = site.cluster.guests()
        by_guest = grouped(on_storage, lambda backup: backup.sid)

        def search(sid: str) -> None:
            node = next(filter(storage.on, (rows[sid].node, *site.nodes.names)))
            find_own(site, listed, by_guest[sid], node)

        # each search occupies one of pvedaemon's 3 workers
        in_parallel(filter(rows.__contains__, with_backup), search, at_once=2)
    return listed


def find_own(site: Site, seen: Listed, numbered: Sequence[Backup], node: str) -> None:
    """Set ``seen.newest`` to the newest of ``numbered`` that belongs to the present guest with that VMID.

    Args:
        numbered: the backups with one VMID, newest first. Those of other guests go into ``seen.foreign``.
        node: a node that can read them.
    """
    sid = numbered[0].sid
    for backup in numbered[:SEARCHED]:
        seen.newest[sid] = backup
        try:
            owner, contents = once_per_plan((site.copies, backup.volume, node), partial(_opened, site, backup, node))
        except SiteError as error:
            seen.unsure[sid] = f"we can't tell whether {backup.volume} is of this {sid}: {error}"
            return
        seen.contents[backup.volume] = contents
        if owner == "this guest":
            return
        if owner == "another":
            seen.foreign.setdefault(sid, backup)
        else:
            why = f"{backup.volume} has another UUID or MAC address than {sid} has now, so back it up again"
            seen.unsure.setdefault(sid, why)
    del seen.newest[sid]  # none of those that we opened is its own
    if numbered[SEARCHED:]:
        seen.unsure[sid] = f"the newest {SEARCHED} backups with the number of {sid} are another guest's"


def _opened(site: Site, backup: Backup, node: str) -> tuple[_Owner, Contents]:
    """Return whether the backup is of the guest that has its VMID now, and what it says. Raises SiteError."""
    row = site.cluster.guests().get(backup.sid)
    settings = (site.copies.settings(backup.sid, row.node) if row else None) or {}
    contents = site.storages.backups(backup.storage).contents(backup, node)
    if not contents.is_of_another(settings):
        return "this guest", contents
    return "another" if contents.is_surely_of_another(settings) else "perhaps another", contents


def backups_with(site: Site, sid: str) -> Backups:
    """Return the storage from which the guest is restored; the inventory's if it has no backup."""
    assert site.backups is not None
    newest = once_per_plan((backups_with, sid), lambda: newest_backups(site, [sid]).newest.get(sid))
    return site.backups if newest is None else site.storages.backups(newest.storage)


def storage_for_copy(restore: Restore, config: Mapping[str, str]) -> str:
    """Return the storage for the copy of a guest with that configuration; empty if it boots from none."""
    if restore.storage is not None:
        return restore.storage
    disk = boot_disk(config)
    return disk.storage if disk else ""


def stated_size(site: Site, sid: str, onto: str) -> int | None:
    """Return the inventory's ``data_size`` of the guest, if the storage ``onto`` is thin; otherwise None.

    LVM allocates whole volumes. ZFS reserves them unless the storage is sparse, and a folder may preallocate its files
    (pve-storage 9.1.7: LVMPlugin.pm, ZFSPoolPlugin.pm, Plugin.pm).
    """
    restore = site.backups.block.restore if site.backups is not None else None
    if restore is None or not (size := restore.of(sid).data_size):
        return None
    storage = site.storages.backups(onto).storage()
    match storage.get("type"):
        case "lvmthin" | "rbd":
            return size
        case "zfspool" if storage.get("sparse", "0") != "0" or sid.startswith("ct:"):
            return size
        case "dir" | "nfs" | "btrfs" if storage.get("preallocation", "off") in ("off", "metadata"):
            return size
    return None
