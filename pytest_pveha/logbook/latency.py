"""How long answers took: the journal keeps a count for each step of length, not every single length."""

from collections.abc import Mapping
from typing import Final

STEP: Final = 100_000
"""The finest step, in nanoseconds."""


def step(nanoseconds: int) -> int:
    """Return the length in steps of 0.1 ms, rounded down to 1 ms from 10 ms on and to 10 ms from 100 ms on."""
    steps = max(0, nanoseconds) // STEP
    return steps - steps % _width(steps)


def span(steps: int) -> tuple[int, int]:
    """Return the least and the greatest length (ns) that this step stands for."""
    return steps * STEP, (steps + _width(steps)) * STEP


def counts(took: Mapping[int, int]) -> list[tuple[int, int]]:
    """Return sorted pairs of step and count, as the journal keeps them."""
    return sorted(took.items())


def _width(steps: int) -> int:
    """Return how many finest steps count as one at that length."""
    if steps < 100:
        return 1
    return 10 if steps < 1000 else 100
