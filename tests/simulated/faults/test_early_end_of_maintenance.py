"""Maintenance that ends before the node is empty: its LRM would stay in that state, and is led out of it."""

from collections.abc import Iterator

import pytest

from pytest_pveha.faults.maintenance import Maintenance
from pytest_pveha.handles.cluster.cluster import Lrm
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.snapshot import Snapshot, differences, outline, take
from pytest_pveha.staging.healing.site_as_found import heal_site
from tests.support.site_kit import site

NODE = "pve1"


@pytest.fixture
def observer(monkeypatch: pytest.MonkeyPatch) -> Iterator[Observer]:
    """Eyes and hands on a simulated site."""
    with site(monkeypatch) as found:
        yield found


def lrm(observer: Observer) -> Lrm:
    return observer.site.cluster.manager(observer.site.clock.deadline(10)).lrms[NODE]


def begun(observer: Observer) -> tuple[Maintenance, Snapshot]:
    """The maintenance of a node that still has its guests, and the site before it."""
    found = take(observer)
    fault = Maintenance(NODE)
    fault.inject(observer)
    while lrm(observer).state != "maintenance":
        observer.site.clock.sleep(0.5)
    return fault, found


@pytest.mark.slow
def test_its_lrm_is_restarted_when_the_guests_are_home(observer: Observer) -> None:
    """The site is as found only when the LRM serves again; no guest that stayed was stopped for it."""
    fault, found = begun(observer)
    fault.heal(observer)
    while fault.healed(observer).verdict != "yes":
        observer.site.clock.sleep(1)
    assert lrm(observer).state == "maintenance"
    assert any("systemctl restart pve-ha-lrm" in row for row in differences(found, outline(observer)))
    heal_site(observer, found, 600)
    assert (lrm(observer).state, lrm(observer).mode) == ("active", "active")
    assert differences(found, take(observer)) == []


@pytest.mark.slow
def test_the_node_does_it_by_itself_when_nobody_comes(observer: Observer) -> None:
    """What is armed on the node leaves maintenance, and restarts its LRM where that is stuck."""
    fault, _ = begun(observer)
    (own,) = (undo for undo in fault.dead_man(observer, "").undos if undo.node == NODE)
    node = observer.site.nodes[NODE]
    clock = observer.site.clock
    node.disk.write("/var/lib/pveha/undo.sh", "\n".join([*own.script, "true"]), clock.deadline(10))
    node.act(clock.deadline(600), "sh", "/var/lib/pveha/undo.sh")
    while lrm(observer).state == "wait_for_agent_lock":
        clock.sleep(1)
    assert (lrm(observer).state, lrm(observer).mode) == ("active", "active")
