"""What HA does not bring back by itself is asked for: moved or started, each at most once a minute."""

from dataclasses import replace

import pytest

from pytest_pveha.faults.repair_notes import Repairs
from pytest_pveha.handles.cluster.cluster import NOBODY, Lrm, RunningTask
from pytest_pveha.observe.site_facts import migration_versions
from pytest_pveha.observe.state.attribution import HealTarget
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.staging.healing.site_as_found import _LastRequest, _request_repairs
from pytest_pveha.staging.moves.restarts import Restarts
from tests.support.fake_site import ManualClock, fake_observer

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


@pytest.fixture(autouse=True)
def same_software(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migration_versions, "software", lambda site, node: {"pve-manager": "9.1.9"})


class Healer:
    """Asks a site for repairs. ``asked`` lists the requests that the cluster got."""

    def __init__(self, tasks: tuple[RunningTask, ...] = (), lrm_reports: bool = True) -> None:
        self.clock = ManualClock(0)
        self.asked = list[str]()
        lrms = {"pve1": Lrm("active", "active", 0)} if lrm_reports else {}
        cluster = dict(
            running_tasks=tasks,
            manager=replace(NOBODY, lrms=lrms),
            migrate=lambda sid, node: self.asked.append(f"migrate {sid} {node}"),
            relocate=lambda sid, node: self.asked.append(f"relocate {sid} {node}"),
            request=lambda sid, state: self.asked.append(f"{state} {sid}"),
            start=lambda sid, node: self.asked.append(f"start {sid} {node}") or "UPID",
        )
        self.observer = fake_observer(clock=self.clock, cluster=cluster)

    def request(self, found: Snapshot, now: Snapshot, asked: dict[str, _LastRequest], relocate: bool = True) -> None:
        """Ask for what differs. Nothing is written as repaired yet."""
        _request_repairs(self.observer, HealTarget(found), now, asked, Repairs(self.observer), may_relocate=relocate)
        assert not any("so it was" in note["text"] for note in self.observer.written("note"))


@pytest.mark.parametrize(
    ("services", "guests", "asked"),
    [
        ({}, {}, []),
        ({}, {"ct:102": "stopped@pve1", "vm:105": "stopped@pve1"}, []),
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
    """An HA guest that ran runs again; one that did not run is never started, but goes home."""
    healer = Healer()
    now = replace(FOUND, services={**FOUND.services, **services}, guests={**FOUND.guests, **guests})
    healer.request(FOUND, now, {})
    assert healer.asked == asked


def test_what_other_people_stopped_stays_stopped() -> None:
    """Somebody had HA stop a service: that is no damage. One that we had stopped ourselves is started again."""
    found = replace(FOUND, wanted={"vm:101": "started", "vm:106": "stopped"})
    stopped = {"services": {"vm:101": "stopped@pve1"}, "guests": {**FOUND.guests, "vm:101": "stopped@pve1"}}
    now = replace(found, **stopped, wanted={"vm:101": "stopped", "vm:106": "stopped"})
    for requested, asked in ((set[str](), []), ({"vm:101"}, ["start vm:101 pve1"])):
        healer = Healer()
        healer.observer.requested = requested
        healer.request(found, now, {})
        assert healer.asked == asked


def test_each_is_asked_for_at_most_once_a_minute() -> None:
    """While a request is under way it is not made again, from the first moment of a clock on."""
    healer = Healer()
    asked = dict[str, _LastRequest]()
    now = replace(FOUND, services={"vm:101": "stopped@pve1"}, guests={**FOUND.guests, "vm:101": "stopped@pve1"})
    for second in range(0, 125, 5):
        healer.clock.seconds = second
        healer.request(FOUND, now, asked)
    assert healer.asked == ["start vm:101 pve1"] * 2


@pytest.mark.parametrize(("allowed", "third"), [(True, "relocate"), (False, "migrate")])
def test_a_guest_that_cannot_move_alive_is_relocated_if_that_is_allowed(
    allowed: bool, third: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """HA recovered it elsewhere, and migrations home fail: after two it is stopped for one, once."""
    healer = Healer()
    asked = dict[str, _LastRequest]()
    read = list[object]()
    monkeypatch.setattr(Restarts, "before_stop", lambda _, places: read.append((places, len(healer.asked))))
    away = replace(FOUND, services={"vm:101": "started@pve2"}, guests={**FOUND.guests, "vm:101": "running@pve2"})
    for second in range(0, 245, 5):
        healer.clock.seconds = second
        healer.request(FOUND, away, asked, allowed)
    assert healer.asked == [f"{move} vm:101 pve1" for move in ("migrate", "migrate", third, "migrate")]
    assert read == ([({"vm:101": "pve2"}, 2)] if allowed else []), "Its services are read right before its restart."


def test_a_guest_that_keeps_leaving_its_home_is_never_relocated() -> None:
    """Its migrations work, so a restart would gain nothing."""
    healer = Healer()
    asked = dict[str, _LastRequest]()
    away = replace(FOUND, services={"vm:101": "started@pve2"}, guests={**FOUND.guests, "vm:101": "running@pve2"})
    for step, now in enumerate([away, FOUND] * 4):
        healer.clock.seconds = step * 35
        healer.request(FOUND, now, asked)
    assert healer.asked == ["migrate vm:101 pve1"] * 4


def test_a_guest_that_had_to_be_started_first_is_moved_alive() -> None:
    """What it was asked for besides does not count as a way home."""
    healer = Healer()
    asked = dict[str, _LastRequest]()
    for minute, state in enumerate(("error", "stopped", "started")):
        healer.clock.seconds = minute * 65
        guest = "running@pve2" if state == "started" else "stopped@pve2"
        now = replace(FOUND, services={"vm:101": f"{state}@pve2"}, guests={**FOUND.guests, "vm:101": guest})
        healer.request(FOUND, now, asked)
    assert healer.asked == ["disabled vm:101", "start vm:101 pve2", "migrate vm:101 pve1"]


@pytest.mark.parametrize("healer", [Healer(tasks=(RunningTask("qmigrate", "101", "pve2"),)), Healer(lrm_reports=False)])
def test_a_guest_stays_while_it_migrates_or_its_home_cannot_start_it(healer: Healer) -> None:
    """Waiting counts as no failed migration, so it never leads to a relocation."""
    away = replace(FOUND, services={"vm:101": "started@pve2"}, guests={**FOUND.guests, "vm:101": "running@pve2"})
    asked = {}
    for minute in range(5):
        healer.clock.seconds = minute * 65
        healer.request(FOUND, away, asked)
    assert (healer.asked, asked) == ([], {})
