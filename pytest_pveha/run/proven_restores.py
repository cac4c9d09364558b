"""The guests that a run's report lists with their last proven restore."""

from __future__ import annotations

from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.record.kinds import LastRestore
from pytest_pveha.results.history import History
from pytest_pveha.results.history.restores import last_restores


def proven_restores(inventory: InventoryFile, history: History) -> list[LastRestore] | None:
    """Return a row for each guest that needs a backup; None unless the inventory asks for complete restores."""
    backup = inventory.model.backup
    if backup is None or backup.restore is None or not (backup.restore.budget or backup.restore.whole_tiers):
        return None
    known = {row.guest: row for row in last_restores(history, GuestRestored.kind)}
    due = (guest.id for guest in inventory.model.ha_guests if not backup.tiers or guest.tier in backup.tiers)
    return [known.get(sid, LastRestore(sid)) for sid in due]
