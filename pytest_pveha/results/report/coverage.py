"""The coverage map in words. Each fault and role has a row of those who were proven, with the age, or never were."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from pytest_pveha.judge.stored_verdict import CoverageCell, CoverageMap
from pytest_pveha.terms.grouping import grouped

DAY = 86400


@dataclass(frozen=True, slots=True)
class CoverageRow:
    """The row of a fault in a role."""

    fault: str
    role: str
    proven: tuple[str, ...]
    """Nodes and guests with an accepted proof, each with its age."""
    never: tuple[str, ...]
    """Nodes and guests without one, each with this run's verdict if there is one."""

    @property
    def name(self) -> str:
        """The fault, with the role if there is one."""
        return f"{self.fault} as {self.role}" if self.role else self.fault


def rows(coverage: CoverageMap) -> list[CoverageRow]:
    """Return the faults that some run has tried, in the map's order. The others belong to further tests."""
    groups = grouped(coverage.cells, lambda cell: (cell.fault, cell.role))
    tried = []
    for (fault, role), cells in groups.items():
        if any(cell.proven or cell.here for cell in cells):  # ``here``: this run has tried it
            proven = tuple(f"{cell.subject} {age(cell)}" for cell in cells if cell.proven is not None)
            never = tuple(f"{cell.subject}{_here(cell)}" for cell in cells if cell.proven is None)
            tried.append(CoverageRow(fault, role, proven, never))
    return tried


def age(cell: CoverageCell) -> str:
    """Return when a cell was proven: ``now``, ``3 days ago``; with this run's verdict if that was worse."""
    days = int((cell.age or 0) // DAY)
    when = "now" if cell.here == "accepted" else f"{days} day{'' if days == 1 else 's'} ago"
    return f"{when}{_here(cell)}"


def _here(cell: CoverageCell) -> str:
    return f" ({cell.here} in this run)" if cell.here not in (None, "accepted") else ""


def lines(coverage: CoverageMap) -> Sequence[str]:
    """Return a line for each row, for the terminal."""
    texts = []
    for row in rows(coverage):
        parts = []
        if row.proven:
            parts.append(f"passed on {', '.join(row.proven)}")
        if row.never:
            parts.append(f"never on {', '.join(row.never)}")
        texts.append(f"{row.name}: {'; '.join(parts)}")
    return texts
