"""What a run takes for the site's present state, on the simulated site, while the cluster tells an old one."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.faults.safety.objections.manager import SETTLED
from pytest_pveha.handles.wire.bmc import PowerCommand
from pytest_pveha.observe import ha, upkeep
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.snapshot import outline, take
from tests.support.site_kit import site

OPEN = Path("/proc/self/fd")


@pytest.fixture
def observer(monkeypatch: pytest.MonkeyPatch) -> Iterator[Observer]:
    """Eyes and hands on a simulated site."""
    with site(monkeypatch, boot_seconds=20) as found:
        yield found


@pytest.mark.slow
def test_a_guest_that_ha_has_just_started_is_found_running(observer: Observer) -> None:
    """The cluster calls it stopped until its node has reported; to have it stopped again would take for ever."""
    clock = observer.site.clock
    cluster = observer.site.cluster
    was = take(observer)
    node = was.guests["vm:103"].partition("@")[2]
    for state, becomes in (("stopped", "stopped"), ("started", "running")):
        cluster.request("vm:103", state, clock.deadline(10))
        while cluster.guest_status("vm:103", node, clock.deadline(10)) != becomes:
            clock.sleep(0.5)
    while outline(observer).services["vm:103"] != f"started@{node}":
        clock.sleep(0.5)
    assert outline(observer).guests["vm:103"] == f"stopped@{node}"
    assert take(observer).guests == was.guests


@pytest.mark.slow
def test_who_leaves_a_site_has_no_connection_open(observer: Observer) -> None:
    """Whoever looks at it again and again would run out of descriptors."""
    before = len(list(OPEN.iterdir()))
    take(observer)
    assert len(list(OPEN.iterdir())) > before
    observer.site.close()
    assert len(list(OPEN.iterdir())) == before


@pytest.mark.slow
def test_nodes_that_lost_power_together_are_not_back_before_ha_is(observer: Observer) -> None:
    """Until the dead master's lock has run out, two minutes, HA shows what it wrote before: each LRM active."""
    nodes = observer.site.nodes
    clock = observer.site.clock
    cluster = observer.site.cluster
    commands: tuple[PowerCommand, ...] = ("off", "on")
    for command in commands:
        for node in nodes:
            assert node.bmc is not None
            node.bmc.set_power(command, clock.deadline(10))
        clock.sleep(5)
    while ha.all_online(nodes).ask(observer).verdict != "yes":
        clock.sleep(2)
    assert clock.now().utc / SECOND - cluster.manager(clock.deadline(10)).timestamp < 30


@pytest.mark.slow
def test_ha_works_again_when_every_resource_has_settled(monkeypatch: pytest.MonkeyPatch) -> None:
    """After an LRM restart a stopped resource, in the inventory or not, is on its way for ten seconds longer."""
    with site(monkeypatch, guests=[{"id": "vm:901", "node": "pve1", "state": "stopped"}]) as observer:
        clock = observer.site.clock
        nodes = observer.site.nodes
        nodes["pve1"].units.restart("pve-ha-lrm", clock.deadline(60))
        working = upkeep.ha_working(nodes)
        seen = set[str]()
        while working.ask(observer).verdict != "yes":
            seen.add(observer.site.cluster.manager(clock.deadline(10)).services["vm:901"].state)
            clock.sleep(1)
        assert "request_stop" in seen
        states = {row.state for row in observer.site.cluster.manager(clock.deadline(10)).services.values()}
        assert states <= SETTLED


@pytest.mark.slow
def test_a_resource_that_was_just_added_is_waited_for(observer: Observer) -> None:
    """HA takes it in with its next round, and calls it queued until then; one to be ignored is never taken in."""
    clock = observer.site.clock
    for sid, state in (("vm:102", "ignored"), ("vm:103", "stopped")):
        observer.site.cluster.request(sid, "ignored", clock.deadline(10))
        while sid in outline(observer).services:
            clock.sleep(1)
        observer.site.cluster.request(sid, state, clock.deadline(10))
    assert ha.all_known().ask(observer).saw == "just added: vm:103 queued"
    begin = clock.now().mono
    while ha.all_known().ask(observer).verdict != "yes":
        clock.sleep(0.5)
    assert clock.now().mono - begin < 45 * SECOND
    assert outline(observer).services["vm:103"].startswith("stopped@")
