"""What a run does next when a node can't be emptied, or a step doesn't fit its window."""

from typing import Any

import pytest

from pytest_pveha.run.selection.next_step import next_emptied, notice_of_next_node, pass_on_evacuation
from pytest_pveha.run.selection.suite_test import Pin
from pytest_pveha.terms.refusals import NOT_EMPTIED, refusal
from tests.unit.run.selection.test_order import breaking

REBOOT = "suites/nodes/test_clean_reboot.py::test_clean_reboot[other-1]"
POWER = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"
FIRST = Pin("pve1", emptied=True)
SECOND = Pin("pve2", emptied=True, moves=("vm:102",))


def on(pin: Pin, name: str = "later", event: str | None = None) -> Any:
    test = breaking(name, "clean-reboot", victim="other-1", event=event)
    test.pin = pin
    return test


@pytest.mark.parametrize(
    ("later", "taken"),
    [
        ([FIRST, Pin(), SECOND, Pin("pve3", emptied=True)], SECOND),
        ([Pin("pve3", emptied=True, refused=(refusal(NOT_EMPTIED, "no room"),)), SECOND], SECOND),
        ([FIRST], None),
        ([Pin("pve3"), SECOND], None),
        ([Pin(all_at_home=True), SECOND], None),
    ],
)
def test_a_classic_test_takes_the_next_node_only_if_no_guest_moves_more_often(later: list[Pin], taken: Pin) -> None:
    assert next_emptied([on(FIRST, REBOOT)], list(map(on, later)), {"pve1"}) == taken


def test_other_tests_and_power_losses_keep_their_node() -> None:
    later = [on(SECOND)]
    assert next_emptied([on(FIRST, REBOOT)], later, set()) is None
    assert next_emptied([on(FIRST, "test_own.py::test_shop[other-1]")], later, {"pve1"}) is None
    assert next_emptied([on(FIRST, POWER, "power_loss[other-1]")], later, {"pve1"}) is None


def test_the_step_after_a_skipped_one_counts_the_evacuation() -> None:
    empty = Pin("pve2", emptied=True)
    later = [on(SECOND, "b", "one"), on(FIRST, "c"), on(empty, "d", "two"), on(empty, "e", "two"), on(empty, "f")]
    pass_on_evacuation(on(SECOND, "a", "one"), later)
    assert [test.id for test in later if test.pin.moves] == ["b", "d", "e"]


def test_the_plan_says_that_the_next_node_may_get_a_classic_test() -> None:
    (notice,) = notice_of_next_node([on(FIRST, REBOOT), on(SECOND)])
    assert "pve1" in notice
    assert list(notice_of_next_node([on(FIRST, REBOOT), on(FIRST)])) == []
