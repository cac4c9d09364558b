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


def _breaks_only(test: SuiteTest, node: str) -> bool:
    footprint = test.footprint
    if footprint.losses > 1 or footprint.combined or footprint.site_reset:
        return False
    return test.role == "other-1" or footprint.node == node
