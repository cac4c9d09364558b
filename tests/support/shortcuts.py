"""Spare the tests' processes work that they would repeat thousands of times with the same result."""

import argparse
import sysconfig
from collections.abc import Callable
from functools import cache
from importlib import metadata
from pathlib import Path
from typing import Any

from pytest_pveha.inventory import document

_KEPT_TEXTS = 16
_INSTALLED = Path(sysconfig.get_path("purelib"))


@cache
def install() -> None:
    """Take all shortcuts from now on. A process that was started cold takes none."""
    argparse._ = cache(argparse._)  # it searches the disk for a translation of each of its texts
    _parse_each_inventory_once()
    for name in ("entry_points", "files", "metadata"):
        read = getattr(metadata.Distribution, name).fget
        setattr(metadata.PathDistribution, name, property(_once_for_each_package(read)))


def _once_for_each_package(read: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Keep what is read about the packages of our environment. Tests put their own packages into other folders."""
    known = dict[str, Any]()

    def remembered(package: Any) -> Any:
        folder = str(package._path)
        if folder in known:
            return known[folder]
        value = read(package)
        if package._path.parent == _INSTALLED:
            known[folder] = value
        return value

    return remembered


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
