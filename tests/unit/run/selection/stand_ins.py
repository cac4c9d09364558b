"""Stand-ins for suite tests, with the footprint that their marks would give them."""

from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any

from pytest_pveha.logbook.upgrade.scenarios import scenario_by_path
from pytest_pveha.run.plan import PlannedTest
from pytest_pveha.run.selection.suite_test import Pin
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.footprint import footprint_of
from pytest_pveha.scenario.roles import Fits, any_node


def stand_in(
    declared: Declared | None, params: Mapping[str, str] | None = None, needs: tuple[Any, ...] = (), **more: Any
) -> Any:
    """A test with that marker. ``more`` are its other attributes."""
    known = {
        "id": "test",
        "scenario": scenario_by_path(more.get("id")),
        "event": None,
        "pin": Pin(),
        "group": (),
        "declared": declared,
        "params": params or {},
        "needs": needs,
    }
    return SimpleNamespace(**known | more, footprint=footprint_of(declared, params, needs))


def planned(
    test: str, title: str, declared: Declared | None, role: str | None = None, fit: Fits = any_node, **targets: str
) -> PlannedTest:
    """A test as a plan gets it."""
    return PlannedTest(test, title, declared, footprint_of(declared, targets), role, fit=fit)
