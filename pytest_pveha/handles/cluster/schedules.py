"""The next run and the longest interval of a schedule, from the runs that Proxmox itself computes for it.

GET /cluster/jobs/schedule-analyze needs no privilege (pve-manager 7.0-15 and later, API2/Cluster/Jobs.pm). It lists at
most 100 runs, and a schedule may have half a million before it repeats. But a calendar event has the same times on each
of its days (proxmox-time, calendar_event.rs), so its days and its times are asked for separately.
"""

import math
import re
from collections.abc import Callable
from itertools import pairwise

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.json_reply import some_rows
from pytest_pveha.handles.wire.pve_api import PveApi

DAY = 86400
HORIZON = 400 * DAY
"""Seconds in which the days of a schedule are compared: more than a year."""

_PATH = "/cluster/jobs/schedule-analyze"
_MOST = 100
_PLAIN_DAY = 1_704_844_800
"""2024-01-10. No time zone changed its offset in the days after it."""
_FIELD = r"(?:\*(?:/\d+)?|[\d.,/]+)"
_EVENT = re.compile(
    rf"(?P<days>(?!minutely|hourly)(?:[A-Za-z][A-Za-z.,-]*)?\s*(?:{_FIELD}(?:-{_FIELD}){{1,2}})?|)\s*(?P<times>.*)",
    re.DOTALL,
)
"""Weekdays and a date, or a word such as ``monthly``; then the times of a day. Each part is a calendar event itself."""


def next_run(api: PveApi, schedule: str, after: float) -> float:
    """Return when the schedule first runs after that moment (epoch s); infinite if it never does."""
    return min(_page(api, schedule, None, int(after)), default=math.inf)


def longest_interval(api: PveApi, schedule: str, deadline: Callable[[], Deadline]) -> float:
    """Return the most seconds from one run of the schedule to the next; infinite if its runs end within ``HORIZON``.

    The hour that daylight saving time adds to one night of the year isn't counted. Neither are the seconds of a time,
    because pvescheduler starts jobs once a minute.
    """
    # the API lists a schedule's next runs; we ask it about the days and about the times of a day separately
    parts = _EVENT.fullmatch(schedule.strip().removesuffix("UTC").strip())
    assert parts is not None
    days = parts["days"].strip()
    times = ":".join(parts["times"].split(":")[:2])
    runs_of_a_day = [0]  # a schedule without times runs once on each of its days
    if times:
        # the node's own midnight on a day without a clock change, because schedules are in its time zone
        midnight = _page(api, "00:00", deadline(), _PLAIN_DAY)[:1]
        runs = _runs(api, times, deadline, midnight[0] - 1, DAY) if midnight else []
        runs_of_a_day = [run for run in runs if run < midnight[0] + DAY]
        if not runs_of_a_day:
            raise ProtocolError(f"GET {_PATH}: lists no run of {times!r} in a whole day")
    most_days_apart = 1
    if days:
        midnights = _runs(api, days, deadline, None, HORIZON)
        if not midnights or midnights[-1] - midnights[0] < HORIZON:
            return math.inf
        most_days_apart = max(round((later - earlier) / DAY) for earlier, later in pairwise(midnights))
    # from the last run of one day to the first run of the next day that has any
    overnight = most_days_apart * DAY - (runs_of_a_day[-1] - runs_of_a_day[0])
    return float(max([overnight, *(later - earlier for earlier, later in pairwise(runs_of_a_day))]))


def _runs(api: PveApi, schedule: str, deadline: Callable[[], Deadline], after: int | None, span: int) -> list[int]:
    """Return the runs after that moment, or after now, until they span so many seconds or end."""
    runs = page = _page(api, schedule, deadline(), after)
    while len(page) == _MOST and runs[-1] - runs[0] < span:
        page = _page(api, schedule, deadline(), runs[-1])
        runs = runs + page
    return runs


def _page(api: PveApi, schedule: str, deadline: Deadline | None, after: int | None) -> list[int]:
    start = {} if after is None else {"starttime": after}
    reply = api.get(_PATH, deadline=deadline, at=None, schedule=schedule, iterations=_MOST, **start)
    runs = [row.count("timestamp") for row in some_rows(reply.value, f"GET {_PATH}")]
    if any(later <= earlier for earlier, later in pairwise([after or 0, *runs])):
        raise ProtocolError(f"GET {_PATH}: the runs of {schedule!r} are not in order")
    return runs
