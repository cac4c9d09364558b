"""The scope ``covering``: every fault in every role, and every node loses power once.

A node loses its power in several tests, so the event ``power_loss`` needs to hit only the others. Tests that only
repeat the faults of other selected tests are left out.
"""

from collections.abc import Callable, Sequence

from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.terms.pytest_ids import without_file, without_target
from pytest_pveha.terms.watchdogs import WATCHDOG_TEST

EVENT = "power_loss"
"""The event that hits the nodes that no other test takes the power from."""

HOME_EVENT = "home_power_loss"
"""The same event on the node of a test's guest."""

WATCHDOG = WATCHDOG_TEST
"""Where production is out of the way, it runs on every node."""


def repeated(tests: Sequence[SuiteTest]) -> list[SuiteTest]:
    """Return the tests whose marker ``repeats`` names only selected tests.

    On this site, one of those must inject no other faults than the test itself: a power loss may use a BMC, or cut
    mains power. A test of our suites means others of our suites, and not a user's tests of the same name.
    """
    kinds_of_all = {without_file(test.id): test.footprint.kinds for test in tests}
    kinds_of_ours = {without_file(test.id): test.footprint.kinds for test in tests if _is_ours(test)}

    def is_covered(test: SuiteTest) -> bool:
        kinds_by_name = kinds_of_ours if _is_ours(test) else kinds_of_all | kinds_of_ours
        return test.repeats <= kinds_by_name.keys() and any(
            kinds_by_name[name] <= test.footprint.kinds for name in test.repeats
        )

    return list(filter(is_covered, tests))


def surplus(tests: Sequence[SuiteTest], nodes: int, busy: Callable[[], int]) -> list[SuiteTest]:
    """Return the power losses that aren't needed, because other tests cut the power of those nodes.

    Args:
        tests: the selected ones.
        nodes: how many the site has. One of them is CRM master, and has a power loss of its own.
        busy: returns how many of them run HA guests; it may ask the site. The others have a test of their own.
    """
    by_bmc = {kind for kind, fault in by_kind().items() if fault.means == "bmc"}
    power_losses: list[tuple[SuiteTest, int]] = []
    other_cuts = set()
    for test in tests:
        victim = str(test.params.get("victim", ""))  # a role, such as other-2
        if not victim.startswith("other-"):
            continue
        if EVENT in test.fixtures:
            power_losses.append((test, int(victim.removeprefix("other-"))))
        # riskier tests follow the master's loss, when the node that is left may have become master
        elif test.footprint.risk is Risk.NODE and by_bmc & test.footprint.kinds:
            other_cuts.add(test.id)
    # one for each node besides the master that no other test cuts off
    needed = max(1, nodes - 1 - len(other_cuts))
    # Ask the site only if its answer could drop another test. The master may be one of the busy nodes.
    if any(1 < role_number <= needed for _, role_number in power_losses):
        needed = max(1, min(needed, busy() - 1))
    return [test for test, role_number in power_losses if role_number > needed]


def takes_every_node(test: SuiteTest) -> bool:
    """Return whether the test's roles are meant to be played by different nodes, the CRM master's too."""
    return EVENT in test.fixtures or without_target(test.item.name) == WATCHDOG


def _is_ours(test: SuiteTest) -> bool:
    return "/suites/" in f"/{test.id}"
