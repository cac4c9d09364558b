"""Find a site's destructive run that has no seal yet. Its result isn't known, so no older one may stand for it."""

from contextlib import suppress
from pathlib import Path

from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.base.sealed_folders import JOURNAL, is_sealed
from pytest_pveha.logbook.journal import read
from pytest_pveha.logbook.kinds import ChangeLine, FaultPlan
from pytest_pveha.logbook.later_heals import node_awaited_by, was_healed
from pytest_pveha.logbook.unsealed import awaits_seal, is_in_progress
from pytest_pveha.results.overview.site import OpenRun


def open_run(site_reports: Path, after: str) -> OpenRun | None:
    """Return the newest such run whose folder's name sorts after ``after``; None if there is none."""
    for journal in sorted(site_reports.glob(f"*/{JOURNAL}"), reverse=True):
        folder = journal.parent
        if folder.name <= after:
            break
        if folder.is_symlink() or is_sealed(folder):
            continue
        has_changed_site = _has_changed_site(journal)
        if not (has_changed_site or awaits_seal(folder)):  # it only looked
            continue
        if is_in_progress(folder):
            return OpenRun(folder.name, OpenRun.RUNNING)
        if has_changed_site and not was_healed(folder):
            return OpenRun(folder.name, "dirty", awaits_proof=bool(node_awaited_by(folder)))
        return OpenRun(folder.name, "not proven")
    return None


def _has_changed_site(journal: Path) -> bool:
    with suppress(EvidenceError):  # the record names a folder that can't be read
        return any(line.kind in (FaultPlan.KIND, ChangeLine.KIND) for line in read(journal, tolerant_tail=True))
    return False
