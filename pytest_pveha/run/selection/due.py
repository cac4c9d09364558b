"""``--pveha-if-due``: which nodes the selected tests can prove, and which of the tests the record still needs."""

from collections.abc import Collection, Sequence

from pytest_pveha.inventory import grants
from pytest_pveha.run.selection import acceptance
from pytest_pveha.run.selection.covering import EVENT
from pytest_pveha.run.selection.selection_inputs import Given
from pytest_pveha.run.selection.suite_test import SuiteTest


def nodes_to_lose(tests: Sequence[SuiteTest], given: Given) -> set[str]:
    """Return the nodes that these tests can take down without warning. For a whole record, only power cuts count."""
    for_record = given.request.preset.ends_with_record
    losses = [test for test in tests if test.footprint.crashes_a_node and not test.pin.refused]
    if for_record:
        losses = [test for test in losses if EVENT in test.fixtures]
    nodes = {test.pin.node or test.footprint.node for test in losses} - {""}
    roles = {test.role for test in losses if test.role and not test.pin.node}
    if not roles:
        return nodes
    # a role gets its node only later; count all granted nodes with HA guests if the roles can reach each
    busy = {node for node in given.look.busy_nodes if grants(given.inventory, target=node)}
    if for_record or has_only_first_role(tests) or len(roles) >= len(busy):
        return nodes | busy
    return nodes


def nodes_to_boot(tests: Sequence[SuiteTest], nodes: Collection[str]) -> set[str]:
    """Return the nodes that these tests may boot. A role without a node may go to any due one, or else to any."""
    booted: set[str] = set()
    for test in tests:
        if test.footprint.may_boot and not test.pin.refused:
            node = test.pin.node or test.footprint.node
            booted.update([node] if node else test.due_nodes or nodes)
    return booted


def due_tests(
    tests: Sequence[SuiteTest], ids: Collection[str], nodes: Collection[str], given: Given
) -> list[SuiteTest] | None:
    """Return the tests to keep if ``ids`` and ``nodes`` are due; None if the selection stays as it is.

    Sets ``due_nodes`` of the tests whose roles only those nodes may play.
    """
    if given.request.preset.ends_with_record:
        return acceptance.only_due(tests, ids, nodes)
    if ids:
        return [test for test in tests if test.id in ids]
    if has_only_first_role(tests):
        for test in tests:
            if test.role and test.footprint.hits_a_node and not test.pin.node:
                test.due_nodes = frozenset(nodes)
    return None


def has_only_first_role(tests: Sequence[SuiteTest]) -> bool:
    """Return whether no test has another role than ``other-1``, which goes to the node that is most due."""
    return all(test.role in ("", "other-1") for test in tests)
