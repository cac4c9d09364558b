"""The site's layout: rooms, power feeds and switches. Only the inventory knows them."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_pveha.inventory.rooms import third_room

DEVICE = "quorum device"
"""The name of the quorum device's machine in ``RoomConnections``."""


@dataclass(frozen=True, slots=True)
class Layout:
    """Rooms, switches and power feeds by name."""

    rooms: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Room → its nodes, in the inventory's order. Nodes without a room are missing."""
    feeds: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Node → its power feeds."""
    ups: Mapping[str, str] = field(default_factory=dict)
    """Feed → its UPS, if the inventory names one."""
    switches: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Network → the switches that connect it. One of them suffices."""
    cidrs: Mapping[str, str] = field(default_factory=dict)
    """Network → its addresses, if the inventory gives them."""
    device: str = ""
    """The address of the quorum device's machine; empty if there is none."""
    device_room: str = ""
    device_switch: str = ""
    ceph_tiebreaker: str = ""
    """The name of the tiebreaker mon of a stretched Ceph cluster."""
    ceph_room: str = ""
    interfaces: Mapping[str, str] = field(default_factory=dict)
    """Network → its interface or bridge on every node, if the inventory names one."""

    def room_of(self, node: str) -> str:
        """Return that node's room; empty if it has none."""
        return next((room for room, nodes in self.rooms.items() if node in nodes), "")

    @property
    def arbiter_room(self) -> str:
        """Return the room of corosync's tiebreaker, a quorum device or a node; empty if there is none or it is
        unknown."""
        return self.device_room if self.device else third_room(self.rooms)

    def on_switch(self, switch: str) -> tuple[str, ...]:
        """Return the networks that only that switch connects."""
        return tuple(network for network, over in self.switches.items() if over == (switch,))

    def only_feed(self, feed: str) -> tuple[str, ...]:
        """Return the nodes whose only power feed is that one."""
        return tuple(node for node, feeds in self.feeds.items() if feeds == (feed,))


@dataclass(frozen=True, slots=True)
class RoomConnections:
    """Connections between the rooms of a stretched site, each from a node to another machine."""

    between: tuple[tuple[str, str], ...]
    """From each node to each node of another room."""
    to_device: tuple[tuple[str, str], ...]
    """From each node to the quorum device's machine; empty if there is none."""

    @property
    def only_between(self) -> RoomConnections:
        return RoomConnections(self.between, ())

    @property
    def only_to_device(self) -> RoomConnections:
        return RoomConnections((), self.to_device)

    @classmethod
    def of(cls, layout: Layout) -> RoomConnections:
        """Return each ordered pair of nodes in different rooms, and each node's connection to the quorum device."""
        placed = [(node, room) for room, nodes in layout.rooms.items() for node in nodes]
        return cls(
            tuple((start, end) for start, room in placed for end, other_room in placed if room != other_room),
            tuple((node, DEVICE) for node, _ in placed) if layout.device else (),
        )
