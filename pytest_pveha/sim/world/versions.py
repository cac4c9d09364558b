"""Features that some versions of Proxmox VE lack, as far as the HA manager and its API show them."""

from functools import lru_cache

RULES = (9, 0)
"""Rules in place of groups, and ``failback`` of each resource (pve-ha-manager 5.0)."""
DISARM = (9, 1, 9)
"""Disarming, the entry ``fencing`` and the watchdog in an LRM's text: the oldest version they were recorded on."""
COUNTS_ALL = (9, 1, 9)
"""The scheduler also counts guests that aren't under HA (pve-ha-manager 5.1.2): the oldest recorded version with it."""
WARNS = (9, 0)
"""watchdog-mux warns before a client expires, and ends right after that (pve-ha-manager 5.0.1)."""
INCOMING = (9, 0)
"""An idle LRM wakes up for a guest that is still migrating to it (pve-ha-manager 5.0.1)."""
HOST_MEMORY = (9, 0)
"""``memhost`` of a guest."""
PRECONDITIONS = (9, 0)
"""GET …/migrate also exists for containers (pve-container 6.0.8), and has ``has-dbus-vmstate`` for VMs."""
PURGES = (9, 1)
"""A removed resource also leaves its rules (pve-ha-manager 5.0.7)."""
NAMES_CLIENTS = (9, 1, 9)
"""watchdog-mux logs its clients' pids, and when they come and go (pve-ha-manager 5.1.2)."""
CLEANS_UP = (9, 1, 9)
"""A CRM becomes master just to drop removed services, and an LRM forgets a released lock (pve-ha-manager 5.1.2)."""
SPELLING = (9, 1, 9)
"""The LRM's log lines without their typing errors (pve-ha-manager 5.1.2)."""
BALANCES = (9, 2)
"""Automatic rebalancing of HA resources (pve-ha-manager 5.2.0)."""
BLOCKS = (9, 2, 11)
"""HA refuses a move that the node affinity would revert (pve-ha-manager 5.2.5, which that pve-manager requires)."""
IDENTITY = (9, 2, 33)
"""Guests get a ``uid``, and ``next-id`` can be enforced: the features of 9.3."""
MESSAGE = (8, 4)
"""Errors say their text in the body too (libpve-http-server-perl 5.2.0); before, in the reason phrase alone."""


@lru_cache(64)
def parsed(version: str) -> tuple[int, ...]:
    """Return the version's numbers, for comparisons."""
    return tuple(int(part) for part in version.replace("-", ".").split(".") if part.isdigit())


def has(version: str, feature: tuple[int, ...]) -> bool:
    """Return whether the version is at least the one that brought the feature."""
    return parsed(version) >= feature
