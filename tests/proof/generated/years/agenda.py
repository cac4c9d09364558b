"""When things happen in a site's year, and how the time between them passes."""

from datetime import date, datetime, time, timedelta
from random import Random
from typing import NamedTuple
from zoneinfo import ZoneInfo

from pytest_pveha.sim.world import backup_job
from pytest_pveha.sim.world.pbs import DAY
from pytest_pveha.sim.world.world import World
from tests.proof.generated.histories.changes import back_up
from tests.support.lasting_site import skip_seconds, wait

_TUESDAY = 1
_SATURDAY = 5
_TIMER = time(22, 5)
"""As in systemd/pveha.timer."""


class Event(NamedTuple):
    moment: datetime
    step: str
    """A method of ``Year``."""


def _event(day: date, hour: time, step: str) -> Event:
    return Event(datetime.combine(day, hour, ZoneInfo("Europe/Berlin")), step)


FIRST_JOB = _event(date(2026, 1, 3), _TIMER, "weekly_job")
"""A simulated site begins on the day before."""


def events(seed: int, month: int) -> list[Event]:
    """Return the month's events after ``FIRST_JOB``, in their order. The update is on its third Tuesday."""
    chance = Random(f"month {month} of {seed}")
    first = FIRST_JOB.moment.date()
    later_days = [first + timedelta(days) for days in range(1, 365)]
    days = [day for day in later_days if (day.year, day.month) == (first.year, month)]
    tuesdays = [day for day in days if day.weekday() == _TUESDAY]
    workdays = [day for day in days if day.weekday() < _SATURDAY]
    found = [_event(day, _TIMER, "weekly_job") for day in days if day.weekday() == _SATURDAY]
    found.append(_event(tuesdays[2], time(18, 5), "monthly_update"))
    found.append(_event(chance.choice(workdays), time(9), "guest_goes"))
    found.append(_event(chance.choice(workdays), time(10), "guest_comes"))
    return sorted(found)


def pass_until(world: World, moment: datetime) -> None:
    """Skip to a few minutes after that moment, and back all guests up. The backup job keeps its time of day."""
    while any(guest.lock for guest in world.guests.values()):  # a skip would make that backup last for days
        wait(world, 60)
    for event in world.timeline._heap:
        if event.what == "the backup job begins":
            event.cancel()
    skip_seconds(world, max(0, round(moment.timestamp() - world.utc())))
    if world.backup_jobs:
        backup_job.schedule(world, (world.spec.epoch_utc + world.spec.backup.job_seconds - world.utc()) % DAY)
    back_up(world)
