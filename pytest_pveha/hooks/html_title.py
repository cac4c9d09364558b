"""Name the site in pytest.html, and say there too if it is simulated."""

from __future__ import annotations

from html import escape
from typing import Any

import pytest

from pytest_pveha.inventory import InventoryFile


class HtmlTitle:
    """Hooks of pytest-html."""

    def __init__(self, inventory: InventoryFile) -> None:
        self._inventory = inventory

    @pytest.hookimpl(optionalhook=True, tryfirst=True)  # the user's own hook has the last word
    def pytest_html_report_title(self, report: Any) -> None:
        report.title = f"{'SIMULATED: ' * self._inventory.simulated}tests of {self._inventory.name}"

    @pytest.hookimpl(optionalhook=True)
    def pytest_html_results_summary(self, prefix: list[str]) -> None:
        if self._inventory.simulated:
            text = f"The site {self._inventory.name} is simulated. This run proves nothing about a real cluster."
            prefix.append(f"<p><strong>{escape(text)}</strong></p>")
