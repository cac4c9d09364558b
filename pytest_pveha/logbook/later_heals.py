"""The heals of a run that has ended. They are recorded in ``reports/SITE/heals/RUN.jsonl``, outside its sealed folder.

That file continues the chain of the run's journal, so both together are one journal. The heals of a killed run go
into its own journal, until one of them closes it.
"""

from pathlib import Path
from typing import Final

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import EvidenceError, Unrecorded
from pytest_pveha.base.sealed_folders import CHANGES, JOURNAL, is_sealed
from pytest_pveha.logbook.journal import Journal, Line, of_kind, read
from pytest_pveha.logbook.kinds import Note, RunClose
from pytest_pveha.logbook.open_runs import waits_for_proof

HEALS: Final = "heals"
"""The folder beside a site's runs."""


def heals_of(run_dir: Path) -> Path:
    """Return the path of the file with the run's later heals. It may not exist."""
    run_dir = run_dir.resolve()
    return run_dir.parent / HEALS / f"{run_dir.name}.jsonl"


def read_with_heals(run_dir: Path) -> list[Line]:
    """Return the run's lines, and then those of its heals. An incomplete last line is left out.

    Raises:
        EvidenceError: a file can't be read, or a line was changed.
    """
    lines = read(run_dir / JOURNAL, tolerant_tail=True)
    heals = heals_of(run_dir)
    if lines and heals.exists():
        lines += read(heals, tolerant_tail=True, after=lines[-1])
    return lines


def was_healed(run_dir: Path) -> bool:
    """Return whether a heal has undone all that the run left. A heal whose lines can't be read doesn't count."""
    try:
        return any(note.healed for _, note in of_kind(read_with_heals(run_dir), Note))
    except EvidenceError:
        return False


def node_awaited_by(run_dir: Path) -> str:
    """Return the unproven node that is all that an update has left; empty for any other run, or an unreadable one."""
    try:
        return waits_for_proof(read_with_heals(run_dir))
    except EvidenceError:
        return ""


def changes_of_heals(run_dir: Path) -> Path:
    """Return where a heal logs its changes: in the run's folder, or beside its later heals once the run has ended."""
    try:
        if not _has_ended(run_dir, read(run_dir / JOURNAL, tolerant_tail=True)):
            return run_dir / CHANGES
    except EvidenceError:  # the heal reports that
        pass
    return heals_of(run_dir).with_suffix(f".{CHANGES}")


def _has_ended(run_dir: Path, lines: list[Line]) -> bool:
    # a run releases the site when it has closed its journal, and seals the folder only afterwards
    return is_sealed(run_dir) or any(line.kind == RunClose.KIND for line in lines)


def open_for_healing(run_dir: Path, clock: Clock, *, by: str) -> Journal:
    """Open the run's own journal for a heal's lines; if the run has ended, open the file of its later heals instead.

    Raises EvidenceError if it can't be written.
    """
    lines = read(run_dir / JOURNAL, tolerant_tail=True)
    if not (lines and _has_ended(run_dir, lines)):
        return Journal.reopen(run_dir / JOURNAL, clock, by=by)
    heals = heals_of(run_dir)
    if not heals.exists():
        try:
            heals.parent.mkdir(mode=0o700, exist_ok=True)
        except OSError as error:
            raise Unrecorded(f"{heals.parent}: cannot be created: {error.strerror}") from error
        Journal(heals, clock).close()  # creates the empty file
    return Journal.reopen(heals, clock, by=by, after=lines[-1])
