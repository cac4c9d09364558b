"""Which watchdogs nobody has tried, although a test leaves it to them to stop production's guests."""

from collections.abc import Iterator, Sequence

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.results.history import History
from pytest_pveha.run.selection.consented_tests import granted
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.terms.run_plan import RunPlan


def counted_on(tests: Sequence[SuiteTest], inventory: InventoryFile) -> list[SuiteTest]:
    """Return the tests without those of a watchdog that the consent will refuse."""
    return [test for test in tests if not test.footprint.tries_watchdog or granted(test, inventory)]


def untried(document: RunPlan, tests: Sequence[SuiteTest], history: History) -> Iterator[str]:
    """Yield a warning if a test relies on a production node's watchdog that no earlier test or run has tried."""
    nodes_of_test = {test.id: set(test.target_names) for test in document.tests}
    production_nodes = _production_hosts(document)
    watchdog_tests = [test for test in tests if test.footprint.tries_watchdog]
    may_be_tried: set[str] = set()
    for test in watchdog_tests:
        may_be_tried |= nodes_of_test[test.id] & production_nodes
    tried = set(history.agenda.tried_watchdogs)
    if len({test.role for test in watchdog_tests}) >= len(may_be_tried):  # enough roles to try each of these nodes
        tried |= may_be_tried
    at_risk: set[str] = set()
    for test in tests:
        # the tests are in the run's order, so this counts only for later ones
        if test in watchdog_tests and len(nodes_of_test[test.id]) == 1:
            tried |= nodes_of_test[test.id]
        elif test.footprint.waits_for_watchdog and not test.pin.emptied:
            at_risk |= (nodes_of_test[test.id] & production_nodes) - tried
    if at_risk:
        yield f"The watchdog is untried on {', '.join(sorted(at_risk))}. If it fails in a test, HA guests run twice."


def _production_hosts(document: RunPlan) -> set[str]:
    """Return the plan's targets that may run production's HA guests: all, if some guest's node isn't known."""
    hosts = set()
    for node, guests in document.down.items():
        if document.unplaced or any(guest.ha and not guest.test_guest for guest in guests):
            hosts.add(node)
    return hosts
