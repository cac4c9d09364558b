"""How a run compares with an earlier one, in words for the terminal, the ticket and the report's first screen."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from pytest_pveha.results.report import words
from pytest_pveha.terms.figures import quantity
from pytest_pveha.terms.lists import abridged

_ROWS: Final = 3
_CHANGES: Final = 4
_CHANGE: Final = 90


@dataclass(frozen=True, slots=True)
class RunComparison:
    """The comparison with an earlier run."""

    state: str
    """``worse``, ``watch``, ``better`` or ``same``."""
    sentence: str
    changes: str
    """What changed on the site between the runs; empty if nothing did, or if nothing differs in the results."""


def since(comparison: Mapping[str, Any] | None, verdict: str) -> RunComparison | None:
    """Return the comparison of environment.json in words; None without one.

    Only an accepted run is called better or no worse: what failed in another one often has no figure to compare.
    """
    if not comparison:
        return None
    baseline, rows = comparison["baseline"], comparison["rows"]
    than = f"run {baseline['run']} of {day(baseline['finished'])}"
    state = next(
        (state for state in ("worse", "watch", "better") if any(row["state"] == state for row in rows)), "same"
    )
    shown = [row for row in rows if row["state"] == state]
    named = abridged([row_in_words(row) for row in shown], _ROWS, clauses=True)
    compared = [words.measure(row["of"]) for row in rows if row["state"] not in ("new", "missing")]
    figures = f"{len(compared)} of {len(rows)} figures ({abridged(compared, _ROWS, clauses=True)})"
    sentence = {
        "worse": f"Worse than {than}: {named}",
        "watch": f"No worse than {than} in {figures}, except in one event: {named}",
        "better": f"Better than {than}: {named}",
        "same": f"No worse than {than} in {figures}",
    }[state]
    accepted = words.word(verdict) == "accepted"
    if not compared:
        sentence = f"Not comparable with {than}, which measured other things"
    elif not accepted and state == "watch":
        sentence = f"Compared with {than}, one event was worse: {named}"
    elif not accepted and state in ("better", "same"):
        state, sentence = "same", f"The comparison with {than} covers {figures}, and doesn't explain the verdict"
    changes = [words.short(change, _CHANGE) for change in comparison["changes"]]
    told = (
        f"Changed since then: {abridged(changes, _CHANGES, clauses=True)}"
        if changes
        else "Nothing is known to have changed since then"
    )
    return RunComparison(state, sentence, "" if state == "same" and accepted else told)


def table(comparison: Mapping[str, Any] | None) -> dict[str, Any] | None:
    """Return every phase and measure with its values, and all changes, for the report; None without a comparison."""
    if not comparison:
        return None
    return {
        "run": comparison["baseline"]["run"],
        "day": day(comparison["baseline"]["finished"]),
        "runs": comparison["runs"],
        "rows": [
            {
                "name": words.measure(row["of"]),
                "state": row["state"],
                "before": "–" if row["before"] is None else _value(row, "before"),
                "now": "–" if row["now"] is None else _value(row, "now"),
            }
            for row in comparison["rows"]
        ],
        "changes": comparison["changes"],
    }


def day(moment: str) -> str:
    """Return the day of a moment in verdict.json: ``2 January 2026``."""
    return words.moment(moment).partition(",")[0]


def row_in_words(row: Mapping[str, Any]) -> str:
    """Return a phase or measure with its values: ``guest start 26.0 s instead of 20.0 s (+30 %)``."""
    name = words.measure(row["of"])
    if row["now"] is None or row["before"] is None:
        return f"{name} {_value(row, 'before' if row['now'] is None else 'now')}"
    percent = f" ({row['percent']:+d} %)" if row["percent"] is not None else ""
    return f"{name} {_value(row, 'now')} instead of {_value(row, 'before')}{percent}"


def _value(row: Mapping[str, Any], key: str) -> str:
    return quantity(row[key], row["unit"])
