"""A guest without HA is started only when that neither races its node nor improves a result."""

from types import SimpleNamespace

import pytest

from pytest_pveha.handles.nodes import start_all, system
from pytest_pveha.observe.observer import View
from pytest_pveha.observe.state.attribution import HealTarget
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.staging.healing import guests_without_ha
from pytest_pveha.staging.healing.guests_without_ha import GuestsWithoutHa
from tests.support.fake_site import ManualClock, fake_node, fake_observer, membership

FOUND = Snapshot("c", True, {}, {"vm:101": "started@n1"}, {"vm:101": "running@n1", "ct:102": "running@n1"}, {})
BEGUN = "<root@pam> starting task UPID:pve2:000008C2:00000580:6B312A5A:startall::root@pam:\n"
CHILD = "<root@pam> starting task UPID:pve2:000008C3:00000584:6B312A5A:vzstart:104:root@pam:\n"
ENDED = "<root@pam> end task UPID:pve2:000008C2:00000580:6B312A5A:startall::root@pam: OK\n"
"""Recorded on PVE 9.2."""


def returned(monkeypatch: pytest.MonkeyPatch, state: str = "running", log: str = ""):
    """Return the observer of a node whose container is stopped, the starts that it got, and what restores it."""
    monkeypatch.setattr(system, "state", lambda node: state)
    monkeypatch.setattr(start_all, "_logged", lambda node, *when: start_all._TASK.findall(log))
    monkeypatch.setattr(guests_without_ha, "as_people_left_it", lambda observer, found, now: HealTarget(found))
    started = []
    cluster = dict(proxmox=True, guests_on={"ct:102": "stopped"}, start=lambda sid: started.append(sid) or "UPID")
    observer = fake_observer(clock=ManualClock(0), cluster=cluster, nodes=[fake_node("n1")])
    return observer, started, GuestsWithoutHa(observer, FOUND)


@pytest.mark.parametrize(
    ("state", "log", "at_once", "later"),
    [
        ("degraded", "", True, True),
        ("starting", BEGUN + CHILD + ENDED, True, True),
        ("starting", "", False, True),
        ("starting", BEGUN + CHILD, False, False),
        ("stopping", BEGUN + ENDED, False, False),
    ],
)
def test_the_node_starts_and_stops_its_guests_first(monkeypatch, state, log, at_once, later) -> None:
    """``later`` is after the longest delay of ``startall``."""
    observer, started, guests = returned(monkeypatch, state, log)
    assert guests.restore("n1")
    assert bool(started) is at_once
    observer.site.clock.seconds = 301
    guests.restore("n1")
    assert bool(started) is later


@pytest.mark.parametrize(("down", "members", "starts"), [(False, (), 1), (True, (), 0), (False, ("ct:102",), 0)])
def test_a_test_never_measures_our_start(monkeypatch, down, members, starts) -> None:
    """A service that is down may need the guest, and a member's return is what tests of services prove."""
    observer, started, guests = returned(monkeypatch)
    clock = observer.site.clock
    service = SimpleNamespace(address="address", members=members)
    object.__setattr__(observer.site, "services", (service,))
    monkeypatch.setattr(observer.guest_answers, "silent", lambda guest: down and guest == "address")
    for word in ("offline", "online"):
        observer.note("membership/n1", word, clock.now(), clock.now(), "api")
    for clock.seconds in range(0, 60, 5):
        guests.after_return(View(membership("n1"), None, ""))
    assert len(started) == starts


def test_a_site_without_proxmox_has_no_node_to_wait_for() -> None:
    """No node can ever list its guests there, so healing would wait until it calls the site dirty."""
    observer = fake_observer(clock=ManualClock(0), cluster=dict(proxmox=False), nodes=[fake_node("n1")])
    assert GuestsWithoutHa(observer, FOUND).nodes == []
