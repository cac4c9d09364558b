"""Lines about fence paths, round trips, guests' networks, corosync's ring and the load of NICs."""

from collections.abc import Sequence

from pytest_pveha.logbook.json_models import Omitted, model
from pytest_pveha.logbook.kinds.base import ANSWERS, LineData


@model
class PathLine(LineData):
    """What a node's BMC answered to another node. Answers are yes, no or cant_tell."""

    KIND = "path"

    peer: str = ""
    bmc: str = ""
    answer: str = ""
    saw: str = ""
    before: int = 0
    after: int = 0
    least: float = 0.0
    """The seconds that it took by the peer's clock."""
    own: str = ""
    """Whether the BMC belongs to the node that it is meant for."""
    own_saw: str = ""
    may: str = ""
    """Whether our user may switch the node's power."""
    may_saw: str = ""

    @property
    def seconds(self) -> tuple[float, float]:
        """The least time by the peer's clock, and the greatest by ours."""
        # nanoseconds to seconds, rounded up to a microsecond
        most = -((self.before - self.after) // 1000) / 1_000_000
        return min(self.least, most), most

    @property
    def is_sound(self) -> bool:
        known = all(answer in ANSWERS for answer in (self.answer, self.own, self.may))
        return bool(self.peer and self.bmc) and known and self.before <= self.after and self.least >= 0


@model
class Echo(LineData):
    """Echoes from a node to an address of another machine, in the order of sending. ``times`` are in ms."""

    KIND = "echo"

    source: str = ""
    target: str = ""
    address: str = ""
    rooms: Sequence[str | None] = ()
    sent: int = 0
    """The number of requests; 0 if the node couldn't be asked."""
    times: Sequence[float] = ()
    before: int | None = None
    after: int | None = None
    ring_average: float | None = None
    """The average round trip that corosync measured, in ms."""
    ring_longest: float | None = None
    saw: str = ""
    link_down: Omitted[bool] = False
    """Whether corosync said that its link to that address is down."""

    @property
    def is_sound(self) -> bool:
        possible = len(self.times) <= self.sent and all(time >= 0 for time in self.times)
        return bool(self.source and self.target) and possible


@model
class GuestNetworkLine(LineData):
    """A bridge or VLAN on one node that a fault may cut, and the probe that crosses it."""

    KIND = "network"

    node: str = ""
    network: str = ""
    guests: Sequence[str] = ()
    """Those that run in it on that node."""
    probe: str = ""
    """Empty if nothing in it responded before the fault."""
    witnesses: Sequence[str] = ()
    """The guests, or the node, whose addresses the probe asks."""
    size: int = 0
    """Bytes of its pings; 0 if it connects to a port."""


@model
class RingLine(LineData):
    """What a node's corosync measured since its last such line, while its network was slow or full. Times are in ms."""

    KIND = "ring"

    node: str = ""
    token: float = 0.0
    """The token timeout in force."""
    token_wait: float = 0.0
    """How long ago the token had last come."""
    tokens_lost: int = 0
    retransmits: int = 0
    peer: str = ""
    link: int | None = None
    """The slowest of the links that carried corosync's messages; None if no ping was answered on them."""
    least: float | None = None
    most: float | None = None
    """The bounds of the mean round trip on that link."""

    @property
    def is_sound(self) -> bool:
        counts = min(self.token_wait, self.tokens_lost, self.retransmits) >= 0
        return bool(self.node) and self.token > 0 and counts and 0 <= (self.least or 0) <= (self.most or 0)


@model
class NicLoad(LineData):
    """What was sent over a NIC on average while its network was filled, and the NIC's speed, in Mbit/s."""

    KIND = "nic.load"

    node: str = ""
    nic: str = ""
    speed: float = 0.0
    sent: float = 0.0
    senders: Omitted[Sequence[str]] = ()
    """The nodes that sent to this NIC. Without them the node itself sent."""

    @property
    def share(self) -> float:
        """The per cent of its speed."""
        return 100 * self.sent / self.speed

    @property
    def is_sound(self) -> bool:
        return self.speed > 0 and self.sent >= 0
