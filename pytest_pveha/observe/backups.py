"""The guests' newest backups, on whichever storage they are."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from functools import partial

from pytest_pveha.clock import READ, SECOND
from pytest_pveha.errors import SiteError
from pytest_pveha.handles.backups import Backup, Backups, unseen
from pytest_pveha.handles.site import Site


@dataclass(slots=True)
class Listed:
    """The backups on the storages that were read."""

    newest: dict[str, Backup] = field(default_factory=dict)
    """By guest."""
    storages: list[Backups] = field(default_factory=list)
    """Those on which our token's lack of rights may hide a backup."""
    unread: list[str] = field(default_factory=list)
    """Why other storages gave no list."""

    def hiding(self, sids: Collection[str]) -> str:
        """Return why these guests may have backups that aren't listed; empty if they have none."""
        hidden = (backups.hidden(sids) for backups in self.storages)
        return "; ".join([*map(unseen, filter(None, hidden)), *self.unread]) if sids else ""

    def missing(self, sids: Iterable[str]) -> tuple[list[str], str]:
        """Return which of these guests surely have no backup, and why that can't be told of others."""
        unlisted = [sid for sid in sids if sid not in self.newest]
        why = self.hiding(unlisted)
        return [sid for sid in unlisted if not why or not self.hiding([sid])], why


def newest_backups(site: Site, sids: Iterable[str]) -> Listed:
    """Return each guest's newest backup on the inventory's storage, or on any if it has no recent one there.

    Args:
        sids: the guests for which the other storages are read.
    """
    own = site.backups
    seen = Listed() if own is None else listed_on(site, own)
    oldest = site.clock.now().utc / SECOND - (0 if own is None else own.block.max_age)
    settled = {sid for sid, backup in seen.newest.items() if backup.taken >= oldest}
    if settled.issuperset(sids):
        return seen
    for name, storage in sorted(site.storages.defined().items()):
        if not storage.takes_backups or (own is not None and name == own.block.storage):
            continue
        try:
            found = site.storages.backups_on(storage, site.nodes.names, partial(site.clock.deadline, READ))
        except SiteError as error:
            seen.unread.append(f"storage {name} doesn't list its backups: {error}")
            continue
        # every node has a folder for backups, which few sites use and few tokens may read
        if own is None or storage.shared or any(job.storage == name for job in site.cluster.backup_jobs()):
            seen.storages.append(site.storages.backups(name))
        for backup in found:
            if backup.sid not in settled and backup.taken >= seen.newest.get(backup.sid, backup).taken:
                seen.newest[backup.sid] = backup
    return seen


def listed_on(site: Site, backups: Backups) -> Listed:
    """Return the backups on that storage alone."""
    name = backups.block.storage
    if (storage := site.storages.defined().get(name)) is None or storage.disabled:
        raise SiteError(
            f"the cluster lists no enabled storage {name}; is backup.storage right, and may our token see it?"
        )
    found = site.storages.backups_on(storage, site.nodes.names, partial(site.clock.deadline, READ))
    return Listed({backup.sid: backup for backup in reversed(found)}, [backups])


def backups_with(site: Site, sid: str) -> Backups:
    """Return the storage from which the guest is restored; the inventory's if it has no backup."""
    assert site.backups is not None
    newest = newest_backups(site, [sid]).newest.get(sid)
    return site.backups if newest is None else site.storages.backups(newest.storage)
