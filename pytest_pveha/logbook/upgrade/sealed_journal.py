"""Finds the sealed part of a journal. Released versions appended a later heal to the journal of a sealed run.

Such a run counts as far as it was sealed. The appended lines prove nothing, and no verdict uses them.
"""

import hashlib
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.logbook.journal import Line, parse
from pytest_pveha.logbook.kinds import RunClose

_HEALERS: Final = ("pveha heal", "pveha update", "supervisor")
_NEVER_BY_A_HEALER: Final = ("run.", "test.")
_CLOSES: Final = f'"kind":"{RunClose.KIND}"'.encode()


@dataclass(frozen=True, slots=True)
class Extended:
    """A sealed journal to which a heal has appended lines."""

    sealed: list[Line]
    sha256: str
    """The digest of the sealed lines."""
    appended: int
    """The number of the heal's lines."""

    def __str__(self) -> str:
        return (
            f"the first {len(self.sealed)} lines of the journal are as sealed, and only they count; an earlier "
            f"version of pytest-pveha appended {self.appended} more when it healed the cluster"
        )


def extension(journal: Path, sealed_digest: str) -> Extended | None:
    """Split the journal into the sealed run and the lines that a heal appended; None if it isn't made of these two.

    Raises:
        OSError: the journal can't be read.
    """
    try:
        content = journal.read_bytes()
    except MemoryError:  # a bad copy can have any size
        return None
    end = content.find(b"\n", content.rfind(_CLOSES)) + 1  # after the last line run.close
    if not 0 < end < len(content) or hashlib.sha256(content[:end]).hexdigest() != sealed_digest:
        return None
    try:
        lines = parse(journal, content)
    except EvidenceError:
        return None
    count = content.count(b"\n", 0, end)
    if not all(map(_is_of_a_heal, lines[count:])):
        return None
    return Extended(lines[:count], sealed_digest, len(lines) - count)


def _is_of_a_heal(line: Line) -> bool:
    return line.data.get("by") in _HEALERS and not line.kind.startswith(_NEVER_BY_A_HEALER)
