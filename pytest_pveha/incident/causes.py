"""Why a boot ended, if a UPS, the kernel or the next boot says so."""

from math import inf
from typing import NamedTuple

from pytest_pveha.incident.boots import BOOTING, Boot, LogEvent, between

CAUSES = {
    "ups": "Its UPS was on battery, or ordered a shutdown.",
    "heat": "It overheated.",
    "hardware": "Its hardware reported an error.",
    "hardware-watchdog": "Its hardware watchdog expired.",
    "power-key": "Its power button was held down.",
}
_LAST_WORDS = {"ups-shutdown": "ups", "overheated": "heat", "hardware-fatal": "hardware"}
_REPORTED = {
    "reset-by-heat": "heat",
    "reset-by-error": "hardware",
    "hardware-fatal": "hardware",
    "machine-check": "hardware",
    "reset-by-watchdog": "hardware-watchdog",
    "reset-by-key": "power-key",
}
_DETAILS = ("boot-errors", "hardware-errors", "hardware-part", "reset-note", "unclean")
OF_NEXT_BOOT = (*_REPORTED, *_DETAILS)
_ACTS_WITHIN = 300.0
"""Seconds from such last words to the shutdown or the stop."""
_BATTERY_LASTS = 4 * 3600.0


class LossCause(NamedTuple):
    name: str
    line: LogEvent


def reports(boot: Boot) -> list[LogEvent]:
    """Return what a boot says about the end of the one before."""
    return between(boot.events, -inf, boot.first + BOOTING, *OF_NEXT_BOOT)


def of_shutdown(boot: Boot, began: float) -> LossCause | None:
    """Return what forced the shutdown that ``began`` then: a line of its last minutes, or a UPS on battery.

    Reports at a boot's start don't count, because some boards repeat an old error for ever.
    """
    lines = between(boot.events, began - _ACTS_WITHIN, inf, *_LAST_WORDS)
    about_earlier_boot = reports(boot) if boot.has_start else []
    if line := next((line for line in lines if line not in about_earlier_boot), None):
        return LossCause(_LAST_WORDS[line.kind], line)
    power = between(boot.events, began - _BATTERY_LASTS, began, "on-battery", "on-mains")
    if power and power[-1].kind == "on-battery":
        return LossCause("ups", power[-1])
    return None


def of_stop(boot: Boot, then: Boot | None) -> LossCause | None:
    """Return why a node stopped without a shutdown."""
    if then and (line := next((line for line in reports(then) if line.kind in _REPORTED), None)):
        return LossCause(_REPORTED[line.kind], line)
    return of_shutdown(boot, boot.last)
