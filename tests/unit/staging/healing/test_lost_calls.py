"""One lost call neither raises an alarm nor undoes other people's work, and nothing begins after a signal."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import HarmSeen, Interrupted, StopAsked
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety import ring_guard
from pytest_pveha.handles.cluster.cluster import RecentTask
from pytest_pveha.handles.cluster.ring_stats import Stats, Timeouts
from pytest_pveha.handles.guests import power_offs
from pytest_pveha.observe.state import activity_traces, attribution, settings
from pytest_pveha.run import guard
from pytest_pveha.staging.provision.creation import create
from pytest_pveha.staging.provision.removal import remove
from tests.simulated.staging.moves.test_failed_calls import fail_once
from tests.support.fake_site import fake_observer
from tests.support.provision_kit import RUN, Played
from tests.unit.faults.test_sentinel import ONE, RAN, Field, sentinel, view
from tests.unit.observe.test_attribution import FOUND, observer


def signal(monkeypatch, clock):
    """Let a signal have come, which the next wait raises."""

    def sleep(seconds):
        raise Interrupted

    monkeypatch.setattr(clock, "sleep", sleep)


@pytest.mark.parametrize("by", ["a colleague", "itself"])
def test_a_guest_that_was_stopped_on_purpose_does_not_end_a_fault(monkeypatch, by):
    down = {**RAN, "vm:107": replace(RAN["vm:107"], status="stopped", node="n2")}
    site = Field(guests_told=down, really={"vm:107": "stopped"})
    if by == "itself":
        monkeypatch.setattr(power_offs, "power_offs", lambda *_: [("107", 0)])
        fail_once(monkeypatch, power_offs, "power_offs")
    else:
        site.tasks = (RecentTask("qmshutdown", "107", "eve@pam"),)
        fail_once(monkeypatch, Field, "_read", when=lambda: site.reads == 2)
    sentinel(ONE, site=site)(view("n2", "n3"))


@pytest.mark.parametrize(("errors", "stays"), [(1, True), (2, False)])
def test_a_guest_that_powered_itself_off_stays_off(monkeypatch, errors, stays):
    there = replace(FOUND, guests={**FOUND.guests, "vm:107": "stopped@n1"})
    watching = observer(guests=())
    monkeypatch.setattr(activity_traces, "power_offs", lambda *_: [("107", 110)])
    fail_once(monkeypatch, activity_traces, "power_offs", times=errors)
    assert attribution.as_people_left_it(watching, FOUND, there).site == (there if stays else FOUND)
    assert ("no answer" in str(watching.lines)) != stays


def test_a_guest_that_follows_a_colleagues_rule_is_not_moved_back(monkeypatch):
    found = replace(FOUND, settings={settings.RULES: "read"})
    there = replace(found, guests={**found.guests, "vm:101": "running@n2"}, services={"vm:101": "started@n2"})
    rules = {**found.settings, f"{settings.RULE}away": "nodes=n2 resources=vm:101"}
    monkeypatch.setattr(settings, "with_present_rules", lambda *_: rules)
    assert attribution.as_people_left_it(observer(), found, there).site == there
    fail_once(monkeypatch, settings, "with_present_rules")
    assert attribution.as_people_left_it(observer(), found, there).site == there
    fail_once(monkeypatch, settings, "with_present_rules", times=2)
    assert attribution.as_people_left_it(observer(), found, there).unclear == {"vm:101"}


@pytest.fixture
def ring(monkeypatch):
    """A guard of one node, and the number of tokens that this node has lost."""
    ring = SimpleNamespace(lost=0, observer=fake_observer(nodes=["n1"]))
    monkeypatch.setattr(ring_guard, "stats", lambda *_: Stats({}, 0, ring.lost, 0))
    ring.guard = ring_guard.RingGuard(ring.observer, {"n1": 1}, Timeouts(3000, 750, 1500), stops=True)
    return ring


def test_a_token_that_is_lost_right_after_the_injection_is_seen(monkeypatch, ring):
    fail_once(monkeypatch, ring_guard, "stats")
    with pytest.raises(HarmSeen, match="token"), ring.guard.watching():
        ring.lost = 1


def test_no_network_is_strained_if_corosync_cannot_be_watched(monkeypatch, ring):
    fail_once(monkeypatch, ring_guard, "stats", times=2)
    with pytest.raises(StopAsked, match="no answer"):
        ring.guard.watching().__enter__()


def test_no_network_is_strained_after_a_signal(monkeypatch, ring):
    signal(monkeypatch, ring.observer.site.clock)
    with pytest.raises(Interrupted):
        ring.guard.watching().__enter__()


def test_no_loss_is_announced_after_a_signal(monkeypatch):
    watching = fake_observer()
    calls = []
    monkeypatch.setattr(guard, "call", lambda *given, **more: calls.append(given))
    monkeypatch.setattr(guard, "measured", lambda history: None)
    monkeypatch.setattr(guard, "Forecaster", lambda *_: None)
    inventory = SimpleNamespace(simulated=False, model=SimpleNamespace(site=SimpleNamespace(name="a", notify="page")))
    fault = SimpleNamespace(reach=Reach(frozenset({"n1"})), kind="power-cut", takes=1.0)
    signal(monkeypatch, watching.site.clock)
    with pytest.raises(Interrupted):
        guard.Guard(inventory, watching, None, None).announce(fault)
    assert calls == []


@pytest.mark.slow
def test_one_lost_call_at_the_end_of_the_removal_leaves_nothing(monkeypatch):
    played = Played()
    before = played.contents()
    guests = played.lay_out("pve1")
    create(played.observer, guests, RUN)
    fail_once(monkeypatch, type(played.site.nodes["pve1"].disk), "remove")
    assert (remove(played.observer, guests, RUN), played.contents()) == ([], before)


def test_no_test_guest_is_created_after_a_signal(monkeypatch):
    played = Played()
    guests = played.lay_out("pve1")
    signal(monkeypatch, played.site.clock)
    monkeypatch.setattr(played.site.clock, "sleep_until", played.site.clock.sleep)
    with pytest.raises(Interrupted):
        create(played.observer, guests, RUN)
    assert [line for line in played.commands if line.startswith("perl - start")] == []
