"""Which requirements of laws and standards a run's results support; ``controls.toml`` has the requirements."""

from __future__ import annotations

import tomllib
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from pytest_pveha.judge.requirements import is_named
from pytest_pveha.results.report.badges import badge, of_test
from pytest_pveha.results.report.statements import statement


@dataclass(frozen=True, slots=True)
class Control:
    """A requirement, and what supports it."""

    id: str
    asks: str
    not_covered: str
    questions: tuple[str, ...] = ()
    """Ids in ``judge.requirements``."""
    tests: tuple[str, ...] = ()
    """Paths below ``suites/``: a whole file, or one test in it."""
    recorded: str = ""


@dataclass(frozen=True, slots=True)
class Framework:
    """A law or standard."""

    name: str
    sources: tuple[str, ...]
    basis: str
    """What was compared with the sources."""
    controls: tuple[Control, ...]


@cache
def frameworks() -> dict[str, Framework]:
    """Return the frameworks by name, as ``controls.toml`` has them."""
    tables = tomllib.loads(Path(__file__).with_name("controls.toml").read_text(encoding="utf-8"))
    return {
        key: Framework(
            table["name"],
            tuple(table["sources"]),
            table["basis"],
            tuple(Control(**{name: _frozen(value) for name, value in row.items()}) for row in table["requirements"]),
        )
        for key, table in tables.items()
    }


def _frozen(value: Any) -> Any:
    return tuple(value) if isinstance(value, list) else value


def supported(verdict: Mapping[str, Any], chosen: str | None) -> list[dict[str, Any]]:
    """Return the chosen framework for the page, with its requirements and the results that support them.

    Args:
        verdict: verdict.json.
        chosen: its name; without one nothing is returned.
    """
    return [
        {
            "name": framework.name,
            "sources": [source.removeprefix("https://") for source in framework.sources],  # the page links to nothing
            "basis": framework.basis,
            "controls": [_control(control, verdict) for control in framework.controls],
        }
        for key, framework in frameworks().items()
        if key == chosen
    ]


def _control(control: Control, verdict: Mapping[str, Any]) -> dict[str, Any]:
    tests = {test["id"]: test for test in verdict["tests"]}
    rows = {row["id"]: row for row in verdict.get("requirements") or ()}
    results = [
        {
            "text": rows[question]["question"],
            "verdict": statement(rows[question], tests).word,
            "tests": [tests[test["id"]] for test in rows[question]["tests"] if test["id"] in tests],
        }
        for question in control.questions
        if question in rows
    ]
    for path in control.tests:
        named = [test for test in tests.values() if is_named(path, test["id"])]
        for title, verdict_of in Counter((test["title"] or test["id"], of_test(test).text) for test in named):
            results.append({"text": title, "verdict": verdict_of, "tests": []})
    return {
        "id": control.id,
        "asks": control.asks,
        "not_covered": control.not_covered,
        "recorded": control.recorded,
        "counts": [
            {"badge": badge(found), "times": times}
            for found, times in Counter(result["verdict"] for result in results).items()
        ],
        "results": [
            {"text": result["text"], "badge": badge(result["verdict"]), "tests": _tests(result["tests"])}
            for result in results
        ],
    }


def _tests(tests: list[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return the tests; those that differ only in their node or guest are one, with their number."""
    found = Counter((test["title"] or test["id"], of_test(test).text) for test in tests)
    return [{"title": title, "badge": badge(verdict), "times": times} for (title, verdict), times in found.items()]
