"""What conditions ask an observer beside what it last saw: the incident, the guests' answers, listeners, and Ceph."""

from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import HarmSeen, Unreachable
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe.ceph_facts.ceph_memory import CephMemory
from pytest_pveha.observe.fault_times import FaultTimes
from pytest_pveha.observe.guest_answers import GuestAnswers
from pytest_pveha.observe.observer import View
from pytest_pveha.observe.watchers.slow_probes import SlowProbes
from tests.support.fake_site import ManualClock, fake, fake_observer


def test_when_an_inner_fault_is_over_the_outer_one_is_the_incident() -> None:
    """Conditions then read journals since the outer fault again."""
    clock = ManualClock(100, utc=100)
    incident = FaultTimes(clock)
    incident.begin()
    clock.seconds = 110
    incident.inject()
    clock.seconds = 200
    outer = incident.begin()
    clock.seconds = 210
    assert incident.inject() == 210 * SECOND
    assert (incident.since, incident.broken_at) == (200.0, 210 * SECOND)
    incident.resume(outer)
    assert (incident.since, incident.broken_at) == (100.0, 110 * SECOND)


def probes(since: int | None, *, silent: bool = False, trouble: str = "") -> SlowProbes:
    return fake(SlowProbes, alive=True, good_since=since, silent=silent, trouble=trouble)


def test_a_guest_answers_since_the_latest_of_its_probes() -> None:
    """Each kind of probe counts only for guests that have one, and none counts between tests."""
    connect, both = Guest("vm:101", "gold", None, (Any,)), Guest("vm:102", "gold", None, (Any,), agent=True)  # type: ignore[arg-type]
    answers = GuestAnswers()
    assert not answers.alive
    answers.begin(probes(5), probes(9, trouble="HTTP 500"))
    assert (answers.alive, answers.good_since(connect), answers.good_since(both)) == (True, 5, 9)
    answers.begin(probes(5), probes(None, silent=True))
    assert (answers.good_since(connect), answers.good_since(both)) == (5, None)
    assert (answers.silent(connect), answers.silent(both)) == (False, True)
    answers.end()
    assert (answers.alive, answers.good_since(connect), answers.silent(both)) == (False, None, False)


def test_the_sentinel_sees_each_view_first() -> None:
    """If it raises, the look ends, and no witness is asked. A listener that was added twice is called once."""
    observer = fake_observer(cluster=dict(membership=Unreachable("no endpoint")))
    called: list[str] = []

    def witness(view: View) -> None:
        called.append("witness")

    def sentinel(view: View) -> None:
        called.append("sentinel")
        if len(called) > 2:
            raise HarmSeen("more is lost than was meant")

    observer.add_listener(witness)
    observer.add_listener(sentinel, first=True)
    observer.add_listener(witness)
    observer.look()
    assert called == ["sentinel", "witness"]
    with pytest.raises(HarmSeen):
        observer.look()
    assert called == ["sentinel", "witness", "sentinel"]
    observer.remove_listener(sentinel)
    observer.remove_listener(sentinel)
    observer.look()
    assert called[3:] == ["witness"]


def test_ceph_is_remembered_from_one_question_to_the_next() -> None:
    """Since when its map is the same, and which nodes did not answer last."""
    memory = CephMemory()
    memory.saw_map(7, asked=10 * SECOND, answered=11 * SECOND)
    assert memory.unchanged_for(7) == 0
    memory.saw_map(7, asked=31 * SECOND, answered=32 * SECOND)
    assert (memory.unchanged_for(7), memory.unchanged_for(8)) == (20, 0)
    memory.saw_map(8, asked=40 * SECOND, answered=41 * SECOND)
    assert memory.unchanged_for(8) == 0
    memory.heard("pve1", answered=False)
    assert memory.is_mute("pve1")
    memory.heard("pve1", answered=True)
    assert not memory.is_mute("pve1")
