"""Calendar events, the schedules of jobs. Pure; the simulated nodes' time zone is UTC.

Source: proxmox-time, calendar_event.rs and date_time_value.rs (behaviour).
"""

import re
from bisect import bisect_right
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache

_DAY = 86400
_WEEKDAYS = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_WORDS = {
    "minutely": "*:*",
    "hourly": "*:0",
    "daily": "0:0",
    "weekly": "mon",
    "monthly": "*-1",
    "quarterly": "1/3-1",
    "semiannually": "1,7-1",
    "semi-annually": "1,7-1",
    "yearly": "1-1",
    "annually": "1-1",
}
_PARTS = re.compile(r"([A-Za-z][A-Za-z.,]*)?\s*([^\s:]+-[^\s:]+)?\s*(\S+)?")
_VALUE = re.compile(r"(\d+)(?:\.\.(\d+))?(?:/(\d+))?")
_YEARS = 2200


@dataclass(frozen=True, slots=True)
class CalendarEvent:
    """The days on which a schedule runs, and when on each."""

    weekdays: frozenset[int]
    years: frozenset[int]
    months: frozenset[int]
    days: frozenset[int]
    times: tuple[int, ...]
    """Seconds since midnight, in order."""

    def after(self, moment: int) -> int:
        """Return the first run after that moment (epoch seconds); 0 if there is none."""
        day, second = divmod(moment, _DAY)
        index = bisect_right(self.times, second)
        while (date := datetime.fromtimestamp(day * _DAY, UTC)).year in self.years or date.year < max(self.years):
            dated = date.day in self.days and date.month in self.months and date.year in self.years
            if dated and date.weekday() in self.weekdays and index < len(self.times):
                return day * _DAY + self.times[index]
            day = day + 1
            index = 0
        return 0

    def latest(self, moment: int) -> int:
        """Return the last run up to that moment; 0 if there was none for years."""
        for power in range(6, 29):
            run = 0
            following = self.after(moment - 2**power)
            while 0 < following <= moment:
                run = following
                following = self.after(following)
            if run:
                return run
        return 0


@lru_cache(256)
def parsed(schedule: str) -> CalendarEvent:
    """Return the event. ValueError if Proxmox wouldn't accept it."""
    try:
        return _event(schedule.strip().removesuffix("UTC").strip())
    except ValueError as error:
        raise ValueError(f"schedule {schedule!r} is no calendar event: {error}") from None


def _event(text: str) -> CalendarEvent:
    parts = _PARTS.fullmatch(_WORDS.get(text, text))
    if not text or parts is None or text.count(":") > 2 or (parts[2] or "").count("-") > 2:
        raise ValueError("expected weekdays, a date and a time, or some of them")
    weekdays, date, time = parts.groups()
    dates = (date or "*-*").split("-")
    times = (time or "0:0").split(":")
    year, month, day = ["*", *dates] if len(dates) == 2 else dates
    hour, minute, second = ["*", *times, "0"] if len(times) == 1 else [*times, "0"] if len(times) == 2 else times
    hours = _values(hour, 0, 24)
    minutes = _values(minute, 0, 60)
    seconds = _values(second, 0, 60)
    return CalendarEvent(
        _weekdays(weekdays or "mon..sun"),
        _values(year, 0, _YEARS),
        _values(month, 1, 13),
        _values(day, 1, 32),
        tuple(sorted(3600 * hour + 60 * minute + second for hour in hours for minute in minutes for second in seconds)),
    )


def _values(field: str, first: int, limit: int) -> frozenset[int]:
    """Return the values of a field such as ``*/15`` or ``2,7..18/2``."""
    values: set[int] = set()
    for word in ("0/1" if field == "*" else re.sub(r"^\*/", f"{first}/", field)).split(","):
        match = _VALUE.fullmatch(word)
        if match is None or any(int(number) >= limit for number in match.groups() if number):
            raise ValueError(f"{word!r} is no value below {limit}, range or repetition")
        start = int(match[1])
        end = int(match[2] or (limit - 1 if match[3] else match[1]))
        if end < start:
            raise ValueError(f"the range {word} ends before it starts")
        values.update(range(start, end + 1, int(match[3] or 1) or limit))
    return frozenset(values)


def _weekdays(field: str) -> frozenset[int]:
    """Return the days of ``mon,wed..fri``, with Monday as 0. A range may go over the weekend."""
    numbers = {word: number for number, name in enumerate(_WEEKDAYS) for word in (name, name[:3])}
    days: set[int] = set()
    for word in field.lower().split(","):
        first, _, last = word.partition("..")
        if not {first, last or first} <= numbers.keys():
            raise ValueError(f"{word!r} is no weekday")
        start = numbers[first]
        end = numbers[last or first]
        days.update((start + step) % 7 for step in range((end - start) % 7 + 1))
    return frozenset(days)
