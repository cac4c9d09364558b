"""Compares the settings that decide whether a guest boots, and how fast. ``guest_devices.boot_settings`` reads them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

MEMORY: Final = "memory"
CORES: Final = "number of cores"


def changed_settings(then: Mapping[str, str] | None, now: Mapping[str, str] | None) -> list[str]:
    """Return the names of the settings for which an earlier boot or trial says nothing; none if either is unknown."""
    if not then or not now:
        return []
    changed = []
    for name in sorted({*then, *now}):
        old, new = then.get(name, ""), now.get(name, "")
        # the forecast checks anew whether a larger guest fits on its recovery node
        has_grown = name in (MEMORY, CORES) and _amount(new) >= _amount(old)
        if old != new and not has_grown:
            changed.append(name)
    return changed


def _amount(value: str) -> float:
    """A container without a number of cores may use all."""
    return float(value) if value.isdecimal() else float("inf")
