"""Versions of packages and machine types."""

import re
from functools import lru_cache


@lru_cache
def version_numbers(version: str) -> tuple[int, ...]:
    """Return ``(9, 2, 1)`` for ``9.2-pve1``, for comparisons. An unknown version has no numbers."""
    return tuple(map(int, re.findall(r"\d+", version)))
