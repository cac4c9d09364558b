"""A part of ``offered_ports.py``: find a guest's IPv4 addresses, and note which of their ports accept."""

import contextlib
import random
import struct
import time
from collections import deque
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Interface
from typing import NamedTuple

from pytest_pveha.handles.programs.neighbour_packets import (
    ACK,
    ARP,
    ARP_REPLY,
    ARP_REQUEST,
    EVERYBODY,
    IPV4,
    NO_OFFLOAD,
    RST,
    STRANGER,
    SYN,
    TCP,
    Packet,
    around,
    built,
    parsed,
    segment,
)
from pytest_pveha.handles.programs.offered_ports_wire import SEQUENCE, Frame, Wire

ARPS_A_TICK = 10
SEEKS_AGAIN = 10.0
"""The least seconds between two questions for an address that we only suspect."""
MOST_SOUGHT = 8192
MOST_HEARD = 1024
MOST_OWN = 16
MOST_TAGS = 64
MOST_PORTS = 256
"""An address with more open ports accepts on all, like a SYN proxy. That shows no service."""


class Way(NamedTuple):
    """How frames reach an address of the guest."""

    wire: Wire
    tag: bytes
    mac: bytes


class Host:
    """An address that the guest has used, or for which it has answered."""

    def __init__(self, address: bytes) -> None:
        self.address = address
        self.used_on: Way | None = None
        """Where the guest has asked from this address. Linux answers ARP for each of its addresses on any NIC."""
        self.answers_on: list[Way] = []
        self.answers = 0
        self.heard_at = 0.0
        self.is_foreign = False
        """Whether the guest only stands in for it."""
        self.accepted: dict[int, float] = {}
        """Port and when it last accepted."""

    @property
    def ways(self) -> list[Way]:
        """The best one is first."""
        if not self.answers_on:
            return [self.used_on] if self.used_on else []
        return sorted(self.answers_on, key=lambda way: way != self.used_on)

    def ask_arp(self, way: Way) -> None:
        way.wire.send_arp(EVERYBODY, way.tag, ARP_REQUEST, self.address)

    def knock(self, way: Way, port: int) -> None:
        self.send(way, segment(random.randrange(49152, 65536), port, SYN, SEQUENCE))

    def send(self, way: Way, tcp: bytes) -> None:
        way.wire.send(way.mac, way.tag, IPV4, built(STRANGER, self.address, TCP, tcp))


