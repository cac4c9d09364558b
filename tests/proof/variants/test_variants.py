"""On a healthy site no test is red, whatever its shape: each is played as a whole run, as a person starts it."""

import ast
import importlib
import inspect
from collections.abc import Iterator
from dataclasses import asdict
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.hooks import fixtures
from pytest_pveha.inventory.load import load
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.recorded_findings import left_out
from pytest_pveha.run import site_checks
from pytest_pveha.run.selection.needs import not_applicable, unprovable
from pytest_pveha.scenario import site_ceph, site_guests, site_nodes, site_ring
from pytest_pveha.terms.left_out import COVERED
from tests.corpus import journals
from tests.proof.variants.variants import EVERY, SAID_ON_SITE, SLOW_RING, VARIANTS, Variant, play, rows, suite_tests
from tests.support import whole_run
from tests.support.proof import in_turn, keep

OFTEN = ("backed-up-encrypted-and-live",)
"""Played by ``make test-slow``; the others in the proof."""


@pytest.fixture
def here() -> Iterator[whole_run.Place]:
    """A private place."""
    with whole_run.place() as place:
        yield place


def _breaks(test: str) -> bool:
    """Whether it is the gate, or a test of the table: not one that only looks."""
    return test == "gate" or test.removeprefix("suites/").partition("[")[0] in suite_tests()


def assert_green(here: whole_run.Place, variant: Variant, suite: str, **simulator: Any) -> None:
    """Each test of the suite is accepted there, or what the table says; and nothing is left to heal."""
    outcome, seconds = play(here.inventory(variant.blocks, **variant.simulator, **simulator), here, suite)
    found = [row for row in rows(variant.name, suite, outcome, seconds, variant) if _breaks(row.test)]
    if suite == EVERY:
        keep("variants", [asdict(row) for row in found])
    assert [row for row in found if not row.allowed] == [], outcome.output
    not_asked = left_out(gather(outcome.journal).opened, "not_asked") if suite == EVERY else ()
    covered = [test for test, _, why in not_asked if why.code == COVERED.name]
    played = [row.test for row in found]
    assert {test.removeprefix("suites/").partition("[")[0] for test in played + covered} >= (
        set(suite_tests()) if suite == EVERY else {suite.partition("[")[0]} & set(suite_tests())
    )
    assert here.open_runs() == []
    forecasts = [forecast for test in outcome.verdict["tests"] for forecast in test.get("forecasts", ())]
    assert [forecast for forecast in forecasts if forecast["result"] == "missed"] == []


def test_every_suite_of_the_table_exists() -> None:
    """No row speaks of a test that is not there."""
    tests = suite_tests()
    known = {*tests, *(test.partition("::")[0] for test in tests)}
    named = {name for variant in VARIANTS for name in (variant.quick, *variant.may)}
    assert {name.partition("[")[0] for name in named} <= known
    assert len({variant.name for variant in VARIANTS}) == len(VARIANTS)


def out_of_scope(test: str, inventory: Any) -> bool:
    """Whether by that inventory alone the test is not applicable, or the site lacks the redundancy to pass it."""
    path, _, name = test.partition("::")
    function = getattr(importlib.import_module(f"suites.{path.removesuffix('.py').replace('/', '.')}"), name)
    marks = [mark for mark in function.pytestmark if mark.name == "needs"]
    wanted = list(inspect.signature(function).parameters)
    item: Any = SimpleNamespace(iter_markers=lambda name: marks if name == "needs" else [], fixturenames=wanted)
    return not_applicable(item, inventory) is not None or unprovable(item, inventory) is not None


@pytest.mark.slow
def test_the_table_knows_what_each_site_lacks(here: whole_run.Place) -> None:
    """What an inventory puts out of scope, and nothing else that it can decide, the table calls not applicable."""
    applied: set[str] = set()
    for variant in VARIANTS:
        inventory = load(here.inventory(variant.blocks, **variant.simulator))
        applies = {test for test in suite_tests() if not out_of_scope(test, inventory)}
        may_be_accepted = {test for test in suite_tests() if "accepted" in variant.allowed(test)}
        assert may_be_accepted <= applies, variant.name
        on_site = applies - may_be_accepted
        assert {test.partition("::")[2] for test in on_site} <= {
            "test_bond_member_loss",
            "test_in_its_turn_after_others",
            "test_live_restored_beside_itself",
            "test_a_second_node_is_lost_meanwhile",
            "test_loss_while_another_node_is_off",
            "test_loss_while_a_node_is_off_for_work",
        }, variant.name
        applied |= may_be_accepted
    assert applied == set(suite_tests()), "for each test there is a site on which it must be accepted"


def test_the_table_knows_what_is_said_on_site_alone() -> None:
    """Whoever writes the table knows each fixture and method that may call a test not applicable."""
    modules = [fixtures, site_ceph, site_checks, site_guests, site_nodes, site_ring]
    functions = [
        node
        for module in modules
        for node in ast.walk(ast.parse(inspect.getsource(module)))
        if isinstance(node, ast.FunctionDef)
    ]
    saying = {
        item.name
        for item in functions
        for text in ast.walk(item)
        if (isinstance(text, ast.Constant) and str(text.value).startswith("not applicable: "))
        or (isinstance(text, ast.Name) and text.id == "rule_out")
    }
    assert saying == SAID_ON_SITE.keys()


@pytest.mark.parametrize(
    "variant",
    in_turn(VARIANTS, lambda variant: variant.name in OFTEN),
)
@pytest.mark.slow
def test_a_suite_is_green_on(variant: Variant, here: whole_run.Place) -> None:
    """The one test that the table names for a quick look at this site, whose nodes boot fast."""
    assert_green(here, variant, variant.quick, boot_seconds=40)
    journals.keep("sites", variant.name, here.latest)


@pytest.mark.proof
def test_dead_bmcs_blind_nobody(here: whole_run.Place) -> None:
    """A feed takes its nodes' BMCs with it, which are waited for: the nodes that are left are asked meanwhile."""
    (site,) = [variant for variant in VARIANTS if variant.name == "stretched-2-2-1"]
    assert_green(here, site, "stretched/test_switch_loss.py::test_feed_loss", boot_seconds=40)


@pytest.mark.proof
def test_a_ring_that_takes_its_time_is_found_by_a_cut_alone(here: whole_run.Place) -> None:
    """HA's daemons complain when a node dies, which harms nobody; some nodes that are cut off are reset too late."""
    assert_green(here, SLOW_RING, SLOW_RING.quick, boot_seconds=40)
    site = here.inventory(SLOW_RING.blocks, **SLOW_RING.simulator, boot_seconds=40)
    outcome, _ = play(site, here, "quorum/test_partition.py::test_minority_stops_before_majority_starts")
    rejected = [test["reason"] for test in outcome.verdict["tests"] if test["verdict"] == "rejected"]
    assert any("before other nodes may take over its guests" in each for each in rejected), outcome.output


@pytest.mark.night
@pytest.mark.usefixtures("in_process")
@pytest.mark.parametrize("variant", [each for each in VARIANTS if "production" not in each.blocks], ids=str)
def test_every_test_is_green_on(variant: Variant, here: whole_run.Place) -> None:
    """The whole table, a row in each run: none of its tests finds what an earlier one left behind, either.

    A site that spares production doesn't play all tests. tests/proof/generated has the nights of such sites.
    """
    assert_green(here, variant, EVERY)
