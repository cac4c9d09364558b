"""A schedule's longest interval comes from the runs that the cluster lists for it."""

import math
from datetime import UTC, datetime
from functools import cache
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.cli.describe.storage_blocks import replication
from pytest_pveha.handles.storage.replication import Job, Replication
from pytest_pveha.handles.wire.pve_api import PveApi
from pytest_pveha.sim.world.world import World
from tests.support.api_kit import CLOCK, PlayedApi
from tests.support.fake_site import fake_api, reply
from tests.support.ha_kit import Site, guest
from tests.support.servers_kit import small_site

HOUR = 60
DAY = 24 * 60


@cache
def world() -> World:
    return small_site()


def minutes(schedule: str, api: object = None) -> float:
    return Replication(cast("PveApi", api or PlayedApi(world()))).interval(schedule, lambda: CLOCK.deadline(5)) / 60


@pytest.mark.slow
@pytest.mark.parametrize(
    ("schedule", "longest"),
    [
        ("*/15", 15), ("*:0/5", 5), ("*/1", 1), ("*", 1), ("*/45", 45), ("5", 60), ("0,10", 50), ("0..10", 50),
        ("10/20", 20), ("*/2:00", 2 * HOUR), ("*/5:00", 5 * HOUR), ("21:00", DAY), ("2,22:30", 20 * HOUR),
        ("8..17:0/30", 14.5 * HOUR), ("8..20/4:00", 12 * HOUR), ("*:*:0/10", 1), ("3:15:20", DAY), (" */30 UTC", 30),
        ("minutely", 1), ("hourly", HOUR), ("daily", DAY), ("daily UTC", DAY), ("weekly", 7 * DAY),
        ("monthly", 31 * DAY), ("quarterly", 92 * DAY), ("semi-annually", 184 * DAY), ("yearly", 366 * DAY),
        ("mon..fri 00:00", 3 * DAY), ("mon..fri */1:00", 49 * HOUR), ("mon..fri 7..18:00/15", 60.25 * HOUR),
        ("mon..fri */1", 2 * DAY + 1), ("mon..fri 2,22:30", 52 * HOUR), ("Sat..Mon", 5 * DAY), ("sun 01:00", 7 * DAY),
        ("monday,thursday22:00", 4 * DAY), ("mon..sun */10", 10), ("sat *-1..7 15:00", 35 * DAY),
        ("*-*-* *:00/20", 20), ("*-1..28 */15", 3 * DAY + 15), ("1..11-* 12:00", 32 * DAY), ("*-*-31", 61 * DAY),
        ("2020-01-01 00:00", math.inf), ("2026-*-* */15", math.inf),
    ],
)  # fmt: skip
def test_the_longest_interval(schedule: str, longest: float) -> None:
    """Nights, weekends and the ends of months count. A schedule that ends has no longest interval."""
    assert minutes(schedule) == longest


class Summer(PlayedApi):
    """A cluster whose time zone is five hours ahead of UTC, and six from April to September."""

    def get(self, path: str, /, *, deadline: object, at: str | None = None, **params: Any) -> Any:
        def offset(moment: int) -> int:
            return 3600 * (6 if 4 <= datetime.fromtimestamp(moment, UTC).month <= 9 else 5)

        if "starttime" in params:
            params["starttime"] += offset(params["starttime"] + DAY * 60)
        runs = [row["timestamp"] for row in super().get(path, deadline=deadline, **params).value]
        return reply([{"timestamp": run - offset(run)} for run in runs])


@pytest.mark.parametrize(("schedule", "longest"), [("daily", DAY), ("mon..fri 2,22:30", 52 * HOUR)])
def test_the_time_zone_makes_no_difference(schedule: str, longest: float) -> None:
    assert minutes(schedule, Summer(world())) == longest


@pytest.mark.parametrize("runs", [[], [{"timestamp": 5}] * 100, [{"utc": "soon"}], None])
def test_a_useless_reply_is_no_interval(runs: object) -> None:
    with pytest.raises(ProtocolError):
        minutes("*/15", fake_api(get=reply(runs)))


@pytest.mark.parametrize(("schedule", "max_age"), [("*/2:00", "240 min"), ("*/30", "60 min"), ("2020-1-1", None)])
def test_init_allows_replicas_twice_the_interval(schedule: str, max_age: str | None) -> None:
    job = Job("101-0", 101, "pve1", "pve2", schedule, disabled=False, removing=False)
    source = SimpleNamespace(
        api=PlayedApi(world()), jobs={job.id: job}, tested=lambda: ["vm:101"], deadline=lambda: CLOCK.deadline(5)
    )
    draft = Draft()
    replication(cast("Source", source), draft)
    assert draft.get("replication", "max_age") == max_age
    assert (("replication",) in draft.unread) == (max_age is None)


def test_a_node_runs_its_jobs_one_after_another() -> None:
    site = Site(
        guest(101, "pve1", storage="tank"),
        storages=[{"name": "tank", "kind": "zfs"}],
        replication=[{"guest": "vm:101", "target": node, "minutes": 5, "seconds": 70.0} for node in ("pve2", "pve3")],
    )
    site.play(400)
    first, second = (job.state("pve1").last_sync for job in site.world.replication.jobs.values())
    assert second - first == 70
