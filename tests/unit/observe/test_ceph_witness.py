"""Ceph is asked every two seconds, whatever the run waits for."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.ceph import shell as ceph
from pytest_pveha.handles.ceph.maps import Pg
from pytest_pveha.observe.answer import no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.ceph_witness import MAP_EVERY, CephWitness
from pytest_pveha.scenario.watch import Watch
from tests.support.provision_kit import Played
from tests.support.servers_kit import shell


def wait_for_something_else(observer, seconds):
    end = observer.site.clock.deadline(seconds)
    wait_until(Condition("it is time", lambda _: yes("now") if end.expired() else no("later")), 60, observer)


@pytest.mark.parametrize("wait", [Observer.pause, wait_for_something_else])
def test_a_change_during_a_wait_is_timed_closely(wait):
    """A peering may take 30 s, so bounds of ten seconds or more at each end would leave a healthy Ceph unjudged."""
    played = Played(ceph={})
    lines = []
    observer = Observer(played.site, lambda kind, data: lines.append(data))
    witness = CephWitness(observer)
    observer.add_listener(witness)
    observer.look()
    wait(observer, 7)
    shell(played.gate, "ceph osd out 2")
    wait(observer, 12)
    witness.stop()

    _, change = (line for line in lines if line.get("what") == "ceph/in")
    assert change["high"] - change["low"] <= 3 * SECOND
    assert observer.glances == []


def test_an_answer_dates_from_the_question_to_the_node_that_gave_it(monkeypatch):
    """While the mons elect a leader, the first node's question times out. That time doesn't widen the bounds."""
    played = Played(ceph={})
    lines = []
    status = ceph.status

    def hangs_on_the_first_node(node, deadline):
        if node.name == played.site.nodes.names[0]:
            played.site.clock.sleep(10)
            raise ProtocolError("no answer")
        return status(node, deadline)

    monkeypatch.setattr(ceph, "status", hangs_on_the_first_node)
    observer = Observer(played.site, lambda kind, data: lines.append(data))
    observer.add_listener(CephWitness(observer))
    observer.look()
    shell(played.gate, "ceph osd out 2")
    observer.pause(3)

    _, change = (line for line in lines if line.get("what") == "ceph/in")
    assert change["high"] - change["low"] <= 3 * SECOND


@pytest.mark.parametrize(
    ("osds_up", "listed", "noted"),
    [
        pytest.param([4, 5], ["active", "peering"], ["not listed", "1.1"], id="an-osd-returns"),
        pytest.param([5, 4], ["active", "peering"], ["not listed"], id="an-osd-is-lost"),
        pytest.param([4, 5], ["active"], ["not listed"], id="the-list-lacks-a-group"),
    ],
)
def test_inactive_groups_are_named_once_an_osd_returns(monkeypatch, osds_up, listed, noted):
    played = Played(ceph={})
    lines = []
    peering = replace(played.site.ceph.status(), pgs={"active": 1, "peering": 1}, expected=2)
    groups = tuple(Pg(f"1.{number}", state, (), ()) for number, state in enumerate(listed))
    monkeypatch.setattr(ceph, "pgs", lambda *_: groups)
    observer = Observer(played.site, lambda kind, data: lines.append(data))
    observer.add_listener(CephWitness(observer))
    for count in osds_up:
        monkeypatch.setattr(ceph, "status", lambda *_, count=count: replace(peering, osds_up=count))
        observer.pause(5)

    assert [line["new"] for line in lines if line.get("what") == "ceph/inactive"] == noted


def test_the_osd_map_is_read_only_when_its_epoch_has_changed():
    """The time of the change is still bounded by the last look before it."""
    played = Played(ceph={})
    lines = []
    observer = Observer(played.site, lambda kind, data: lines.append(data))
    observer.add_listener(CephWitness(observer))
    observer.look()
    observer.pause(30)
    assert len([command for command in played.commands if "osd dump" in command]) == 1

    shell(played.gate, "systemctl stop ceph-osd@0")
    observer.pause(12)
    _, change = (line for line in lines if line.get("what") == "osd/0")
    assert change["high"] - change["low"] <= MAP_EVERY


def test_claims_after_a_wait_get_a_new_reading():
    """A wait may see a change before the witness's next turn. Claims in a row share one reading."""
    played = Played(ceph={})
    observer = Observer(played.site, lambda kind, data: None)
    watch = Watch(observer, "run", SimpleNamespace(guests={}), None)
    watch.add_witness(CephWitness(observer))
    before = observer.last("ceph/in")
    shell(played.gate, "ceph osd out 2")
    wait_for_something_else(observer, 0)
    assert observer.last("ceph/in") == before

    watch.read_after_waits()
    after = observer.last("ceph/in")
    assert after != before
    shell(played.gate, "ceph osd out 1")
    watch.read_after_waits()
    assert observer.last("ceph/in") == after
    watch.stop()
