"""The preset ``quick``: the six classic tests, once each."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pytest_pveha.selection.suite_test import SuiteTest

QUICK: Final = (
    ("backup/test_restore.py::test_restored_beside_itself",),
    ("storage/test_osd_failure.py::test_killed_osd_comes_back",),
    ("nodes/test_clean_reboot.py::test_clean_reboot",),
    ("nodes/test_power_loss.py::test_power_loss_of_one_node",),
    ("nodes/test_failback.py::test_failback",),
    (
        "quorum/test_partition.py::test_minority_stops_before_majority_starts",
        "quorum/test_partition.py::test_even_split_has_one_winner",
    ),
)
"""For each of the six the tests that can be it. The first one that applies to the site is taken.

They have no mark for this, because the preset must also find them in copies of released suites."""


def outside(tests: Sequence[SuiteTest]) -> list[SuiteTest]:
    """Return the destructive tests that the preset leaves out. Tests that judge the same event cost no time, and stay.

    Args:
        tests: the selected ones that apply to the site, each with its targets in the order of the scope.
    """
    first: dict[str, SuiteTest] = {}
    for test in tests:
        first.setdefault(test.place, test)
    taken = {next((first[name] for name in names if name in first), None) for names in QUICK}
    events = {test.event for test in taken if test is not None and test.event}
    return [test for test in tests if test.declared is not None and test not in taken and test.event not in events]
