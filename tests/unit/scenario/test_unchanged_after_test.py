"""Guests must be the same during and after each test as before the first fault."""

from types import SimpleNamespace

import pytest

from pytest_pveha.observe.audits import Scene
from pytest_pveha.observe.state.same_guest import AGENT_OR_PAGE_SILENT, OTHER_NAME, Marks
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.scenario import unchanged_after_test
from pytest_pveha.terms.levels import Levels
from tests.support.fake_site import fake, fake_observer, guest

HOME = {"vm:101": "n1", "vm:102": "n1"}
BEFORE = Snapshot("c", True, {}, dict.fromkeys(HOME, "started@n1"), {}, {})


@pytest.fixture
def site(monkeypatch):
    """Two guests, of which HA has moved the first. ``answers`` has what each says on a node, if it isn't the same."""
    state = SimpleNamespace(answers={}, read=[], replaced=set())

    def read_marks(observer, guests):
        state.read.append([guest.sid for guest in guests])
        return {guest.sid: Marks() for guest in guests}

    def compare(observer, guest, node, marks):
        return state.answers.get((guest.sid, node), [])

    monkeypatch.setattr(unchanged_after_test, "RepeatedChecks", lambda observer, levels, gate: None)
    monkeypatch.setattr(unchanged_after_test, "SameNodes", lambda observer: None)
    monkeypatch.setattr(unchanged_after_test, "wait_until", lambda *_, **__: None)
    monkeypatch.setattr(unchanged_after_test.same_guest, "read_marks", read_marks)
    monkeypatch.setattr(unchanged_after_test.same_guest, "compare", compare)
    monkeypatch.setattr(unchanged_after_test.same_guest, "was_replaced", lambda site, sid, *_: sid in state.replaced)
    seen = {"service/vm:101": "started@n2", "service/vm:102": "started@n1"}
    observer = fake_observer(guests=[guest(sid, canary=True) for sid in HOME], seen=seen)
    state.before = unchanged_after_test.Baseline(observer, (), Levels())
    state.scene = fake(Scene, running=HOME, restarted={"vm:101": "n1"})
    return state


def test_a_guest_must_be_the_same_on_the_node_that_took_it_over(site):
    """That it is the same at home again doesn't help in an outage."""
    other = site.answers["vm:101", "n2"] = [OTHER_NAME("vm:101", node="n2")]
    answer = site.before.guests(site.scene, site.before.elsewhere(site.before.moved(BEFORE)))
    assert (answer.verdict, list(answer.findings)) == ("no", other)


def test_a_guest_that_is_still_starting_is_not_another_one(site):
    """Its outage is measured."""
    site.answers["vm:101", "n2"] = [AGENT_OR_PAGE_SILENT("vm:101")]
    assert site.before.elsewhere(site.before.moved(BEFORE)) == []


@pytest.mark.parametrize(("code", "level"), [(OTHER_NAME, "fail"), (AGENT_OR_PAGE_SILENT, "unknown")])
def test_what_differs_without_a_restart_is_a_warning(site, code, level):
    """The guest's owners may have deployed something."""
    site.answers = {(sid, "n1"): [code(sid)] for sid in HOME}
    findings = site.before.guests(site.scene).findings
    assert [(one.subject, one.level) for one in findings] == [("vm:101", level), ("vm:102", "warning")]


def test_a_change_without_a_restart_is_reported_once(site):
    site.answers["vm:102", "n1"] = [OTHER_NAME("vm:102")]
    site.before.guests(site.scene)
    assert site.read[1:] == [["vm:102"]]


@pytest.mark.parametrize("code", [OTHER_NAME, AGENT_OR_PAGE_SILENT])
def test_a_guest_that_others_have_replaced_is_compared_with_nothing(site, code):
    site.answers["vm:101", "n1"] = [code("vm:101")]
    site.replaced.add("vm:101")
    assert site.before.guests(site.scene).verdict == "yes"
    assert site.before.moved(BEFORE) == {}
