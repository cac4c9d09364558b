"""When our own tests broke the cluster, by the lines that each writes into all journals around its faults."""

from __future__ import annotations

from math import inf

from pytest_pveha.incident.boots import Bounds, between
from pytest_pveha.incident.members import Members

_FAULT_FOLLOWS = 300.0
"""Seconds after its first line that count for a test without a last one, because it was killed or still runs."""


def periods_of_tests(members: Members) -> list[Bounds]:
    """Return for each test the time from just before its first fault until its faults were healed."""
    periods: dict[tuple[str, ...], Bounds] = {}
    for line in between(members.events, -inf, inf, "test-began"):
        periods.setdefault(line.about, Bounds(line.at, line.at + _FAULT_FOLLOWS))
    for line in between(members.events, -inf, inf, "test-ended"):
        if line.about in periods:
            periods[line.about] = Bounds(periods[line.about].low, line.at)
    return list(periods.values())
