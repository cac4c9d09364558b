"""The headline figures of the last runs, with the updates between them."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from pytest_pveha.results.comparison.changes import updates
from pytest_pveha.results.history.entry import HistoryEntry
from pytest_pveha.results.report.key_figures import figures
from pytest_pveha.results.report.values import read_verdict

_RUNS: Final = 10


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
                stored = json.loads((site / entry.folder / "verdict.json").read_bytes())
                row["figures"] = figures(read_verdict(stored))
        rows.append({**row, "updates": updates(previous_software, entry.software) if previous_software else []})
        previous_software = entry.software
    return rows
