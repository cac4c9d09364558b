"""Writes a claim's value and objective for all reports, and tells how near the value came to the objective.

People get readable units. With ``exact``, durations stay in seconds, which programs read in JUnit.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from pytest_pveha.judge.registry import MEASURES
from pytest_pveha.judge.rules import RULES
from pytest_pveha.report import words

_RANK: Final = {"accepted": 0, "rejected": 2}
"""Accepted claims come before all others, rejected ones after them."""

_NUMBER: Final = r"-?\d+(?:\.\d+)?"
_NONE = "none allowed"
_SECONDS: Final = re.compile(rf"(?<![\w.])(?:({_NUMBER}) to )?({_NUMBER}) s\b(?: \(({_NUMBER}) to ({_NUMBER})\))?")
"""A duration in a reason: ``300 s``, ``100 to 200 s``, ``757 s (756.7 to 757.3)``."""


def quantity(value: float, unit: str, *, exact: bool = False) -> str:
    """Return a number with its unit: ``2 min 37 s``, ``6 h``, ``1.2 times``, ``3``."""
    if unit == "s" and not exact:
        return words.duration(value)
    return f"{value:g}" if unit == "count" else f"{words.tenth(value)} {unit}"


def figure(claim: Mapping[str, Any], *, exact: bool = False) -> str:
    """Return the measured value: ``2 min 37 s``, ``more than 10 min``, ``0 to 2``, or ``unknown``."""
    value, low, high, unit, limit = claim["value"], claim["low"], claim["high"], claim["unit"], claim["objective"]
    if value is not None:
        # a value that missed its objective must not be rounded to it
        hidden = claim["verdict"] != "accepted" and limit is not None and quantity(value, unit) == quantity(limit, unit)
        return quantity(value, unit, exact=exact or hidden)
    if low is None:
        return "unknown"
    if high is None:
        return f"{'more than' if claim['censored'] else 'at least'} {quantity(low, unit, exact=exact)}"
    return _span(low, high, unit, exact=exact)


def _span(low: float, high: float, unit: str, *, exact: bool = False) -> str:
    first, last = quantity(low, unit, exact=exact), quantity(high, unit, exact=exact)
    return f"{first.removesuffix(f' {unit}') if exact else first} to {last}"


def error(claim: Mapping[str, Any]) -> str:
    """Return the error bounds: ``± 0.3 s``, ``0.0 s to 1.0 s``; empty if the value is exact or unknown."""
    return _error(claim["value"], claim["low"], claim["high"], claim["unit"])


def _error(value: float | None, low: float | None, high: float | None, unit: str, *, exact: bool = False) -> str:
    if value is None or low is None or high is None or low == high:
        return ""
    below, above = value - low, high - value
    if abs(below - above) < 0.15 and not exact:  # reasons round each of the three numbers to a tenth
        return f"± {quantity(math.ceil(round(max(below, above, 0.1) * 10, 3)) / 10, unit)}"
    return _span(low, high, unit, exact=exact)


def objective(claim: Mapping[str, Any], *, exact: bool = False) -> str:
    """Return the objective: ``at most 5 min``, ``none``, ``not set``."""
    limit, unit = claim["objective"], claim["unit"]
    if claim.get("op") == "none":
        return "none"
    if limit is None:
        return "not set"
    text = words.limit(limit) if unit == "s" and not exact else f"{limit:g} {unit}".removesuffix(" count")
    return f"{words.OPERATORS[words.direction(claim)]}{text}"


def statement(claim: Mapping[str, Any], *, exact: bool = False) -> str:
    """Return value, error bounds and objective: ``2 min 17 s (± 1.1 s), objective at most 4 min``."""
    bounds = _error(claim["value"], claim["low"], claim["high"], claim["unit"], exact=exact)
    limit = _NONE if claim.get("op") == "none" else f"objective {objective(claim, exact=exact)}"
    return f"{figure(claim, exact=exact)}{f' ({bounds})' if bounds else ''}, {limit}"


def readable(reason: str, names: Mapping[str, str] | None = None) -> str:
    """Return a reason of the judge with readable units, and with measures in words.

    ``recovery_time of vm:101 is 757 s (756.7 to 757.3)`` becomes ``mail (vm:101): recovery time 12 min 37 s
    (± 0.3 s)``. A value and its objective stay in seconds if they would read the same. A broken rule becomes a
    sentence: ``mail (vm:101) relapsed``.

    Args:
        names: the guests' names by id.
    """

    def named(subject: str) -> str:
        return f"{names[subject]} ({subject})" if names and subject in names else subject

    def claim(found: re.Match[str]) -> str:
        measure, subject = found.groups()
        return f"{'' if subject == 'cluster' else f'{named(subject)}: '}{words.measure(measure)} "

    def breach(found: re.Match[str]) -> str:
        title, subject, count = found.groups()
        return f"{named(subject)} {rules[title].broken.format(count=count)}"

    rules = {name.replace("_", " "): rule for name, rule in RULES.items()}
    text = "; ".join(map(_durations, reason.split("; ")))
    text = re.sub(rf"\b({'|'.join(rules)}) of (\S+) is (\d+), objective none", breach, text)
    text = text.replace(", objective none", f", {_NONE}")
    measures = "|".join(map(re.escape, MEASURES))
    return re.sub(rf"\b({measures}) of (\S+) (?:is (?=-?\d|more than|at least)|(?=could not be measured))", claim, text)


def _durations(clause: str) -> str:
    """Return the clause with long durations in minutes and hours."""
    numbers = {float(found[2]) for found in _SECONDS.finditer(clause)}

    def duration(found: re.Match[str]) -> str:
        value = float(found[2])
        if found[1]:
            return _span(float(found[1]), value, "s")
        alike = sum(words.duration(number) == words.duration(value) for number in numbers) > 1
        text = f"{found[2]} s" if alike or abs(value) < words.LONG else words.duration(value)
        bounds = found[3] and _error(value, float(found[3]), float(found[4]), "s")
        return f"{text} ({bounds})" if bounds else text

    return _SECONDS.sub(duration, clause)


def origin(claim: Mapping[str, Any]) -> float:
    """Return the value of a site on which nothing happened: no second lost, an answer once as slow as before."""
    return 1.0 if claim["unit"] == "times" else 0.0


def used(claim: Mapping[str, Any]) -> float | None:
    """Return the share of the objective that the claim used up: 1 is the limit, more is past it.

    This counts the worst value that the error bounds allow. None if there is no such share, as of a count.
    """
    low, high, limit, start = claim["low"], claim["high"], claim["objective"], origin(claim)
    if claim["unit"] == "count" or limit is None or limit <= start or low is None or claim.get("op") == "none":
        return None
    if words.direction(claim) == "at_least":
        return float((limit - start) / (low - start)) if low > start else math.inf
    return math.inf if high is None else float((high - start) / (limit - start))


def strain(claim: Mapping[str, Any]) -> tuple[int, float]:
    """Return a sort key that is greatest for the claim that is worst, or nearest to its objective."""
    share = used(claim)
    return _RANK.get(claim["verdict"], 1), -1.0 if share is None else share


def tightest(claims: Iterable[Mapping[str, Any]]) -> Mapping[str, Any] | None:
    """Return the claim that failed worst or else came nearest to its objective; None if none has a margin."""
    failed = ("rejected", "inconclusive")
    with_margin = [claim for claim in claims if used(claim) is not None or claim["verdict"] in failed]
    return max(with_margin, key=strain, default=None)


def worst(claims: Sequence[Mapping[str, Any]], most: int) -> list[Mapping[str, Any]]:
    """Return the claims in their order, but only the ``most`` worst if there are more."""
    if len(claims) <= most:
        return list(claims)
    chosen = sorted(range(len(claims)), key=lambda index: strain(claims[index]), reverse=True)[:most]
    return [claims[index] for index in sorted(chosen)]
