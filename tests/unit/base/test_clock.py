"""The live clock: whoever sets this machine's calendar meanwhile changes no duration, and opens no window."""

import time
from datetime import UTC, datetime, timedelta

import pytest

from pytest_pveha.base.clock import SECOND, LiveClock

HOUR = 3600


@pytest.fixture
def jump(monkeypatch: pytest.MonkeyPatch):
    """Sets the calendar of this machine forward, or back, by so many seconds."""
    real = time.time_ns

    def by(seconds: int) -> None:
        monkeypatch.setattr(time, "time_ns", lambda: real() + seconds * SECOND)

    return by


@pytest.mark.parametrize("seconds", [HOUR, -HOUR])
def test_a_jump_of_the_calendar_is_not_in_what_is_measured(jump, seconds: int) -> None:
    """Both sides of an instant go on together: an incident's beginning stays where it was."""
    clock = LiveClock()
    before = clock.now()
    jump(seconds)
    after = clock.now()
    assert after.utc - before.utc == after.mono - before.mono
    assert 0 <= after.utc - before.utc < 60 * SECOND


def test_a_window_that_closed_is_not_opened_by_setting_the_clock_back(jump) -> None:
    """The later of what the calendar says and what it would say untouched is what a consent is held to."""
    clock = LiveClock()
    before = clock.utc()
    jump(-HOUR)
    assert LiveClock().utc() >= before
    jump(HOUR)
    assert clock.utc() >= before + timedelta(seconds=HOUR - 1)


def test_it_tells_the_time_of_day() -> None:
    """Untouched, both are what the calendar says."""
    clock = LiveClock()
    slack = timedelta(seconds=1)
    assert datetime.now(UTC) - slack < clock.utc() < datetime.now(UTC) + slack
    assert time.time_ns() - SECOND < clock.now().utc < time.time_ns() + SECOND


def test_a_thread_that_is_woken_ends_its_sleep() -> None:
    """This also works if the thread goes to sleep after the call."""
    clock = LiveClock()
    begin = clock.now().mono
    task = clock.spawn("sleeper", lambda: clock.sleep(120))
    task.wake()
    task.join()
    assert clock.now().mono - begin < 120 * SECOND
