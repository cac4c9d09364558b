"""An estimate is printed as a range, and windows are planned with its upper end."""

from datetime import UTC, datetime, timedelta

import pytest

from pytest_pveha.run.planning.estimate import Estimate
from pytest_pveha.run.planning.proposed_consent import _window


def test_the_range_is_rounded_outwards_to_minutes() -> None:
    assert str(Estimate(seconds=730, tests=1)) == "7 min to 19 min"


@pytest.mark.parametrize(("estimate", "window"), [(0, 30), (16, 30), (20, 60), (230, 360)])
def test_the_proposed_window_holds_the_upper_end_and_the_time_for_healing(estimate: int, window: int) -> None:
    """Both are in minutes, and the window counts from the next full hour."""
    hour = datetime(2026, 3, 1, 21, tzinfo=UTC)
    _, end = _window(None, estimate * 60, hour - timedelta(minutes=10))
    assert end - hour == timedelta(minutes=window)
