"""A claim's value and objective as people read them.

With ``exact``, durations stay in seconds, which programs read in JUnit.
"""

from __future__ import annotations

import math
from typing import Final, Protocol

from pytest_pveha.terms import durations

OPERATORS: Final = {"at_most": "at most ", "at_least": "at least ", "": ""}


class Figure(Protocol):
    """A measured value with its bounds and its objective, as a claim of verdict.json has them."""

    @property
    def value(self) -> float | None: ...
    @property
    def low(self) -> float | None: ...
    @property
    def high(self) -> float | None: ...
    @property
    def unit(self) -> str: ...
    @property
    def censored(self) -> bool: ...
    @property
    def op(self) -> str: ...
    @property
    def objective(self) -> float | None: ...
    @property
    def verdict(self) -> str: ...


def direction(claim: Figure) -> str:
    """Return ``at_most`` or ``at_least``, whichever the objective demands; empty if that is unknown.

    verdict.json may lack it, but an accepted or rejected interval nearly always implies it.
    """
    low, high, limit = claim.low, claim.high, claim.objective
    operator = claim.op
    if operator == "none":  # that means at most 0
        return "at_most"
    if operator:
        return operator if operator in OPERATORS else ""
    if limit is None or low is None or claim.verdict not in {"accepted", "rejected"}:
        return ""
    if claim.verdict == "accepted":
        fits_at_most, fits_at_least = high is not None and high <= limit, low >= limit
    else:
        fits_at_most, fits_at_least = low > limit, high is not None and high < limit
    if fits_at_most == fits_at_least:
        return ""
    return "at_most" if fits_at_most else "at_least"


def strain(claim: Figure) -> tuple[int, float]:
    """Return a key that sorts the worst claim last.

    The verdict decides first, and then the value's share of its objective, or its shortfall if the objective is a
    minimum. A missing value is worst.
    """
    rank = {"accepted": 0, "rejected": 2}.get(claim.verdict, 1)
    low, high, limit = claim.low, claim.high, claim.objective
    if low is None or (high is None and claim.verdict != "accepted"):
        return rank, float("inf")
    if direction(claim) == "at_least":
        return rank, (limit or 0.0) - low
    worst_value = low if high is None else high
    return rank, worst_value / limit if limit else worst_value


def quantity(value: float, unit: str, *, exact: bool = False) -> str:
    """Return a number with its unit: ``2 min 37 s``, ``6 h``, ``1.2 times``, ``3``."""
    if unit == "s" and not exact:
        return durations.duration(value)
    return f"{value:g}" if unit == "count" else f"{durations.tenth(value)} {unit}"


def figure(claim: Figure, *, exact: bool = False) -> str:
    """Return the measured value: ``2 min 37 s``, ``more than 10 min``, ``0 to 2``, or ``unknown``."""
    value, low, high, unit, limit = claim.value, claim.low, claim.high, claim.unit, claim.objective
    if not exact and low is not None and high is not None and _is_wide(claim):
        return durations.between(low, high)
    if value is not None:
        # a value that missed its objective must not be rounded to it
        would_look_equal = (
            claim.verdict != "accepted" and limit is not None and quantity(value, unit) == quantity(limit, unit)
        )
        return quantity(value, unit, exact=exact or would_look_equal)
    if low is None:
        return "unknown"
    if high is None:
        return f"{'more than' if claim.censored else 'at least'} {quantity(low, unit, exact=exact)}"
    return _span(low, high, unit, exact=exact)


def _is_wide(claim: Figure) -> bool:
    """Return whether the value is only a point between distant bounds. A value of 0 means that no outage was seen."""
    if claim.unit != "s" or not claim.value or claim.low is None or claim.high is None:
        return False
    return durations.is_wide(claim.low, claim.high)


def _span(low: float, high: float, unit: str, *, exact: bool = False) -> str:
    first, last = quantity(low, unit, exact=exact), quantity(high, unit, exact=exact)
    return f"{first.removesuffix(f' {unit}') if exact else first} to {last}"


def error(claim: Figure) -> str:
    """Return the error bounds: ``± 0.3 s``, ``0.0 s to 1.0 s``; empty if the value is exact, unknown or a range."""
    if _is_wide(claim):
        return ""
    return _error(claim.value, claim.low, claim.high, claim.unit)


def _error(value: float | None, low: float | None, high: float | None, unit: str, *, exact: bool = False) -> str:
    """Return ``± 0.3 s``, rounded up, if the value lies midway between its bounds; otherwise the bounds as a range."""
    if value is None or low is None or high is None or low == high:
        return ""
    below, above = value - low, high - value
    if abs(below - above) < 0.15 and not exact:
        # round up to a tenth; the inner ``round`` drops the noise of floats first
        return f"± {quantity(math.ceil(round(max(below, above, 0.1) * 10, 3)) / 10, unit)}"
    return _span(low, high, unit, exact=exact)


def objective(claim: Figure, *, exact: bool = False) -> str:
    """Return the objective: ``at most 5 min``, ``none``, ``not set``."""
    limit, unit = claim.objective, claim.unit
    if claim.op == "none":
        return "none"
    if limit is None:
        return "not set"
    text = durations.limit(limit) if unit == "s" and not exact else f"{limit:g} {unit}".removesuffix(" count")
    return f"{OPERATORS[direction(claim)]}{text}"


def _bounded(claim: Figure, *, exact: bool = False) -> str:
    """Return the value with its error bounds: ``2 min 17 s (± 1.1 s)``."""
    bounds = _error(claim.value, claim.low, claim.high, claim.unit, exact=True) if exact else error(claim)
    return f"{figure(claim, exact=exact)}{f' ({bounds})' if bounds else ''}"


def statement(claim: Figure, *, exact: bool = False) -> str:
    """Return value, error bounds and objective: ``2 min 17 s (± 1.1 s), objective at most 4 min``."""
    limit = "none allowed" if claim.op == "none" else f"objective {objective(claim, exact=exact)}"
    return f"{_bounded(claim, exact=exact)}, {limit}"
