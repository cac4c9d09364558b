"""Measured values with their bounds, and the rule that compares them with objectives.

Method: docs/explanation/method.md, "Values and objectives".
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Literal

from pytest_pveha.terms.durations import VAGUE
from pytest_pveha.terms.finding import Finding

Comparison = Literal["accepted", "rejected", "inconclusive", "not proven", "warning"]


@dataclass(frozen=True, slots=True)
class Measured:
    """A measured value. The true value lies between ``low`` and ``high``.

    Without an upper bound ``high`` is None. ``censored`` means that nobody saw the end, so that only ``low`` is known.
    """

    value: float | None
    low: float
    high: float | None
    unit: str
    censored: bool = False
    about: str = ""
    """Details for the reason, such as whose value it is if it is the worst of many."""
    findings: tuple[Finding, ...] = ()
    """What it counts, if that has findings of its own. A claim that isn't accepted reports them instead of its own."""
    doubts: tuple[Finding, ...] = ()
    """Why it has no upper bound, if that has findings of its own. An inconclusive claim reports them."""
    remedy: str = ""
    """What to do if it misses its objective, where the cause is better known than the measure's remedy assumes."""
    lacks: str = ""
    """Why the test couldn't see its end, as a clause. Unless it has missed its objective, it is then not proven."""

    def __str__(self) -> str:
        """Return the value with its unit and bounds, such as "12 s (11 to 13)"."""
        sign = f" {self.unit}" if self.unit != "count" else ""
        if self.censored:
            return f"more than {number(self.low)}{sign} (its end was not seen)"
        if self.high is None:
            return f"at least {number(self.low)}{sign}"
        if self.low == self.high:
            return f"{number(self.low)}{sign}"
        if self.value is None:
            return f"{number(self.low)} to {number(self.high)}{sign}"
        return f"{number(self.value)}{sign} ({number(self.low)} to {number(self.high)})"


def number(value: float) -> str:
    """Return the number with at most one decimal."""
    return f"{value:.1f}".removesuffix(".0")


def between(low_ns: int, high_ns: int) -> Measured:
    """Return a duration in seconds between these bounds in nanoseconds; its value is their middle."""
    low = seconds_down(low_ns)
    high = seconds_up(high_ns)
    return Measured(min(high, max(low, seconds_down((low_ns + high_ns) // 2))), low, high, "s")


def outage_between(low_ns: int, high_ns: int) -> Measured:
    """Return an outage's duration like ``between``. It has no single value if we didn't see the guest for long."""
    measured = between(low_ns, high_ns)
    return replace(measured, value=None) if seconds_up(high_ns - low_ns) > VAGUE else measured


def at_least(low_ns: int) -> Measured:
    """Return a duration whose end was never seen."""
    return Measured(None, seconds_down(low_ns), None, "s", censored=True)


def sum_of(parts: Sequence[Measured]) -> Measured:
    """Return the sum of durations. Its end counts as unseen if one of them has no upper bound."""
    low = sum(part.low for part in parts)
    highs = [part.high for part in parts if part.high is not None]
    if len(highs) < len(parts):
        return Measured(None, low, None, "s", censored=True)
    return Measured((low + sum(highs)) / 2, low, sum(highs), "s")


def greatest(highs: Iterable[float | None]) -> float | None:
    """Return the greatest of these upper bounds; None if one of them is unknown."""
    known = []
    for high in highs:
        if high is None:
            return None
        known.append(high)
    return max(known)


def counted(least: int, most: int | None) -> Measured:
    """Return a count between these bounds. Without an upper bound ``most`` is None."""
    return Measured(least if least == most else None, least, most, "count")


def compare(measured: Measured, op: str, objective: float | None) -> Comparison:
    """Compare the value with its objective.

    If the whole interval meets the objective, the value is accepted. If the whole interval misses it, the value is
    rejected. Otherwise it is inconclusive, as without an objective or with a comparison that this version doesn't know.
    """
    if op == "none":
        return _at_most(measured, 0)
    if objective is None or op not in ("at_most", "at_least"):
        return "inconclusive"
    return _at_most(measured, objective) if op == "at_most" else _at_least(measured, objective)


def _at_most(measured: Measured, objective: float) -> Comparison:
    if measured.high is not None and measured.high <= objective:
        return "accepted"
    return "rejected" if measured.low > objective else "inconclusive"


def _at_least(measured: Measured, objective: float) -> Comparison:
    if measured.low >= objective:
        return "accepted"
    return "rejected" if measured.high is not None and measured.high < objective else "inconclusive"


def seconds_down(nanoseconds: int) -> float:
    """Return seconds, rounded down to a microsecond, for lower bounds."""
    return nanoseconds // 1000 / 1_000_000


def seconds_up(nanoseconds: int) -> float:
    """Return seconds, rounded up to a microsecond, for upper bounds."""
    return -(-nanoseconds // 1000) / 1_000_000
