"""A part of ``neighbour.py`` and ``offered_ports.py``: build and read frames and IP packets, and the pace of SYNs."""

import contextlib
import socket
import struct
import zlib
from ipaddress import IPv4Interface
from typing import NamedTuple

TICK = 0.05
TICKS_A_ROUND = 20
SWEPT_A_TICK = 50
"""Ports that each tick tries, so that neither a guest's NIC nor its firewall's table of states is flooded."""
GENTLY = 7.0
"""Seconds between two tries of one port from ``STRANGER``. ufw's ``limit`` refuses the sixth in 30 s (ufw(8))."""
STRANGER = bytes([192, 0, 0, 8])
"""The address from which we talk to production. No machine may have it (RFC 7600, the IPv4 dummy address)."""

EVERYBODY = b"\xff" * 6
ETHERNET = 14
"""The bytes of a frame's header without a tag."""
ALL_TYPES = 0x0003
IPV4 = 0x0800
ARP = 0x0806
VLAN = 0x8100
IPV6 = 0x86DD
ARP_REQUEST = 1
ARP_REPLY = 2
# if_packet.h
SOL_PACKET = 263
PACKET_AUXDATA = 8
PACKET_VNET_HDR = 15
PACKET_IGNORE_OUTGOING = 23
VLAN_VALID = 0x10
# socket(7)
SO_SNDBUFFORCE = 32
SO_RCVBUFFORCE = 33
QUEUE_BYTES = 2 << 20

TCP = 6
UDP = 17
ICMP = 1
ICMPV6 = 58
FIN = 0x01
SYN = 0x02
RST = 0x04
ACK = 0x10
# RFC 8200
IPV6_OPTIONS = (0, 43, 60)
IPV6_FRAGMENT = 44
ECHO_REQUESTS = ((ICMP, b"\x08"), (ICMPV6, b"\x80"))
OFFLOAD = struct.Struct("=BBHHHH")
"""struct virtio_net_hdr (linux/virtio_net.h). It says which checksum and which cuts the sender has left to its NIC."""
NO_OFFLOAD = bytes(OFFLOAD.size)
NEEDS_CHECKSUM = 1
LARGEST = 1 << 17
"""More bytes than a frame has, even one that its NIC was to cut into segments."""
PLAYED_IPV4 = b"\x02\x74"
PLAYED_IPV6 = b"\x02\x76"
"""How the MAC addresses of the machines that we play begin."""


class Packet(NamedTuple):
    """An IPv4 or IPv6 packet."""

    source: bytes
    target: bytes
    protocol: int
    start: int
    """Where the header of that protocol begins; 0 in a later fragment, which has none."""
    data: bytes
    offload: bytes
    """Its offsets count from the IP header."""

    def head(self, length: int) -> bytes:
        """Return the first bytes after the IP header; none of a later fragment."""
        return self.data[self.start : self.start + length] if self.start else b""

    @property
    def ports(self) -> bytes:
        """The source port and the target port; empty unless this is TCP or UDP."""
        return self.head(4) if self.protocol in (TCP, UDP) else b""

    @property
    def port(self) -> int:
        """The target port, or 0."""
        return int.from_bytes(self.ports[2:], "big")

    @property
    def is_syn(self) -> bool:
        flags = self.head(14)[13:]
        return self.protocol == TCP and bool(flags) and flags[0] & (SYN | ACK | RST) == SYN

    @property
    def opens(self) -> bool:
        """Whether it is certainly no reply."""
        return self.is_syn or (self.protocol, self.head(1)) in ECHO_REQUESTS


def parsed(data: bytes, offload: bytes) -> Packet:
    """Return the packet without its frame's padding. Raises struct.error or IndexError if it is cut short."""
    if data[0] >> 4 == 4:
        length, fragment, protocol, source, target = struct.unpack_from("!2xH2xHxB2x4s4s", data)
        start = 0 if fragment & 0x1FFF else (data[0] & 15) * 4
        return Packet(source, target, protocol, start, data[: length or None], offload)
    length, protocol, source, target = struct.unpack_from("!4xHBx16s16s", data)
    start = 40
    while protocol in IPV6_OPTIONS:
        protocol = data[start]
        start = start + 8 + 8 * data[start + 1]
    if protocol == IPV6_FRAGMENT:
        protocol, fragment = struct.unpack_from("!BxH", data, start)
        start = 0 if fragment >> 3 else start + 8
    return Packet(source, target, protocol, start, data[: 40 + length] if length else data, offload)


