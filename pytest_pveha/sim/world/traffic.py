"""What slows the nodes' networks: netem behind tc filters, and streams that fill a node's switch port.

knet keeps a moving average of 2048 pings for each link (corosync.conf(5), knet_ping_precision). It calls a link down
when no answer has come for half of the token timeout.
"""

from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Protocol

from pytest_pveha.base.clock import SECOND
lazy from pytest_pveha.sim.world.core import Core

if TYPE_CHECKING:
    from pytest_pveha.sim.world.model import Node

SAMPLES = 2048
SPEED = 10_000
"""Mbit/s of every NIC."""
_PORT = 5405
_FULL = 0.94
"""The share of a NIC's speed that TCP reaches."""
_QUEUE_MS = 3.0
"""What a packet waits in the queue of a full port."""
_PACKETS = 30
"""Packets a second that corosync sends to another node over the link that it uses."""
_HOPELESS = 50.0
"""Per cent of loss from which a link stays down."""


class Links(Protocol):
    """Corosync's links; see ``Network``."""

    heartbeat: float

    @staticmethod
    def address(node: Node, link: int = 0) -> str: ...


@dataclass(slots=True)
class Asked:
    """A copy's requests to one address."""

    via: str
    last: int
    tries: int = 0
    pause: float = 0.0
    """The longest seconds between two tries, until one was handed on."""
    was_handed_on: bool = False
    ports: set[tuple[str, int]] = field(default_factory=set)

    def count(self, now: int) -> None:
        if not self.was_handed_on:
            self.pause = max(self.pause, (now - self.last) / SECOND)
        self.tries = self.tries + 1
        self.last = now


@dataclass(slots=True)
class Neighbour:
    """The program in a copy's closed network."""

    nics: list[str]
    wanted: list[int] = field(default_factory=list)
    """The ports that it was last told to try."""
    swept: list[list[int]] = field(default_factory=list)
    """The first and last ports of the ranges that it goes through."""
    spoken_to: list[int] = field(default_factory=list)
    """Those of them that count only once their application replies."""
    leases: dict[str, str] = field(default_factory=dict)
    """The addresses that it was told to hand out, by the NIC's port."""
    asked: dict[str, Asked] = field(default_factory=dict)
    peers: dict[str, str] = field(default_factory=dict)
    """An address that the copy may reach → the first bridge of the copy that has it."""
    gave_way: bool = False
    """Whether it has stopped its copy for lack of memory."""


@dataclass(slots=True)
class Bridge:
    """A Linux bridge, with the kernel's defaults."""

    vlan_aware: bool = False
    up: bool = False
    arp: bool = True
    mtu: int = 1500
    switches: dict[str, str] = field(default_factory=lambda: {"rp_filter": "0", "disable_ipv6": "0"})
    uplinks: list[str] = field(default_factory=list)
    neighbour: Neighbour | None = None
    """The program that talks to the copy on it, and ends with it."""

    @property
    def is_closed(self) -> bool:
        """Whether its frames reach neither another network nor the node."""
        return not self.uplinks and not self.arp and "0" not in self.switches.values()


@dataclass(slots=True)
class Netem:
    """A netem qdisc on an ifb device."""

    delay_ms: float
    loss_percent: float
    since: int


@dataclass(frozen=True, slots=True)
class Filter:
    """A filter that redirects outgoing UDP packets to a device."""

    interface: str
    priority: int
    address: str
    port: int
    device: str


@dataclass(frozen=True, slots=True, eq=False)
class TrafficStream:
    """A process that sends as fast as it can."""

    pid: int
    line: str
    sender: Node
    nic: str
    receiver: Node
    port: str
    """The receiver's NIC."""
    links: tuple[int, ...]
    """The corosync links over that NIC."""


@dataclass(slots=True)
class Kernel:
    """The traffic control and the streams of one node."""

    devices: dict[str, Netem | None] = field(default_factory=dict)
    clsact: set[str] = field(default_factory=set)
    filters: list[Filter] = field(default_factory=list)
    streams: list[TrafficStream] = field(default_factory=list)
    arriving: list[TrafficStream] = field(default_factory=list)
    """The other nodes' streams to this one."""
    received: dict[str, float] = field(default_factory=dict)
    """NIC → bytes."""
    bridges: dict[str, Bridge] = field(default_factory=dict)
    """Those that were added since the boot."""


