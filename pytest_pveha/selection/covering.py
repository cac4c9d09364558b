"""The scope ``covering``: every fault in every role, and every node loses power once.

A node loses its power in several tests, so the event ``power_loss`` needs to hit only the others. Tests that only
repeat the faults of other selected tests are left out.
"""

from __future__ import annotations

from collections.abc import Sequence

from pytest_pveha.selection.order import Risk, risk
from pytest_pveha.selection.suite_test import SuiteTest

POWER = frozenset({"power-cut", "power-cut-by-peer"})
"""Kinds of fault after which a node has lost power."""

EVENT = "power_loss"
"""The event that hits the nodes that no other test takes the power from."""

PHYSICAL, POWER_LOSS = "test_physical_power_cut", "test_power_loss_of_one_node"
"""The first repeats the second where no node has a BMC, because that then cuts mains power too."""

REPEATS = {
    "test_rolling_reboot": {
        f"{test}[{role}]"
        for test in ("test_clean_reboot", "test_maintenance_on_and_off")
        for role in ("other-1", "crm-master")
    },
    "test_killed_daemon_resets_its_node[other-1-pve-ha-lrm]": {
        "test_killed_daemon_resets_its_node[other-1-watchdog-mux]",
    },
    # the LRM of a minority stops feeding its watchdog, too
    "test_starved_lrm_resets_its_node[other-1]": {
        "test_hang_of_one_node[other-1]",
        "test_minority_stops_before_majority_starts[other-1]",
    },
}
"""Test → the tests that together inject the same faults in the same roles."""


def repeated(tests: Sequence[SuiteTest]) -> list[SuiteTest]:
    """Return the selected tests whose faults other selected tests inject in every role."""
    named = [(test, test.id.rpartition("::")[2]) for test in tests]
    names = {name for _, name in named}
    by_mains = (name for test, name in named if name.startswith(POWER_LOSS) and _cuts_only_mains(test))
    repeats = REPEATS | {name.replace(POWER_LOSS, PHYSICAL): {name} for name in by_mains}
    return [test for test, name in named if name in repeats and repeats[name] <= names]


def surplus(tests: Sequence[SuiteTest], nodes: int) -> list[SuiteTest]:
    """Return the power losses that aren't needed, because other tests cut the power of those nodes.

    Args:
        tests: the selected ones.
        nodes: how many the site has. One of them is CRM master, and has a power loss of its own.
    """
    others = [test for test in tests if str(test.params.get("victim", "")).startswith("other-")]
    # riskier tests follow the master's loss, when the node that is left may have become master
    sure = [test for test in others if not _judges_event(test) and risk(test) is Risk.NODE]
    elsewhere = {test.id for test in sure if _cuts_power(test)}
    needed = max(1, nodes - 1 - len(elsewhere))
    return [
        test for test in others if _judges_event(test) and int(test.params["victim"].removeprefix("other-")) > needed
    ]


def _judges_event(test: SuiteTest) -> bool:
    return EVENT in test.fixtures


def _cuts_only_mains(test: SuiteTest) -> bool:
    return test.declared is not None and {*test.declared.breaks} <= {"mains-cut", "cord-pulled"}


def _cuts_power(test: SuiteTest) -> bool:
    return test.declared is not None and bool(POWER & {*test.declared.breaks})
