"""What a run has shown on which node or guest, as the record reads it."""

from collections.abc import Sequence
from pathlib import Path

from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.proofs import Cell, proofs
from pytest_pveha.judge.verdict import judge_facts
from pytest_pveha.logbook.journal import Line, read


def shown_by(lines: Sequence[Line]) -> list[Cell]:
    """Return the faults of the journal's accepted tests, each with its target."""
    facts = gather(lines)
    return sorted({proof.cell for proof in proofs(judge_facts(facts).tests, facts)})


def shown_in(folder: Path) -> list[Cell]:
    return shown_by(read(folder / "journal.jsonl"))
