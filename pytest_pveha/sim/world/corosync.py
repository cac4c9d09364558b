"""Membership and quorum: which nodes form a ring, how long a loss takes to be noticed, and who may write.

A ring notices a silent loss after the token timeout and agrees on it after the consensus timeout: 6.5 to 6.9 s in a
cluster of three made by PVE 9.1 (token 3.125 s, consensus 3.75 s; measured 6.50, 6.92). A join takes no gap. Nothing is
written to the cluster file system until the new ring stands. Sources: corosync.conf(5), token_coefficient; pve-cluster
9.1.
"""

from collections.abc import Iterable
from functools import partial

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.timeline import ScheduledEvent
from pytest_pveha.sim.world.model import Node
from pytest_pveha.sim.world.qdevice import Qdevice
from pytest_pveha.sim.world.torn_mesh import AGREES, passes_token, torn_pairs
lazy from pytest_pveha.sim.world.core import Core
lazy from pytest_pveha.sim.world.network import Network

TOKEN = 3.0
"""The timeout of thirty-two nodes with the coefficient of older clusters: 3 s + 30 × 650 ms."""
_CONSENSUS = 1.2
_BURSTS = 0.25
"""How often a ring that has another link asks again for what was lost on the one that is given up: oftener than seen
(one node's ring in 8 link losses on corosync 3.1), so that most runs meet it."""
_EARLIEST = 0.38
"""How much earlier than token + consensus a ring may agree on a loss, since it last saw the token before the fault."""


