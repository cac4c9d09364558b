"""Maintenance is asked for by a command that may itself wait for HA's lock."""

from types import SimpleNamespace

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import Unreachable
from pytest_pveha.faults.maintenance import Maintenance
from pytest_pveha.faults.verbs import Faults
from pytest_pveha.handles.node import Node
from tests.support.fake_site import fake_node, fake_observer, fake_site, manager

HELD = 10.0 + 2.0
"""Seconds that ha-manager may wait for the lock (pve-cluster, Cluster.pm, cfs_lock), and takes to start and write."""


def test_who_waits_for_the_lock_is_waited_for() -> None:
    """One node is asked, once: a busy HA manager is no reason to ask the next one, nor to give up."""
    asked: list[str] = []

    def busy(name: str) -> Node:
        def act(deadline: Deadline) -> str:
            asked.append(name)
            if deadline.remaining() < HELD:
                raise Unreachable("no answer")
            return ""

        return fake_node(name, act=act)

    Maintenance("pve1").heal(fake_observer(nodes=[busy("n1"), busy("n2")]))
    assert asked == ["n1"]


def test_only_running_containers_go_down() -> None:
    site = fake_site(cluster={"manager": manager({"ct:1": "started", "ct:2": "stopped", "vm:3": "started"})})
    run = SimpleNamespace(site=site, break_with=lambda make, *_, **__: make("tag"))
    assert Faults(run).maintenance(site.nodes["n1"]).reach.guests.down == {"ct:1"}
