"""Chooses the target that plays a case, and records results for the tables in the folder PROOF_TABLES."""

import json
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest


def in_turn[T](cases: Iterable[T], often: Callable[[T], bool]) -> list[Any]:
    """Return the cases as parameters. Only the proof plays those that aren't ``often``."""
    return [pytest.param(case, id=str(case), marks=() if often(case) else pytest.mark.proof) for case in cases]


def quick_first[T](count: int, cases: Sequence[T]) -> list[Any]:
    """Return the cases as parameters. ``make test`` plays the first ``count``, and ``make test-slow`` the others."""
    return [*cases[:count], *(pytest.param(case, marks=pytest.mark.slow) for case in cases[count:])]


def one_seed_by_day(seeds: Sequence[int]) -> list[Any]:
    """Return the seeds as parameters. All but the first only repeat it with other numbers, so they play at night."""
    return first_by_day(seeds)


def first_by_day[T](cases: Sequence[T]) -> list[Any]:
    """Return the cases as parameters. All but the first play at night, so say beside the test what stands for them."""
    return [cases[0], *(pytest.param(case, marks=pytest.mark.night) for case in cases[1:])]


def keep(table: str, rows: Sequence[Mapping[str, Any]]) -> None:
    """Append the rows to that table of benchmarks/tables.py."""
    if folder := os.environ.get("PROOF_TABLES"):
        path = Path(folder) / f"{table}.jsonl"
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a", encoding="utf-8") as file:
            file.writelines(json.dumps(row, sort_keys=True) + "\n" for row in rows)
