"""Which watchdogs nobody has tried, although a test leaves it to them to stop production's guests."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.results.history import History
from pytest_pveha.run.selection.granted import granted
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.terms.run_plan import RunPlan


def to_come_first(selected: Sequence[SuiteTest], others: Sequence[SuiteTest]) -> list[SuiteTest]:
    """Return those of the other tests that try the watchdogs for which the selected ones wait."""
    roles = {test.role for test in selected if test.footprint.waits_for_watchdog}
    trying = [test for test in others if roles and test.footprint.tries_watchdog]
    return [test for test in trying if test.role == "other-1" or roles != {"other-1"}]


def counted_on(tests: Sequence[SuiteTest], inventory: InventoryFile) -> list[SuiteTest]:
    """Return the tests without those of a watchdog that the consent will refuse."""
    return [test for test in tests if not test.footprint.tries_watchdog or granted(test, inventory)]


def untried(document: RunPlan, tests: Sequence[SuiteTest], history: History) -> Iterator[str]:
    """Yield a sentence if one of these tests, which will run in this order, waits for an untried watchdog."""
    targets = {test.id: set(test.target_names) for test in document.tests}
    hosts = {
        node
        for node, guests in document.down.items()
        if document.unplaced or any(guest.ha and not guest.test_guest for guest in guests)
    }
    trying = [test for test in tests if test.footprint.tries_watchdog]
    possible = hosts & set().union(*(targets[test.id] for test in trying))
    # each role takes another node
    tried = possible if len({test.role for test in trying}) >= len(possible) else set()
    tried = tried | history.agenda.tried_watchdogs
    found: set[str] = set()
    for test in tests:
        if test in trying and len(targets[test.id]) == 1:
            tried |= targets[test.id]
        elif test.footprint.waits_for_watchdog and not test.pin.emptied:
            found |= (targets[test.id] & hosts) - tried
    if found:
        yield f"The watchdog is untried on {', '.join(sorted(found))}. If it fails in a test, HA guests run twice."
