"""pytest.html has the run's summary, a link to the report, and each test's result, measurement and time on the site."""

import os
from collections.abc import Sequence
from html import escape
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.hooks.closing_summary import SUMMARY
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import EventLine
from pytest_pveha.results.report import junit
from pytest_pveha.run.current_run import OPEN_RUN
from pytest_pveha.terms import words

NODE = "pveha.node"
"""The property that names the nodes of a test."""


class HtmlPage:
    """Hooks of pytest-html."""

    def __init__(self, config: pytest.Config, inventory: InventoryFile) -> None:
        self._config = config
        self._inventory = inventory
        self._own_page: str | None = config.getoption("htmlpath", None)
        """The user's ``--html``. Without it the run sets that option later."""

    @pytest.hookimpl(optionalhook=True, tryfirst=True)  # the user's own hook has the last word
    def pytest_html_report_title(self, report: Any) -> None:
        report.title = f"tests of {self._inventory.name}"
        if self._inventory.simulated:
            report.title = f"SIMULATED: {report.title}"

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_results_summary(self, prefix: list[str]) -> None:
        """Put the run's answer and a link to our report at the top of pytest-html's page."""
        if self._inventory.simulated:
            text = f"The cluster {self._inventory.name} is simulated. This run proves nothing about a real cluster."
            prefix.append(f"<p><strong>{escape(text)}</strong></p>")
        if (run := self._config.stash.get(OPEN_RUN, None)) is None:
            return
        link = '<a href="report.html">report.html</a>'
        if self._own_page:  # the run folder gets a copy of that page
            page = self._config.invocation_params.dir / Path(os.path.expandvars(self._own_page)).expanduser()
            path = quote(os.fsencode(os.path.relpath(run.folder / "report.html", page.parent)))
            link = f'<a href="{path}">the run\'s report</a> (from the run folder: {link})'
        if (summary := self._config.stash.get(SUMMARY, None)) is not None:
            if summary.answer is not None and summary.answer.lead not in summary.sentence:
                lead = escape(summary.answer.lead)
                limits = escape(summary.answer.limits)
                prefix.append(f"<p><strong>{lead}</strong> {limits}</p>")
            lines = (escape(words.joined(f"{fact.label}: {fact.value}.", fact.note)) for fact in summary.scope)
            prefix.append(f"<p><strong>{escape(summary.headline)}</strong><br>{'<br>'.join(lines)}</p>")
        prefix.append(
            f"<p>Figures, findings and what to do next: {link}. Durations in the table are by the cluster's clock.</p>"
        )

    @pytest.hookimpl(optionalhook=True, tryfirst=True)
    def pytest_html_results_table_header(self, cells: list[str]) -> None:
        """Add our columns. pytest's own outcome stays, because the page's filters read it."""
        cells[:] = [str(cell).replace(">Result<", ">pytest<") for cell in cells]
        cells[2:2] = ["<th>Node</th>", "<th>Result</th>", "<th>Measured</th>"]

    @pytest.hookimpl(optionalhook=True, tryfirst=True)
    def pytest_html_results_table_row(self, report: pytest.TestReport, cells: list[str]) -> None:
        """Fill our columns, and replace pytest's duration with that by the site's clock."""
        properties = {name: escape(str(value)) for name, value in getattr(report, "user_properties", ())}
        measured = "<br>".join(properties[name] for name in (junit.MEASURED, junit.NOTE) if name in properties)
        texts = (properties.get(NODE, ""), properties.get(junit.RESULT, ""), measured)
        cells[2:2] = [f"<td>{text}</td>" for text in texts]
        run = self._config.stash.get(OPEN_RUN, None)
        if run is None or report.when != "call":
            return
        if seconds := seconds_of(report.nodeid, run.journal.lines_of(report.nodeid)):
            _set_duration(cells, seconds)


def _set_duration(cells: list[str], seconds: int) -> None:
    tag = '<td class="col-duration">'
    duration = f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}"  # the page sorts by this format
    for column, cell in enumerate(cells):
        if str(cell).startswith(tag):
            cells[column] = f"{tag}{duration}</td>"


def seconds_of(test: str, lines: Sequence[Line]) -> int:
    """Return how long the test's event took by the site's clock, or the test itself if it judges none."""
    its_lines = [line for line in lines if line.test == test]
    events = {judges.event for _, judges in of_kind(its_lines, EventLine)}
    timed_lines = [line for line in lines if line.test in events] or its_lines
    return round((timed_lines[-1].mono - timed_lines[0].mono) / SECOND) if timed_lines else 0
