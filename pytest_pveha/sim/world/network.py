"""Which nodes reach each other: addresses, packet filters on the nodes, and what a filter does to a packet.

Filters are tables of chains as in nft; iptables' chains are one such table. They live in the kernel, so a dead node has
none. Sources: nft(8), iptables(8); ports: corosync.conf(5), mcastport plus link number, and pveproxy(8).
"""

from dataclasses import dataclass, field

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.traffic import Traffic
lazy from pytest_pveha.sim.world.bonds import Bonds
lazy from pytest_pveha.sim.world.core import Core
lazy from pytest_pveha.sim.world.model import Node
lazy from pytest_pveha.sim.world.switches import Switches

COROSYNC_PORT = 5405
API_PORT = 8006
SSH_PORT = 22
QNETD_PORT = 5403
OUTSIDE = "10.99.200.1"
"""The address of clients outside the cluster, unless they come through a node."""
_ANY_PORT = 45678
"""Stands for a client's port."""
_PACKET_BYTES = 108
"""The size of a corosync heartbeat, with its headers."""
IN = "input"
OUT = "output"


@dataclass(frozen=True, slots=True)
class Packet:
    """The fields of a packet that filters match."""

    source: str
    destination: str
    protocol: str
    source_port: int
    destination_port: int


@dataclass(eq=False, slots=True)
class FirewallRule:
    """One line of a chain: what it matches, and what happens to the packet. An empty match matches everything.

    ``verdict``: drop, accept, reject, ``jump CHAIN``, or empty. ``text`` is the rule as its tool prints it.
    """

    text: str
    verdict: str = ""
    sources: frozenset[str] = frozenset()
    destinations: frozenset[str] = frozenset()
    protocol: str = ""
    source_ports: tuple[tuple[int, int], ...] = ()
    destination_ports: tuple[tuple[int, int], ...] = ()
    counter: bool = False
    packets: float = 0.0
    counted_at: int = 0

    def matches(self, packet: Packet) -> bool:
        """Return whether the rule matches the packet."""
        return (
            (not self.sources or packet.source in self.sources)
            and (not self.destinations or packet.destination in self.destinations)
            and self.protocol in ("", packet.protocol)
            and _within(packet.source_port, self.source_ports)
            and _within(packet.destination_port, self.destination_ports)
        )


@dataclass(slots=True)
class Chain:
    """Rules in order. ``hook`` is input or output for a base chain, which all packets enter, else empty."""

    name: str
    hook: str = ""
    priority: int = 0
    policy: str = "accept"
    rules: list[FirewallRule] = field(default_factory=list)


@dataclass(slots=True)
class FirewallTable:
    """A named set of chains, added and deleted as one."""

    name: str
    comment: str = ""
    chains: dict[str, Chain] = field(default_factory=dict)

    @property
    def is_unused(self) -> bool:
        """Whether it is the table of iptables as every node has it: built-in chains that let everything pass."""
        plain = all(chain.hook and chain.policy == "accept" and not chain.rules for chain in self.chains.values())
        return self.name == "ip filter" and plain

    def drops(self, hook: str, packet: Packet) -> bool:
        """Return whether the table drops a packet at that hook."""
        hooked = [chain for chain in self.chains.values() if chain.hook == hook]
        return any((self._verdict(chain, packet, 0) or chain.policy) in ("drop", "reject") for chain in hooked)

    def _verdict(self, chain: Chain, packet: Packet, depth: int) -> str:
        for rule in chain.rules:
            if not rule.matches(packet):
                continue
            verdict = rule.verdict
            if verdict.startswith("jump ") and depth < 16:
                verdict = self._verdict(self.chains[verdict[5:]], packet, depth + 1)
            if verdict == "return":
                return ""
            if verdict in ("drop", "accept", "reject"):
                return verdict
        return ""


