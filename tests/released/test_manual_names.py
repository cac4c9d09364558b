"""The fixtures, methods, conditions, measures, faults, marks and tests that the released manual names still exist."""

import ast
import inspect
import re
from typing import Any

import pytest
from manual import PAGES, rows, spans

from docs.update_blocks import _fields_returned
from pytest_pveha import api
from pytest_pveha.faults.catalogue import FAULTS
from pytest_pveha.hooks import events, fixtures
from pytest_pveha.plugin import MARKERS
from pytest_pveha.run.selection.suite_files import SUITES

OWNERS = {
    "cluster": api.Cluster,
    "node": api.Node,
    "bmc": api.NodeBmc,
    "ceph": api.SiteCeph,
    "guest": api.Guest,
    "guests": api.SiteGuests,
    "run": api.Scenario,
    "faults": api.Faults,
}
"""The class of each fixture whose members the manual shows."""


def resolved(name: str) -> Any:
    first, *others = name.split(".")
    found = OWNERS.get(first) or getattr(api, first)
    for other in others:
        found = getattr(found, other)
    return found


def assert_takes(name: str, text: str) -> None:
    """Assert that the function takes the arguments of the text, which is a signature or a call."""
    function = resolved(name)
    arguments = text.partition("(")[2].removesuffix(")").replace("…", "...")
    arguments = re.sub(r"(?:^|, )(?:/|\*+\w*)(?=,|$)", "", arguments).removeprefix(", ")
    call = ast.parse(f"f({arguments})", mode="eval").body
    positional = list(call.args)
    if name.partition(".")[0] in OWNERS:
        positional.insert(0, "self")
    inspect.signature(function).bind_partial(*positional, **{keyword.arg: None for keyword in call.keywords})


def uses(page: str, heading: str) -> list[str]:
    """Return the calls and attributes in the table's first column."""
    found = []
    for cells in rows(page, heading):
        found += [span for span in spans(cells[0]) if re.fullmatch(r"[\w.]+(\(.*\))?", span)]
    return found


def test_the_fixtures_exist_with_their_scopes() -> None:
    for name, scope, _ in rows("fixtures.md", "Fixtures"):
        fixture = getattr(fixtures, name.strip("`"))
        assert fixture._fixture_function_marker.scope == scope.replace("test", "function"), name
    assert hasattr(events.power_loss, "_fixture_function_marker")
    assert hasattr(events.clean_reboot, "_fixture_function_marker")


@pytest.mark.parametrize(
    ("page", "heading"),
    [
        ("api.md", "Reading the cluster"),
        ("api.md", "Conditions"),
        ("api.md", "Measures"),
        ("fixtures.md", "Finding nodes and guests"),
        ("fixtures.md", "`run`"),
    ],
)
def test_what_a_test_writes_is_accepted(page: str, heading: str) -> None:
    for text in uses(page, heading):
        name, is_call, _ = text.partition("(")
        if is_call:
            assert_takes(name, text)
        else:
            assert not inspect.isfunction(resolved(name)), text


def test_results_have_their_fields() -> None:
    for usage, meaning in rows("api.md", "Reading the cluster"):
        today = _fields_returned(resolved(usage.strip("`").partition("(")[0]))
        assert set(spans(meaning.partition("Fields:")[2])) <= set(spans(today)), usage


def test_the_faults_take_their_arguments_and_need_the_same_consent() -> None:
    for text in uses("faults.md", "All faults"):
        assert_takes(f"faults.{text.partition('(')[0]}", text)
    families = {(fault.kind, fault.family) for fault in FAULTS.values()}
    documented = {(kind.strip("`"), family.strip("`")) for _, kind, family, _ in rows("faults.md", "All faults")}
    assert documented - families == set()


def test_the_marks_exist() -> None:
    documented = {text.partition("(")[0] for text in uses("fixtures.md", "Markers")}
    assert documented <= {re.split(r"[(:]", line)[0] for line in MARKERS}


def test_the_built_in_tests_can_be_selected_by_their_names() -> None:
    documented = set(re.findall(r"^\* \[`(test_\w+)`", PAGES["docs/reference/catalogue.md"], re.MULTILINE))
    source = "".join(path.read_text(encoding="utf-8") for path in SUITES.rglob("test_*.py"))
    assert "test_failback" in documented
    assert documented - set(re.findall(r"^def (test_\w+)", source, re.MULTILINE)) == set()
