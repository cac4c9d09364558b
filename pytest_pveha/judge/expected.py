"""Expectations that weren't met, in words."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from pytest_pveha.judge.records import real, text


def in_words(row: Mapping[str, Any]) -> str:
    """Return what was expected, for how long, and what was seen instead."""
    condition, saw = text(row.get("condition")) or "an expectation", text(row.get("saw")) or "nothing"
    within = real(row.get("within"))
    limit = "" if within is None else f" within {within:g} s"
    how = "not" if row.get("outcome") == "not_met" else "could not be told"
    return f"{condition}: {how}{limit}; last seen: {saw}"


def each_once(rows: Iterable[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Return the rows without those that repeat an earlier one: an event may look twice, and see the same."""
    first: dict[tuple[str, ...], Mapping[str, Any]] = {}
    for row in rows:
        first.setdefault(tuple(text(row.get(key)) for key in ("condition", "outcome", "saw")), row)
    return list(first.values())


def ended_by(row: Mapping[str, Any], error: str) -> bool:
    """Return whether a test's error is about that expectation."""
    return error.startswith(f"{text(row.get('condition'))}: ") and error.endswith(text(row.get("saw")))
