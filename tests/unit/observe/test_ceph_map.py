"""Which node is asked about Ceph, and for how long."""

from __future__ import annotations

from contextlib import nullcontext, suppress
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.clock import SECOND, Instant, LiveClock
from pytest_pveha.errors import SiteError, Unreachable
from pytest_pveha.observe import ceph
from pytest_pveha.observe.ceph_map import settled, told_by
from pytest_pveha.observe.ceph_memory import CephMemory
from pytest_pveha.observe.observer import Observer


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


def test_the_site_is_watched_while_node_after_node_times_out() -> None:
    """A listener's own questions start no further look."""
    now = [100 * SECOND]

    def silent(_):
        now[0] += 15 * SECOND
        raise Unreachable("no answer")

    def unanswered(deadline):
        raise Unreachable("no API")

    clock = SimpleNamespace(now=lambda: Instant(now[0], now[0]), deadline=lambda seconds: None)
    nodes = [SimpleNamespace(name=f"pve{number}") for number in (1, 2, 3)]
    site = SimpleNamespace(clock=clock, nodes=nodes, cluster=SimpleNamespace(membership=unanswered))
    observer, looks = Observer(site, lambda kind, data: None), []

    def witness(view):
        looks.append(now[0] // SECOND)
        if len(looks) == 3:
            with suppress(SiteError):
                told_by(observer, silent)

    observer.add_listener(witness)
    with pytest.raises(SiteError, match="no node could say"):
        told_by(observer, silent)
    assert looks == [115, 130, 145]


@pytest.mark.parametrize(("quorum", "verdict"), [("a b c", "no"), ("a b", "yes"), ("a", "no")])
def test_a_quorum_with_a_mon_without_power_is_out_of_date(quorum, verdict, monkeypatch) -> None:
    """It doesn't show that the others can elect a leader."""
    monkeypatch.setattr(ceph, "told_by", lambda observer, ask: SimpleNamespace(quorum=quorum.split(), leader="a"))
    observer = SimpleNamespace(look=lambda: None, last={"chassis/c": "off"}.get)
    assert ceph.mons_in_quorum(["a", "b"]).ask(observer).verdict == verdict
