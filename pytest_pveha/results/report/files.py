"""The reports in a run folder: the run writes them at its end, and ``pveha report`` creates them again."""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from pytest_pveha.logbook.journal import Line
from pytest_pveha.logbook.stored_files import stored_verdict
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
lazy from pytest_pveha.judge.timeline import timelines
lazy from pytest_pveha.results.report import markdown
lazy from pytest_pveha.results.report.html import STYLE, render, style
lazy from pytest_pveha.results.report.terminal import remarks

DRAWN_BY: Final = "drawn_by"
"""The key in environment.json for the build that drew the reports. After a crash, that is the healer's."""


def reports(verdict: Mapping[str, Any], lines: Sequence[Line], environment: Mapping[str, Any]) -> dict[str, bytes]:
    """Return the content of each report by its file name.

    Args:
        verdict: verdict.json.
        lines: the journal.
        environment: environment.json, or what is known of it.
    """
    run = StoredRun.read(verdict, environment)
    page = render(run, timelines(lines))
    summary = summarise(run)
    more = remarks(run, with_comparison=summary.change is None)
    short = markdown.page(summary, [*more, f"run: {run.verdict.run}"])
    return {
        "report.html": page.encode("utf-8", "replace"),
        STYLE: style().encode(),
        "summary.md": short.encode("utf-8", "replace"),
    }


def sealed_reports(folder: Path, lines: Sequence[Line]) -> dict[str, bytes]:
    """Return the reports that the folder's own files give. A run and ``pveha verify`` draw them in this one way."""
    return reports(stored_verdict(folder), lines, environment_of(folder, lines))


def environment_of(folder: Path, lines: Sequence[Line]) -> dict[str, Any]:
    """Return environment.json, which an interrupted run lacks; then what the journal's first line says."""
    try:
        known = json.loads((folder / "environment.json").read_bytes())
    except OSError, ValueError, RecursionError:
        known = None
    if isinstance(known, dict):
        return known
    opened = lines[0].data if lines and lines[0].kind == "run.open" else {}
    return {key: opened[name] for key, name in _IN_JOURNAL.items() if opened.get(name)}


_IN_JOURNAL = {"cluster": "cluster", "pveha": "pveha", "build": "build", "versions": "pve"}
"""Keys of environment.json, and what the journal calls them."""
