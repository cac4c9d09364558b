"""Before rules 13, a test had no mark ``scenario``. Its path below ``suites/`` stood for that."""

import tomllib
from functools import cache
from pathlib import Path

from pytest_pveha.logbook.upgrade.steps import Json
from pytest_pveha.terms.pytest_ids import without_target

_LISTS = ("selected", "not_selected", "not_applicable", "waived", "unprovable", "not_asked")


@cache
def _by_file() -> dict[str, dict[str, str]]:
    return tomllib.loads(Path(__file__).with_suffix(".toml").read_text(encoding="utf-8"))


def scenario_by_path(test: object) -> str:
    """Return the scenario of the test with that id; empty if it was none of the suites."""
    if not isinstance(test, str):
        return ""
    file, _, function = without_target(test).partition("::")
    _, is_of_suites, path = f"/{file}".rpartition("/suites/")
    return _by_file().get(path, {}).get(function, "") if is_of_suites else ""


def _rows(value: object) -> list[Json]:
    return [row for row in value if isinstance(row, dict)] if isinstance(value, list) else []


def with_scenarios(opened: Json) -> Json:
    """Add the scenario of each listed test to a journal's opening line."""
    if "scenarios" in opened:
        return opened
    scenarios = {}
    for name in _LISTS:
        for row in _rows(opened.get(name)):
            if scenario := scenario_by_path(row.get("id")):
                scenarios[without_target(row["id"])] = scenario
    return opened | {"scenarios": scenarios}


def with_scenarios_of_tests(verdict: Json) -> Json:
    """Add each test's scenario to a verdict. The verdicts without them had statements and a coverage map instead."""
    if "coverage" not in verdict:
        return verdict
    upgraded = {key: value for key, value in verdict.items() if key not in ("requirements", "coverage")}
    if isinstance(verdict.get("tests"), list):
        upgraded["tests"] = [_with_scenario(test) for test in verdict["tests"]]
    return upgraded


def _with_scenario(test: object) -> object:
    if isinstance(test, dict) and (scenario := scenario_by_path(test.get("id"))):
        return test | {"scenario": scenario}
    return test
