"""A test's forecasts beside its measurements, as rows of a table."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from pytest_pveha.results.report import badges
from pytest_pveha.terms import durations

_BADGES: Final = {"missed": "warning", "not checked": "not proven", "held": "accepted"}
"""Result → the verdict whose sign and colour it has; the worst first."""


def rows(test: Mapping[str, Any], names: Mapping[str, str]) -> list[dict[str, Any]]:
    """Return a row for each guest in the forecasts of a test in verdict.json, misses first."""
    guests = [guest for forecast in test.get("forecasts", ()) for guest in forecast["guests"]]
    return [
        {
            "guest": names.get(guest["guest"], guest["guest"]),
            "forecast": _forecast(guest),
            "measured": _measured(guest),
            "result": replace(badges.answer(_BADGES[guest["result"]]), text=guest["result"]),
        }
        for guest in sorted(guests, key=lambda guest: list(_BADGES).index(guest["result"]))
    ]


def _forecast(guest: Mapping[str, Any]) -> str:
    if not guest["starts"]:
        return "stays down"
    responds = f"responds after {durations.span(*guest['responds'])}" if guest["responds"] else "plus its boot"
    return f"starts on {' or '.join(guest['nodes'])} after {durations.span(*guest['starts'])}, {responds}"


def _measured(guest: Mapping[str, Any]) -> str:
    if not guest["node"]:
        return f"not started for {_when(guest['started'])}" if guest["started"] else str(guest["why_unchecked"])
    text = f"started on {guest['node']}" + (f" after {_when(guest['started'])}" if guest["started"] else "")
    if (responded := guest["responded"]) is None:
        return text
    return f"{text}, {'no response for' if responded[1] is None else 'responded after'} {_when(responded)}"


def _when(bounds: Sequence[Any]) -> str:
    low, high = bounds
    return durations.duration(low) if high is None else durations.between(low, high)
