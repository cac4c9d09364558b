"""Which LRMs and which CRM master are fit for a test: states captured on a control plane of three nodes (PVE 9.2)."""

import pytest

from pytest_pveha.base.clock import SECOND, Instant
from pytest_pveha.handles.cluster.cluster import Exchange, HaService, Lrm, Manager
from pytest_pveha.handles.node import ClockOffset
from pytest_pveha.observe.clocks import wrong_clock
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.checks import checks_about
from tests.support.fake_site import fake_node, fake_observer

STAMP = 1795811098


def looking_at(manager: Manager, **ahead: float) -> Observer:
    """Return an observer of n3 and of the nodes whose clocks are that many seconds ahead. HA has a resource."""
    nodes = [fake_node(name, clock_offset=ClockOffset(by, 0.01)) for name, by in {"n3": 0.0, **ahead}.items()]
    return fake_observer(nodes=nodes, cluster=dict(manager=manager, wanted={"vm:103": "started"}))


def verdict(lrm: Lrm, *, busy: bool, master_silent: int = 5) -> str:
    services = {"vm:103": HaService("started", "n3", True)} if busy else {}
    now = Instant(0, (STAMP + master_silent) * SECOND)
    manager = Manager("n1", STAMP, {"n3": "online"}, services, {"n3": lrm}, True, Exchange(now, now, "n1"))
    check = next(check for check in checks_about("site") if check.name == "lrms")
    return check.ask(looking_at(manager)).verdict


@pytest.mark.parametrize(
    ("state", "mode", "busy", "answer"),
    [
        ("active", "active", True, "yes"),
        ("wait_for_agent_lock", "active", False, "yes"),
        ("wait_for_agent_lock", "active", True, "no"),
        # called back from maintenance before its guest had left: it keeps this state until the node is empty
        ("maintenance", "active", True, "no"),
        ("maintenance", "active", False, "yes"),
        ("maintenance", "maintenance", True, "no"),
        ("maintenance", "maintenance", False, "no"),
        ("wait_for_agent_lock", "disarm", True, "no"),
    ],
)
def test_an_lrm_that_guards_its_guests_is_fit(state: str, mode: str, busy: bool, answer: str) -> None:
    """An LRM is fit that serves, holds its watchdog where it has guests, and is not stuck in maintenance."""
    assert verdict(Lrm(state, mode, STAMP), busy=busy) == answer


@pytest.mark.parametrize(
    ("state", "mode", "answer"),
    [("wait_for_agent_lock", "active", "cant_tell"), ("maintenance", "maintenance", "no")],
)
def test_beside_a_master_that_does_not_write_no_stamp_is_fresh_or_old(state: str, mode: str, answer: str) -> None:
    """After a cold start the LRMs write for two minutes while the master's last stamp is of before."""
    assert verdict(Lrm(state, mode, STAMP + 7000), busy=False, master_silent=7005) == answer


@pytest.mark.parametrize(("age", "answer"), [(5, "yes"), (30, "yes"), (31, "no"), (17446, "no")])
def test_a_master_that_does_not_write_is_no_live_one(age: int, answer: str) -> None:
    """After a cold start of all nodes the last master stays named for two minutes, and its node is called online."""
    now = Instant(0, (STAMP + age) * SECOND)
    manager = Manager("n2", STAMP, {"n2": "online"}, {}, {}, True, Exchange(now, now, "n1"))
    check = next(check for check in checks_about("site") if check.name == "master")
    said = check.ask(looking_at(manager))
    assert said.verdict == answer
    assert "n2" in said.saw


@pytest.mark.parametrize(
    ("master", "lrm", "ahead", "words"),
    [
        (0, 1200, {"n3": 1200}, "the clock of n3 is 1200 s ahead of ours"),
        (0, -1200, {"n3": -1200}, "the clock of n3 is 1200 s behind ours"),
        (1200, 0, {"n1": 1200}, "the clock of n1 is 1200 s ahead of ours"),
        (0, -1200, {}, ""),
    ],
)
def test_a_wrong_clock_is_no_silent_lrm(master: int, lrm: int, ahead: dict[str, float], words: str) -> None:
    """The node's own clock or the master's. If both are right, the LRM is silent."""
    now = Instant(0, STAMP * SECOND)
    lrms = {"n1": Lrm("active", "active", STAMP + master), "n3": Lrm("active", "active", STAMP + lrm)}
    manager = Manager("n1", STAMP + master, {"n3": "online"}, {}, lrms, True, Exchange(now, now, "n1"))
    observer = looking_at(manager, **ahead)
    assert wrong_clock(observer, manager, "n3") == words
    said = next(check for check in checks_about("site") if check.name == "lrms").ask(observer)
    assert (said.verdict, said.saw) == (("cant_tell", words) if words else ("no", "n3 silent for 1200 s"))


@pytest.mark.parametrize(
    ("state", "age", "answer"), [("maintenance", 5, "yes"), ("maintenance", 600, "no"), ("unknown", 5, "no")]
)
def test_a_master_in_maintenance_works_as_long_as_it_writes(state: str, age: int, answer: str) -> None:
    now = Instant(0, (STAMP + age) * SECOND)
    manager = Manager("n3", STAMP, {"n3": state}, {}, {}, True, Exchange(now, now, "n1"))
    check = next(check for check in checks_about("site") if check.name == "master")
    assert check.ask(looking_at(manager)).verdict == answer
