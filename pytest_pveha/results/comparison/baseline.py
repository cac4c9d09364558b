"""Which earlier run a run is compared with."""

import contextlib
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from pytest_pveha.base.errors import UsageError
from pytest_pveha.base.whole_files import write_whole
from pytest_pveha.results.history.entry import HistoryEntry

NONE: Final = "none"
LAST_ACCEPTED: Final = "last-accepted"

_PIN: Final = "baseline"
"""The file beside the run folders that names the pinned one."""


def choose(
    site: Path, entries: Sequence[HistoryEntry], wanted: str | None, *, destructive: bool = False, watched: bool = False
) -> HistoryEntry | None:
    """Return the run to compare with; None if there is none.

    Args:
        site: the folder of the site's run folders.
        entries: the site's earlier runs, oldest first.
        wanted: ``none``, ``last-accepted``, a run's id, or the name or path of its folder. By default the pinned run,
            or else the last accepted one.
        destructive: whether the run injects faults. The last accepted run must then have proven one.
        watched: whether the run watches an update. Its default is the last update, whatever its verdict and the pin.

    Raises:
        UsageError: there is no such run, or its folder was changed.
    """
    if wanted == NONE:
        return None
    comparable = [entry for entry in entries if entry.samples and entry.watched == watched]
    if wanted is None and watched:
        return comparable[-1] if comparable else None
    if wanted is None:
        wanted = pinned(site) or LAST_ACCEPTED
    if wanted == LAST_ACCEPTED:
        accepted = [entry for entry in comparable if entry.is_accepted and (entry.proofs or not destructive)]
        return accepted[-1] if accepted else None
    return _named(site, entries, wanted)


def is_chosen(site: Path, wanted: str | None) -> bool:
    """Return whether a person has named or pinned the baseline. The arguments are those of ``choose``."""
    return (wanted or pinned(site) or LAST_ACCEPTED) != LAST_ACCEPTED


def _named(site: Path, entries: Sequence[HistoryEntry], wanted: str) -> HistoryEntry:
    """Return the run with that id or folder. Raises UsageError if there is none."""
    name = Path(wanted).name
    for entry in entries:
        if name in (entry.folder, entry.past.run):
            return entry
    how = f"; to undo the pin, remove {site / _PIN}" if pinned(site) == wanted else f"; `ls {site}` lists the folders"
    raise UsageError(f"baseline {wanted}: no run of this cluster with an unchanged folder has this name{how}")


def up_to(baseline: HistoryEntry, entries: Sequence[HistoryEntry]) -> list[HistoryEntry]:
    """Return the runs whose samples show the usual range: the baseline, and the accepted runs before it."""
    alike = [entry for entry in entries if entry.watched == baseline.watched]
    return [entry for entry in alike if entry.folder < baseline.folder and entry.is_accepted] + [baseline]


def pinned(site: Path) -> str:
    """Return the name of the pinned run's folder; empty if none is pinned."""
    with contextlib.suppress(OSError, UnicodeDecodeError):
        return (site / _PIN).read_text(encoding="utf-8").strip()
    return ""


def pin(folder: Path) -> None:
    """Compare later runs of the site with this one, until another is pinned."""
    write_whole(folder.parent / _PIN, f"{folder.name}\n".encode(), 0o600)


def unpin(site: Path) -> None:
    """Compare later runs with the last accepted one again. Idempotent."""
    (site / _PIN).unlink(missing_ok=True)
