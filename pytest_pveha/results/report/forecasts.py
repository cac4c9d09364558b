"""A test's forecasts beside its measurements, as rows of a table."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from pytest_pveha.judge.stored_tests import GuestForecast, JudgedTest
from pytest_pveha.results.report import badges
from pytest_pveha.terms import durations

_BADGES: Final = {"missed": "warning", "not checked": "not proven", "held": "accepted"}
"""Result → the verdict whose sign and colour it has; the worst first."""


def rows(test: JudgedTest, names: Mapping[str, str]) -> list[dict[str, Any]]:
    """Return a row for each guest in the test's forecasts, misses first."""
    guests: list[GuestForecast] = []
    for forecast in test.forecasts:
        guests += forecast.guests
    guests.sort(key=lambda guest: list(_BADGES).index(guest.result))
    return [_row(guest, names) for guest in guests]


def _row(guest: GuestForecast, names: Mapping[str, str]) -> dict[str, Any]:
    return {
        "guest": names.get(guest.guest, guest.guest),
        "forecast": _forecast(guest),
        "measured": _measured(guest),
        "result": replace(badges.answer(_BADGES[guest.result]), text=guest.result),
    }


def _forecast(guest: GuestForecast) -> str:
    if guest.starts is None:
        return "stays down"
    responds = f"responds after {durations.span(*guest.responds)}" if guest.responds else "plus its boot"
    return f"starts on {' or '.join(guest.nodes)} after {durations.span(*guest.starts)}, {responds}"


def _measured(guest: GuestForecast) -> str:
    """Return where and when the guest started and responded, in words, or why that wasn't checked."""
    if not guest.node:
        return f"not started for {_when(*guest.started)}" if guest.started else guest.why_unchecked
    text = f"started on {guest.node}"
    if guest.started:
        text += f" after {_when(*guest.started)}"
    if guest.responded is None:
        return text
    earliest, latest = guest.responded
    if latest is None:
        return f"{text}, no response for {_when(earliest, latest)}"
    return f"{text}, responded after {_when(earliest, latest)}"


def _when(low: float, high: float | None) -> str:
    return durations.duration(low) if high is None else durations.between(low, high)
