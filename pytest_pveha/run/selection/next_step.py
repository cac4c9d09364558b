"""Adapts the rest of a run that spares production when a node can't be emptied, or a step doesn't fit the window."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from pytest_pveha.judge.classic import CLASSICS
from pytest_pveha.run.selection.covering import EVENT
from pytest_pveha.run.selection.suite_test import Pin, SuiteTest, event_of


def next_emptied(step: Sequence[SuiteTest], later: Sequence[SuiteTest], given_up: Collection[str]) -> Pin | None:
    """Return the pin (the fixed node) that a test may take over because its own node couldn't be emptied.

    That is the next node that a later test empties anyway, so no guest moves more often. Returns None if there is no
    such node, or if the test can't change its node: each node has a power loss of its own.

    Args:
        step: a test, followed by those that judge its event.
        given_up: the nodes that couldn't be emptied.
    """
    if step[0].pin.node not in given_up or not any(map(_may_change_node, step)):
        return None
    for later_test in later:
        if later_test.pin.all_at_home:
            return None
        if later_test.pin.node and later_test.pin.node not in given_up and not later_test.pin.refused:
            return later_test.pin if later_test.pin.emptied else None
    return None


def notice_of_next_node(tests: Sequence[SuiteTest]) -> Iterator[str]:
    """Yield the plan's line about ``next_emptied``, if another node may get some of these tests."""
    emptied = [test for test in tests if test.pin.emptied]
    movable = [test for test in emptied if _may_change_node(test)]
    if movable and any(test.pin.node != movable[0].pin.node for test in emptied):
        yield f"if {movable[0].pin.node} can't be emptied, the next node gets its classic tests"


def pass_on_evacuation(skipped: SuiteTest, later: Sequence[SuiteTest]) -> None:
    """Copy the skipped test's moves into the pins of the next event on its node, which now has to make them."""
    pin = skipped.pin
    if not (pin.moves or pin.stops):
        return
    on_node = [test for test in later if test.pin.node == pin.node and event_of(test) != event_of(skipped)]
    for test in on_node:
        if event_of(test) == event_of(on_node[0]):
            test.pin = replace(test.pin, moves=pin.moves, stops=pin.stops, restarts=pin.restarts, routes=pin.routes)


def _may_change_node(test: SuiteTest) -> bool:
    if test.role != "other-1" or EVENT in test.fixtures:
        return False
    return any(classic.is_in_preset(test.scenario) for classic in CLASSICS)
