"""Healing moves a guest only when its node can start it, and gives guests without HA their earlier state."""

from collections.abc import Callable
from contextlib import suppress

import pytest

from pytest_pveha.base.errors import HealFailed, SiteError
from pytest_pveha.observe.condition import wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.agent_locks import FREE_WITHIN, nodes_can_start
from pytest_pveha.observe.state.at_the_end import compare
from pytest_pveha.observe.state.snapshot import Snapshot, take, with_settings
from pytest_pveha.run.planning.notices import left_stopped_by_a_boot
from pytest_pveha.staging.healing.guests_without_ha import GuestsWithoutHa
from pytest_pveha.staging.healing.site_as_found import heal_site
from tests.support.site_kit import site

CONTAINER = {"id": "ct:200", "node": "pve1"}
BY_HAND = {"id": "vm:201", "node": "pve2", "ha": False, "onboot": False}
RETIRED = {"id": "vm:202", "node": "pve2", "ha": False, "state": "stopped"}
USUAL = [
    {"id": "ct:203", "node": "pve2", "ha": False},
    {"id": "vm:204", "node": "pve2", "ha": False, "state": "stopped", "onboot": False},
]


def until(observer: Observer, holds: Callable[[], bool]) -> None:
    for _ in range(300):
        observer.look()
        with suppress(SiteError):
            if holds():
                return
        observer.site.clock.sleep(2)
    pytest.fail("it didn't happen within ten minutes")


def fenced_and_back(observer: Observer, name: str, off: float = 240) -> Snapshot:
    """Cut the node's power until HA has fenced it, and wait until it is online again. Return the site before."""
    found = with_settings(observer, take(observer))
    clock = observer.site.clock
    bmc = observer.site.nodes[name].bmc
    bmc.set_power("off", clock.deadline(10))
    clock.sleep(off)
    observer.look()
    bmc.set_power("on", clock.deadline(10))
    until(observer, lambda: observer.last(f"node_status/{name}") == "online")
    return found


def began(observer: Observer, kind: str, sid: str, node: str) -> list[int]:
    return [task.began for task in observer.site.cluster.guest_tasks(sid, node, 0) if task.type == kind]


@pytest.mark.slow
@pytest.mark.parametrize("off", [240, 900])
def test_a_container_goes_home_when_its_node_can_take_the_lock(monkeypatch: pytest.MonkeyPatch, off: int) -> None:
    """The node with the lowest id ages the lock anew after its boot, however old that is."""
    with site(monkeypatch, guests=[CONTAINER]) as observer:
        found = fenced_and_back(observer, "pve1", off)
        away = observer.site.cluster.guests()["ct:200"].node
        heal_site(observer, found, 600)
        (moved,) = began(observer, "vzmigrate", "ct:200", away)
        (started,) = began(observer, "vzstart", "ct:200", "pve1")
        assert started - moved < 30


@pytest.mark.parametrize(("name", "least", "most"), [("pve1", 100, 150), ("pve2", 0, 5)])
@pytest.mark.slow
def test_an_expired_lock_costs_no_wait(monkeypatch: pytest.MonkeyPatch, name: str, least: int, most: int) -> None:
    """The LRM stays idle all the while, because it has no guest."""
    with site(monkeypatch) as observer:
        fenced_and_back(observer, name, off=400)
        begin = observer.site.clock.now().mono
        met = wait_until(nodes_can_start(), FREE_WITHIN, observer)
        assert least <= (met.high - begin) / 1e9 <= most
        assert observer.site.cluster.manager().lrms[name].state == "wait_for_agent_lock"


@pytest.mark.slow
def test_a_migration_home_may_last_longer_than_the_site_may_settle(monkeypatch: pytest.MonkeyPatch) -> None:
    large = {"id": "vm:200", "node": "pve2", "memory": "96 GiB"}
    with site(monkeypatch, guests=[large], node_memory="512 GiB", migration_bandwidth="110 MiB") as observer:
        found = fenced_and_back(observer, "pve2")
        away = observer.site.cluster.guests()["vm:200"].node
        met = heal_site(observer, found, 200)
        (task,) = [one for one in observer.site.cluster.guest_tasks("vm:200", away, 0) if one.type != "qmstart"]
        assert (met.saw, task.type, task.error) == ("nothing differs", "qmigrate", "")
        assert task.took > 800


def test_the_plan_names_the_guests_that_a_boot_leaves_stopped(monkeypatch: pytest.MonkeyPatch) -> None:
    with site(monkeypatch, guests=[BY_HAND, RETIRED, *USUAL]) as observer:
        named = [line.rpartition(": ")[2] for line in left_stopped_by_a_boot(observer.site)]
        assert named == ["vm:201 on pve2"]


@pytest.mark.slow
def test_both_states_are_restored_while_the_test_goes_on(monkeypatch: pytest.MonkeyPatch) -> None:
    with site(monkeypatch, guests=[BY_HAND, RETIRED, *USUAL]) as observer:
        cluster = observer.site.cluster
        clock = observer.site.clock
        observer.add_listener(GuestsWithoutHa(observer, take(observer)).after_return)
        fenced_and_back(observer, "pve2")
        back = clock.now().utc / 1e9
        wanted = {"vm:201": "running", "vm:202": "stopped", "ct:203": "running", "vm:204": "stopped"}
        until(observer, lambda: cluster.guests_on("pve2") == wanted)
        (container_start,) = began(observer, "vzstart", "ct:203", "pve2")
        # we wait until the node has started its own guests, and the crashed container's disk mounts late
        all_started = max(back, container_start + 45)
        assert began(observer, "qmstart", "vm:201", "pve2")[0] - all_started < 30
        assert began(observer, "qmshutdown", "vm:202", "pve2")[-1] - all_started < 30


@pytest.mark.slow
def test_a_guest_that_a_person_started_keeps_running_after_a_boot(monkeypatch: pytest.MonkeyPatch) -> None:
    with site(monkeypatch, guests=[RETIRED]) as observer:
        found = with_settings(observer, take(observer))
        observer.site.cluster.start("vm:202", "pve2", observer.site.clock.deadline(10))
        observer.site.clock.sleep(60)
        fenced_and_back(observer, "pve2")
        heal_site(observer, found, 600)
        left = compare(observer, found, with_settings(observer, take(observer)))
        assert began(observer, "qmshutdown", "vm:202", "pve2") == []
        assert (left.differences, left.by_others) == ([], ["guest vm:202: stopped@pve2 → running@pve2"])


@pytest.mark.slow
def test_a_guest_that_ignores_its_shutdown_is_named_and_not_killed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Tests go on, but the run's end and `pveha heal` find the site dirty. Nobody else is blamed."""
    with site(monkeypatch, guests=[RETIRED | {"acpi": False}]) as observer:
        found = fenced_and_back(observer, "pve2")
        heal_site(observer, found, 1200)
        left = compare(observer, found, with_settings(observer, take(observer)))
        assert observer.site.cluster.guests_on("pve2")["vm:202"] == "running"
        assert len(began(observer, "qmshutdown", "vm:202", "pve2")) == 5
        assert ([row.split()[1] for row in left.differences], left.by_others) == (["vm:202"], [])
        assert left.unhealed == left.differences
        with pytest.raises(HealFailed, match="vm:202 still runs"):
            heal_site(observer, found, 1200, final=True)
