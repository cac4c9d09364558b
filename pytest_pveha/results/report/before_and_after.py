"""The part of page one that says what has changed since the run with which this one is compared."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from pytest_pveha.results.report import comparison_text
from pytest_pveha.results.report.key_figures import KeyFigure, key_figures
from pytest_pveha.results.report.stored_run import ComparedFigure, StoredComparison, StoredRun
from pytest_pveha.terms import words

_MOST_ROWS: Final = 5
_RESULTS: Final = {"watch": "may be worse", "unclear": "may be chance"}
"""Words of ``pveha compare`` that a reader of page one wouldn't understand."""


class ChangedFigure(NamedTuple):
    name: str
    before: str
    now: str
    result: str
    is_worse: bool


@dataclass(frozen=True, slots=True)
class BeforeAndAfter:
    title: str
    sentence: str
    rows: tuple[ChangedFigure, ...]
    """The worst first."""
    changes: tuple[str, ...]
    """What changed on the site, with the software first."""
    trend: KeyFigure | None
    """The figure whose last runs are drawn."""
    is_regression: bool


def before_and_after(run: StoredRun) -> BeforeAndAfter | None:
    """Return the comparison for page one; None unless an update, a slower figure or a failure calls for it."""
    comparison = run.environment.comparison
    since = comparison_text.since(comparison, run.verdict.verdict, run.environment.guests)
    if comparison is None or since is None:
        return None
    is_updated = _is_updated(comparison) and not run.verdict.is_watched
    if run.verdict.is_accepted and since.state in ("same", "better") and not is_updated:
        return None
    return BeforeAndAfter(
        title="Before and after the update" if is_updated else "Compared with an earlier run",
        sentence=words.sentence(since.sentence),
        rows=tuple(_row(row, run.environment.guests) for row in _main_rows(comparison)),
        changes=tuple(comparison.changes),
        trend=_trend(run),
        is_regression=since.state == "worse",
    )


def _is_updated(comparison: StoredComparison) -> bool:
    """Return whether the software has changed since the baseline."""
    for run in reversed(comparison.trend):
        if run.run == comparison.baseline.run:
            break
        if run.updates:
            return True
    return False


def _main_rows(comparison: StoredComparison) -> list[ComparedFigure]:
    """Return what has changed most clearly, and always the recovery."""
    in_both = [row for row in comparison.rows if row.before is not None and row.now is not None]
    not_always_zero = [row for row in in_both if row.state != "same" or row.before or row.now]
    return [row for number, row in enumerate(not_always_zero) if number < _MOST_ROWS or row.of == "recovery_time"]


def _row(row: ComparedFigure, names: Mapping[str, str]) -> ChangedFigure:
    """Return one compared figure in page one's words. It is marked as worse even if it only may be."""
    word = comparison_text.word(row)
    return ChangedFigure(
        name=words.capital(words.named(comparison_text.name_of(row), names, with_ids=False)),
        before=comparison_text.value(row.before, row.unit),
        now=comparison_text.value(row.now, row.unit),
        result=_RESULTS.get(word, word),
        is_worse=row.state in ("worse", "watch"),
    )


def _trend(run: StoredRun) -> KeyFigure | None:
    """Return the figure that has missed its objective, or else the first that earlier runs have measured too."""
    with_past = [figure for figure in key_figures(run) if figure.trend]
    return min(with_past, key=lambda figure: figure.verdict != "rejected", default=None)
