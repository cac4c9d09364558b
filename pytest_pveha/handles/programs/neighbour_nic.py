"""A part of ``neighbour.py``: talk to one NIC of the copy."""

import contextlib
import itertools
import socket
import struct
import time
from collections import OrderedDict
from collections.abc import Iterable, Iterator
from functools import partial
from ipaddress import IPv4Address, IPv4Interface, ip_address
from pathlib import Path
from typing import Any

from pytest_pveha.handles.programs.neighbour_packets import (
    ACK,
    ALL_TYPES,
    ARP,
    ARP_REPLY,
    ARP_REQUEST,
    ETHERNET,
    EVERYBODY,
    FIN,
    GENTLY,
    ICMPV6,
    IPV4,
    IPV6,
    LARGEST,
    NO_OFFLOAD,
    OFFLOAD,
    PACKET_AUXDATA,
    PACKET_IGNORE_OUTGOING,
    PACKET_VNET_HDR,
    PLAYED_IPV4,
    RST,
    SOL_PACKET,
    STRANGER,
    SWEPT_A_TICK,
    SYN,
    TCP,
    UDP,
    Packet,
    around,
    arp,
    built,
    mac_of,
    parsed,
    segment,
    shifted,
    tag_in,
    unreachable,
    widen,
)
from pytest_pveha.handles.programs.neighbour_peers import BATCH, Peers, remember

NO_ADDRESS = bytes(4)
OWN_IPV6 = ip_address("fe80::70:76ff:fe65:6861").packed
# RFC 4861
SOLICITATION = b"\x87"
ADVERTISEMENT = b"\x88"
DNS = 53
DHCP_PORTS = struct.pack("!HH", 68, 67)
DHCP_COOKIE = bytes([99, 130, 83, 99])
FIRMWARE = (b"PXEClient", b"HTTPClient")
"""How the DHCP vendor class of a network boot begins (RFC 4578, RFC 5970)."""

STAYS_OPEN = 10.0
"""Seconds for which a port counts as open after it has accepted."""
SOURCE_PORT = 61999
REQUEST = b"HEAD / HTTP/1.0\r\n\r\n"
"""Most servers of other protocols reply too, with a greeting or an error."""
MOST_ADDRESSES = 8
MOST_SOUGHT = 64
MOST_TAGS = 64


def beside(address: bytes) -> bytes:
    """Return another host's address in the same /30, and so in whatever subnet the copy has."""
    return address[:3] + bytes([address[3] & ~3 | (1, 2, 1, 2)[address[3] & 3]])


def dhcp_options(data: bytes) -> dict[int, bytes]:
    options = {}
    while data and data[0] != 255:
        if data[0] == 0:  # padding
            data = data[1:]
            continue
        options[data[0]], data = data[2 : 2 + data[1]], data[2 + data[1] :]
    return options


class Host:
    """An address that the copy may have."""

    def __init__(self, address: bytes, tag: bytes) -> None:
        self.address = address
        self.tag = tag
        self.asker = beside(address) if len(address) == 4 else OWN_IPV6
        """The address from which we talk to it."""
        self.mac = b""
        """Known once the copy has answered for this address."""
        self.is_used = False
        """Whether the copy has used it here by itself. Linux answers ARP for each of its addresses on any NIC."""
        self.swept = 0
        """How many ports of a sweep we have tried."""
        self.stranger_at = 0.0
        """When we last tried its ports from ``STRANGER``."""


