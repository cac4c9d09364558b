"""A gap between two backups counts against an RPO only if pruning can't have made it."""

import pytest

from pytest_pveha.terms.backup_gaps import HOUR, certain_gap, interval, likely_pause


@pytest.mark.parametrize(
    ("hours", "regular", "certain"),
    [
        pytest.param([6], None, 0, id="a single backup"),
        pytest.param([6, 30, 54, 78, 102], 24, 0, id="daily, or hourly and pruned"),
        pytest.param([0, 1, 2, 9, 33, 57, 81, 105], 1, 0, id="keep-last and keep-daily"),
        pytest.param([6, 30, 126, 294, 342, 1062], 24, 0, id="keep-daily, weekly and monthly"),
        pytest.param([1, 6, 30, 54], 24, 0, id="one by hand before the drill"),
        pytest.param([6, 30, 102, 126, 150], 24, 72, id="none at the weekend"),
        pytest.param([0, 1, 2, 16, 17, 18], 1, 14, id="only in office hours"),
        pytest.param([*range(6, 200, 24), 300, 324, 348], 24, 0, id="a gap before the last week"),
    ],
)
def test_interval_and_certain_gap(hours, regular, certain):
    ages = [hour * HOUR for hour in hours]
    assert (interval(ages), certain_gap(ages)) == (regular and regular * HOUR, certain * HOUR)


@pytest.mark.parametrize(
    ("hours", "protected", "pause"),
    [
        pytest.param([6, 30, 54, 78, 102, 174, 198], [], 72, id="seven of a job for weekdays, on Friday"),
        pytest.param([6, 30, 54, 78, 102, 174, 198], [198], 0, id="a protected one beside a weekly one"),
        pytest.param([6, 30, 126, 294, 318], [], 0, id="a monthly one beside a weekly one"),
    ],
)
def test_a_gap_after_two_regular_backups_is_a_likely_pause(hours, protected, pause):
    ages = [hour * HOUR for hour in hours]
    assert likely_pause(ages, 24 * HOUR, [hour * HOUR for hour in protected]) == pause * HOUR


def test_protected_backups_say_nothing_about_pruning():
    ages = [hour * HOUR for hour in (6, 30, 102, 126, 150)]
    assert certain_gap(ages, protected=ages[-2:]) == 0
