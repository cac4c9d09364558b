"""A part of ``neighbour.py``: note what the copy asks for, and exchange its packets with other copies' programs.

The program of a copy that may open connections connects to its peer's program. Replies come back on that socket, and
nothing else does.
"""

import contextlib
import socket
import struct
import time
from collections import OrderedDict
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import Any

from pytest_pveha.handles.programs.background import require_own_user
from pytest_pveha.handles.programs.neighbour_packets import (
    ICMP,
    ICMPV6,
    LARGEST,
    OFFLOAD,
    TCP,
    UDP,
    Packet,
    parsed,
    widen,
)

NEVER_NEEDED = {(UDP, 123), (UDP, 162), (UDP, 514), (TCP, 514), (TCP, 601), (TCP, 6514)}
"""NTP, SNMP traps and syslog."""
MOST_ASKED = 1024
MOST_PORTS = 64
MOST_FLOWS = 16384
MOST_CALLERS = 256
BATCH = 64
"""Packets that we read from one socket before the others have their turn."""

Deliver = Callable[[Packet], None]


def packets_point(bridge: str) -> str:
    """Return the abstract socket at which the program on that bridge takes packets."""
    return f"\0{bridge}-packets"


def remember(table: OrderedDict[Any, Any], key: Hashable, value: object) -> None:
    """Store the value, and forget the one that was stored longest ago if the table is full."""
    table[key] = value
    table.move_to_end(key)
    if len(table) > MOST_FLOWS:
        table.popitem(last=False)


def flow(protocol: int, own: bytes, other: bytes, ports: bytes) -> Hashable:
    """Return the key of a connection. ICMP and later fragments belong to any connection between their addresses."""
    if protocol in (ICMP, ICMPV6) or (protocol in (TCP, UDP) and not ports):
        return own, other
    return own, other, protocol, ports


@dataclass
class Asked:
    """The copy's requests to one address."""

    last: float
    tries: int = 0
    pause: float = 0.0
    via: bytes = b""
    was_handed_on: bool = False
    ports: set[tuple[str, int]] = field(default_factory=set)


class Peers:
    """The other copies, as far as this one reaches them or they reach it."""

    def __init__(self, listener: socket.socket, deliver: Deliver) -> None:
        self.listener = listener
        self._deliver = deliver
        self.asked: dict[bytes, Asked] = {}
        self._bridges: dict[bytes, str] = {}
        """An address that the copy may reach, and the bridge of the copy that has it."""
        self._called: dict[str, socket.socket] = {}
        self._callers: list[socket.socket] = []
        self._flows: OrderedDict[Hashable, socket.socket] = OrderedDict()
        """The connections that other copies have opened, each with its caller."""
        self._ways_back: OrderedDict[Hashable, Deliver] = OrderedDict()
        """How a reply reaches the NIC and the VLAN from which the request came."""

    def connect(self, peers: dict[str, str]) -> None:
        self._bridges = {ip_address(address).packed: bridge for address, bridge in peers.items()}
        for bridge in self._called.keys() - peers.values():
            self._called.pop(bridge).close()

    def links(self) -> list[socket.socket]:
        return [*self._called.values(), *self._callers]

    # --- from the copy

    def hand_back(self, packet: Packet) -> bool:
        """Send a reply to the copy that has opened its connection. Return False if the packet is no such reply."""
        caller = self._flows.get(flow(packet.protocol, packet.source, packet.target, packet.ports))
        return caller is not None and not packet.opens and self._send(caller, packet)

    def hand_on(self, packet: Packet, way_back: Deliver) -> bool:
        """Send the packet to the copy that has its target. Return False if we reach no such copy."""
        bridge = self._bridges.get(packet.target)
        link = self._call(bridge) if bridge else None
        if link is None:
            return False
        remember(self._ways_back, (packet.source, packet.target), way_back)
        return self._send(link, packet)

    def note(self, packet: Packet, via: bytes, *, was_handed_on: bool) -> None:
        """Count the packet if it asks for a service."""
        is_request = packet.is_syn or (packet.protocol == UDP and bool(packet.ports))
        if not is_request or (packet.protocol, packet.port) in NEVER_NEEDED:
            return
        if packet.target not in self.asked and len(self.asked) >= MOST_ASKED and not was_handed_on:
            return
        now = time.monotonic()
        asked = self.asked.setdefault(packet.target, Asked(now))
        if not asked.was_handed_on:
            asked.pause = max(asked.pause, now - asked.last)
        if len(asked.ports) < MOST_PORTS:
            asked.ports.add(("tcp" if packet.is_syn else "udp", packet.port))
        asked.tries += 1
        asked.last = now
        asked.via = via or asked.via
        asked.was_handed_on |= was_handed_on

    def _call(self, bridge: str) -> socket.socket | None:
        if bridge not in self._called:
            link = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
            try:
                link.connect(packets_point(bridge))
                require_own_user(link)
                widen(link)
            except OSError:
                link.close()
                return None
            self._called[bridge] = link
        return self._called[bridge]

    def _send(self, link: socket.socket, packet: Packet) -> bool:
        try:
            link.sendmsg([packet.offload, packet.data])
        except BlockingIOError:  # a switch with a full queue drops the packet too
            return True
        except OSError:
            return False
        return True

    # --- from other programs

    def accept(self) -> None:
        link = self.listener.accept()[0]
        try:
            require_own_user(link)
        except PermissionError:
            link.close()
            return
        link.setblocking(False)
        widen(link)
        self._callers.append(link)
        if len(self._callers) > MOST_CALLERS:
            self._drop(self._callers[0])

    def receive(self, link: socket.socket) -> None:
        """Pass the packets that wait on that link to the copy."""
        is_caller = link in self._callers
        for _ in range(BATCH):
            try:
                message = link.recv(LARGEST)
            except BlockingIOError:
                return
            except OSError:
                message = b""
            if not message:
                self._drop(link)
                return
            with contextlib.suppress(struct.error, IndexError):
                packet = parsed(message[OFFLOAD.size :], message[: OFFLOAD.size])
                if is_caller:
                    self._on_request(link, packet)
                else:
                    self._on_reply(link, packet)

    def _on_request(self, link: socket.socket, packet: Packet) -> None:
        own = packet.target
        other = packet.source
        ports = packet.ports
        remember(self._flows, flow(ICMP, own, other, b""), link)
        remember(self._flows, flow(packet.protocol, own, other, ports[2:] + ports[:2]), link)
        self._deliver(packet)

    def _on_reply(self, link: socket.socket, packet: Packet) -> None:
        way_back = self._ways_back.get((packet.target, packet.source))
        if way_back is not None and self._called.get(self._bridges.get(packet.source, "")) is link:
            way_back(packet)

    def _drop(self, link: socket.socket) -> None:
        self._called = {bridge: other for bridge, other in self._called.items() if other is not link}
        self._callers = [other for other in self._callers if other is not link]
        link.close()
