"""Shows what is judged outside of pytest's tests in its summary, in JUnit and in pytest-html."""

from collections.abc import Iterable, Sequence
from typing import Any

import pytest
from _pytest.junitxml import LogXML
from pytest_html.basereport import BaseReport as HtmlWriter

from pytest_pveha.hooks.progress import Progress
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.results.report import junit
from pytest_pveha.results.report.stored_run import Notice
from pytest_pveha.results.report.summary import Summary
from pytest_pveha.terms.completeness import Completeness


class VerdictEntries:
    """Tells only those three reporters. Other plugins would take an entry for a test, and ``--lf`` would seek it."""

    def __init__(self, config: pytest.Config, progress: Progress) -> None:
        self._config = config
        self._progress = progress
        self._failed_tests: set[str] = set()
        self._failed_entries: list[pytest.TestReport] = []
        self._without_teardown: dict[str, pytest.TestReport] = {}
        """The failures of tests whose teardown pytest hasn't reported, by the test's id."""

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Note the tests that pytest already shows as failed."""
        if report.failed:
            self._failed_tests.add(report.nodeid)
            self._without_teardown[report.nodeid] = report
        if report.when == "teardown":
            self._without_teardown.pop(report.nodeid, None)

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        """Count the failed entries. pytest has printed its section FAILURES by now, which would repeat our summary."""
        if self._failed_entries:
            terminalreporter._add_stats("failed", self._failed_entries)

    def add_verdict(self, verdict: Verdict) -> None:
        # pytest-html shows a test only after its teardown, which Ctrl-C or leaving the debugger may have cut off
        for failure in self._without_teardown.values():
            self._add_to_html(pytest.TestReport(failure.nodeid, failure.location, {}, "passed", None, "teardown"))
        self._add(junit.entries(verdict, self._failed_tests))

    def add_record(self, verdict: Verdict, completeness: Completeness) -> None:
        """Add a failure if the record that follows the run will be incomplete, or will reject the site."""
        self._add(junit.entries_of_record(verdict, completeness))

    def add_open_record(self, why: str) -> None:
        """Add the failure of a job that starts no run, although the record is incomplete."""
        self._add([junit.Entry(junit.RECORD, f"not proven: {why}")])

    def add_notices(self, notices: Sequence[Notice]) -> None:
        self._add(junit.entries_of_notices(notices))

    def add_summary(self, summary: Summary) -> None:
        """Give JUnit's test suite the beginning of page one as properties."""
        values = {
            "pveha.summary": summary.headline,
            "pveha.answer": summary.answer.lead if summary.answer else "",
            "pveha.acceptance": summary.acceptance,
        }
        for writer in self._writers(LogXML):
            for name, value in values.items():
                if value:
                    writer.add_global_property(name, value)

    def _writers(self, kind: type) -> list[Any]:
        return [plugin for plugin in self._config.pluginmanager.get_plugins() if isinstance(plugin, kind)]

    def _add(self, entries: Iterable[junit.Entry]) -> None:
        for entry in entries:
            call, teardown = _reports(entry)
            for writer in self._writers(LogXML):
                writer.pytest_runtest_logreport(call)
                writer.pytest_runtest_logreport(teardown)
            if call.failed:
                self._failed_entries.append(call)
                self._add_to_html(call, teardown)

    def _add_to_html(self, *reports: pytest.TestReport) -> None:
        try:
            for writer in self._writers(HtmlWriter):
                for report in reports:
                    writer.pytest_runtest_logreport(report)
        except Exception as error:  # a user's hook may expect an attribute that another one gives only to real tests
            self._progress.prose(f"warning: pytest.html lacks the failure {reports[0].nodeid}: {error!r}", "yellow")


def _reports(entry: junit.Entry) -> tuple[pytest.TestReport, pytest.TestReport]:
    """Return the reports of call and teardown. The writers finish a test only with the second."""
    name = f"{junit.OURS}::{entry.name}"
    where = (name, None, name)
    outcome: Any = "failed" if entry.failure else "passed"
    return (
        pytest.TestReport(name, where, {}, outcome, entry.failure, "call", user_properties=entry.properties),
        pytest.TestReport(name, where, {}, "passed", None, "teardown", user_properties=entry.properties),
    )
