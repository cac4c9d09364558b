"""Features that some versions of Proxmox VE lack, as far as the HA manager and its API show them."""

from __future__ import annotations

RULES = (9, 0)
"""Rules in place of groups, and ``failback`` of each resource (pve-ha-manager 5.0)."""
DISARM = (9, 1, 9)
"""Disarming, the entry ``fencing`` and the watchdog in an LRM's text: the oldest version they were recorded on."""
COUNTS_ALL = (9, 1, 9)
"""The scheduler also counts guests that aren't under HA (pve-ha-manager 5.1.2): the oldest recorded version with it."""
MESSAGE = (8, 4)
"""Errors say their text in the body too (libpve-http-server-perl 5.2.0); before, in the reason phrase alone."""


def parsed(version: str) -> tuple[int, ...]:
    """Return the version's numbers, for comparisons."""
    return tuple(int(part) for part in version.replace("-", ".").split(".") if part.isdigit())


def has(version: str, feature: tuple[int, ...]) -> bool:
    """Return whether the version is at least the one that brought the feature."""
    return parsed(version) >= feature