def shifted(offload: bytes, by: int) -> bytes:
    """Return the offload header for the same packet with so many more bytes in front of it."""
    flags, kind, _, size, start, offset = OFFLOAD.unpack(offload)
    if flags & NEEDS_CHECKSUM:
        return OFFLOAD.pack(NEEDS_CHECKSUM, kind, 0, size, start + by, offset)
    return OFFLOAD.pack(0, kind, 0, size, 0, 0)


def mac_of(address: bytes) -> bytes:
    """Return the MAC address with which we play that address. It never changes, so no cache in a copy goes stale."""
    if len(address) == 4:
        return PLAYED_IPV4 + address
    return PLAYED_IPV6 + struct.pack("!I", zlib.crc32(address))


def checksum(data: bytes) -> bytes:
    """Return the Internet checksum (RFC 1071): the sum of 16-bit words is the whole number modulo 65535."""
    number = int.from_bytes(data + bytes(len(data) % 2), "big")
    return struct.pack("!H", -number % 0xFFFF)


def built(source: bytes, target: bytes, protocol: int, payload: bytes) -> bytes:
    """Return an IPv4 or IPv6 packet, with the checksum of its payload filled in."""
    at = {TCP: 16, UDP: 6}.get(protocol, 2)
    pseudo_header = b"" if protocol == ICMP else source + target + struct.pack("!HH", protocol, len(payload))
    payload = payload[:at] + checksum(pseudo_header + payload) + payload[at + 2 :]
    if len(source) == 16:
        return struct.pack("!IHBB", 6 << 28, len(payload), protocol, 255) + source + target + payload
    head = struct.pack("!BBHIBB", 0x45, 0, 20 + len(payload), 0, 64, protocol)
    return head + checksum(head + source + target) + source + target + payload


def segment(source_port: int, port: int, flags: int, sequence: int = 0, acknowledged: int = 0) -> bytes:
    return struct.pack("!HHIIBBHI", source_port, port, sequence, acknowledged % 2**32, 5 << 4, flags, 1024, 0)


def unreachable(packet: Packet) -> bytes:
    """Return the "port unreachable" for a datagram (RFC 792, RFC 4443)."""
    protocol, kind = (ICMP, b"\3\3") if len(packet.source) == 4 else (ICMPV6, b"\1\4")
    return built(packet.target, packet.source, protocol, kind + bytes(6) + packet.data[: packet.start + 8])


def arp(operation: int, sender: bytes, mac: bytes, target: bytes) -> bytes:
    """Return an ARP packet of a machine that we play, for a frame to that MAC address (RFC 826)."""
    known = bytes(6) if mac == EVERYBODY else mac
    return struct.pack("!HHBBH", 1, IPV4, 6, 4, operation) + mac_of(sender) + sender + known + target


def tag_in(auxiliary: list[tuple[int, int, bytes]]) -> bytes:
    """Return a frame's VLAN tag, which the kernel has moved into its auxiliary data; empty without one."""
    status, tci = struct.unpack_from("=I12xH", auxiliary[0][2])
    return struct.pack("!HH", VLAN, tci) if status & VLAN_VALID else b""


def around(own: IPv4Interface) -> list[bytes]:
    """Return the other addresses of its subnet, or of its part of a large one."""
    subnet = IPv4Interface((own.ip, max(22, own.network.prefixlen))).network
    return [address.packed for address in subnet.hosts() if address != own.ip]


def ports_in(ranges: list[list[int]]) -> list[int]:
    """Return the ports from each first to each last one."""
    return [port for first, last in ranges for port in range(first, last + 1)]


def widen(channel: socket.socket) -> None:
    """Let the socket queue a burst of large packets. Root of a container gets only what the system's limits allow."""
    for usual, forced in ((socket.SO_SNDBUF, SO_SNDBUFFORCE), (socket.SO_RCVBUF, SO_RCVBUFFORCE)):
        channel.setsockopt(socket.SOL_SOCKET, usual, QUEUE_BYTES)
        with contextlib.suppress(PermissionError):
            channel.setsockopt(socket.SOL_SOCKET, forced, QUEUE_BYTES)
