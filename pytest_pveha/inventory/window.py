"""The recurring window of a standing consent."""

import re
from datetime import UTC, date, datetime, time, timedelta
from typing import Annotated, Final, Literal, get_args
from zoneinfo import ZoneInfo

from pydantic import AfterValidator, BeforeValidator, Field, WithJsonSchema

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.document import shown
from pytest_pveha.inventory.values import Label, Rewrite

Weekday = Literal["mon", "tue", "wed", "thu", "fri", "sat", "sun"]
WEEKDAYS: Final[tuple[Weekday, ...]] = get_args(Weekday)
_DAY: Final = timedelta(days=1)
_TIME: Final = r"([01]?[0-9]|2[0-3]):[0-5][0-9]|24:00"


def _time_of_day(value: object) -> str:
    if isinstance(value, int) and 60 <= value <= 24 * 60:
        meant = f"{value // 60}:{value % 60:02}"
        raise Rewrite(f"is the number {value}, which is how YAML 1.1 reads {meant}; write it in quotes", f'"{meant}"')
    if not isinstance(value, str) or not re.fullmatch(_TIME, value):
        raise ValueError('is not a time of day; expected hours and minutes in quotes, like "22:00"')
    return value.zfill(5)


def _zone(name: str) -> str:
    try:
        ZoneInfo(name)
    except KeyError, ValueError, OSError:
        raise ValueError(
            f'"{shown(name)}" is not a time zone of this machine\'s package tzdata; expected one like Europe/Berlin'
        ) from None
    return name


TimeOfDay = Annotated[str, BeforeValidator(_time_of_day), WithJsonSchema({"type": "string", "pattern": f"^({_TIME})$"})]


class Window(Block):
    """The hours in which a standing consent applies."""

    days: Annotated[tuple[Weekday, ...], Field(min_length=1)]
    """The days on which it opens."""
    weeks: tuple[Annotated[int, Field(ge=1, le=5)], ...] = ()
    """Only these occurrences of those days in a month: `[1]` with `days: [sat]` is the first Saturday."""
    opens: TimeOfDay
    """The local time, like `"22:00"`."""
    closes: TimeOfDay
    """The local time. Unless it is later than `opens`, it is on the next day."""
    zone: Annotated[Label, AfterValidator(_zone)]
    """The time zone, like `Europe/Berlin`. If the clocks skip or repeat a time, the shorter window counts."""

    def __str__(self) -> str:
        days = "daily" if set(self.days) == set(WEEKDAYS) else ",".join(self.days)
        weeks = f" (number {', '.join(map(str, self.weeks))} of the month)" if self.weeks else ""
        return f"{days}{weeks} {self.opens}-{self.closes} {self.zone}"

    @classmethod
    def parse(cls, text: str) -> Window:
        """Read a text like ``sat,sun 22:00-04:00 Europe/Berlin``. Raises ValueError if it isn't one."""
        days, hours, zone = text.rsplit(maxsplit=2)
        opens, closes = hours.split("-")
        named = WEEKDAYS if days == "daily" else tuple(days.lower().replace(",", " ").split())
        return cls.model_validate({"days": named, "opens": opens, "closes": closes, "zone": zone})

    def opening(self, now: datetime) -> tuple[datetime, datetime]:
        """Return begin and end of the present opening, or else of the next one, in UTC.

        Openings that touch count as one, for up to a week ahead.
        """
        # yesterday's opening may last into today
        day = now.astimezone(ZoneInfo(self.zone)).date() - _DAY
        while (span := self._opening_on(day)) is None or span[1] <= now:
            day += _DAY
        begin, end = span
        for _ in WEEKDAYS:
            day += _DAY
            if (following := self._opening_on(day)) is not None and following[0] <= end:
                end = following[1]
        return begin, end

    def local(self, moment: datetime) -> str:
        """Write a moment in the window's time zone."""
        return moment.astimezone(ZoneInfo(self.zone)).isoformat(timespec="seconds")

    def _opening_on(self, day: date) -> tuple[datetime, datetime] | None:
        """Return the opening that begins on that day, if there is one."""
        # 2 on the month's second Tuesday, for example
        occurrence = (day.day - 1) // 7 + 1
        if WEEKDAYS[day.weekday()] not in self.days or (self.weeks and occurrence not in self.weeks):
            return None
        last_day = day if self.closes > self.opens else day + _DAY
        # if a change to or from summer time makes a time ambiguous, the shorter window counts
        begin = max(self._utc_moments(day, self.opens))
        end = min(self._utc_moments(last_day, self.closes))
        return begin, max(begin, end)

    def _utc_moments(self, day: date, clock: str) -> list[datetime]:
        """Return what a local time can mean in UTC: two moments on a night when the clocks change."""
        hours, minutes = map(int, clock.split(":"))
        local = datetime.combine(day, time(), ZoneInfo(self.zone)) + timedelta(hours=hours, minutes=minutes)
        return [local.replace(fold=fold).astimezone(UTC) for fold in (0, 1)]
