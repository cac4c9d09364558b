"""Measured numbers and their bounds as people read them.

With ``exact``, durations stay in seconds, which programs read in JUnit.
"""

import math

from pytest_pveha.terms import durations


def quantity(value: float, unit: str, *, exact: bool = False) -> str:
    """Return a number with its unit: ``2 min 37 s``, ``6 h``, ``1.2 times``, ``3``."""
    if unit == "s" and not exact:
        return durations.duration(value)
    return f"{value:g}" if unit == "count" else f"{durations.tenth(value)} {unit}"


def span(low: float, high: float, unit: str, *, exact: bool = False) -> str:
    first = quantity(low, unit, exact=exact)
    last = quantity(high, unit, exact=exact)
    return f"{first.removesuffix(f' {unit}') if exact else first} to {last}"


def error_bounds(value: float | None, low: float | None, high: float | None, unit: str, *, exact: bool = False) -> str:
    """Return ``± 0.3 s``, rounded up, if the value lies midway between its bounds; otherwise the bounds as a range."""
    if value is None or low is None or high is None or low == high:
        return ""
    below = value - low
    above = high - value
    if abs(below - above) < 0.15 and not exact:
        # round up to a tenth; the inner ``round`` drops the noise of floats first
        return f"± {quantity(math.ceil(round(max(below, above, 0.1) * 10, 3)) / 10, unit)}"
    return span(low, high, unit, exact=exact)
