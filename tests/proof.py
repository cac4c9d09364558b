"""Chooses the cases that each target plays, and records the results of `make proof`.

STRIKES=K/N plays every N-th cell from the K-th on. The rows are kept in the folder PROOF_TABLES where that is named.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, TypeVar

import pytest

T = TypeVar("T")


def share(cells: Sequence[T]) -> Sequence[T]:
    """Every N-th cell from the K-th on, where STRIKES=K/N says so; else all."""
    part, _, of = os.environ.get("STRIKES", "").partition("/")
    return cells[int(part) % int(of) :: int(of)] if part else cells


def in_turn(cells: Iterable[T], often: Callable[[T], bool]) -> list[Any]:
    """The cells as parameters of their test. Only the proof plays those that aren't ``often``.

    With STRIKES the proof plays its share of them all.
    """
    everyday = "STRIKES" not in os.environ
    marks = {True: (), False: pytest.mark.proof}
    return [pytest.param(cell, id=str(cell), marks=marks[everyday and often(cell)]) for cell in share(list(cells))]


def quick_first(count: int, cases: Sequence[T]) -> list[Any]:
    """Return the cases as parameters. ``make test`` plays the first ``count``, and ``make test-slow`` the others."""
    return [*cases[:count], *(pytest.param(case, marks=pytest.mark.slow) for case in cases[count:])]


def keep(table: str, rows: Sequence[Mapping[str, Any]], *, of: int) -> None:
    """Append the rows to that table, each with today's date.

    Args:
        of: how many there are to play in all: sites, defects, blows or scenarios.
    """
    if folder := os.environ.get("PROOF_TABLES"):
        path = Path(folder) / f"{table}.jsonl"
        path.parent.mkdir(parents=True, exist_ok=True)
        added = {"of": of, "played": datetime.now(UTC).date().isoformat()}
        with path.open("a", encoding="utf-8") as file:
            file.writelines(json.dumps({**row, **added}, sort_keys=True) + "\n" for row in rows)
