"""What the marks and fixtures of a test say of it."""

from datetime import date
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.run.selection.suite_test import INVENTORY, SuiteTest, suite_test

TEST = "suites/nodes/test_it.py::test_it[other-1]"


def item(module: str = "pytest_pveha.hooks.fixtures", *, waived: str = "", **marks: dict[str, Any]) -> pytest.Item:
    """A test that uses one fixture, of that module, on a site with a waiver for one test."""
    waiver = SimpleNamespace(test=waived, expires=date.max, reason="a new BMC", owner="J. Doe")
    nodes = {"n1": SimpleNamespace(bmc="ipmi", pdu=None, operator=None)}
    config = SimpleNamespace(stash=pytest.Stash())
    config.stash[INVENTORY] = cast(
        "Any", SimpleNamespace(model=SimpleNamespace(waivers=[waiver], simulator=None, nodes=nodes, ceph=None))
    )
    fixture = SimpleNamespace(func=SimpleNamespace(__module__=module))
    made = SimpleNamespace(
        nodeid=TEST,
        name="test_it[other-1]",
        function=SimpleNamespace(__doc__="A node is lost.\n\nMore."),
        config=config,
        stash=pytest.Stash(),
        fixturenames=["victim", "residents"],
        callspec=SimpleNamespace(params={"victim": "other-1"}),
        _fixtureinfo=SimpleNamespace(name2fixturedefs={"victim": [fixture]}),
        get_closest_marker=lambda name: SimpleNamespace(kwargs=marks[name]) if name in marks else None,
    )
    return cast("pytest.Item", made)


def known(of: pytest.Item) -> SuiteTest:
    """The suite test that this item must be."""
    test = suite_test(of)
    assert test is not None
    return test


def test_a_test_is_interpreted_once() -> None:
    """Every hook gets the same object."""
    lost = item(destructive={"breaks": "power-cut"})
    assert suite_test(lost) is suite_test(lost)
    assert known(lost).declared is known(lost).declared
    assert known(lost).title == "A node is lost."


def test_another_projects_fixture_of_the_same_name_is_not_ours() -> None:
    """The module of the fixture decides."""
    assert suite_test(item("theirs.conftest")) is None
    assert suite_test(item("pytest_pveha.hooks.fixtures")) is not None


def test_a_role_may_need_another_master() -> None:
    """The test then may stop a CRM, too, if the consent covers that."""
    declared = known(item(destructive={"breaks": "power-cut"})).declared
    assert declared is not None
    assert (declared.breaks, declared.may) == (("power-cut",), ("service-stopped",))


def test_a_test_that_only_looks_breaks_nothing() -> None:
    """Whatever its other marks say."""
    assert known(item(readiness={}, destructive={"breaks": "power-cut"})).declared is None


def test_a_wrong_mark_names_the_test() -> None:
    """So that its author finds it."""
    with pytest.raises(pytest.UsageError, match=r"test_it\[other-1\]: .*no such fault"):
        _ = known(item(destructive={"breaks": "earthquake"})).declared


@pytest.mark.parametrize(
    ("waived", "counts"), [(TEST, False), (TEST.partition("[")[0], False), ("suites/nodes/test_it.py", True)]
)
def test_a_waiver_names_the_test_with_or_without_its_target(waived: str, counts: bool) -> None:
    """A file alone is no test."""
    assert (known(item(waived=waived)).waived is None) == counts
