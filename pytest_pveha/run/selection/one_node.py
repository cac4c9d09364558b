"""``--pveha-node NAME``: the tests that break one node, once each, and all on this one."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from pytest_pveha.run.selection.suite_test import NODE_OPTION, SuiteTest


def outside(tests: Sequence[SuiteTest], name: str, nodes: Sequence[str]) -> list[SuiteTest]:
    """Return the destructive tests that break more than that node, or something else. It plays ``other-1``.

    Raises:
        pytest.UsageError: it isn't one of the inventory's ``nodes``.
    """
    if name not in nodes:
        raise pytest.UsageError(f"{NODE_OPTION} {name}: the inventory has no such node, only {', '.join(nodes)}")
    return [test for test in tests if test.declared is not None and not _breaks_only(test, name)]


def _breaks_only(test: SuiteTest, name: str) -> bool:
    taken = test.footprint
    more = taken.losses > 1 or taken.combined or taken.site_reset
    return not more and (test.role == "other-1" or taken.node == name)
