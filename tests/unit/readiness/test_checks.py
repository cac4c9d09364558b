"""How readiness checks are registered: about a part of the site, in an order, and each asked by a suite."""

import importlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.handles.layout import Layout
from pytest_pveha.observe.answer import yes
from pytest_pveha.readiness.check import PARTS, REGISTERED, Check, check
from pytest_pveha.readiness.checks import blocking_checks, checks_about
from pytest_pveha.run.ready_checks import ask_readiness
from tests.support.fake_site import fake_observer
from tests.unit.run.test_gate import INVENTORY

ROOT = Path(__file__).parents[3]


@pytest.fixture
def empty(monkeypatch: pytest.MonkeyPatch) -> None:
    """No check is registered."""
    for part in PARTS:
        monkeypatch.setitem(REGISTERED, part, {})


def asked_at(**site: Any) -> list[str]:
    """The checks that the gate asks at a site that has these."""
    return [check.name for check in blocking_checks(fake_observer(nodes=(), **site).site)]


@pytest.mark.usefixtures("empty")
def test_a_site_is_asked_only_about_what_it_has() -> None:
    """A blocker about Ceph, backups or rooms does not refuse the tests of a site without them."""
    for part in PARTS:
        check(part, part, "", blocks=True, about=part)(lambda observer: yes(""))
    everywhere = ["site", "nodes", "bonds", "homes", "storages"]
    assert asked_at() == everywhere
    assert asked_at(served={"vault": True}) == [*everywhere, "storage servers", "storage paths"]
    assert asked_at(has_ceph=True) == [*everywhere, "ceph"]
    assert asked_at(backups={}, pbs={}) == [*everywhere, "backups", "backup server"]
    assert asked_at(layout=Layout(rooms={"a": ("n1",), "b": ("n2",)})) == [*everywhere, "rooms"]


@pytest.mark.usefixtures("empty")
def test_a_gate_that_is_asked_again_tolerates_what_our_faults_leave() -> None:
    check("jobs", "", "", blocks=True, ask_again=lambda observer: yes("lenient"))(lambda observer: yes("strict"))
    for after_faults, saw in ((False, "strict"), (True, "lenient")):
        (result,) = ask_readiness(
            INVENTORY, fake_observer(nodes=()), only_blocking=True, after_faults=after_faults
        ).results
        assert result.answer.saw == saw


@pytest.mark.usefixtures("empty")
def test_two_checks_of_one_name_are_refused() -> None:
    """Else one of them would never be asked."""
    check("lrms", "", "", blocks=True)(lambda observer: yes(""))
    with pytest.raises(ValueError, match="two readiness checks about site are called lrms"):
        check("lrms", "", "", blocks=True)(lambda observer: yes(""))


@pytest.mark.usefixtures("empty")
def test_a_check_after_none_is_refused() -> None:
    """A misspelt `after` is an error, and loses no check."""
    check("boot", "", "", blocks=True, after="own-nmes")(lambda observer: yes(""))
    with pytest.raises(KeyError, match="own-nmes"):
        checks_about("site")


def asked_by_suites() -> Iterator[Check]:
    """The checks that our suites' tests are parametrised with, or import."""
    for path in (ROOT / "suites").rglob("test_*.py"):
        module = importlib.import_module(".".join(path.relative_to(ROOT).with_suffix("").parts))
        for each in vars(module).values():
            if isinstance(each, Check):
                yield each
            for mark in getattr(each, "pytestmark", ()):
                if mark.name == "parametrize":
                    yield from (getattr(case, "values", [case])[0] for case in mark.args[1])


def test_a_suite_asks_every_check() -> None:
    """Whatever part of the site a check is about, `-m readiness` shows its answer."""
    asked = list(asked_by_suites())
    assert [each.name for part in PARTS for each in checks_about(part) if each not in asked] == []
