"""Options for CI: run a share of the tests, and report those that needed a retry."""

from __future__ import annotations

import re
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

import pytest


class Share(NamedTuple):
    """One of several parts of the tests. A test's name decides on its part, so new tests move no others."""

    part: int
    of: int

    def has(self, item: pytest.Item) -> bool:
        number = int.from_bytes(sha256(_group(item).encode()).digest())
        return number % self.of == self.part % self.of


def _share(text: str) -> Share:
    """Parse ``K/N``. The option itself stays a text, because xdist can send only plain values to its workers."""
    if not (numbers := re.fullmatch(r"(\d+)/([1-9]\d*)", text)):
        raise pytest.UsageError(f"--share {text}: write the part and the number of parts, such as 3/8")
    return Share(int(numbers[1]), int(numbers[2]))


def _group(item: pytest.Item) -> str:
    """Return the test's id, or its file if the tests there use the same run or daemons."""
    fixtures = item._fixtureinfo.name2fixturedefs.values()  # type: ignore[attr-defined]
    if item.get_closest_marker("daemons") or any(defined[-1].scope == "module" for defined in fixtures):
        return item.nodeid.partition("::")[0]
    return item.nodeid


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--share", metavar="K/N", help="run only the K-th of N parts of the tests")
    parser.addoption("--retried", metavar="FILE", help="this is a retry: append the tests that pass to FILE")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if text := config.getoption("share"):
        chosen = _share(text)
        config.hook.pytest_deselected(items=[item for item in items if not chosen.has(item)])
        items[:] = filter(chosen.has, items)


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Let an empty share pass."""
    if session.config.getoption("share") and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if not (path := config.getoption("retried")):
        return
    with Path(path).open("a", encoding="utf-8") as file:
        for outcome in ("passed", "skipped"):
            for report in terminalreporter.stats.get(outcome, ()):
                line = f"FAILED AT FIRST, {outcome} on its retry: {report.nodeid}"
                terminalreporter.line(line, yellow=True)
                print(line, file=file)
