"""A plugin for ``pytest --collect-only`` that prints what the site's tests can prove: the cells of the coverage map.

``pveha watch`` runs no pytest session of its own, and its report has the whole map.
"""

from __future__ import annotations

import json
import sys

import pytest

from pytest_pveha.hooks.selected_tests import SelectedTests, suite_tests

BEGIN = "provable: "
"""The begin of the line with the JSON."""


def pytest_collection_finish(session: pytest.Session) -> None:
    selected = session.config.pluginmanager.get_plugin("pveha-selection")
    assert isinstance(selected, SelectedTests)
    sys.stdout.write(f"\n{BEGIN}{json.dumps(selected.plan(session, suite_tests(session.items)).wanted)}\n")
