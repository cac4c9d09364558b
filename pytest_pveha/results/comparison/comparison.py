"""The comparison of a run with its baseline, and the trend of the last runs, as reports show them."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from pytest_pveha.logbook.stored_files import stored_verdict
from pytest_pveha.results.comparison.baseline import up_to
from pytest_pveha.results.comparison.changes import changes, opening, updates
from pytest_pveha.results.comparison.noise import ROUNDS
from pytest_pveha.results.comparison.yardstick import Compared, Yardstick, measurements, rows
from pytest_pveha.results.history.entry import HistoryEntry
from pytest_pveha.results.report.key_figures import figures
from pytest_pveha.results.report.stored_run import ComparedFigure
from pytest_pveha.results.report.verdict_values import read_verdict

_RUNS: Final = 10
"""How many runs a trend has."""


@dataclass(frozen=True, slots=True)
class Comparison:
    """A run compared with an earlier one."""

    baseline: HistoryEntry
    """If any figure is or was worse, and nobody has chosen a run, this is the last run in which it was as usual."""
    runs: int
    """How many earlier runs showed the usual range, with the baseline."""
    rows: tuple[ComparedFigure, ...]
    """The worst first."""
    changes: tuple[str, ...]
    """What changed on the site between the two runs."""

    @property
    def is_regression(self) -> bool:
        """Whether anything became worse."""
        return any(row.state == "worse" for row in self.rows)

    def to_json(self) -> dict[str, Any]:
        """As environment.json has it."""
        past = self.baseline.past
        return {
            "baseline": {"run": past.run, "finished": past.at, "verdict": past.verdict, "timers": ROUNDS},
            "runs": self.runs,
            "regression": self.is_regression,
            "rows": [row.to_json() for row in self.rows],
            "changes": list(self.changes),
        }


def between(
    new: Path, entry: HistoryEntry, old: Path, baseline: HistoryEntry, earlier: Sequence[HistoryEntry]
) -> Comparison:
    """Compare two runs whose folders may lie anywhere. Earlier runs are those before both."""
    yardstick = Yardstick.of(up_to(baseline, [run for run in earlier if run.folder < entry.folder])[:-1])
    yardstick.add(baseline, is_trusted=True)
    yardstick.accept()
    runs = yardstick.runs
    compared = _compare(entry, baseline, yardstick)
    return Comparison(baseline, runs, tuple(rows(compared)), tuple(changes(opening(old), opening(new))))


def with_usual(
    new: Path, entry: HistoryEntry, baseline: HistoryEntry, earlier: Sequence[HistoryEntry], accepted: Collection[str]
) -> Comparison:
    """Compare a run with what is usual on its site, as the record does. ``accepted`` is as for ``Yardstick.of``."""
    yardstick = Yardstick.of(earlier, accepted)
    runs = yardstick.runs
    were_worse = yardstick.worse
    compared = _compare(entry, baseline, yardstick)
    keys = {figure.now.figure.key for figure in (*were_worse, *yardstick.worse)}
    faster_runs = [now.before.run for now in compared if now.before and now.now.figure.key in keys]
    baseline = min(faster_runs, key=lambda run: run.folder, default=baseline)
    changed = changes(opening(new.parent / baseline.folder), opening(new))
    return Comparison(baseline, runs, tuple(rows(compared)), tuple(changed))


def _compare(entry: HistoryEntry, baseline: HistoryEntry, yardstick: Yardstick) -> list[Compared]:
    compared = yardstick.add(entry)
    return [*compared, *_missing(entry, baseline, yardstick, compared)]


def _missing(
    entry: HistoryEntry, baseline: HistoryEntry, yardstick: Yardstick, compared: Sequence[Compared]
) -> Iterator[Compared]:
    """Yield what the run didn't measure. One without figures, such as a readiness run, lacks only the baseline's."""
    known = [*measurements(baseline), *(last.now for last in yardstick.newest if entry.figures)]
    measured = {figure.now.figure.key for figure in compared}
    for key, measurement in {measurement.figure.key: measurement for measurement in known}.items():
        if key not in measured:
            yield Compared("missing", measurement)


def trend(site: Path, earlier: Sequence[HistoryEntry], now: HistoryEntry) -> list[dict[str, Any]]:
    """Return the last runs that measured something, oldest first, and this one, each as an object for reports.

    ``figures`` has the headline figures; this run's are in its verdict. ``updates`` says what software changed since
    the run before.

    Args:
        site: the folder of the run folders.
        earlier: the site's runs.
    """
    last_runs = [entry for entry in earlier if entry.samples][-_RUNS + 1 :]
    rows = []
    previous_software: Mapping[str, str] = {}
    for entry in [*last_runs, now]:
        row: dict[str, Any] = {"run": entry.past.run, "finished": entry.past.at, "figures": {}}
        if entry is not now:
            with suppress(OSError, ValueError, KeyError, TypeError):  # removed since the run began
                row["figures"] = figures(read_verdict(stored_verdict(site / entry.folder)))
        rows.append({**row, "updates": updates(previous_software, entry.software) if previous_software else []})
        previous_software = entry.software
    return rows
