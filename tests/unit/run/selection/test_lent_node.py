"""Which emptied node may stay empty for restored copies."""

from dataclasses import replace

import pytest

from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.selection.copy_groups import before_the_return, stays_empty
from pytest_pveha.run.selection.suite_test import Pin
from tests.unit.run.selection.test_next_step import on

MOVES = Evacuation("pve2", {"vm:102": "pve1"})
EMPTY = Pin("pve2", emptied=True)
AT_HOME = Pin(all_at_home=True)


@pytest.mark.parametrize(
    ("last_pin", "evacuation", "is_lent"),
    [
        (EMPTY, MOVES, True),
        (EMPTY, replace(MOVES, shutdowns={"vm:103": "it has a local disk"}), False),
        (EMPTY, replace(MOVES, crowded=("vm:102",)), False),
        (Pin("pve3"), MOVES, False),
    ],
)
def test_only_the_last_node_is_lent_and_only_if_its_guests_lose_nothing(last_pin, evacuation, is_lent):
    tests = [on(Pin("pve1", emptied=True)), on(EMPTY), on(last_pin), on(AT_HOME)]
    staging = Staging(emptied=(Evacuation("pve1", {"vm:101": "pve2"}), evacuation))
    assert stays_empty(tests, staging.lendable_node) == is_lent


def test_its_restores_follow_the_last_fault_and_precede_the_others():
    cut, small, large = on(EMPTY, "cut"), on(AT_HOME, "small"), on(AT_HOME, "large")
    ordered = before_the_return([cut, small, large], [large])
    assert [(test.id, test.pin) for test in ordered] == [("cut", EMPTY), ("large", Pin()), ("small", AT_HOME)]
