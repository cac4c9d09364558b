"""JUnit cases for what is judged after the last test, so that CI doesn't show only passes for a failed run."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

import pytest

from pytest_pveha.judge.one_test import TestVerdict
from pytest_pveha.judge.verdict import Verdict
from pytest_pveha.results.report.junit import message, properties
from pytest_pveha.results.report.stored_verdict import JudgedTest
from pytest_pveha.results.report.summary import Summary
from pytest_pveha.terms.updates import HARMFUL, PROVEN, STATES, UNPROVEN
from pytest_pveha.terms.verdicts import ALERTS, COME_BACK, END, RUN, UNCOUNTED


def _is_entry(test: TestVerdict) -> bool:
    """Return whether a result that is no pytest test needs a JUnit case of its own.

    A step such as ``return[pve1]`` does only if it went wrong, because all of pytest's tests may have passed.
    """
    is_step = "::" not in test.id and test.id.endswith("]")
    return test.id in (ALERTS, COME_BACK, END) or (is_step and test.verdict not in ("accepted", *UNCOUNTED))


def _cases(verdict: Verdict) -> Iterator[tuple[str, str | None, Iterable[tuple[str, object]]]]:
    """Yield name, failure and properties of each JUnit case that is no pytest test, such as an unfinished update."""
    for test in filter(_is_entry, verdict.tests):
        entry = JudgedTest.read(test.to_json())
        failure = None if entry.is_accepted else message(entry)
        yield entry.id, failure, properties(entry, simulated=verdict.simulated)
    for row in verdict.updated_nodes:
        # the update has stopped in the middle of this node's turn
        if row.state in (UNPROVEN, PROVEN, HARMFUL):
            reasons = [why for name, why in verdict.not_proven if name == RUN]
            yield f"update[{row.node}]", "\n".join([f"{row.node}: {STATES[row.state]}", *reasons]), ()


def _writers(config: pytest.Config) -> list[Any]:
    return [plugin for plugin in config.pluginmanager.get_plugins() if type(plugin).__name__ == "LogXML"]


def add_summary(config: pytest.Config, summary: Summary) -> None:
    """Give JUnit's test suite the beginning of page one as properties."""
    values = {
        "pveha.summary": summary.headline,
        "pveha.answer": summary.answer.lead if summary.answer else "",
        "pveha.acceptance": summary.acceptance,
    }
    for writer in _writers(config):
        for name, value in values.items():
            if value:
                writer.add_global_property(name, value)


def add_entries(config: pytest.Config, verdict: Verdict) -> None:
    """Tell pytest's JUnit writer, and no other plugin, about the entries that are no tests of pytest."""
    for case, failure, values in _cases(verdict):
        name = f"pveha::{case}"
        where = (name, None, name)
        reports = (
            pytest.TestReport(name, where, {}, "failed" if failure else "passed", failure, "call"),
            pytest.TestReport(name, where, {}, "passed", None, "teardown", user_properties=values),
        )
        for writer in _writers(config):
            for report in reports:
                writer.pytest_runtest_logreport(report)