class Traffic:
    """The delays and loads of one world. Call ``settle`` before you change a kernel, and ``changed`` afterwards."""

    def __init__(self, world: Core, network: Links) -> None:
        self._world = world
        self._network = network
        self.kernels = {name: Kernel() for name in world.nodes}
        self._raised: dict[tuple[str, str, int], float] = {}
        """Node, other node and link → ms by which the link's average is above its usual value."""
        self._settled = 0

    def pongs(self, at: int | None = None) -> int:
        """Return how many pings each link has answered since the site began."""
        return int((self._world.timeline.now if at is None else at) / SECOND / self._network.heartbeat)

    def settle(self) -> None:
        """Bring averages and counters up to now."""
        now = self._world.timeline.now
        nodes = self._world.nodes.values()
        kept = (1 - 1 / SAMPLES) ** (self.pongs() - self.pongs(self._settled))
        seconds = (now - self._settled) / SECOND
        self._settled = now
        if not self._raised and not any(kernel.filters or kernel.streams for kernel in self.kernels.values()):
            return
        for node in nodes:
            kernel = self.kernels[node.name]
            for port in {stream.port for stream in kernel.arriving}:
                senders = {one.sender.name: one for one in kernel.arriving if one.port == port}.values()
                rate = min(self._rate(node, port), sum(self._rate(one.sender, one.nic) for one in senders))
                kernel.received[port] = kernel.received.get(port, 0.0) + rate * 1e6 / 8 * seconds
            for other in nodes:
                for link in range(self._world.spec.links) if other is not node else ():
                    key = (node.name, other.name, link)
                    delay = self.round_trip(node, other, link)
                    self._raised[key] = self._raised.get(key, 0.0) * kept + delay * (1 - kept)

    def changed(self, node: Node) -> None:
        """Apply what has changed in the node's kernel."""
        kernel = self.kernels[node.name]
        self._world.truth("traffic", {"node": node.name, "filters": len(kernel.filters), "load": len(kernel.streams)})
        self._world.network_changed()

    def forget(self, node: Node) -> None:
        """Clear the kernel of a dead node."""
        self.settle()
        kernel = self.kernels[node.name]
        for stream in (*kernel.streams, *kernel.arriving):
            self._remove(stream)
        self.kernels[node.name] = Kernel()

    def start(self, stream: TrafficStream, seconds: float) -> None:
        """Let the stream run for so many seconds."""
        self.settle()
        self.kernels[stream.sender.name].streams.append(stream)
        self.kernels[stream.receiver.name].arriving.append(stream)
        self._world.on(stream.sender, seconds, partial(self.stop, stream), "a stream ends")
        self.changed(stream.sender)

    def stop(self, stream: TrafficStream) -> None:
        """End the stream if it still runs."""
        if stream in self.kernels[stream.sender.name].streams:
            self.settle()
            self._remove(stream)
            self.changed(stream.sender)

    def _remove(self, stream: TrafficStream) -> None:
        self.kernels[stream.sender.name].streams.remove(stream)
        self.kernels[stream.receiver.name].arriving.remove(stream)

    def _rate(self, node: Node, nic: str) -> float:
        return self._world.points.ask("throughput", _FULL * (self._world.spec.link_mbit or SPEED), node, nic)

    def raised(self, node: Node, other: Node, link: int) -> float:
        """Return the ms by which the link's average was above its usual value when it was last settled."""
        return self._raised.get((node.name, other.name, link), 0.0)

    def round_trip(self, node: Node, other: Node, link: int) -> float:
        """Return the ms that netem and full ports add to a round trip on that link."""
        return self._delay(node, other, link) + self._delay(other, node, link)

    def cuts(self, node: Node, other: Node, link: int) -> bool:
        """Return whether the link is so slow or lossy that knet gives it up."""
        if not any(self.kernels[one.name].filters or self.kernels[one.name].arriving for one in (node, other)):
            return False
        both = filter(None, (self._netem(node, other, link), self._netem(other, node, link)))
        lossy = any(netem.loss_percent >= _HOPELESS for netem in both)
        return lossy or self.round_trip(node, other, link) >= 2000 * self._network.heartbeat

    def packets(self, node: Node, device: str) -> tuple[int, int]:
        """Return how many packets the netem of that device has passed on, and how many it has dropped."""
        kernel = self.kernels[node.name]
        if (netem := kernel.devices[device]) is None or not self._world.points.ask("filters_reached", True, node):
            return 0, 0
        flows = sum(one.device == device for one in kernel.filters)
        count = int(flows * _PACKETS * (self._world.timeline.now - netem.since) / SECOND)
        dropped = int(count * netem.loss_percent / 100)
        return count - dropped, dropped

    def _delay(self, node: Node, other: Node, link: int) -> float:
        netem = self._netem(node, other, link)
        senders = {stream.sender.name for stream in self.kernels[other.name].arriving if link in stream.links}
        # a single sender can't offer more than the port takes: the queue is in its own NIC
        full = len(senders) > 1 or node.name in senders
        queued = self._world.points.ask("queue_ms", _QUEUE_MS, other) if full else 0.0
        return (netem.delay_ms if netem else 0.0) + queued

    def _netem(self, node: Node, other: Node, link: int) -> Netem | None:
        kernel = self.kernels[node.name]
        flow = (self._network.address(other, link), _PORT + link)
        device = next((one.device for one in kernel.filters if (one.address, one.port) == flow), "")
        return kernel.devices.get(device) if device and self._world.points.ask("filters_reached", True, node) else None
