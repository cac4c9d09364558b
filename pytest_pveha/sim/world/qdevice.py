"""The quorum device: corosync-qnetd on a machine of its own, and the daemon on each node that asks it for votes.

ffsplit gives one vote to one half, lms gives the remaining nodes all votes but one. A node's daemon starts after
corosync and connects once corosync has a membership, in which a returning node may still be alone. qnetd knows
memberships only from the nodes connected to it, and gives a newcomer no vote that others have.

Heartbeats, one every 8 s, notice a connection that breaks silently: the node when the next one is due and the last has
no answer (10.6 to 15.7 s seen), qnetd when none has come for 9.6 s (6.7 to 8.9 s seen). The connection is back 0.2 to 1
s after a filter opens, and 6.1 to 6.5 s after qnetd starts again; if qnetd is known to be gone, nodes don't wait
(measured: corosync 3.1.7 with ffsplit). A new membership isn't in force until the device has decided.

Sources: corosync-qdevice(8), corosync-qnetd(8), votequorum(5); corosync-qdevice 3.0.4, init/corosync-qdevice.service.in
and in qdevices/ corosync-qdevice.c, qdevice-votequorum.c, qnetd-algo-lms.c, qnetd-algo-ffsplit.c.
"""

from collections.abc import Callable, Iterable
from functools import partial

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.timeline import ScheduledEvent
from pytest_pveha.sim.world.model import Node
lazy from pytest_pveha.sim.world.core import Core
lazy from pytest_pveha.sim.world.network import Network

QDEVICE = "corosync-qdevice"
"""The nodes' unit that asks qnetd."""
_UNANSWERED = (8.0, 16.0)
"""Seconds until a node misses qnetd: its next heartbeat is due, and the last one has no answer."""
_UNHEARD = (1.6, 9.6)
"""Seconds until qnetd misses a node: 1.2 heartbeats after the last one."""
_STARTED = (5.9, 6.6)
_OPENED = (0.2, 4.0)
"""Seconds until a connection is back: after qnetd starts, and after a filter opens (TCP sends its SYN again)."""


Reachable = Callable[[Node], list[Node]]
"""Returns the nodes with which a node can form a ring."""
SayQuorum = Callable[[Node, bool, bool], None]
"""Writes to a node's journal that quorum came or went: had it, has it."""


