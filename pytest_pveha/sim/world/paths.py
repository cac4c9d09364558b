"""Network paths between rooms: delay, jitter and loss, and how corosync complains about them.

Below 5 ms between all nodes corosync works; above 10 ms, with more than three nodes, it is unlikely to (pve-docs,
pvecm, network requirements). What a ring under strain logs, in the wording of corosync 3.1 and knet 1.30: tokens that
are late by three quarters of the timeout, retransmit lists, links that go down and come back.
"""

import math
from dataclasses import dataclass
from functools import partial

from pytest_pveha.sim.spec import PathSpec
lazy from pytest_pveha.sim.world.cluster import Cluster
lazy from pytest_pveha.sim.world.model import Node

WITHIN_A_ROOM = PathSpec("", "", delay_ms=0.08, jitter_ms=0.01)
"""The path over a single switch."""
_STRAINED = 10.0
_LOSSY = 0.5
_UNEVEN = 3.0
"""Round trip (ms), loss (percent) and jitter (ms) above which a ring of more than three nodes complains."""
_COMPLAINS = (15.0, 45.0)
"""Seconds between two complaints."""


@dataclass(frozen=True, slots=True)
class Strain:
    """The worst values of all paths between nodes."""

    round_trip_ms: float
    jitter_ms: float
    loss_percent: float

    @property
    def late(self) -> bool:
        """Whether tokens are late."""
        return self.round_trip_ms > _STRAINED or self.jitter_ms > _UNEVEN

    @property
    def lossy(self) -> bool:
        """Whether corosync sends messages again and again, and links flap."""
        return self.loss_percent > _LOSSY


class Paths:
    """The paths between the rooms of one world."""

    def __init__(self, world: Cluster) -> None:
        self._world = world
        self._rng = world.rng("paths")
        self._ways = {(path.source, path.target): path for path in world.spec.paths}

    def begin(self) -> None:
        """Let the ring complain from now on, if a path is bad."""
        strain = self.strain()
        if len(self._world.nodes) > 3 and (strain.late or strain.lossy):
            self._complain_later(strain)

    def room(self, host: str) -> str:
        """Return the room of the machine with that address; empty if unknown."""
        if host == self._world.spec.qdevice_host:
            return self._world.spec.qdevice_room
        node = self._world.network.node_at(host)
        return "" if node is None else node.spec.room

    def way(self, source: str, target: str) -> PathSpec:
        """Return the path from one room to the other."""
        way = self._ways.get((source, target), WITHIN_A_ROOM)
        return way if source == target else self._world.points.ask("way", way, source, target)

    def round_trip(self, source: str, target: str) -> float | None:
        """Return the milliseconds that one ping takes, there and back; None if it is lost."""
        total = 0.0
        for way in (self.way(source, target), self.way(target, source)):
            if self._rng.uniform(0.0, 100.0) < way.loss_percent:
                return None
            total += way.delay_ms + abs(self._rng.gauss(0.0, way.jitter_ms))
        return total

    def mean(self, source: str, target: str) -> float:
        """Return the milliseconds that a ping takes on average."""
        ways = self.way(source, target), self.way(target, source)
        return sum(way.delay_ms + way.jitter_ms * math.sqrt(2 / math.pi) for way in ways)

    def worst(self, source: str, target: str) -> float:
        """Return the milliseconds of the slowest of thousands of pings."""
        ways = self.way(source, target), self.way(target, source)
        return sum(way.delay_ms + 3.5 * way.jitter_ms for way in ways)

    def strain(self) -> Strain:
        """Return the worst values of all paths between nodes."""
        rooms = sorted({node.spec.room for node in self._world.nodes.values()})
        pairs = [(one, other) for one in rooms for other in rooms]
        both = [(self.way(one, other), self.way(other, one)) for one, other in pairs]
        return Strain(
            max(self.mean(one, other) for one, other in pairs),
            max(max(there.jitter_ms, back.jitter_ms) for there, back in both),
            max(there.loss_percent + back.loss_percent for there, back in both),
        )

    # corosync's complaints

    def _complain_later(self, strain: Strain) -> None:
        after = self._rng.uniform(*_COMPLAINS)
        self._world.timeline.after(after, partial(self._complain, strain), "corosync under strain")

    def _complain(self, strain: Strain) -> None:
        """Log a complaint on one node while all are in one ring; during faults corosync logs other messages."""
        nodes = list(self._world.nodes.values())
        whole = all(node.corosync_up and not node.syncing and len(node.members) == len(nodes) for node in nodes)
        if whole:
            node = self._rng.choice(nodes)
            if strain.late:
                self._say(node, f"[TOTEM ] Token has not been received in {self._world.corosync.token * 750:.0f} ms ")
            if strain.lossy:
                self._lose(node)
        self._complain_later(strain)

    def _lose(self, node: Node) -> None:
        first = self._rng.randint(0x10, 0xFFF0)
        for number in range(self._rng.randint(12, 30)):
            self._say(node, f"[TOTEM ] Retransmit List: {first + number:x} {first + number + 1:x} ")
        others = [other for other in self._world.nodes.values() if other.spec.room != node.spec.room]
        if others:
            link = f"link: host: {self._rng.choice(others).nodeid} link: 0 is"
            self._say(node, f"[KNET  ] {link} down")
            self._world.on(node, self._rng.uniform(1.5, 4.0), partial(self._say, node, f"[KNET  ] {link} up"), "knet")

    def _say(self, node: Node, text: str) -> None:
        self._world.log(node, "corosync", f"  {text}")
