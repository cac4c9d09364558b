"""An option for CI: report the tests that needed a retry."""

from pathlib import Path

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--retried", metavar="FILE", help="this is a retry: append the tests that pass to FILE")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if not (path := config.getoption("retried")):
        return
    with Path(path).open("a", encoding="utf-8") as file:
        for outcome in ("passed", "skipped"):
            for report in terminalreporter.stats.get(outcome, ()):
                line = f"FAILED AT FIRST, {outcome} on its retry: {report.nodeid}"
                terminalreporter.line(line, yellow=True)
                print(line, file=file)
