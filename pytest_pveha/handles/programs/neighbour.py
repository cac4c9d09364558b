# pveha-neighbour 1
"""Play the only other machine in a restored copy's closed network: python3 - start|report JOB.

It answers DHCP and ARP, refuses every connection, finds the copy's addresses, and tries its TCP ports. It needs no
address and no link of its own: it exchanges raw frames with the copy's NICs (packet(7)), and only while they are ports
of our bridges. It stores no frame and writes no file, and it ends when the bridges are gone.

Each job has ``bridges``. That of ``start`` also has ``nics``, the names of the copy's ports; ``addresses``, which the
original is said to have; ``leases``, its address for each port; and ``nearby``, the node's own addresses with their
prefixes. That of ``report`` has the ``ports`` to try from now on; none means all. Those that are also ``spoken_to`` get
a request, and count only if data comes back. No port is tried before the first report.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import select
import socket
import struct
import sys
import time
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Interface, ip_address
from pathlib import Path
from typing import Any

OWN_MAC, EVERYBODY, NO_ADDRESS = bytes.fromhex("027076656861"), b"\xff" * 6, bytes(4)
OWN_IPV6 = ip_address("fe80::70:76ff:fe65:6861").packed
ALL_TYPES, IPV4, ARP, VLAN, IPV6 = 0x0003, 0x0800, 0x0806, 0x8100, 0x86DD
TCP, UDP, ICMP, ICMPV6 = 6, 17, 1, 58
FIN, SYN, RST, ACK = 0x01, 0x02, 0x04, 0x10
SOL_PACKET, PACKET_AUXDATA, VLAN_VALID = 263, 8, 0x10  # linux/if_packet.h
ARP_HEAD = struct.pack("!HHBB", 1, IPV4, 6, 4)
DHCP_COOKIE = bytes([99, 130, 83, 99])
FIRMWARE = (b"PXEClient", b"HTTPClient")
"""How the DHCP vendor class of a network boot begins (RFC 4578, RFC 5970)."""

TICK, TICKS_A_ROUND = 0.05, 20
SWEPT_A_TICK = 50
"""Ports or addresses that each tick tries, so that neither the copy's NIC nor its boot is flooded."""
LAST_PORT = 32767
"""Systems hand out the higher ones by themselves."""
USUAL_PORTS = (22, 25, 53, 80, 88, 135, 143, 389, 443, 445, 636, 993, 1433, 2049, 3306, 3389, 5432, 5985, 8080, 8443)
"""They are tried every second even while all ports are, which takes 33 s."""
STAYS_OPEN = 10.0
"""Seconds for which a port counts as open after it has accepted."""
SOURCE_PORT = 61999
REQUEST = b"HEAD / HTTP/1.0\r\n\r\n"
"""Most servers of other protocols reply too, with a greeting or an error."""
MOST_ADDRESSES = 8


def checksum(data: bytes) -> bytes:
    """Return the Internet checksum (RFC 1071): the sum of 16-bit words is the whole number modulo 65535."""
    number = int.from_bytes(data + bytes(len(data) % 2), "big")
    return struct.pack("!H", -number % 0xFFFF)


def packet(source: bytes, target: bytes, protocol: int, payload: bytes) -> bytes:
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
        self.address, self.tag = address, tag
        self.asker = beside(address) if len(address) == 4 else OWN_IPV6
        """The address from which we talk to it."""
        self.mac = b""
        """Known once the copy has answered for this address."""
        self.all_ports = itertools.cycle(range(1, LAST_PORT + 1))