class Qdevice:
    """The quorum device of one world; without an algorithm it has no votes."""

    def __init__(self, world: Core, network: Network, reachable: Reachable, say_quorum: SayQuorum) -> None:
        self._world = world
        self._network = network
        self._reachable = reachable
        self._say_quorum = say_quorum
        self._rng = world.rng("qdevice")
        self.algorithm = world.spec.qdevice
        count = len(world.spec.nodes)
        self.votes = 0 if not self.algorithm else 1 if self.algorithm == "ffsplit" else count - 1
        self._connected: set[str] = set()
        self._cast: dict[str, int] = {}
        self._changes: dict[str, ScheduledEvent] = {}
        self._missed: dict[str, tuple[int, int]] = {}
        """When a broken connection is noticed (ns): by the node, and by qnetd."""
        self._new: set[str] = set()
        """Nodes that have connected and got no decision from qnetd yet."""

    def begin(self) -> None:
        """Connect every node, as if for days."""
        if self.algorithm:
            self._connected = set(self._world.nodes)
            ask = self._world.points.ask
            nodes = self._world.nodes
            self._cast = {name: ask("device_votes", self.votes, node) for name, node in nodes.items()}

    def state(self, node: Node) -> str:
        """Return what the node's daemon says about its connection to qnetd."""
        return "Connected" if node.name in self._connected else "Connecting"

    def counted(self, node: Node) -> int:
        """Return the device's votes as the node counts them."""
        return self._cast.get(node.name, 0)

    def switch(self, *, up: bool) -> None:
        """Start qnetd's machine, or take it away without a message."""
        self._network.device_up = up
        self._world.truth("qnetd", {"up": up})
        self.follow(_STARTED)

    def _reaches(self, node: Node) -> bool:
        daemon = node.units.get(QDEVICE)
        runs = daemon is not None and daemon.active and node.corosync_up
        return self._network.device_up and runs and self._network.reaches(node, self._world.spec.qdevice_host)

    def follow(self, again: tuple[float, float] = _OPENED) -> None:
        """Notice connections that broke or may come back, after a while."""
        if not self.algorithm:
            return
        for node in self._world.nodes.values():
            up = self._reaches(node)
            stands = node.name in self._connected
            if up == stands:
                if change := self._changes.pop(node.name, None):
                    change.cancel()
            elif node.name not in self._changes:
                after = self._rng.uniform(*again) if up else self._miss(node)
                change = self._world.timeline.after(after, partial(self._change, node), f"qdevice of {node.name}")
                self._changes[node.name] = change

    def _miss(self, node: Node) -> float:
        """Return the seconds until the node misses qnetd, and draw when qnetd misses the node."""
        after = self._rng.uniform(*_UNANSWERED)
        now = self._world.timeline.now
        unheard = self._rng.uniform(*_UNHEARD)
        self._missed[node.name] = now + round(after * SECOND), now + round(unheard * SECOND)
        return after

    def _change(self, node: Node) -> None:
        self._changes.pop(node.name, None)
        world = self._world
        if self._reaches(node):
            self._connected.add(node.name)
            self._new.add(node.name)
        else:
            self._connected.discard(node.name)
        had = {member.name: world.quorate(member) for member in world.nodes.values()}
        # ffsplit decides again for all connected nodes, lms only for the node that sent a message
        for member in world.nodes.values() if self.algorithm == "ffsplit" else [node]:
            if member.corosync_up and not member.syncing:
                self._decide(member)
        for member in world.nodes.values():
            if had[member.name] != world.quorate(member):
                self._say_quorum(member, had[member.name], world.quorate(member))
                world.follow_quorum(member, had[member.name])

    def wait(self, group: list[Node], others: Iterable[Node]) -> float:
        """Return the seconds from a ring's forming until the device has decided about it."""
        if not self.algorithm or not any(node.name in self._connected for node in group):
            return 0.0
        now = self._world.timeline.now
        own = [self._missed[node.name][0] for node in group if self._stale(node)]
        theirs = [self._missed[node.name][1] for node in others if self._stale(node)]
        seconds = (max(now, *(own or theirs)) - now) / SECOND if own or theirs else 0.0
        return self._world.points.ask("device_delay", seconds)

    def _stale(self, node: Node) -> bool:
        """Return whether the node's connection is broken and nobody has noticed."""
        return node.name in self._connected and not self._reaches(node)

    def decided(self, group: list[Node]) -> None:
        """Put the ring into force: forget broken connections, and cast the votes."""
        for node in group:
            if self._stale(node):
                self._connected.discard(node.name)
        for node in group:
            self._decide(node)

    def _decide(self, node: Node) -> None:
        if not self.algorithm:
            return
        granted = node.name in self._connected and self._wins(node)
        self._cast[node.name] = self._world.points.ask("device_votes", self.votes if granted else 0, node)

    def _wins(self, node: Node) -> bool:
        """Return whether qnetd votes for the node's part: the largest it hears, and of two the one with the lowest id.

        With ffsplit it must be at least half of the nodes, and of two halves the one that has the vote keeps it.
        """
        rings: dict[frozenset[int], list[Node]] = {}
        for other in self._world.nodes.values():
            if other.name in self._connected and self._reaches(other) and (ring := self._ring(other)):
                rings.setdefault(ring, []).append(other)
        mine = self._ring(node)
        if mine not in rings:
            return False
        voted = {ring for ring, nodes in rings.items() if any(self._cast.get(voter.name) for voter in nodes)}
        if self.algorithm == "ffsplit":
            best = max(rings, key=lambda ring: (len(ring), len(rings[ring]), ring in voted, -min(ring)))
            return mine == best and 2 * len(mine) >= len(self._world.nodes)
        if node.name in self._new and voted - {mine}:
            return False
        self._new.discard(node.name)
        return mine == max(rings, key=lambda ring: (len(rings[ring]), -min(voter.nodeid for voter in rings[ring])))

    def _ring(self, node: Node) -> frozenset[int]:
        """Return the membership that the node reports to qnetd: the one that it is forming, if any."""
        if not node.syncing:
            return node.members
        return frozenset(other.nodeid for other in self._reachable(node))
