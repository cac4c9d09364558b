"""Maintenance is asked for by a command that may itself wait for HA's lock."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, cast

from pytest_pveha.clock import Deadline, LiveClock
from pytest_pveha.errors import Unreachable
from pytest_pveha.faults.maintenance import Maintenance

HELD = 10.0 + 2.0
"""Seconds that ha-manager may wait for the lock (pve-cluster, Cluster.pm, cfs_lock), and takes to start and write."""


@dataclass
class Node:
    """A node whose ha-manager takes that long, and which notes what it was told."""

    told: list[tuple[str, ...]] = field(default_factory=list)

    def act(self, deadline: Deadline, *words: str) -> str:
        self.told.append(words)
        if deadline.remaining() < HELD:
            raise Unreachable("no answer")
        return ""


@dataclass
class Site:
    """Two such nodes."""

    nodes: list[Node] = field(default_factory=lambda: [Node(), Node()])
    clock: LiveClock = field(default_factory=LiveClock)


def test_who_waits_for_the_lock_is_waited_for() -> None:
    """One node is asked, once: a busy HA manager is no reason to ask the next one, nor to give up."""
    site = Site()
    Maintenance("pve1").heal(cast("Any", type("Eyes", (), {"site": site})))
    assert [len(node.told) for node in site.nodes] == [1, 0]
