"""What the times of a guest's backups say about the work that a disaster could cost. Pure.

Pruning keeps the last backups, then one for each hour, day, week, month and year (vzdump(1), "Backup Retention"). So a
gap between two backups is an upper limit of the time between two jobs, and seldom more than that.
"""

from collections.abc import Sequence
from itertools import pairwise

from pytest_pveha.terms.finding import define

HOUR = 3600.0
DAY = 24 * HOUR
WEEK = 7 * DAY
_PERIODS = (HOUR, DAY, WEEK, 30 * DAY)
_JITTER = 1.25
"""A job reaches a guest sooner or later, so the backups of two periods in a row may be this many periods apart."""
_LONG_WEEKEND = 4.5 * DAY

RPO_UNPROVEN = define(
    "standby-rpo-unproven",
    "the backups on the standby don't show that {subject} is backed up often enough for its RPO of {rpo:duration}",
    "Back it up and sync it more often, or promise a longer RPO. If pruning hides its backups, keep the last three",
    "warning",
)


def interval(ages: Sequence[float]) -> float | None:
    """Return the most seconds between two regular backups, by their ages (newest first); None if there is only one.

    The newest backup may have been made by hand. So the longer of the last two gaps counts, unless the last one is a
    whole number of days, as a schedule makes it.
    """
    gaps = [older - newer for newer, older in pairwise(ages[:3])]
    if not gaps:
        return None
    days = round(gaps[0] / DAY)
    if days and abs(gaps[0] - days * DAY) <= HOUR:
        return gaps[0]
    return max(gaps)


def likely_pause(ages: Sequence[float], regular: float, protected: Sequence[float] = ()) -> float:
    """Return the seconds of the last week's longest gap that looks like a night or a weekend without backups; else 0.

    Such a gap is longer than the ``regular`` interval, and follows two backups at that interval. Pruning seldom leaves
    that pattern, but it can. ``ages`` has the newest backup first, and ``protected`` those that pruning spares.
    """
    longest = 0.0
    for newer, older, oldest in zip(ages, ages[1:], ages[2:], strict=False):
        # pruning may have removed a protected backup's neighbours, so its gaps show no schedule
        if newer >= WEEK or older in protected or oldest in protected:
            continue
        gap = older - newer
        gap_before = oldest - older
        longest_regular = _JITTER * regular
        if gap_before <= longest_regular and longest_regular < gap <= _LONG_WEEKEND:
            longest = max(longest, gap)
    return longest


def certain_gap(ages: Sequence[float], protected: Sequence[float] = ()) -> float:
    """Return the seconds of the last week's longest gap that pruning can't have made; 0 if there is none.

    Pruning thins out old backups at least as much as new ones. So if it had made a gap of a day, no three older
    backups would lie within one day. If three do, the gap is real. The same goes for hours, weeks and months.

    Args:
        protected: the ages of the backups that no rule removes.
    """
    longest = 0.0
    for newer, older in pairwise(ages):
        if newer >= WEEK:
            break
        gap = older - newer
        # the finest retention rule that could have left such a gap
        period = next((period for period in _PERIODS if gap <= _JITTER * period), _PERIODS[-1])
        older_ages = [age for age in ages if age >= older and age not in protected]
        if any(third - first < period for first, third in zip(older_ages, older_ages[2:], strict=False)):
            longest = max(longest, gap)
    return longest
