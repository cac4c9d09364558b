"""pytest's ``--lf`` selects every test if none of them has failed before. Here that means every fault."""

from __future__ import annotations

import pytest

from pytest_pveha.hooks.progress import Progress
from pytest_pveha.hooks.selected_tests import suite_tests


class LastFailed:
    """Warns of that, in a plan and before a run."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress

    @pytest.hookimpl(trylast=True)
    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Warn if ``--lf`` finds no failure among the tests, because pytest then runs all destructive ones."""
        cache = session.config.pluginmanager.get_plugin("lfplugin")
        if cache is None or not session.config.getoption("lf") or cache._previously_failed_count:
            return
        if count := sum(not test.only_looks for test in suite_tests(session.items)):
            # pytest ignores --lfnf as long as it remembers any failure
            advice = "name the tests with -k" if cache.lastfailed else "add --lfnf none"
            self._progress.line(
                f"warning: --lf knows no failure among these tests, so it selects ALL destructive ones ({count}). "
                f"If you don't want that, press Ctrl-C and {advice}",
                yellow=True,
                bold=True,
            )
