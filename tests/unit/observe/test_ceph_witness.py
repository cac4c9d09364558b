"""Ceph is asked every two seconds, whatever the run waits for."""

import pytest

from pytest_pveha.clock import SECOND
from pytest_pveha.observe.answer import no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.ceph_witness import CephWitness
from tests.sim.provision_kit import Played
from tests.sim.servers_kit import shell


def wait_for_something_else(observer, seconds):
    end = observer.site.clock.deadline(seconds)
    wait_until(Condition("it is time", lambda _: yes("now") if end.expired() else no("later")), 60, observer)


@pytest.mark.parametrize("wait", [Observer.pause, wait_for_something_else])
def test_a_change_during_a_wait_is_timed_closely(wait):
    """A peering may take 30 s, so bounds of ten seconds or more at each end would leave a healthy Ceph unjudged."""
    played, lines = Played(ceph={}), []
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