class Nic:
    """One NIC of the copy, seen from its port on the node."""

    def __init__(self, name: str, number: int, job: dict[str, Any]) -> None:
        self.name, self.job = name, job
        self.socket: socket.socket | None = None
        self.index = 0
        told = [IPv4Address(address).packed for address in job["addresses"]]
        self.hosts = {address: Host(address, b"") for address in told}
        self.lease = told[0] if told and number == 0 else bytes([198, 18, number, 10])  # RFC 2544
        if name in job["leases"]:
            self.lease = IPv4Address(job["leases"][name]).packed
        self.spoken_to: list[int] = []
        self.nearby = itertools.cycle(list(self._nearby()))
        self.accepted: dict[int, float] = {}
        """Port and when it last accepted."""

    def _nearby(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield each address around the node's own, with the node's. The copy certainly doesn't have that one."""
        for own in map(IPv4Interface, self.job["nearby"]):
            for address in IPv4Interface((own.ip, max(22, own.network.prefixlen))).network.hosts():
                if address != own.ip:
                    yield own.ip.packed, address.packed

    def follow_port(self) -> None:
        """Hold a socket on the port exactly while it belongs to one of our bridges. A container's comes and goes."""
        index = 0
        with contextlib.suppress(OSError):
            if Path("/sys/class/net", self.name, "master").readlink().name in self.job["bridges"]:
                index = socket.if_nametoindex(self.name)
        if index == self.index:
            return
        if self.socket is not None:
            self.socket.close()
        self.socket, self.index = None, 0
        if index:
            port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)  # 0: deaf until bound
            port.setsockopt(SOL_PACKET, PACKET_AUXDATA, 1)
            port.bind((self.name, ALL_TYPES))
            self.socket, self.index = port, index

    def send(self, mac: bytes, tag: bytes, kind: int, payload: bytes) -> None:
        if self.socket is not None:
            with contextlib.suppress(OSError):  # the copy doesn't read its NIC yet
                self.socket.send((mac + OWN_MAC + tag + struct.pack("!H", kind) + payload).ljust(60, b"\0"))

    def send_ip(self, mac: bytes, tag: bytes, data: bytes) -> None:
        self.send(mac, tag, IPV4 if data[0] >> 4 == 4 else IPV6, data)

    # --- asking

    def ask(self, wanted: list[int] | None, *, begins_round: bool) -> None:
        """Ask who has the addresses that we suspect, and try the next ports of those that have answered."""
        for host in self.hosts.values():
            if begins_round and not host.mac:
                self._ask_for(host)
        for host in self.targets() if wanted is not None else ():
            ports = {*(wanted or USUAL_PORTS), *self.open_ports()} if begins_round else set()
            if not wanted:
                ports.update(itertools.islice(host.all_ports, SWEPT_A_TICK))
            for port in ports:
                self.send_ip(host.mac, host.tag, packet(host.asker, host.address, TCP, segment(SOURCE_PORT, port, SYN)))
        if not any(host.mac and len(host.address) == 4 for host in self.hosts.values()):
            # a Linux with a static address may send nothing at all
            for asker, address in itertools.islice(self.nearby, SWEPT_A_TICK // 5):
                self._send_arp(EVERYBODY, b"", 1, asker, address)

    def targets(self) -> list[Host]:
        """Return the addresses that have answered. Use a link-local address only if no other has answered."""
        answered = [host for host in self.hosts.values() if host.mac]
        return [host for host in answered if not ip_address(host.address).is_link_local] or answered

    def open_ports(self) -> list[int]:
        return [port for port, seen in self.accepted.items() if time.monotonic() - seen < STAYS_OPEN]

    def _ask_for(self, host: Host) -> None:
        if len(host.address) == 4:
            self._send_arp(EVERYBODY, host.tag, 1, host.asker, host.address)
            return
        group = ip_address("ff02::1:ff00:0").packed[:13] + host.address[13:]
        solicitation = struct.pack("!BBHI", 135, 0, 0, 0) + host.address + b"\1\1" + OWN_MAC  # RFC 4861
        self.send_ip(b"\x33\x33" + group[12:], host.tag, packet(OWN_IPV6, group, ICMPV6, solicitation))

    def _send_arp(self, mac: bytes, tag: bytes, operation: int, sender: bytes, target: bytes) -> None:
        known = bytes(6) if mac == EVERYBODY else mac
        self.send(mac, tag, ARP, ARP_HEAD + struct.pack("!H", operation) + OWN_MAC + sender + known + target)

    def _suspect(self, address: bytes, tag: bytes) -> Host:
        """Note that the copy may have this address."""
        host = self.hosts.get(address) or Host(address, tag)
        host.tag = tag
        if any(address) and len(self.hosts) < MOST_ADDRESSES + len(self.job["addresses"]):
            self.hosts[address] = host
        return host

    # --- answering

    def receive(self) -> None:
        """Handle the frames that wait. The kernel has moved a VLAN tag from the frame into its auxiliary data."""
        assert self.socket is not None
        for _ in range(10 * SWEPT_A_TICK):
            try:
                frame, auxiliary, _, origin = self.socket.recvmsg(2048, 64)
            except OSError:
                return
            if origin[2] == socket.PACKET_OUTGOING:
                continue
            status, tci = struct.unpack_from("=I12xH", auxiliary[0][2])
            tag = struct.pack("!HH", VLAN, tci) if status & VLAN_VALID else b""
            handle = {ARP: self._on_arp, IPV4: self._on_ipv4, IPV6: self._on_ipv6}.get(frame[12] << 8 | frame[13])
            if handle is not None:
                with contextlib.suppress(struct.error, IndexError):  # the frame is cut short
                    handle(frame[6:12], tag, frame[14:])

    def _on_arp(self, mac: bytes, tag: bytes, data: bytes) -> None:
        operation, sender, target = struct.unpack_from("!6xH6x4s6x4s", data)
        if sender in (NO_ADDRESS, target):  # it tests or announces its own address, so an answer means a conflict
            self._suspect(target, tag)
        elif operation == 2:
            host = self._suspect(sender, tag)
            host.mac, host.asker = mac, target
        else:
            host = self._suspect(sender, tag)
            if target not in self.hosts:  # its gateway or a server, which we may play too
                self._send_arp(mac, tag, 2, target, sender)
                host.asker = host.asker if host.mac else target

    def _on_ipv4(self, mac: bytes, tag: bytes, data: bytes) -> None:
        length, fragment, protocol, source, target = struct.unpack_from("!2xH2xHxB2x4s4s", data)
        header, data = (data[0] & 15) * 4, data[: length or None]  # a short frame is padded
        if fragment & 0x1FFF:
            return
        if protocol == UDP and data[header : header + 4] == struct.pack("!HH", 68, 67):
            self._on_dhcp(mac, tag, data[header + 8 :])
            return
        self._suspect(source, tag)
        if protocol == TCP:
            self._on_tcp(mac, tag, source, target, data[header:])
        elif protocol == UDP and target[0] < 224 and target[3] != 255:
            # "port unreachable", so that the boot doesn't wait for each name server's timeout
            self.send_ip(mac, tag, packet(target, source, ICMP, struct.pack("!BB6x", 3, 3) + data[: header + 8]))

    def _on_ipv6(self, mac: bytes, tag: bytes, data: bytes) -> None:
        protocol, source, target = struct.unpack_from("!6xBx16s16s", data)
        self._suspect(source, tag)
        if protocol == TCP:
            self._on_tcp(mac, tag, source, target, data[40:])
        elif protocol == ICMPV6 and data[40] in (135, 136):
            (subject,) = struct.unpack_from("!16s", data, 48)
            if data[40] == 136 and target == OWN_IPV6:
                self._suspect(subject, tag).mac = mac
            elif data[40] == 135 and not any(source):  # it tests its own address
                self._suspect(subject, tag)
            elif data[40] == 135 and subject == OWN_IPV6:
                advertisement = struct.pack("!BBHI", 136, 0, 0, 3 << 29) + OWN_IPV6 + b"\2\1" + OWN_MAC
                self.send_ip(mac, tag, packet(OWN_IPV6, source, ICMPV6, advertisement))

    def _on_tcp(self, mac: bytes, tag: bytes, source: bytes, target: bytes, data: bytes) -> None:
        """Note a port that accepts or replies, and reset it. Refuse the copy's connections."""
        port, our_port, sequence, acknowledged, offset, flags = struct.unpack_from("!HHIIBB", data)
        is_accepted = flags & (SYN | ACK | RST) == SYN | ACK and (our_port, acknowledged) == (SOURCE_PORT, 1)
        has_replied = our_port == SOURCE_PORT and not flags & RST and len(data) > (offset >> 4) * 4
        if is_accepted and port in self.spoken_to:
            request = segment(our_port, port, ACK, acknowledged, sequence + 1) + REQUEST
            self.send_ip(mac, tag, packet(target, source, TCP, request))
        elif is_accepted or has_replied or (our_port == SOURCE_PORT and flags & FIN):
            if is_accepted or has_replied:
                self.accepted[port] = time.monotonic()
            self.send_ip(mac, tag, packet(target, source, TCP, segment(our_port, port, RST, acknowledged)))
        elif flags & (SYN | ACK | RST) == SYN:
            self.send_ip(mac, tag, packet(target, source, TCP, segment(our_port, port, RST | ACK, 0, sequence + 1)))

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
        self.send_ip(to_mac, tag, packet(router, to, UDP, datagram))
        self._suspect(address, tag).asker = router


def summary(nics: list[Nic]) -> dict[str, Any]:
    """Return the addresses that have answered, and the ports that accept."""
    return {
        "addresses": [str(ip_address(host.address)) for nic in nics for host in nic.targets()],
        "ports": sorted({port for nic in nics for port in nic.open_ports()}),
        "asked": {},
        "gave_way": False,
    }


def require_own_user(channel: socket.socket) -> None:
    """Raise PermissionError if the other end belongs to another user. An abstract socket has no file mode."""
    _, user, _ = struct.unpack("3i", channel.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    if user != os.geteuid():
        raise PermissionError("another user has the socket")


def serve(job: dict[str, Any], nics: list[Nic], listener: socket.socket) -> None:
    wanted = None
    for tick in itertools.count():
        if not any(Path("/sys/class/net", bridge).exists() for bridge in job["bridges"]):
            return
        for nic in nics:
            with contextlib.suppress(OSError):  # the port has just gone
                nic.follow_port()
            if nic.socket is not None:
                nic.receive()
                nic.ask(wanted, begins_round=tick % TICKS_A_ROUND == 0)
        if select.select([listener], [], [], 0)[0]:
            with contextlib.suppress(OSError, ValueError), listener.accept()[0] as client:
                require_own_user(client)
                client.settimeout(1)
                wanted, spoken_to = json.loads(client.makefile().readline())
                for nic in nics:
                    nic.spoken_to = spoken_to
                client.sendall(json.dumps(summary(nics)).encode())
        time.sleep(TICK)


def main(verb: str, job: dict[str, Any]) -> None:
    meeting_point = "\0" + job["bridges"][0]  # an abstract socket vanishes with its process (unix(7))
    with socket.socket(socket.AF_UNIX) as channel:
        if verb == "report":
            channel.connect(meeting_point)
            require_own_user(channel)
            channel.sendall(json.dumps([job["ports"], job["spoken_to"]]).encode() + b"\n")
            print(channel.makefile().read())
            return
        socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0).close()  # fail now if we may not have one
        nics = [Nic(name, number, job) for number, name in enumerate(job["nics"])]
        channel.bind(meeting_point)
        channel.listen()
        if os.fork() == 0:
            os.setsid()
            for stream in range(3):
                os.dup2(os.open(os.devnull, os.O_RDWR), stream)
            serve(job, nics, channel)


if __name__ == "__main__":
    try:
        main(sys.argv[1], json.loads(sys.argv[2]))
    except OSError as error:
        sys.exit(str(error))
