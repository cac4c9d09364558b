"""Durations as people read them."""

from __future__ import annotations

LONG = 120.0
"""Durations of at least so many seconds are written in minutes and hours."""


def tenth(value: float) -> str:
    """Return the number with one decimal, and zero without a sign."""
    text = f"{value:.1f}"
    return "0.0" if text == "-0.0" else text


def seconds(value: float) -> str:
    """Return a duration to a tenth of a second: ``137.2 s``."""
    return f"{tenth(value)} s"


def length(value: float) -> str:
    """Return a long duration in hours, minutes and seconds: ``41 min 12 s``."""
    whole = round(value)
    hours, minutes = whole // 3600, whole // 60 % 60
    parts = ((hours, "h"), (minutes, "min"), (whole % 60, "s"))
    return " ".join(f"{number} {unit}" for number, unit in parts if number) or "0 s"


def span(low: float, high: float) -> str:
    """Return a range of long durations: ``2 min to 2 min 35 s``."""
    return f"{length(low)} to {length(high)}"


def duration(value: float) -> str:
    """Return a duration as precisely as people read it: ``9.4 s``, ``2 min 37 s``, ``6 h``."""
    if abs(value) < LONG:
        return seconds(value)
    step = 1 if abs(value) < 3600 else 60
    return ("-" if value < 0 else "") + length(round(abs(value) / step) * step)


def limit(value: float) -> str:
    """Return an objective's duration: ``60 s``, ``10.9 s``, ``5 min``."""
    return duration(value).replace(".0 s", " s")
