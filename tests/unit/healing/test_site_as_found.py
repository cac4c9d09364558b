"""What HA does not bring back by itself is asked for: moved or started, each at most once a minute."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.clock import SECOND, Deadline, Instant, LiveClock
from pytest_pveha.faults.repairs import Repairs
from pytest_pveha.handles.cluster import RunningTask
from pytest_pveha.healing.site_as_found import _request
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.snapshot import Snapshot

NOW = LiveClock().now()

FOUND = Snapshot(
    cluster="c",
    quorate=True,
    nodes={"pve1": "online", "pve2": "online"},
    services={"vm:101": "started@pve1", "vm:105": "ignored@pve1", "vm:106": "stopped@pve1"},
    guests={
        "vm:101": "running@pve1",
        "ct:102": "running@pve1",
        "vm:103": "stopped@pve1",
        "vm:104": "paused@pve1",
        "vm:105": "running@pve1",
        "vm:106": "stopped@pve1",
    },
    boot_ids={},
)


@dataclass
class Site:
    """A site that writes down what it is asked for."""

    mono: int = 0
    asked: list[str] = field(default_factory=list)
    system: str = "running"
    tasks: tuple[RunningTask, ...] = ()
    status: str = "stopped"

    @property
    def nodes(self) -> Any:
        answer = SimpleNamespace(stdout=self.system.encode())
        return {"pve1": SimpleNamespace(ssh=SimpleNamespace(run=lambda *_, **__: answer))}

    def running_tasks(self, deadline: Deadline) -> tuple[RunningTask, ...]:
        return self.tasks

    def guest_status(self, sid: str, node: str, deadline: Deadline) -> str:
        return self.status

    @property
    def clock(self) -> Any:
        return self

    @property
    def cluster(self) -> Any:
        return self

    def now(self) -> Instant:
        return replace(NOW, mono=self.mono)

    def deadline(self, seconds: float) -> Deadline:
        return LiveClock().deadline(seconds)

    def migrate(self, sid: str, node: str, deadline: Deadline) -> None:
        self.asked.append(f"migrate {sid} {node}")

    def relocate(self, sid: str, node: str, deadline: Deadline) -> None:
        self.asked.append(f"relocate {sid} {node}")

    def request(self, sid: str, state: str, deadline: Deadline) -> None:
        self.asked.append(f"{state} {sid}")

    def start(self, sid: str, node: str, deadline: Deadline) -> None:
        self.asked.append(f"start {sid} {node}")


@dataclass
class Eyes:
    site: Site
    requested: set[str] = field(default_factory=set)
    notes: list[str] = field(default_factory=list)

    def write(self, kind: str, data: dict[str, Any]) -> None:
        self.notes.append(data["text"])


def request(eyes: Eyes, found: Snapshot, now: Snapshot, asked: dict[str, tuple[int, int]]) -> None:
    """Ask for what differs. Nothing is written as repaired yet."""
    observer = cast("Observer", eyes)
    _request(observer, found, now, asked, Repairs(observer))
    assert not any("so it was" in note for note in eyes.notes)


@pytest.mark.parametrize(
    ("services", "guests", "asked"),
    [
        ({}, {}, []),
        ({}, {"ct:102": "stopped@pve1"}, ["start ct:102 pve1"]),
        ({}, {"vm:105": "stopped@pve1"}, ["start vm:105 pve1"]),
        ({}, {"vm:103": "running@pve1"}, []),
        ({}, {"vm:104": "stopped@pve1"}, []),
        ({}, {"ct:102": "stopped@pve2"}, []),
        ({"vm:101": "started@pve2"}, {"vm:101": "running@pve2"}, ["migrate vm:101 pve1"]),
        ({"vm:101": "stopped@pve1"}, {"vm:101": "stopped@pve1"}, ["start vm:101 pve1"]),
        ({"vm:101": "stopped@pve2"}, {"vm:101": "stopped@pve2"}, ["start vm:101 pve2"]),
        ({"vm:106": "stopped@pve2"}, {"vm:106": "stopped@pve2"}, ["migrate vm:106 pve1"]),
        ({"vm:101": "error@pve2"}, {"vm:101": "stopped@pve2"}, ["disabled vm:101"]),
    ],
)
def test_what_ran_is_asked_for_and_nothing_else(
    services: dict[str, str], guests: dict[str, str], asked: list[str]
) -> None:
    """A guest that ran runs again, HA or not, VM or container; one that did not run is never started, but goes home."""
    site = Site()
    now = replace(FOUND, services={**FOUND.services, **services}, guests={**FOUND.guests, **guests})
    request(Eyes(site), FOUND, now, {})
    assert site.asked == asked


def test_what_other_people_stopped_stays_stopped() -> None:
    """Somebody had HA stop a service: that is no damage. One that we had stopped ourselves is started again."""
    found = replace(FOUND, wanted={"vm:101": "started", "vm:106": "stopped"})
    stopped = {"services": {"vm:101": "stopped@pve1"}, "guests": {**FOUND.guests, "vm:101": "stopped@pve1"}}
    now = replace(found, **stopped, wanted={"vm:101": "stopped", "vm:106": "stopped"})
    for requested, asked in ((set[str](), []), ({"vm:101"}, ["start vm:101 pve1"])):
        site = Site()
        request(Eyes(site, requested), found, now, {})
        assert site.asked == asked


def test_each_is_asked_for_at_most_once_a_minute() -> None:
    """While a request is under way it is not made again, from the first moment of a clock on."""
    site, asked = Site(), dict[str, tuple[int, int]]()
    now = replace(FOUND, guests={**FOUND.guests, "ct:102": "stopped@pve1"})
    for second in range(0, 125, 5):
        site.mono = second * SECOND
        request(Eyes(site), FOUND, now, asked)
    assert site.asked == ["start ct:102 pve1"] * 2


def test_a_guest_that_cannot_move_alive_goes_home_all_the_same() -> None:
    """HA recovered it elsewhere, and migrations home fail: after two it is stopped for one, once."""
    site, asked = Site(), dict[str, tuple[int, int]]()
    away = replace(FOUND, services={"vm:101": "started@pve2"}, guests={**FOUND.guests, "vm:101": "running@pve2"})
    for second in range(0, 245, 5):
        site.mono = second * SECOND
        request(Eyes(site), FOUND, away, asked)
    assert site.asked == [f"{move} vm:101 pve1" for move in ("migrate", "migrate", "relocate", "migrate")]


def test_a_guest_that_had_to_be_started_first_is_moved_alive() -> None:
    """What it was asked for besides does not count as a way home."""
    site, asked = Site(), dict[str, tuple[int, int]]()
    for minute, state in enumerate(("error", "stopped", "started")):
        site.mono = minute * 65 * SECOND
        guest = "running@pve2" if state == "started" else "stopped@pve2"
        now = replace(FOUND, services={"vm:101": f"{state}@pve2"}, guests={**FOUND.guests, "vm:101": guest})
        request(Eyes(site), FOUND, now, asked)
    assert site.asked == ["disabled vm:101", "start vm:101 pve2", "migrate vm:101 pve1"]


@pytest.mark.parametrize(
    "site", [Site(system="starting"), Site(tasks=(RunningTask("startall", "", "pve1"),)), Site(status="running")]
)
def test_a_node_that_has_booted_gets_time_to_start_its_guests(site: Site) -> None:
    """Else the run would claim a repair that the node makes itself."""
    now = replace(FOUND, guests={**FOUND.guests, "ct:102": "stopped@pve1"})
    eyes, asked = Eyes(site), {}
    request(eyes, FOUND, now, asked)
    assert (site.asked, eyes.notes) == ([], [])
    site.mono = 301 * SECOND
    request(eyes, FOUND, now, asked)
    assert site.asked == ["start ct:102 pve1"]
