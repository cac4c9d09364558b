"""All runs of a site: from the store where the folder is unchanged, and from the folder where it isn't."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.logbook.evidence.manifest import INCIDENTS, RECORDS, RENDERED
from pytest_pveha.logbook.later_heals import HEALS
from pytest_pveha.results.history.entry import HistoryEntry
from pytest_pveha.results.history.folder import read_folder, read_killed, stamp
from pytest_pveha.results.history.store import HistoryStore

_AT_ONCE: Final = 20
"""Number of folders after which the store is written, so that a killed process keeps its progress."""

Tell = Callable[[int, int], None]
"""Is called with the number of folders read so far, and the number to read."""


@dataclass(frozen=True, slots=True)
class Runs:
    """The runs of a site."""

    entries: tuple[HistoryEntry, ...] = ()
    """The sealed runs, oldest first."""
    uncounted: tuple[tuple[str, str], ...] = ()
    """Folders that changed since they were sealed, or never were, each with the reason."""
    killed: tuple[HistoryEntry, ...] = ()
    """Runs that were killed after they had finished a test, oldest first."""


def read_runs(site: Path, tell: Tell = lambda done, of: None) -> Runs:
    """Return the runs in ``reports/SITE``. Folders that the store doesn't know as they are now are read, and stored."""
    store = HistoryStore(site)
    stored = store.load()
    entries: dict[str, HistoryEntry] = {}
    unknown: list[Path] = []
    for folder in run_folders(site):
        stamp_then, entry = stored.get(folder.name, ("", None))
        if entry is not None and stamp_then == _stamp(folder):
            entries[folder.name] = entry
        else:
            unknown.append(folder)
    new_entries, uncounted = _read_and_store(unknown, store, tell)
    entries |= new_entries
    oldest_first = [entries[name] for name in sorted(entries)]
    return Runs(
        entries=tuple(entry for entry in oldest_first if entry.sealed),
        uncounted=tuple(uncounted.items()),
        killed=tuple(entry for entry in oldest_first if not entry.sealed),
    )


def _read_and_store(
    folders: Sequence[Path], store: HistoryStore, tell: Tell
) -> tuple[dict[str, HistoryEntry], dict[str, str]]:
    """Read the folders, and save them in the store. Return their entries and the errors, both by folder name."""
    entries = {}
    errors = {}
    unsaved: dict[str, tuple[str, HistoryEntry]] = {}
    for number, folder in enumerate(folders):
        tell(number, len(folders))
        stamp_before = _stamp(folder)
        try:
            entries[folder.name] = read_killed(folder) or read_folder(folder)
        except EvidenceError as error:
            errors[folder.name] = str(error).removeprefix(f"{folder}/")
            continue
        if stamp_before and _stamp(folder) == stamp_before:  # it didn't change while it was read
            unsaved[folder.name] = stamp_before, entries[folder.name]
        if len(unsaved) >= _AT_ONCE:
            store.save(unsaved)
            unsaved.clear()
    if unsaved:
        store.save(unsaved)
    return entries, errors


def remember(folder: Path) -> None:
    """Store a run that was just sealed, so that the next one doesn't have to read its folder."""
    _read_and_store([folder], HistoryStore(folder.parent), lambda done, of: None)  # the next run reports an error


def run_folders(site: Path) -> list[Path]:
    """Return the run folders, oldest first."""
    folders = [
        path
        for path in site.glob("*")
        if path.is_dir()
        and not path.is_symlink()
        and not path.name.startswith(".")
        and not path.name.endswith(RENDERED)
        and path.name not in (HEALS, INCIDENTS, RECORDS)
    ]
    return sorted(folders, key=lambda path: path.name)


def _stamp(folder: Path) -> str:
    """Return the folder's stamp; empty if it cannot be read."""
    try:
        return stamp(folder)
    except OSError:
        return ""
