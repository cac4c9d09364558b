"""Guests must be the same during and after each test as before the first fault."""

from types import SimpleNamespace

import pytest

from pytest_pveha.clock import LiveClock
from pytest_pveha.handles.guest import Guest, Guests
from pytest_pveha.observe.answer import cant_tell, no, yes
from pytest_pveha.observe.state.same_guest import Marks
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.scenario import as_before

HOME = {"vm:101": "n1", "vm:102": "n1"}
BEFORE = Snapshot("c", True, {}, dict.fromkeys(HOME, "started@n1"), {}, {})
OTHER = no("it shows another page")


@pytest.fixture
def site(monkeypatch):
    """Two guests, of which HA has moved the first. ``answers`` has what each says on a node, if it isn't the same."""
    state = SimpleNamespace(answers={}, read=[])

    def read_marks(observer, guests):
        state.read.append([guest.sid for guest in guests])
        return {guest.sid: Marks() for guest in guests}

    def compare(observer, guest, node, marks):
        return state.answers.get((guest.sid, node), yes(""))

    monkeypatch.setattr(as_before, "RepeatedChecks", lambda observer: None)
    monkeypatch.setattr(as_before, "SameNodes", lambda observer: None)
    monkeypatch.setattr(as_before, "wait_until", lambda *_, **__: None)
    monkeypatch.setattr(as_before.same_guest, "read_marks", read_marks)
    monkeypatch.setattr(as_before.same_guest, "compare", compare)
    guests = Guests(Guest(sid, "gold", None, (), canary=True) for sid in HOME)
    seen = {"service/vm:101": "started@n2", "service/vm:102": "started@n1"}
    observer = SimpleNamespace(
        site=SimpleNamespace(clock=LiveClock(), guests=guests), last=seen.get, write=lambda kind, data: None
    )
    state.before = as_before.Baseline(observer)
    state.scene = SimpleNamespace(running=lambda: HOME, restarted=lambda: {"vm:101": "n1"})
    return state


def test_a_guest_must_be_the_same_on_the_node_that_took_it_over(site):
    """That it is the same at home again doesn't help in an outage."""
    site.answers["vm:101", "n2"] = OTHER
    elsewhere = site.before.elsewhere(site.before.moved(BEFORE))
    assert site.before.guests(site.scene, elsewhere) == no("vm:101: on n2 it shows another page")


def test_a_guest_that_is_still_starting_is_not_another_one(site):
    """Its outage is measured."""
    site.answers["vm:101", "n2"] = cant_tell("it doesn't answer")
    assert site.before.elsewhere(site.before.moved(BEFORE)) == {}


def test_a_guest_that_changes_without_a_restart_leaves_one_test_open(site):
    """Its owners may have deployed something, so its marks are read anew."""
    site.answers["vm:102", "n1"] = OTHER
    answer = site.before.guests(site.scene)
    assert answer == cant_tell("vm:102: it shows another page; it kept running, so its owners may have done that")
    assert site.read[1:] == [["vm:102"]]