class Nic:
    """One NIC of the copy, seen from its port on the node."""

    def __init__(self, name: str, number: int, job: dict[str, Any], peers: Peers) -> None:
        self.name = name
        self.job = job
        self.peers = peers
        self.socket: socket.socket | None = None
        self.index = 0
        told = [IPv4Address(address).packed for address in job["addresses"]]
        self.hosts = {address: Host(address, b"") for address in told}
        self.most_hosts = MOST_ADDRESSES + len(told)
        self.lease = told[0] if told and number == 0 else bytes([198, 18, number, 10])  # RFC 2544
        if name in job["leases"]:
            self.lease = IPv4Address(job["leases"][name]).packed
        self.router = b""
        """The router and name server that our lease has made up. Production's machine at that address is neither."""
        self.tags = {b""}
        """The VLANs in which the copy has sent a frame."""
        self.played: OrderedDict[bytes, bytes] = OrderedDict()
        """The IPv6 addresses that we play, by their MAC addresses."""
        self.spoken_to: list[int] = []
        self.nearby = itertools.cycle(list(self._nearby()))
        self.accepted: dict[tuple[bytes, int], float] = {}
        """Address and port, and when they last accepted."""

    def _nearby(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield each address around the node's own, with the node's. The copy certainly doesn't have that one."""
        for own in map(IPv4Interface, self.job["nearby"]):
            for address in around(own):
                yield own.ip.packed, address

    def expect(self, addresses: list[str], leases: dict[str, str]) -> None:
        """Take the addresses that the original was seen to have, and its address for each port."""
        for address in (IPv4Address(text).packed for text in addresses):
            self.hosts.setdefault(address, Host(address, b""))
        self.most_hosts += len(addresses)
        if self.name in leases:
            self.lease = IPv4Address(leases[self.name]).packed

    def port_index(self) -> int:
        """Return the port's interface index while it belongs to one of our bridges, and otherwise 0."""
        with contextlib.suppress(OSError):
            if Path("/sys/class/net", self.name, "master").readlink().name in self.job["bridges"]:
                return socket.if_nametoindex(self.name)
        return 0

    def follow_port(self) -> None:
        """Hold a socket on the port exactly while it belongs to one of our bridges. A container's comes and goes."""
        index = self.port_index()
        if index == self.index:
            return
        if self.socket is not None:
            self.socket.close()
        self.socket = None
        self.index = 0
        self.accepted.clear()  # what the copy did before a restart says nothing about this boot
        for host in self.hosts.values():
            host.mac = b""
        if index:
            port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)  # 0: deaf until bound
            for option in (PACKET_AUXDATA, PACKET_VNET_HDR, PACKET_IGNORE_OUTGOING):
                port.setsockopt(SOL_PACKET, option, 1)
            widen(port)
            port.bind((self.name, ALL_TYPES))
            self.socket = port
            self.index = index

    def _send(self, macs: bytes, tag: bytes, kind: int, payload: bytes, offload: bytes = NO_OFFLOAD) -> None:
        if self.socket is not None:
            frame = (macs + tag + struct.pack("!H", kind) + payload).ljust(60, b"\0")
            with contextlib.suppress(OSError):  # the copy doesn't read its NIC yet
                self.socket.sendmsg([shifted(offload, ETHERNET + len(tag)), frame])

    def send_ip(self, mac: bytes, tag: bytes, data: bytes, offload: bytes = NO_OFFLOAD) -> None:
        kind, source = (IPV4, data[12:16]) if data[0] >> 4 == 4 else (IPV6, data[8:24])
        self._send(mac + mac_of(source), tag, kind, data, offload)

    def pass_in(self, mac: bytes, tag: bytes, packet: Packet) -> None:
        """Send another copy's packet. The kernel does what its sender has left to a NIC, if this one can't."""
        self.send_ip(mac, tag, packet.data, packet.offload)

    # --- asking

    def ask(self, wanted: list[int], swept: list[int], *, begins_round: bool) -> None:
        """Ask who has the addresses that we suspect, and try the next ports of those that have answered."""
        for host in self.hosts.values():
            if begins_round and not host.mac:
                self._ask_for(host)
        for host in self.targets():
            ports = {*wanted, *(port for _, port in self.open_sockets())} if begins_round else set()
            if swept:
                ports.update(swept[(host.swept + step) % len(swept)] for step in range(SWEPT_A_TICK))
                host.swept += SWEPT_A_TICK
            self._knock(host, host.asker, ports)
            if len(host.address) == 4 and time.monotonic() - host.stranger_at >= GENTLY and wanted:
                host.stranger_at = time.monotonic()
                self._knock(host, STRANGER, wanted)  # its firewall may accept only what we sent to its original
        if not any(host.mac and len(host.address) == 4 for host in self.hosts.values()):
            # a Linux with a static address may send nothing at all
            for asker, address in itertools.islice(self.nearby, SWEPT_A_TICK // 5):
                self._send_arp(EVERYBODY, b"", ARP_REQUEST, asker, address)

    def _knock(self, host: Host, asker: bytes, ports: Iterable[int]) -> None:
        for port in ports:
            self.send_ip(host.mac, host.tag, built(asker, host.address, TCP, segment(SOURCE_PORT, port, SYN)))

    def targets(self) -> list[Host]:
        """Return the addresses that have answered. Use a link-local address only if no other has answered."""
        answered = [host for host in self.hosts.values() if host.mac]
        return [host for host in answered if not ip_address(host.address).is_link_local] or answered

    def open_sockets(self) -> list[tuple[bytes, int]]:
        return [place for place, seen in self.accepted.items() if time.monotonic() - seen < STAYS_OPEN]

    def look_for(self, address: bytes) -> None:
        """Ask whether the copy has this address, to which another copy has sent a packet."""
        if len(self.hosts) < MOST_SOUGHT:
            self.hosts.setdefault(address, Host(address, b""))
        if address in self.hosts:
            self._ask_for(self.hosts[address])

    def _ask_for(self, host: Host) -> None:
        for tag in [host.tag] if host.is_used else sorted(self.tags):
            if len(host.address) == 4:
                self._send_arp(EVERYBODY, tag, ARP_REQUEST, host.asker, host.address)
                continue
            group = ip_address("ff02::1:ff00:0").packed[:13] + host.address[13:]
            message = SOLICITATION + bytes(7) + host.address + b"\1\1" + self._play(OWN_IPV6)
            self.send_ip(b"\x33\x33" + group[12:], tag, built(OWN_IPV6, group, ICMPV6, message))

    def _send_arp(self, mac: bytes, tag: bytes, operation: int, sender: bytes, target: bytes) -> None:
        self._send(mac + mac_of(sender), tag, ARP, arp(operation, sender, mac, target))

    def _play(self, address: bytes) -> bytes:
        """Return the MAC address for an IPv6 address, and remember whose it is."""
        remember(self.played, mac_of(address), address)
        return mac_of(address)

    def _suspect(self, address: bytes, tag: bytes, *, is_used: bool = True) -> Host:
        """Note that the copy may have this address."""
        host = self.hosts.get(address) or Host(address, tag)
        if is_used or not host.is_used:
            host.tag = tag
            host.is_used = is_used
        if any(address) and len(self.hosts) < self.most_hosts:
            self.hosts[address] = host
        return host

    def has(self, address: bytes) -> bool:
        """Return whether the copy has answered for this address here."""
        return address in self.hosts and bool(self.hosts[address].mac)

    # --- answering

    def receive(self) -> None:
        """Handle the frames that wait."""
        assert self.socket is not None
        for _ in range(BATCH):
            try:
                message, auxiliary, flags, _ = self.socket.recvmsg(LARGEST, 64)
            except OSError:
                return
            if flags & socket.MSG_TRUNC:
                continue
            tag = tag_in(auxiliary)
            if len(self.tags) < MOST_TAGS:
                self.tags.add(tag)
            with contextlib.suppress(struct.error, IndexError):  # the frame is cut short
                offload, to_mac, mac, kind = struct.unpack_from(f"!{OFFLOAD.size}s6s6sH", message)
                data = message[OFFLOAD.size + ETHERNET :]
                if kind == ARP:
                    self._on_arp(mac, tag, data)
                elif kind in (IPV4, IPV6):
                    self._on_ip(to_mac, mac, tag, parsed(data, shifted(offload, -ETHERNET)))

    def _on_arp(self, mac: bytes, tag: bytes, data: bytes) -> None:
        operation, sender, target = struct.unpack_from("!6xH6x4s6x4s", data)
        if sender in (NO_ADDRESS, target):  # it tests or announces its own address, so an answer means a conflict
            self._suspect(target, tag)
        elif operation == ARP_REPLY:
            host = self._suspect(sender, tag, is_used=False)
            host.mac = mac
            host.asker = target
        else:
            host = self._suspect(sender, tag)
            if not self.has(target):  # its gateway or a server, which we may play too
                self._send_arp(mac, tag, ARP_REPLY, target, sender)
                host.asker = host.asker if host.mac else target

    def _on_ip(self, to_mac: bytes, mac: bytes, tag: bytes, packet: Packet) -> None:
        if packet.protocol == UDP and packet.ports == DHCP_PORTS and len(packet.source) == 4:
            self._on_dhcp(mac, tag, packet.data[packet.start + 8 :])
            return
        self._suspect(packet.source, tag)
        if packet.protocol == ICMPV6 and packet.head(1) in (SOLICITATION, ADVERTISEMENT):
            self._on_discovery(mac, tag, packet)
        elif to_mac[0] & 1:  # broadcast or multicast
            return
        elif answers_probe(packet):  # also if we have asked from a peer's address
            self._on_probed_port(mac, tag, packet)
        elif not self.peers.hand_back(packet):
            self._on_request(to_mac, mac, tag, packet)

    def _on_discovery(self, mac: bytes, tag: bytes, packet: Packet) -> None:
        kind, subject = struct.unpack("!c7x16s", packet.head(24))
        if kind == ADVERTISEMENT:
            if packet.target == OWN_IPV6:
                self._suspect(subject, tag).mac = mac
        elif not any(packet.source):  # it tests its own address
            self._suspect(subject, tag)
        elif subject != packet.source and not self.has(subject):
            message = ADVERTISEMENT + struct.pack("!3xI", 3 << 29) + subject + b"\2\1" + self._play(subject)
            self.send_ip(mac, tag, built(subject, packet.source, ICMPV6, message))

    def _on_probed_port(self, mac: bytes, tag: bytes, packet: Packet) -> None:
        """Note a port that accepts or replies, and reset it."""
        port, sequence, acknowledged, offset, flags = struct.unpack("!H2xIIBB", packet.head(14))
        is_accepted = flags & (SYN | ACK | RST) == SYN | ACK
        has_replied = not flags & RST and len(packet.data) - packet.start > (offset >> 4) * 4
        if is_accepted and port in self.spoken_to:
            reply = segment(SOURCE_PORT, port, ACK, acknowledged, sequence + 1) + REQUEST
        elif is_accepted or has_replied or flags & FIN:
            if is_accepted or has_replied:
                self.accepted[packet.source, port] = time.monotonic()
            reply = segment(SOURCE_PORT, port, RST, acknowledged)
        else:
            return
        self.send_ip(mac, tag, built(packet.target, packet.source, TCP, reply))

    def _on_request(self, to_mac: bytes, mac: bytes, tag: bytes, packet: Packet) -> None:
        """Hand the packet to a peer. Otherwise refuse it, so that the boot doesn't wait for each server's timeout."""
        was_handed_on = self.peers.hand_on(packet, partial(self.pass_in, mac, tag))
        if (packet.target, packet.port) != (self.router, DNS):
            hop = to_mac[2:] if to_mac.startswith(PLAYED_IPV4) else self.played.get(to_mac, b"")
            self.peers.note(packet, b"" if hop in (packet.target, self.router) else hop, was_handed_on=was_handed_on)
        if was_handed_on:
            return
        if packet.is_syn:
            port, our_port, sequence = struct.unpack("!HHI", packet.head(8))
            refusal = segment(our_port, port, RST | ACK, 0, sequence + 1)
            self.send_ip(mac, tag, built(packet.target, packet.source, TCP, refusal))
        elif packet.protocol == UDP and packet.ports:
            self.send_ip(mac, tag, unreachable(packet))

    def _on_dhcp(self, mac: bytes, tag: bytes, data: bytes) -> None:
        """Answer a DHCP request with the address that the copy asks for, or with one that we choose (RFC 2131).

        A PXE request gets no answer, so that we don't mistake the firmware for a booted system.
        """
        options = dhcp_options(data[240:])
        reply = {b"\1": b"\2", b"\3": b"\5"}.get(options.get(53, b""))  # discover to offer, request to ack
        if reply is None or data[236:240] != DHCP_COOKIE or options.get(60, b"").startswith(FIRMWARE):
            return
        wishes = (options.get(50, b""), data[12:16], self.lease)
        address = next(wish for wish in wishes if len(wish) == 4 and any(wish))
        router = address[:3] + (b"\2" if address[3] == 1 else b"\1")
        given = {53: reply, 54: router, 51: struct.pack("!I", 86400), 1: b"\xff\xff\xff\0", 3: router, 6: router}
        message = b"\2\1\6\0" + data[4:8] + bytes(2) + data[10:16] + address + bytes(8) + data[28:44] + bytes(192)
        message += DHCP_COOKIE + b"".join(bytes([code, len(value)]) + value for code, value in given.items())
        message = (message + b"\xff").ljust(300, b"\0")
        datagram = struct.pack("!HHHH", 67, 68, 8 + len(message), 0) + message
        wants_broadcast = data[10] & 0x80
        to_mac, to = (EVERYBODY, b"\xff" * 4) if wants_broadcast else (mac, address)
        self.send_ip(to_mac, tag, built(router, to, UDP, datagram))
        self._suspect(address, tag).asker = self.router = router


def answers_probe(packet: Packet) -> bool:
    """Return whether the packet acknowledges our own SYN or request. A peer may happen to use the same port."""
    if packet.protocol != TCP or packet.port != SOURCE_PORT:
        return False
    return int.from_bytes(packet.head(12)[8:], "big") in (1, 1 + len(REQUEST))
