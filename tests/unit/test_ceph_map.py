"""Which node is asked about Ceph, and for how long."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.clock import LiveClock
from pytest_pveha.errors import Unreachable
from pytest_pveha.observe.ceph_map import settled, told_by
from pytest_pveha.observe.ceph_memory import CephMemory


@pytest.mark.parametrize(
    ("seen", "asked"), [({}, "pve1"), ({"membership/pve1": "offline"}, "pve2"), ({"chassis/pve1": "off"}, "pve2")]
)
def test_a_dead_node_is_asked_last(seen: dict[str, str], asked: str) -> None:
    """Its BMC says so ten seconds before the cluster does, and Ceph goes unobserved while the run waits for it."""
    site = SimpleNamespace(nodes=[SimpleNamespace(name=name) for name in ("pve1", "pve2")])
    observer: Any = SimpleNamespace(site=site, ceph_memory=CephMemory(), last=seen.get)
    assert told_by(observer, lambda node: node.name) == asked


@pytest.mark.parametrize("lost", [True, False])
def test_mons_get_time_for_an_election_after_a_node_has_gone(lost: bool) -> None:
    """Otherwise a second fault is refused for a silence of seconds. With all nodes there, silence is an error."""
    status = SimpleNamespace(epoch=1, told_all=True, clean=False, inactive=0, in_words="", degraded=3, misplaced=0)
    answers = [status, None]

    def ask():
        if (answer := answers.pop()) is None:
            raise Unreachable("no answer")
        return answer

    clock = LiveClock()
    clock.sleep = lambda seconds: None
    observer = SimpleNamespace(
        site=SimpleNamespace(clock=clock, nodes=[SimpleNamespace(name="pve1")]),
        ceph_memory=CephMemory(),
        last=lambda what: "offline" if lost else "online",
        waiting=nullcontext,
        look=lambda: None,
    )
    with nullcontext() if lost else pytest.raises(Unreachable):
        assert settled(observer, ask)[0] is status
