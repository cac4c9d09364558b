"""The largest site that this version supports."""

from typing import Final

MOST_NODES: Final = 32
MOST_GUESTS: Final = 1500
"""Without templates. An inventory that describes so many in full still fits into its 512 KiB."""

SUPPORTED: Final = f"pveha supports up to {MOST_NODES} nodes and {MOST_GUESTS:,} guests"


def too_large(nodes: int, guests: int) -> str:
    """Return a site's size and the supported one, in words, if it is larger than that; else an empty text."""
    if nodes <= MOST_NODES and guests <= MOST_GUESTS:
        return ""
    return f"{nodes} nodes and {guests:,} guests, but {SUPPORTED}"
