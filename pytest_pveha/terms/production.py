"""How a run treats production: every guest that isn't one of its own test guests."""

from typing import Final, Literal

Mode = Literal["spare", "once", "all"]

MODES: Final[dict[str, str]] = {
    "spare": "production guests never crash",
    "once": "each production guest crashes at most once, in its node's power loss",
    "all": "production guests crash with every loss of their node",
}
"""From the gentlest to the hardest, each with its meaning."""

TEST_GUESTS: Final = "test-guests"
"""The kind of consent for test guests, and for moving production out of their way."""
GUEST_TRIALS: Final = "guest-trials"
NETWORK_TRIALS: Final = "network-trials"
CABLE_TRIALS: Final = "cable-trials"
"""The kinds of consent for trials. A run without them is whole, and names what it doesn't cover."""


def exceeds(mode: str, limit: str) -> bool:
    """Return whether that mode is harder on production than the limit."""
    return list(MODES).index(mode) > list(MODES).index(limit)


def empties_nodes(mode: str) -> bool:
    """Return whether production leaves a node before its faults, so that the run needs test guests."""
    return mode != "all"


def never_crashes(mode: object) -> bool:
    """Return whether no production guest may crash. The mode may come from a stored record, or be missing there."""
    return mode == "spare"


def crashes_once(mode: str) -> bool:
    """Return whether production stays on a node for its first power loss only."""
    return mode == "once"
