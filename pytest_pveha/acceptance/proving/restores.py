"""Which guests can be restored. A restore proves a classic test, and times the guest's boot."""

from __future__ import annotations

from typing import Final

from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.judge.classic import RESTORE
from pytest_pveha.terms import left_out, refusals
from pytest_pveha.terms.finding import Finding

NO_BACKUP: Final = "no-backup"
"""The code with which the readiness checks warn of a guest without a backup."""


def restore_test(sid: str) -> str:
    """Return the id of the test that times the boot of that guest's copy."""
    return f"suites/{RESTORE}[{sid}]"


def restorable(site: Evidence) -> list[str]:
    """Return the HA guests whose restore could prove the classic test: with backup, agent and permission."""
    unfit = {finding.subject for finding in site.findings(NO_BACKUP)} | site.inventory.never_touch
    unfit |= {sid for sid, guest in (site.present.guests or {}).items() if not guest.has_agent}
    backup = site.inventory.model.backup
    sids = []
    for guest in site.inventory.model.ha_guests:
        needs_no_backup = backup is not None and bool(backup.tiers) and guest.tier not in backup.tiers
        is_excused = needs_no_backup or restore_test(guest.id) in site.tests.left_out
        if not is_excused and guest.id not in unfit and not obstacle_of_restore(site, guest.id):
            sids.append(guest.id)
    return sids


def obstacle_of_restore(site: Evidence, sid: str) -> Finding | None:
    """Return what a run found against that guest's restore, unless the cause is seen to be gone."""
    obstacle = site.obstacle(restore_test(sid).__eq__)
    if obstacle is None:
        return None
    if obstacle.code == left_out.NOT_APPLICABLE.name and site.present.guests is not None:
        return None  # it lacked an agent or a tier with backups, and the callers check both anew
    if obstacle.code == "needs-restore-objective":  # versions before 0.6 restored nothing without a limit
        return None
    if obstacle.code == refusals.NO_BACKUP.name and any(check.has_listed_backups for check in site.present.checks):
        return next((finding for finding in site.findings(NO_BACKUP) if finding.subject == sid), None)
    return obstacle
