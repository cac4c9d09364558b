"""How far a run's duration may lie from its estimate. Method: contributing/planning.md, "How long it takes"."""

from math import ceil, floor

from pytest_pveha.terms.durations import span

_SHORTEST = 0.6
_LONGEST = 1.5


def longest(estimate: float) -> float:
    """Return the upper end of the estimate's range, in seconds. Windows are planned with it."""
    return estimate * _LONGEST


def as_range(estimate: float) -> str:
    """Return the estimate's range, rounded outwards to minutes: ``7 min to 18 min``."""
    return span(60 * floor(estimate * _SHORTEST / 60), 60 * ceil(longest(estimate) / 60))
