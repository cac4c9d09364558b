"""The comparison of a run with its baseline, and the trend of the last runs, as reports show them."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from pytest_pveha.logbook.stored_files import stored_verdict
from pytest_pveha.results.comparison.baseline import up_to
from pytest_pveha.results.comparison.changes import changes, opening, updates
from pytest_pveha.results.comparison.noise import ROUNDS, Compared, compare
from pytest_pveha.results.history.entry import HistoryEntry
from pytest_pveha.results.history.samples import Sample
from pytest_pveha.results.report.key_figures import figures
from pytest_pveha.results.report.verdict_values import read_verdict
from pytest_pveha.terms.replaced_guests import is_replaced

_RUNS: Final = 10
"""How many runs a trend has."""


@dataclass(frozen=True, slots=True)
class Comparison:
    """A run compared with an earlier one."""

    baseline: HistoryEntry
    runs: int
    """How many earlier runs showed the usual range, with the baseline."""
    rows: tuple[Compared, ...]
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
    usual = up_to(baseline, [run for run in earlier if run.folder < entry.folder])
    before = []
    for run in usual:
        for sample in _samples(run):
            if not _is_of_former_guest(sample, run, entry):
                before.append(sample)
    rows = compare(before, _samples(entry))
    return Comparison(baseline, len(usual), tuple(rows), tuple(changes(opening(old), opening(new))))


def _is_of_former_guest(sample: Sample, run: HistoryEntry, later: HistoryEntry) -> bool:
    """Return whether another guest has the number of the sample's guest in the later run."""
    return is_replaced(run.identities.get(sample.subject, ""), later.identities.get(sample.subject, ""))


def _samples(run: HistoryEntry) -> list[Sample]:
    """Return the run's samples, with one name for all test guests. They are alike, and their nodes take turns."""
    return [
        sample._replace(subject="test guest") if sample.subject in run.test_guests else sample for sample in run.samples
    ]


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
