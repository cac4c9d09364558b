"""How a run compares with an earlier one, in words for the terminal, the ticket and the report's first screen."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from pytest_pveha.results.report import result_texts
from pytest_pveha.results.report.stored_run import ComparedFigure, StoredComparison
from pytest_pveha.terms import words
from pytest_pveha.terms.figures import quantity
from pytest_pveha.terms.lists import abridged, listed

_ROWS: Final = 3
_SUBJECTS: Final = 2
_CHANGES: Final = 4
_CHANGE: Final = 90
_ALIKE: Final = 10
"""A figure is called the same if it differs by at most so many percent."""
_MOST_PERCENT: Final = 500
"""A greater change is that of a figure near zero."""
_UNCLEAR: Final = "unclear"


@dataclass(frozen=True, slots=True)
class RunComparison:
    """The comparison with an earlier run."""

    state: str
    """``worse``, ``watch``, ``better`` or ``same``."""
    sentence: str
    changes: str
    """What changed on the site between the runs; empty if nothing did, or if nothing differs in the results."""


def since(
    comparison: StoredComparison | None, verdict: str, names: Mapping[str, str] | None = None
) -> RunComparison | None:
    """Return the comparison in words; None without one.

    Only an accepted run is called better or no worse: what failed in another one often has no figure to compare.
    ``names`` has those of the guests.
    """
    if comparison is None:
        return None
    rows = comparison.rows
    state = _state(comparison.rows)
    baseline = f"run {comparison.baseline.run} of {day(comparison.baseline.finished)}"
    changed_figures = in_short(row for row in rows if row.state == state)
    compared = [name_of(row) for row in rows if row.state in ("same", "better")]
    figures = f"{len(compared)} of {len(rows)} figures ({abridged(compared, _ROWS, clauses=True)})"
    accepted = words.word(verdict) == "accepted"
    if state == "worse":
        sentence = f"Worse than {baseline}: {changed_figures}"
    elif state == "watch" and accepted and compared:
        sentence = f"No worse than {baseline} in {figures}, but these may be worse: {changed_figures}"
    elif state == "watch":
        sentence = f"Compared with {baseline}, these may be worse: {changed_figures}"
    elif not compared:
        sentence = f"Not comparable with {baseline}, which measured other things"
    elif not accepted:
        state = "same"
        sentence = f"The comparison with {baseline} covers {figures}, and doesn't explain the verdict"
    elif state == "better":
        sentence = f"Better than {baseline}: {changed_figures}"
    else:
        sentence = f"No worse than {baseline} in {figures}"
    if state != "worse" and compared and (lacking := [name_of(row) for row in not_compared(rows) if row.subjects]):
        sentence += f". Not compared: {abridged(lacking, _ROWS, clauses=True)}"
    sentence = words.named(sentence, names, with_ids=False)
    if state == "same" and accepted:
        return RunComparison(state, sentence, "")
    return RunComparison(state, sentence, what_changed(comparison.changes))


def not_compared(rows: Iterable[ComparedFigure]) -> list[ComparedFigure]:
    return [row for row in rows if row.state in ("new", "missing")]


def in_short(rows: Iterable[ComparedFigure]) -> str:
    """Return the first rows with their values."""
    return abridged(map(row_in_words, rows), _ROWS, clauses=True)


def name_of(row: ComparedFigure) -> str:
    """Return the row's phase or measure with its subjects: ``boot (vm:101 and vm:102)``."""
    name = result_texts.measure_name(row.of)
    return f"{name} ({listed(row.subjects, _SUBJECTS)})" if row.subjects else name


def _state(rows: Sequence[ComparedFigure]) -> str:
    states = {row.state for row in rows}
    for state in ("worse", "watch", "better"):
        if state in states:
            return state
    return "same"


def what_changed(changes: Sequence[str]) -> str:
    if not changes:
        return "Nothing is known to have changed since then"
    shortened = [words.short(change, _CHANGE) for change in changes]
    return f"Changed since then: {abridged(shortened, _CHANGES, clauses=True)}"


def table(comparison: StoredComparison | None) -> dict[str, Any] | None:
    """Return every phase and measure with its values, and all changes, for the report; None without a comparison."""
    if comparison is None:
        return None
    rows = []
    for row in comparison.rows:
        before = value(row.before, row.unit)
        now = value(row.now, row.unit)
        rows.append({"name": name_of(row), "state": word(row), "before": before, "now": now})
    return {
        "run": comparison.baseline.run,
        "day": day(comparison.baseline.finished),
        "runs": comparison.runs,
        "rows": rows,
        "changes": comparison.changes,
    }


def day(moment: str) -> str:
    """Return the day of a moment in verdict.json: ``2 January 2026``."""
    return words.moment(moment).partition(",")[0]


def word(row: ComparedFigure) -> str:
    """Return the row's result: its state, or ``unclear`` for a large difference that the state calls ``same``."""
    is_alike = row.before == row.now or (row.percent is not None and abs(row.percent) <= _ALIKE)
    return _UNCLEAR if row.state == "same" and not is_alike else row.state


def row_in_words(row: ComparedFigure) -> str:
    """Return a phase or measure with its values: ``guest start 26.0 s instead of 20.0 s (+30 %)``."""
    name = name_of(row)
    before = value(row.before, row.unit)
    now = value(row.now, row.unit)
    if row.now is None:
        return f"{name} {before}"
    if row.before is None:
        return f"{name} {now}"
    if word(row) == _UNCLEAR:
        return f"{name} {now} instead of {before}, which may be chance"
    percent = "" if row.percent is None or row.percent > _MOST_PERCENT else f" ({row.percent:+d} %)"
    return f"{name} {now} instead of {before}{percent}"


def value(number: float | None, unit: str) -> str:
    return "–" if number is None else quantity(number, unit)
