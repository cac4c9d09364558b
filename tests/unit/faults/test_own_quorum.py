"""A cut ends if a node behind it is quorate by itself."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pytest_pveha.base.errors import HarmSeen, Unreachable
from pytest_pveha.faults.safety import own_quorum
from pytest_pveha.handles.cluster.corosync import Quorum
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.terms.finding import carried_by
from tests.support.fake_site import fake_node, fake_observer

BLOCKED = Quorum(False, 1, 3, 1, 2, frozenset(), None)
FORCED = Quorum(True, 1, 1, 1, 1, frozenset({"Quorate"}), None)


def watch(monkeypatch, *answers):
    """Look at the site once for each of the isolated node's answers."""
    monkeypatch.setattr(own_quorum, "responding", lambda *_: True)
    monkeypatch.setattr(own_quorum.corosync, "quorum", asked := Mock(side_effect=answers))
    observer = fake_observer()
    with own_quorum.without_quorum(observer, Nodes([fake_node(addresses=(("192.0.2.1", 8006),))])):
        for _ in answers:
            observer.look()
            observer.site.clock.sleep(3)
    assert asked.call_count == len(answers)
    assert not observer.has_listeners


def test_a_node_that_gives_itself_quorum_ends_the_cut(monkeypatch):
    with pytest.raises(HarmSeen) as ended:
        watch(monkeypatch, BLOCKED, Unreachable("it boots"), FORCED, FORCED)
    assert [(found.code, found.subject) for found in carried_by(ended.value)] == [("isolated-node-quorate", "n1")]


@pytest.mark.parametrize(
    "answers",
    [[FORCED, BLOCKED, FORCED], [replace(FORCED, nodes=3)] * 2, [replace(FORCED, device=1)] * 2],
    ids=["single answers", "it has rejoined", "the device still votes"],
)
def test_no_other_quorum_is_held_against_it(monkeypatch, answers):
    watch(monkeypatch, *answers)