class Guest:
    """What we have heard on a guest's NICs.

    Args:
        told: the addresses that it is said to have.
        nearby: the node's own addresses with their prefixes.
    """

    def __init__(self, wires: list[Wire], told: list[str], nearby: list[str]) -> None:
        self._wires = wires
        self._told = [IPv4Address(address).packed for address in told]
        self._hosts: dict[bytes, Host] = {}
        self._vlans = {(wire, b"") for wire in wires}
        """Each NIC with each VLAN in which the guest has sent a frame."""
        self._sought: dict[tuple[Wire, bytes, bytes], None] = {}
        self._subnets: set[tuple[Wire, bytes, bytes]] = set()
        self._queue: deque[tuple[Wire, bytes, bytes]] = deque()
        self._queued_at = time.monotonic()
        for wire in wires:
            for address in self._told:
                self._seek_beside(wire, b"", address)
            for own in nearby:
                self._seek(wire, b"", around(IPv4Interface(own)))

    def hosts(self) -> list[Host]:
        """Return its own addresses, the most certain first."""
        hosts = [host for host in self._hosts.values() if not host.is_foreign]
        hosts = [host for host in hosts if host.answers_on] or hosts  # a bridge passes on the requests of others
        certain = [host for host in hosts if host.used_on or host.address in self._told]
        others = [host for host in hosts if not (host.used_on or host.address in self._told)]
        is_a_proxy = len(others) > MOST_OWN
        return (certain if is_a_proxy else certain + others)[:MOST_OWN]

    # --- asking

    def ask(self, *, begins_round: bool) -> None:
        """Ask for the next addresses that it may have. A quiet guest tells none by itself."""
        if begins_round:
            for wire in self._wires:
                for tag, source in wire.sample():
                    self._note_vlan(wire, tag)
                    self._seek(wire, tag, [source], is_urgent=True)
            for address in set(self._told) - self._hosts.keys():
                for wire, tag in self._vlans:
                    wire.send_arp(EVERYBODY, tag, ARP_REQUEST, address)
        if not self._queue and time.monotonic() - self._queued_at > SEEKS_AGAIN:
            self._queue.extend(self._sought)
            self._queued_at = time.monotonic()
        for _ in range(min(ARPS_A_TICK, len(self._queue))):
            wire, tag, address = self._queue.popleft()
            wire.send_arp(EVERYBODY, tag, ARP_REQUEST, address)

    def _seek(self, wire: Wire, tag: bytes, addresses: Iterable[bytes], *, is_urgent: bool = False) -> None:
        for address in addresses:
            place = wire, tag, address
            if place not in self._sought and len(self._sought) < MOST_SOUGHT and is_usable(address):
                self._sought[place] = None
                self._queue.insert(0 if is_urgent else len(self._queue), place)

    def _seek_beside(self, wire: Wire, tag: bytes, address: bytes) -> None:
        subnet = wire, tag, address[:3]
        if subnet not in self._subnets and len(self._sought) < MOST_SOUGHT:
            self._subnets.add(subnet)
            self._seek(wire, tag, around(IPv4Interface((address, 24))))
            self._seek(wire, tag, [address])

    def _note_vlan(self, wire: Wire, tag: bytes) -> None:
        if len(self._vlans) < MOST_TAGS:
            self._vlans.add((wire, tag))

    # --- listening

    def listen(self) -> None:
        for wire in self._wires:
            for frame in wire.frames():
                with contextlib.suppress(struct.error, IndexError):  # the frame is cut short
                    if frame.kind == ARP:
                        self._on_arp(wire, frame)
                    elif frame.is_from_guest:
                        self._on_ip(parsed(frame.data, NO_OFFLOAD))

    def _on_arp(self, wire: Wire, frame: Frame) -> None:
        operation, mac, sender, target = struct.unpack_from("!6xH6s4s6x4s", frame.data)
        if not is_usable(sender):
            return
        if not frame.is_from_guest:  # other machines' broadcasts show the subnet, in which the node needs no address
            self._seek_beside(wire, frame.tag, sender)
            return
        self._note_vlan(wire, frame.tag)
        is_request = operation == ARP_REQUEST
        if not is_request and target != STRANGER:
            self._seek(wire, frame.tag, [sender], is_urgent=True)
            return
        if sender not in self._hosts and len(self._hosts) >= MOST_HEARD:
            return
        host = self._hosts.setdefault(sender, Host(sender))
        host.heard_at = time.monotonic()
        way = Way(wire, frame.tag, mac)
        if is_request:
            host.used_on = way
            self._seek(wire, frame.tag, [sender], is_urgent=True)
            if target == STRANGER:  # it routes without a gateway
                wire.send_arp(mac, frame.tag, ARP_REPLY, sender)
        else:
            host.answers += 1
            host.answers_on = [way if old[:2] == way[:2] else old for old in host.answers_on]
            if way not in host.answers_on:
                host.answers_on.append(way)
        self._seek_beside(wire, frame.tag, sender)

    def _on_ip(self, packet: Packet) -> None:
        if packet.source == STRANGER:  # the guest has routed our SYN on
            if packet.target in self._hosts:
                self._hosts[packet.target].is_foreign = True
            return
        host = self._hosts.get(packet.source)
        if host is None or packet.protocol != TCP:
            return
        host.heard_at = time.monotonic()
        port, our_port, acknowledged, flags = struct.unpack("!HH4xIxB", packet.head(14))
        if flags & (SYN | ACK | RST) == SYN | ACK and acknowledged == SEQUENCE + 1:
            host.send(host.ways[0], segment(our_port, port, RST, acknowledged))  # so its service never hears of us
            host.accepted[port] = time.monotonic()
            host.is_foreign |= len(host.accepted) > MOST_PORTS


def is_usable(address: bytes) -> bool:
    """Return whether clients could reach a guest at that address."""
    if len(address) != 4 or address == STRANGER:
        return False
    known = IPv4Address(address)
    return not (known.is_unspecified or known.is_link_local or known.is_loopback or known.is_multicast)
