"""Spare the tests' processes work that they would repeat thousands of times with the same result."""

import argparse
from functools import cache
from typing import Any

from pytest_pveha.inventory import document

_KEPT_TEXTS = 16


@cache
def install() -> None:
    """Take all shortcuts from now on. A process that was started cold takes none."""
    argparse._ = cache(argparse._)  # it searches the disk for a translation of each of its texts
    _parse_each_inventory_once()


def _parse_each_inventory_once() -> None:
    """Keep the YAML nodes of the last texts. Each load still makes its own data from them, and validates it."""
    compose = document._compose
    known = dict[str, Any]()

    def composed(file: document.Document, text: str) -> Any:
        node = known.pop(text, None) or compose(file, text)
        known[text] = node
        for old in list(known)[:-_KEPT_TEXTS]:
            known.pop(old, None)
        return node

    document._compose = composed
