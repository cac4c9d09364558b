"""Durations as people read them."""

import math
from datetime import datetime

LONG = 120.0
"""Durations of at least so many seconds are written in minutes and hours."""
CLOSE = 2.0
"""The middle of two bounds can stand for both if they are at most so many seconds apart."""
VAGUE = 30.0
"""The middle of two bounds misleads if they are more seconds apart than this, however long the duration is."""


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
    hours = whole // 3600
    minutes = whole // 60 % 60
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


def age(value: float) -> str:
    """Return an age in one unit, rounded up: ``41 min``, ``15 h``, ``3 days``."""
    if value > 2 * 86400:
        return f"{math.ceil(value / 86400)} days"
    return f"{math.ceil(value / 3600)} h" if value > 2 * 3600 else f"{math.ceil(value / 60)} min"


def is_wide(low: float, high: float) -> bool:
    """Return whether two bounds are so far apart that their middle would mislead."""
    tenth_of_middle = abs(low + high) / 20
    return high - low > min(VAGUE, max(CLOSE, tenth_of_middle))


def between(low: float, high: float) -> str:
    """Return a duration of which only the bounds are known: ``9.4 s``, ``16.0 s to 24.2 s``, ``at most 12.2 s``."""
    if not is_wide(low, high) or duration(low) == duration(high):
        return duration((low + high) / 2)
    if low == 0:
        return f"at most {duration(high)}"
    return span(low, high) if high >= LONG else f"{seconds(low)} to {seconds(high)}"


def elapsed(started: str | None, finished: str | None) -> float | None:
    """Return the seconds between two UTC moments; None if one is missing or invalid."""
    try:
        return (datetime.fromisoformat(finished or "") - datetime.fromisoformat(started or "")).total_seconds()
    except ValueError, TypeError:  # TypeError: one with a zone, one without
        return None
