"""Spread an acceptance over several nights, and say after each one how many remain."""

import os
from collections.abc import Iterable, Mapping
from datetime import datetime
from math import ceil
from pathlib import Path

from pytest_pveha.inventory.window import Window
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.run.selection.suite_test import SuiteTest, event_of
from pytest_pveha.run.stop_requests import WINDOW_END
from pytest_pveha.terms.estimates import longest
from pytest_pveha.terms.refusals import TOO_LATE

NIGHTS = "daily 22:00-06:00"


def usual_nights() -> Window:
    """Return every night in this machine's time zone, or in UTC if that zone has no name."""
    zone = os.environ.get("TZ") or str(Path("/etc/localtime").resolve())
    try:
        return Window.parse(f"{NIGHTS} {zone.rpartition('zoneinfo/')[2]}")
    except ValueError:
        return Window.parse(f"{NIGHTS} UTC")


def end_of_last_night(nights: Window, begin: datetime, seconds: float, longest_step: float) -> datetime | None:
    """Return when the nights after ``begin`` have had time for tests of that estimate.

    Returns None if one night suffices, or if none would suffice for the longest step, which can't be split.
    """
    opens, closes = nights.opening(begin)
    usable = (closes - opens).total_seconds() - WINDOW_END
    if not longest(longest_step) <= usable < longest(seconds):
        return None
    end = begin if opens >= begin else closes  # a night that has begun comes on top
    for _ in range(ceil(longest(seconds) / usable)):
        _, end = nights.opening(end)
    return end.astimezone(begin.tzinfo)


def nights_left(verdict: Verdict, tests: Iterable[SuiteTest], planned: Mapping[str, float], *, has_closed: bool) -> int:
    """Return how many more nights the rest takes at this run's pace; 0 unless it got ahead, and then ran out of time.

    Args:
        planned: test or event → its estimated seconds.
        has_closed: the consent's window has closed during the run.
    """
    events = {test.id: event_of(test) for test in tests}
    done = set()
    left = set()
    for result in verdict.tests:
        event = events.get(result.id, result.id)
        if result.is_accepted:
            done.add(event)
        elif has_closed or any(finding.code == TOO_LATE.name for finding in result.findings):
            left.add(event)
    seconds_done = sum(planned.get(event, 0.0) for event in done - left)
    if not seconds_done or verdict.verdict != "not proven":
        return 0
    return ceil(sum(planned.get(event, 0.0) for event in left) / seconds_done)
