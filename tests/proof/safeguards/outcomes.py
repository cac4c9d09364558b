"""A plugin that records how each case ends, and tells a failed test from one that couldn't run."""

import json
import os
from collections.abc import Generator
from pathlib import Path
from typing import NamedTuple

import pytest

RECORD = "SAFEGUARDS_RECORD"
"""The variable that names the file for the outcomes."""

PASSED = "passed"
FAILED = "failed"
BROKEN = "broken"

_BAD_CODE = (ImportError, NameError, SyntaxError)
"""These errors show a mistake in the replacement, and nothing about the safeguard."""


class Outcome(NamedTuple):
    """How one case ended."""

    test: str
    """``FILE::FUNCTION``, without parameters."""
    result: str


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if result := _result(report, call):
        with Path(os.environ[RECORD]).open("a", encoding="utf-8") as record:
            print(json.dumps(Outcome(item.nodeid.partition("[")[0], result)), file=record)
    return report


def _result(report: pytest.TestReport, call: pytest.CallInfo[None]) -> str:
    """Return what this phase of a case says; empty if nothing."""
    if not report.failed:
        return PASSED if report.passed and report.when == "call" else ""
    if report.when != "call" or call.excinfo is None or call.excinfo.errisinstance(_BAD_CODE):
        return BROKEN
    has_hung = "from pytest-timeout" in str(call.excinfo.value)
    return BROKEN if has_hung else FAILED