class Network:
    """The wires and filters between the nodes of one world."""

    def __init__(self, world: Core, switches: Switches, bonds: Bonds) -> None:
        self._world = world
        self._switches = switches
        self._bonds = bonds
        self.heartbeat = 1.0
        """Seconds between two packets with which corosync looks for a node it misses; corosync sets it."""
        self.device_up = bool(world.spec.qdevice)
        """Whether the quorum device's machine runs."""
        self._tables: dict[str, dict[str, FirewallTable]] = {name: {} for name in world.nodes}
        self.traffic = Traffic(world, self)

    @staticmethod
    def address(node: Node, link: int = 0) -> str:
        """Return the node's address on a corosync link; nothing outside the simulated site reaches it."""
        return f"10.99.{link}.{10 + node.nodeid}"

    def management(self, node: Node) -> str:
        """Return the address at which clients reach the node: with several corosync links, on a network of its own."""
        return self.address(node) if self._world.spec.links == 1 else f"10.99.200.{10 + node.nodeid}"

    @staticmethod
    def bmc_address(node: Node) -> str:
        """Return the address of the node's BMC, on a network of its own."""
        return f"10.99.201.{10 + node.nodeid}"

    @staticmethod
    def guest_address(vmid: int, nic: str = "net0") -> str:
        """Return the guest's address on that NIC."""
        return f"10.{97 - int(nic.removeprefix('net'))}.{vmid >> 8 & 255}.{vmid & 255}"

    def addresses(self, node: Node) -> tuple[str, ...]:
        """Return the node's addresses on all corosync links."""
        return tuple(self.address(node, link) for link in range(self._world.spec.links))

    def node_at(self, host: str) -> Node | None:
        """Return the node with that address."""
        return next((node for node in self._world.nodes.values() if host in self.addresses(node)), None)

    # filters

    def tables(self, node: Node) -> dict[str, FirewallTable]:
        """Return the node's tables by name, such as ``inet pveha``. Call ``changed`` after you change them."""
        return self._tables[node.name]

    def changed(self, node: Node) -> None:
        """Apply the node's changed filters."""
        for table in self._tables[node.name].values():
            for chain in table.chains.values():
                for rule in chain.rules:
                    self._start(node, rule)
        self._world.truth("filters", {"node": node.name, "tables": sorted(self._tables[node.name])})
        self._world.network_changed()
        if not any(self._tables.values()):
            self._world.points.tell("filters_gone", node)

    def forget(self, node: Node) -> None:
        """Remove the filters of a dead node."""
        self._tables[node.name].clear()
        self.traffic.forget(node)

    def count(self, node: Node, rule: FirewallRule) -> int:
        """Return how many packets the rule has counted: corosync keeps looking for nodes that it misses."""
        now = self._world.timeline.now
        senders = sum(self._meets(node, rule, other) for other in self._world.nodes.values() if other is not node)
        rule.packets += senders * (now - rule.counted_at) / SECOND / self.heartbeat
        rule.counted_at = now
        return int(rule.packets)

    @staticmethod
    def bytes_of(packets: int) -> int:
        """Return the size of that many counted packets."""
        return packets * _PACKET_BYTES

    def _start(self, node: Node, rule: FirewallRule) -> None:
        if not rule.counted_at:
            rule.counted_at = self._world.timeline.now
        else:
            self.count(node, rule)

    def _meets(self, node: Node, rule: FirewallRule, other: Node) -> int:
        """Return how many streams of heartbeats between the two nodes pass the rule."""
        if not (node.corosync_up and other.corosync_up):
            return 0
        streams = 0
        for link in range(self._world.spec.links):
            port = COROSYNC_PORT + link
            mine = self.address(node, link)
            theirs = self.address(other, link)
            going = Packet(mine, theirs, "udp", port, port)
            coming = Packet(theirs, mine, "udp", port, port)
            streams += rule.matches(going)
            streams += rule.matches(coming) and not self._dropped(other, OUT, coming)
        return streams

    def _dropped(self, node: Node, hook: str, packet: Packet) -> bool:
        return any(table.drops(hook, packet) for table in self._tables[node.name].values())

    # reachability

    def hears(self, hearer: Node, speaker: Node, protocol: str, source_port: int, port: int, link: int = 0) -> bool:
        """Return whether neither the speaker's output filter nor the hearer's input filter drops the packet."""
        if not (self._tables[speaker.name] or self._tables[hearer.name]):
            return True
        packet = Packet(self.address(speaker, link), self.address(hearer, link), protocol, source_port, port)
        return not self._dropped(speaker, OUT, packet) and not self._dropped(hearer, IN, packet)

    def link_up(self, one: Node, other: Node, link: int) -> bool:
        """Return whether corosync calls the link up: heartbeats and their answers arrive."""
        if not (one.link_up and other.link_up and self.carried(link)):
            return False
        if not all(self._bonds.carries(node, f"corosync{link}") for node in (one, other)):
            return False
        port = COROSYNC_PORT + link
        heard = self.hears(one, other, "udp", port, port, link) and self.hears(other, one, "udp", port, port, link)
        heard = heard and not self.traffic.cuts(one, other, link)
        return self._world.points.ask("corosync_link_up", heard, one, other, link)

    def carried(self, link: int) -> bool:
        """Return whether a switch carries the corosync link."""
        return self._switches.carries(f"corosync{link}")

    def linked(self, one: Node, other: Node) -> bool:
        """Return whether any corosync link between the two nodes is up."""
        return one is other or any(self.link_up(one, other, link) for link in range(self._world.spec.links))

    def echoed(self, node: Node, host: str) -> bool:
        """Return whether the node's pings to the machine are answered."""
        other = self.node_at(host)
        if other is None:
            there = host == self._world.spec.qdevice_host and self.device_up
            return there and self._switches.carry_device and self._echo_out(node, host)
        link = self.addresses(other).index(host)
        if other is node:
            return True
        if not (other.running and self.carried(link)):
            return False
        return self.hears(other, node, "icmp", 0, 0, link) and self.hears(node, other, "icmp", 0, 0, link)

    def _echo_out(self, node: Node, host: str) -> bool:
        mine = self.address(node)
        going = Packet(mine, host, "icmp", 0, 0)
        coming = Packet(host, mine, "icmp", 0, 0)
        return not self._dropped(node, OUT, going) and not self._dropped(node, IN, coming)

    def reaches(self, node: Node, host: str, mine: str = "", port: int = QNETD_PORT) -> bool:
        """Return whether the node can open TCP connections to a machine outside; by default to qnetd."""
        mine = mine or self.address(node)
        going = Packet(mine, host, "tcp", _ANY_PORT, port)
        coming = Packet(host, mine, "tcp", port, _ANY_PORT)
        there = node.running and (host != self._world.spec.qdevice_host or self._device_there(node))
        return there and not self._dropped(node, OUT, going) and not self._dropped(node, IN, coming)

    def _device_there(self, node: Node) -> bool:
        return self._switches.carry_device and self._world.points.ask("device_reachable", True, node)

    def carries(self, client: Node, server: Node, mine: str, theirs: str, port: int) -> bool:
        """Return whether the filters let a TCP connection between these addresses of two nodes pass."""
        if not (self._tables[client.name] or self._tables[server.name]):
            return True
        going = Packet(mine, theirs, "tcp", _ANY_PORT, port)
        coming = Packet(theirs, mine, "tcp", port, _ANY_PORT)
        return not (
            self._dropped(client, OUT, going)
            or self._dropped(server, IN, going)
            or self._dropped(server, OUT, coming)
            or self._dropped(client, IN, coming)
        )

    @property
    def seen_from(self) -> str:
        """The source address of clients, as the nodes see it."""
        through = self._world.spec.way_through
        return self.management(self._world.nodes[through]) if through else OUTSIDE

    def lets_in(self, node: Node, port: int) -> bool:
        """Return whether the node's filters let clients reach the port, and its answers leave."""
        if not self._tables[node.name]:
            return True
        mine = self.management(node)
        theirs = self.seen_from
        coming = Packet(theirs, mine, "tcp", _ANY_PORT, port)
        going = Packet(mine, theirs, "tcp", port, _ANY_PORT)
        return not self._dropped(node, IN, coming) and not self._dropped(node, OUT, going)

    def talks(self, client: Node, server: Node, port: int) -> bool:
        """Return whether the one node can open a TCP connection to that port of the other."""
        return client is server or (
            self.hears(server, client, "tcp", _ANY_PORT, port) and self.hears(client, server, "tcp", port, _ANY_PORT)
        )


def _within(port: int, ranges: tuple[tuple[int, int], ...]) -> bool:
    return not ranges or any(low <= port <= high for low, high in ranges)