class Corosync:
    """The rings of one world."""

    def __init__(self, world: Core, network: Network) -> None:
        self._world = world
        self._network = network
        self._rng = world.rng("corosync")
        self._luck = world.rng("corosync loses packets")
        self._ring = 4 * self._rng.randint(5, 60)
        self._pending: ScheduledEvent | None = None
        self._lost_at = 0
        self._missed: dict[str, frozenset[int]] = {}
        self._down: set[tuple[int, int, int]] = set()
        self._called_down: set[tuple[int, int, int]] = set()
        """Links that are down, and those that a daemon has noticed, each as its node, the other node and the link."""
        self._waiting: dict[frozenset[int], ScheduledEvent] = {}
        """Rings that have formed and wait for the quorum device, by their members."""
        self.device = Qdevice(world, network, self.reachable, self.say_quorum)
        count = len(world.spec.nodes)
        self.configured_token = world.points.ask("corosync_token", TOKEN)
        """The token timeout in seconds, without the coefficient for further nodes."""
        self.token = self.configured_token + (
            max(0, count - 2) * world.spec.token_coefficient / 1000 if count >= 3 else 0
        )
        network.heartbeat = self.token / 4
        self.consensus = _CONSENSUS * self.token
        self.expected_votes = count + self.device.votes
        self.quorum = 1 if world.spec.two_node else self.expected_votes // 2 + 1
        self._alone: set[str] = set()
        """Nodes that started and haven't met all others since: two_node implies wait_for_all (votequorum(5))."""

    def total_votes(self, node: Node) -> int:
        """Return the votes that the node counts: one for each member, and the quorum device's."""
        return len(node.members) + self.device.counted(node)

    def has_quorum(self, node: Node) -> bool:
        """Return whether the node's votes are enough for quorum."""
        waits = self._world.spec.two_node and node.name in self._alone
        return self._world.points.ask("quorate", not waits and self.total_votes(node) >= self.quorum, node)

    def reachable(self, node: Node) -> list[Node]:
        """Return the nodes that the node can be in a ring with now, by node id, including itself."""
        group = next((group for group in self._groups() if node in group), [])
        return group if node.members == _ids(group) else self._standing(node) or group

    def _standing(self, node: Node) -> list[Node]:
        """Return the node's ring if its token still goes round, though not all of its nodes hear each other."""
        up = self._up()
        ring = [other for other in up if other.ring_id == node.ring_id]
        whole = not node.syncing and node.members == _ids(ring) and passes_token(ring, self._network.linked)
        joining = (other for other in up if other not in ring)
        return ring if whole and not any(self._network.linked(one, node) for one in joining) else []

    def _groups(self) -> list[list[Node]]:
        """Split all running nodes into groups in which every node hears every other.

        If two nodes don't hear each other and others hear both, the one with the lower id is left out.
        """
        up = self._up()
        groups = self._gathered(up)
        if len(groups) > 1 and (torn := torn_pairs(up, self._network.linked)):
            left_out = {one.name for one, _ in torn}
            return self._gathered(sorted(up, key=lambda node: node.name in left_out))
        return groups

    def _gathered(self, nodes: Iterable[Node]) -> list[list[Node]]:
        groups: list[list[Node]] = []
        for node in nodes:
            for group in groups:
                if all(self._network.linked(node, other) for other in group):
                    group.append(node)
                    break
            else:
                groups.append([node])
        return [sorted(group, key=_id) for group in groups]

    def begin(self) -> None:
        """Put all nodes into one ring, as if it had stood for days."""
        ids = frozenset(node.nodeid for node in self._world.nodes.values())
        self._ring += 4
        for node in self._world.nodes.values():
            node.corosync_up, node.members, node.ring_id = True, ids, self._name(ids)
        self._note_links()
        self._called_down = set(self._down)  # the daemons noticed them long ago
        self.device.begin()

    def start(self, node: Node) -> None:
        """Start the daemon: alone at first, with the others two seconds later."""
        node.corosync_up = True
        for links in (self._down, self._called_down):  # a new daemon knows of no link that is down
            links.difference_update({key for key in links if key[0] == node.nodeid})
        self._note_links()
        self._alone.add(node.name)
        self.device.follow()
        self._say(node, "[MAIN  ] Corosync Cluster Engine 3.1.9 starting up")
        self._install([node], ())
        # until the links are up; measured 1.99 and 1.95 s
        self._world.on(node, self._rng.uniform(1.7, 2.0), self.merge, "corosync joins")

    def follow(self) -> None:
        """Follow a change of the network: rings that lost a member break, others join two seconds later."""
        self._calm()
        self.disturbed()
        if self._waiting or any(node.members != _ids(self.reachable(node)) for node in self._up()):
            self._world.timeline.after(self._rng.uniform(1.7, 2.0), self.merge, "corosync joins")

    def _calm(self) -> None:
        """Let nodes go on as before if they hear each other again before the token timeout."""
        late = self._world.timeline.now - self._lost_at > self.token * SECOND
        if self._pending is None or late or any(n.members - _ids(self.reachable(n)) for n in self._up()):
            return
        self._pending.cancel()
        self._pending = None
        for node in self._up():
            self._go_on(node)

    def _go_on(self, node: Node) -> None:
        """End the node's wait for a new ring if it still hears all members of its old one."""
        group = self.reachable(node)
        if any(other.members != _ids(group) for other in group):
            return
        node.syncing = False
        waiting = node.stalled
        node.stalled = []
        for act in waiting:
            self._world.on(node, 0.02, act, "a stalled round goes on")

    def _note_links(self) -> None:
        """Log each link that goes down or comes back, if there are several; with one, the ring's messages say it."""
        links = range(self._world.spec.links)
        if len(links) == 1:
            return
        for node in self._up():
            for other in self._up():
                for link in links if other is not node else ():
                    key = (node.nodeid, other.nodeid, link)
                    up = self._network.link_up(node, other, link)
                    if up == (key not in self._down):
                        continue
                    (self._down.discard if up else self._down.add)(key)
                    noticed = partial(self._notice, node, other, link, up)
                    self._world.on(node, self._rng.uniform(1.6, 1.9), noticed, "corosync warns")

    def _notice(self, node: Node, other: Node, link: int, up: bool) -> None:
        """Log a link's change after enough lost or answered pings: 1.1 to 4.5 s were seen on corosync 3.1.7."""
        key = (node.nodeid, other.nodeid, link)
        if up == (key in self._down):  # the link has changed again
            return
        (self._called_down.discard if up else self._called_down.add)(key)
        carried = any(self._network.link_up(node, other, number) for number in range(self._world.spec.links))
        if not up and carried and self._luck.random() < _BURSTS:
            self._ask_again(node)
        self._say(node, f"[KNET  ] link: host: {other.nodeid} link: {link} is {'up' if up else 'down'}")

    def _ask_again(self, node: Node) -> None:
        """Log requests for packets that were sent over the link before it was given up: a burst within milliseconds."""
        first = self._luck.randint(0x10, 0xFFF0)
        for _ in range(self._luck.randint(15, 60)):
            self._say(node, f"[TOTEM ] Retransmit List: {first:x} ")

    def calls_up(self, node: Node, other: Node, link: int) -> bool:
        """Return whether the node's daemon calls its link to the other node up."""
        if not other.corosync_up:
            return False
        if self._world.spec.links == 1:
            return self._network.link_up(node, other, link)
        return (node.nodeid, other.nodeid, link) not in self._called_down

    def merge(self) -> None:
        """Join nodes that hear each other into one ring, unless a ring is already forming."""
        if self._pending is not None:
            return
        for node in self._up():
            group = self.reachable(node)
            ids = _ids(group)
            if ids in self._waiting:
                continue
            waiting = [ring for ring in self._waiting if ring & ids]
            if waiting or any(n.members != ids for n in group):
                for ring in waiting:
                    self._waiting.pop(ring).cancel()
                rounds = self._world.spec.merge_rounds
                if rounds and len({n.ring_id for n in group}) > 2:
                    self._struggle(group, rounds)
                    return
                self._install(group, ())

    def _struggle(self, group: list[Node], rounds: int) -> None:
        """Merge several rings only after some tries; meanwhile, reads of the cluster file system hang.

        Seen where three nodes had been alone: five rounds of 4.38 s on corosync 3.1.7, and none another time.
        """
        for node in group:
            node.syncing = True
        self._lost_at = self._world.timeline.now
        self._pending = self._world.timeline.after(rounds * self.consensus, self._form, "corosync tries to merge")

    def stop(self, node: Node) -> None:
        """Stop the daemon in good order: the others agree at once."""
        others = [n for n in self.reachable(node) if n is not node]
        self.forget(node)
        if self._pending is None and others:
            self._install(others, ())

    def forget(self, node: Node) -> None:
        """Forget the daemon's membership after it ended, in good order or not."""
        node.corosync_up = node.syncing = False
        node.members = frozenset()
        node.ring_id = ""
        node.stalled.clear()

    def woken(self, node: Node) -> None:
        """Resume a halted daemon: it goes on as before, or the others join it again."""
        self.follow()
        if self._pending is None:
            self._go_on(node)

    def disturbed(self) -> None:
        """Follow silent losses: nodes that miss a member stall, and agree on a new ring after the timeouts."""
        self.device.follow()
        self._note_links()
        missed = {n.name: lost for n in self._up() if (lost := n.members - _ids(self.reachable(n)))}
        if not missed:
            self._send_again()
        if not missed or ((self._pending is not None or self._waiting) and missed == self._missed):
            return
        for waiting in list(self._waiting):
            self._waiting.pop(waiting).cancel()
        self._missed = missed
        self._world.points.tell("members_missed")
        hurt = [node for node in self._up() if node.name in missed]
        early = self._rng.uniform(-_EARLIEST, 0.03)
        torn = torn_pairs(self._up(), self._network.linked)
        late = bool(torn) and torn[0][0] is not self._up()[0]
        gap = self.token + (AGREES if late else 1.0) * self.consensus + early
        first = self._rng.choice(hurt)
        for node in hurt:
            node.syncing = True
            group = self.reachable(node)  # on each side of a cut, the first node to notice tells the others
            self._announce(node, node is (first if first in group else group[0]), early)
        if self._pending is not None:
            self._pending.cancel()
        else:
            self._lost_at = self._world.timeline.now
        self._pending = self._world.timeline.after(gap, self._form, "corosync forms a new membership")

    def _send_again(self) -> None:
        """Log what other nodes send again for two of their ring that don't hear each other."""
        for pair in torn_pairs(self._up(), self._network.linked):
            for node in self._up():
                if node not in pair and node.ring_id == pair[0].ring_id == pair[1].ring_id:
                    self._ask_again(node)

    def _announce(self, node: Node, first: bool, early: float) -> None:
        def say(text: str) -> None:
            if node.syncing:
                self._say(node, text)

        # knet has no complaint about a node that it hears, even if the ring leaves that node out
        heard = _ids([other for other in self._up() if self._network.linked(node, other)])
        for lost in sorted(node.members - _ids(self.reachable(node)) - heard):
            down = self._rng.uniform(1.0, 1.3)
            if self._world.spec.links == 1:
                link = partial(say, f"[KNET  ] link: host: {lost} link: 0 is down")
                self._world.on(node, down, link, "corosync warns")
            active = partial(say, f"[KNET  ] host: host: {lost} has no active links")
            self._world.on(node, down, active, "corosync warns")
        warning = f"[TOTEM ] Token has not been received in {self.token * 750:.0f} ms"
        self._world.on(node, self.token * 0.75 + early, lambda: say(warning), "corosync warns")
        if first:
            failed = (
                f"[TOTEM ] A processor failed, forming new configuration: token timed out ({self.token * 1000:.0f}ms), "
                f"waiting {self.consensus * 1000:.0f}ms for consensus."
            )
            self._world.on(node, self.token + early, lambda: say(failed), "corosync warns")

    def _form(self) -> None:
        self._pending = None
        if torn := torn_pairs(self._up(), self._network.linked):
            self._form_torn(torn)
            return
        done: set[str] = set()
        for node in self._up():
            if node.syncing and node.name not in done:
                group = self.reachable(node)
                done |= {n.name for n in group}
                self._agreed(group, self._silent_to(group))
        self.merge()

    def _silent_to(self, group: list[Node]) -> frozenset[int]:
        """Return the members of these nodes' rings that they don't hear any more."""
        return frozenset(lost for node in group for lost in node.members - _ids(group))

    def _form_torn(self, torn: list[tuple[Node, Node]]) -> None:
        """Form rings that break again, or that never stand; see ``torn_mesh``."""
        in_vain = torn[0][0] is self._up()[0]
        for group in self._groups():
            silent = self._silent_to(group)
            if len(group) == 1 and group[0].syncing:
                alone = partial(self._leave_alone, group[0], silent)
                self._world.on(group[0], 0.0 if in_vain else self.consensus, alone, "corosync leaves a node out")
            elif not in_vain and any(node.syncing for node in group):
                self._agreed(group, silent)
        again = self._form if in_vain else self._break
        self._pending = self._world.timeline.after(self.consensus, again, "corosync gathers again")

    def _leave_alone(self, node: Node, silent: frozenset[int]) -> None:
        if node.syncing and self.reachable(node) == [node]:
            self._install([node], silent)

    def _break(self) -> None:
        """Give up all rings, because a node that only some of their members hear asks to join."""
        self._pending = None
        if not torn_pairs(self._up(), self._network.linked):
            self.merge()
            return
        for node in self._up():
            node.syncing = node.syncing or len(node.members) > 1
        gap = AGREES * self.consensus
        self._pending = self._world.timeline.after(gap, self._form, "corosync forms a new membership")

    def _agreed(self, group: list[Node], silent: frozenset[int]) -> None:
        """Put the ring into force, at once or when the quorum device has decided about it."""
        others = [node for node in self._world.nodes.values() if node not in group]
        seconds = self.device.wait(group, others)
        if not seconds:
            self._install(group, silent)
            return
        ids = _ids(group)
        for node in group:
            self._say(node, "[VOTEQ ] waiting for quorum device Qdevice poll (but maximum for 30000 ms)")
        self._waiting[ids] = self._world.timeline.after(seconds, partial(self._decided, ids, silent), "qdevice decides")

    def _decided(self, ids: frozenset[int], silent: frozenset[int]) -> None:
        """Let the nodes that waited for the device go on, with those that they hear by now."""
        self._waiting.pop(ids, None)
        done: set[str] = set()
        for node in self._up():
            if node.nodeid in ids and node.syncing and node.name not in done:
                group = self.reachable(node)
                done |= {member.name for member in group}
                self._install(group, silent - _ids(group))

    def _install(self, group: list[Node], silent: Iterable[int]) -> None:
        """Make the group one ring; ``silent`` are the members that left without a message."""
        ids = _ids(group)
        self._ring += 4
        ring = self._name(ids)
        before = {node.name: (node.members, self._world.quorate(node), self.has_quorum(node)) for node in group}
        for node in group:
            node.members = ids
            node.ring_id = ring
            node.syncing = False
            if len(ids) == len(self._world.nodes):
                self._alone.discard(node.name)
        self.device.decided(group)
        for node in group:
            self._record(node, before[node.name][0], before[node.name][2], frozenset(silent))
        left = sorted(frozenset().union(*(old for old, _, _ in before.values())) - ids)
        quorate = any(self.has_quorum(node) for node in group)
        data = {"members": sorted(ids), "left": left, "ring": ring, "quorate": quorate}
        self._world.truth("membership", data)
        for node in group:
            self._world.follow_quorum(node, before[node.name][1])
        for position, node in enumerate(group):
            waiting = node.stalled
            node.stalled = []
            for act in waiting:
                # after the daemon has synchronised: 2 to 5 ms for the ring, 10 for the file system
                self._world.on(node, 0.02 + 0.003 * position, act, "a stalled round goes on")
        if left:
            self._world.points.tell("members_lost", group)

    def _record(self, node: Node, old: frozenset[int], was_quorate: bool, silent: frozenset[int]) -> None:
        ids = node.members
        joined = sorted(ids - old)
        left = sorted(old - ids)
        self._say(node, f"[QUORUM] Sync members[{len(ids)}]: {_list(ids)}")
        if joined:
            self._say(node, f"[QUORUM] Sync joined[{len(joined)}]: {_list(joined)}")
        if left:
            self._say(node, f"[QUORUM] Sync left[{len(left)}]: {_list(left)}")
        changes = f" Members joined: {_list(joined)}" if joined else ""
        changes += f" Members left: {_list(left)}" if left else ""
        self._say(node, f"[TOTEM ] A new membership ({node.ring_id}) was formed.{changes}")
        if failed := [n for n in left if n in silent]:
            self._say(node, f"[TOTEM ] Failed to receive the leave message. failed: {_list(failed)}")
        self.say_quorum(node, bool(old) and was_quorate, self.has_quorum(node))
        self._say(node, f"[QUORUM] Members[{len(ids)}]: {_list(ids)}")
        self._say(node, "[MAIN  ] Completed service synchronization, ready to provide service.")

    def say_quorum(self, node: Node, had: bool, has: bool) -> None:
        """Log that the node gained or lost quorum."""
        if has and not had:
            self._say(node, "[QUORUM] This node is within the primary component and will provide service.")
        if had and not has:
            self._say(node, "[QUORUM] This node is within the non-primary component and will NOT provide any services.")

    def _say(self, node: Node, text: str) -> None:
        # corosync itself indents its lines by two blanks
        self._world.log(node, "corosync", f"  {text}")

    def _up(self) -> list[Node]:
        """Return the nodes whose daemon runs and isn't halted."""
        return sorted((n for n in self._world.nodes.values() if n.corosync_up and not n.stopped("corosync")), key=_id)

    def _name(self, ids: frozenset[int]) -> str:
        return f"{min(ids):x}.{self._ring:x}"


def _id(node: Node) -> int:
    return node.nodeid


def _ids(nodes: Iterable[Node]) -> frozenset[int]:
    return frozenset(node.nodeid for node in nodes)


def _list(ids: Iterable[int]) -> str:
    return " ".join(str(nodeid) for nodeid in sorted(ids))
