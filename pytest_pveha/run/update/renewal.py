"""An update that renews the acceptance record: which of the acceptance's tests it makes, and on which node.

Nobody knows beforehand what the user's command installs, so the plan assumes that it reopens every proof. Tests count
for the new software, so only the last node gets the classic ones: by then all nodes run that software.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import count

from pytest_pveha.run.selection.acceptance import is_added_by_update, is_own, is_reset, is_update
from pytest_pveha.run.selection.covering import EVENT
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.run.update.request import UpdateRequest
from pytest_pveha.run.update.turns import Turns
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.scenario.roles import place_of
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.updates import DONE, EVERY, RecordNeeds


@dataclass(frozen=True, slots=True)
class Renewal:
    """The tests of one run of an update."""

    on_nodes: Mapping[SuiteTest, str]
    """The tests of the emptied nodes in their order, each with its node."""
    afterwards: Sequence[SuiteTest] = ()
    """The tests that follow when production is back on the last node."""
    later_faults: frozenset[str] = frozenset()
    """The families of the faults that are left to the run which finishes the update."""


def arrange(tests: Sequence[SuiteTest], turns: Turns, request: UpdateRequest, needs: RecordNeeds) -> Renewal:
    """Choose among the granted tests, which are in the order of their risk.

    A run that leaves nodes for ``--continue`` leaves the record's tests too.
    """
    if not turns.nodes:
        return Renewal({})
    last = None if turns.later else turns.nodes[-1]
    updates = {test.params["node"]: test for test in tests if is_update(test)}
    # skip the roles of the nodes that are done, because the record keeps only one result for each role
    places = count(1 + len(request.earlier.in_state(DONE)))
    on_nodes: dict[SuiteTest, str] = {}
    for node in turns.nodes:
        if node not in updates:
            continue
        on_nodes[updates[node]] = node
        if node == last:
            on_nodes |= dict.fromkeys(_of_last_node(tests, node), node)
        elif _needs_own_loss(node, turns, request, needs):
            on_nodes |= dict.fromkeys(_sudden_loss(tests, node, next(places)), node)
    if last is None:
        return Renewal(on_nodes, later_faults=frozenset().union(*(test.footprint.families for test in tests)))
    return Renewal(on_nodes, _afterwards(tests, needs))


def _sudden_loss(tests: Sequence[SuiteTest], node: str, place: int) -> list[SuiteTest]:
    """Return the node's reset in the role ``other-PLACE``, or else the tests of its power loss."""
    possible = [test for test in tests if place_of(test.role) == place and not test.barred_from(node)]
    resets = [test for test in possible if is_reset(test)]
    return resets or [test for test in possible if EVENT in test.fixtures]


def _needs_own_loss(node: str, turns: Turns, request: UpdateRequest, needs: RecordNeeds) -> bool:
    """Return whether the node needs a sudden loss: as the update's first, or because the last can't stand for it."""
    is_first = node == turns.nodes[0] and not request.earlier.has_done_a_node
    if is_first or request.fence == EVERY or turns.later:  # the last node isn't known yet
        return True
    return node not in needs.stands_for.get(turns.nodes[-1], ())


def _of_last_node(tests: Sequence[SuiteTest], node: str) -> Iterator[SuiteTest]:
    """Yield the tests that hit a node. Of the power losses only the CRM master's, which stands for the others."""
    for test in tests:
        if is_added_by_update(test) or not test.footprint.hits_a_node or test.footprint.node not in ("", node):
            continue
        is_another_power_loss = EVENT in test.fixtures and place_of(test.role) > 0
        if not is_another_power_loss and place_of(test.role) <= 1:
            yield test


def _afterwards(tests: Sequence[SuiteTest], needs: RecordNeeds) -> list[SuiteTest]:
    """Return the tests that hit no node, with the needed restores last. The classic test needs one restore."""
    restores = [test for test in tests if test.footprint.risk is Risk.RESTORE and not is_own(test)]
    others = [test for test in tests if not test.footprint.hits_a_node and test not in restores]
    needed = [test for test in restores if test.footprint.guest in needs.restores]
    return [*others, *(needed or restores[:1])]


def announcement(on_nodes: Mapping[SuiteTest, str], turns: Turns) -> Iterator[str]:
    """Yield what the plan and the run say about the renewal."""
    if reset_nodes := [node for test, node in on_nodes.items() if is_reset(test)]:
        yield f"A watchdog resets {listed(reset_nodes)} while empty."
    cut_nodes = {node: None for test, node in on_nodes.items() if EVENT in test.fixtures and place_of(test.role)}
    if cut_nodes:
        yield f"It has HA fence {listed(list(cut_nodes))} while empty, because the watchdog's test can't run there."
    if turns.later:
        yield "The run that updates the last node renews the acceptance record."
    elif turns.nodes:
        yield (
            f"It renews the acceptance record: {turns.nodes[-1]} gets the classic tests while empty, and loses its "
            "power as CRM master. --fence none declines all tests."
        )
