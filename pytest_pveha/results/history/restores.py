"""Each guest's last proven restore."""

from __future__ import annotations

from pytest_pveha.record.kinds import LastRestore
from pytest_pveha.results.history.history import History
from pytest_pveha.results.history.samples import RESTORE
from pytest_pveha.terms.pytest_ids import without_target


def last_restores(history: History, fault: str) -> list[LastRestore]:
    """Return each guest's newest accepted restore, oldest first. Of several in one run, the slowest counts.

    Args:
        fault: the kind of fault that restores a guest.
    """
    seconds = {
        (entry.past.run, without_target(sample.event), sample.subject): sample.value
        for entry in (*history.entries, *history.killed)
        for sample in entry.samples
        if sample.of == RESTORE
    }
    rows = [
        LastRestore(sid, proof.at, proof.run, seconds.get((proof.run, proof.test, sid)))
        for proof in history.proofs
        for sid in [proof.cell.subject]
        if proof.cell.fault == fault
    ]
    runs = {run.run: place for place, run in enumerate(history.runs)}  # a simulated site's clock begins anew each time
    rows.sort(key=lambda row: (runs.get(row.run, 0), row.seconds or 0))
    newest = {row.guest: row for row in rows}
    return [row for row in rows if newest[row.guest] is row]
