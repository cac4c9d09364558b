"""Which node is asked about Ceph, and for how long."""

from contextlib import nullcontext, suppress

import pytest

from pytest_pveha.base.errors import SiteError, Unreachable
from pytest_pveha.base.passes import once_per_pass, one_pass
from pytest_pveha.handles.ceph import CephStatus, shell
from pytest_pveha.handles.ceph.maps import Mons
from pytest_pveha.observe import ceph
from pytest_pveha.observe.ceph_facts import ceph_map
from pytest_pveha.observe.ceph_facts.ceph_map import ask_any_node, settled
from tests.support.fake_site import NODES, ManualClock, fake_observer, membership
from tests.support.provision_kit import Played


@pytest.mark.parametrize(
    ("seen", "asked"), [({}, "pve1"), ({"membership/pve1": "offline"}, "pve2"), ({"chassis/pve1": "off"}, "pve2")]
)
def test_a_dead_node_is_asked_last(seen: dict[str, str], asked: str) -> None:
    """Its BMC says so ten seconds before the cluster does, and Ceph goes unobserved while the run waits for it."""
    observer = fake_observer(nodes=("pve1", "pve2"), seen=seen)
    assert ask_any_node(observer, lambda node: node.name) == asked


@pytest.mark.parametrize("lost", [True, False])
def test_mons_get_time_for_an_election_after_a_node_has_gone(lost: bool) -> None:
    """Otherwise a second fault is refused for a silence of seconds. With all nodes there, silence is an error."""
    status = CephStatus("HEALTH_WARN", (), ("a", "b"), 3, 3, 2, 3, {"active+degraded": 1}, degraded=3, epoch=1)
    answers = [status, None]

    def ask():
        if (answer := answers.pop()) is None:
            raise Unreachable("no answer")
        return answer

    members = membership("n2", "n3", offline=["n1"]) if lost else membership(*NODES)
    observer = fake_observer(cluster=dict(membership=members))
    observer.look()
    with nullcontext() if lost else pytest.raises(Unreachable):
        assert settled(observer, ask)[0] is status


def test_the_site_is_watched_while_node_after_node_times_out() -> None:
    """A listener's own questions start no further look."""
    clock = ManualClock(100)

    def silent(_):
        clock.sleep(15)
        raise Unreachable("no answer")

    observer = fake_observer(clock=clock, cluster=dict(membership=Unreachable("no API")))
    looks = []

    def witness(view):
        looks.append(clock.seconds)
        if len(looks) == 3:
            with suppress(SiteError):
                ask_any_node(observer, silent)

    observer.add_listener(witness)
    with pytest.raises(SiteError, match="no node could say"):
        ask_any_node(observer, silent)
    assert looks == [115, 130, 145]


@pytest.mark.parametrize(("quorum", "verdict"), [("a b c", "no"), ("a b", "yes"), ("a", "no")])
def test_a_quorum_with_a_mon_without_power_is_out_of_date(quorum, verdict, monkeypatch) -> None:
    """It doesn't show that the others can elect a leader."""
    monkeypatch.setattr(ceph, "ask_any_node", lambda observer, ask: Mons((), tuple(quorum.split()), "a", {}))
    observer = fake_observer(seen={"chassis/c": "off"})
    assert ceph.mons_in_quorum(["a", "b"]).ask(observer).verdict == verdict


def test_a_pass_reads_the_maps_once_whichever_node_is_avoided() -> None:
    played = Played(ceph={})
    with one_pass(played.site.clock):
        for node in played.site.nodes.names:
            ceph_map.read(played.observer, [node])
    assert len([command for command in played.commands if "osd dump" in command]) == 1


def test_a_status_does_not_settle_by_lying_in_a_pass(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ceph calls all groups clean for some seconds after a change, so only a later question shows that they are."""
    clean = CephStatus("HEALTH_OK", (), ("a", "b", "c"), 3, 3, 3, 3, {"active+clean": 1}, epoch=1)
    monkeypatch.setattr(shell, "status", lambda *_: once_per_pass("status", lambda: clean))
    monkeypatch.setattr(shell, "pgs", lambda *_: ())
    observer = fake_observer()
    with one_pass(observer.site.clock):
        ceph_map.status(observer)
        observer.site.clock.sleep(ceph_map.SETTLED)  # this clock's sleep ends no pass, like the time of a request
        assert ceph_map.whole(observer, ceph_map.status(observer)).verdict == "cant_tell"
    assert ceph_map.whole(observer, ceph_map.status(observer)).verdict == "yes"
