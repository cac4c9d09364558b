"""A part of ``offered_ports.py``: exchange frames with a production guest, so that no other machine gets any.

What we send on a guest's port goes only to that guest (packet(7)). What it sends back passes packet sockets, then
nftables' ingress hook, and then the bridge (Linux, net/core/dev.c, __netif_receive_skb_core). So we read and drop it.
"""

import contextlib
import ctypes
import os
import socket
import struct
from collections.abc import Iterator
from typing import NamedTuple

from pytest_pveha.handles.programs.neighbour_packets import (
    ALL_TYPES,
    ARP,
    ETHERNET,
    IPV4,
    NO_OFFLOAD,
    PACKET_AUXDATA,
    PACKET_IGNORE_OUTGOING,
    SOL_PACKET,
    STRANGER,
    arp,
    mac_of,
    parsed,
    tag_in,
    widen,
)

OWN_MAC = mac_of(STRANGER)
SEQUENCE = 0x70766568
"""That of our SYNs. It still shows one of them after a router has given it another sender."""
HEAD = 128
"""The bytes that we read of a frame."""
MOST_READ = 256
"""Frames that we read from one socket before the others have their turn."""
SO_ATTACH_FILTER = 26
# linux/bpf_common.h
LOAD_HALF = 0x28
LOAD_WORD = 0x20
IF_EQUAL = 0x15
RETURN = 0x06
ARP_AND_OURS = (
    (LOAD_HALF, 0, 0, 12),
    (IF_EQUAL, 5, 0, ARP),
    (IF_EQUAL, 0, 5, IPV4),
    (LOAD_WORD, 0, 0, ETHERNET + 12),
    (IF_EQUAL, 2, 0, int.from_bytes(STRANGER, "big")),
    (LOAD_WORD, 0, 0, ETHERNET + 16),
    (IF_EQUAL, 0, 1, int.from_bytes(STRANGER, "big")),
    (RETURN, 0, 0, HEAD),
    (RETURN, 0, 0, 0),
)
"""Takes ARP, and IP from or to our address. A busy guest's other frames would crowd those out."""
ANY_IPV4 = ((LOAD_HALF, 0, 0, 12), (IF_EQUAL, 0, 1, IPV4), (RETURN, 0, 0, HEAD), (RETURN, 0, 0, 0))
CHAIN = """
chain {nic} {{
    type filter hook ingress device "{nic}" priority -500
    ether saddr {mac} drop
    ether daddr {mac} drop
    arp daddr ip {address} drop
    ip saddr {address} drop
    ip daddr {address} drop
    tcp flags & (syn | ack) == syn tcp sequence {sequence} drop
}}
"""
"""Drops the guest's replies, and what it forwards of ours."""


def drop_our_traffic(nics: list[str]) -> None:
    """Add a table that keeps our frames and their replies off the bridges. Raises OSError without nftables.

    The kernel deletes a table with the flag ``owner`` when its netlink socket is closed, also after a kill (nft(8)). So
    we use the library, whose socket is then our own.
    """
    library = ctypes.CDLL("libnftables.so.1")
    library.nft_ctx_new.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.nft_ctx_new(0))
    ours = {"mac": OWN_MAC.hex(":"), "address": socket.inet_ntoa(STRANGER), "sequence": SEQUENCE}
    chains = "".join(CHAIN.format(nic=nic, **ours) for nic in nics)
    table = f"table netdev pveha_ports_{os.urandom(4).hex()} {{\nflags owner\n{chains}}}\n"
    if library.nft_run_cmd_from_buffer(context, table.encode()) != 0:
        raise OSError("nftables has refused our table")


def filtered_socket(nic: str, program: tuple[tuple[int, int, int, int], ...]) -> socket.socket:
    """Return a socket for those frames on that port which the classic BPF program takes (socket(7))."""
    channel = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)  # 0: deaf until bound
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in program))
    channel.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", len(program), ctypes.addressof(code)))
    channel.setsockopt(SOL_PACKET, PACKET_AUXDATA, 1)
    channel.bind((nic, ALL_TYPES))
    return channel


class Frame(NamedTuple):
    is_from_guest: bool
    mac: bytes
    """Its sender's."""
    tag: bytes
    kind: int
    data: bytes


def waiting_frames(channel: socket.socket, most: int) -> Iterator[Frame]:
    for _ in range(most):
        try:
            frame, auxiliary, _, (_, _, direction, *_) = channel.recvmsg(HEAD, 64)
        except BlockingIOError:
            return
        mac, kind = struct.unpack_from("!6x6sH", frame)
        yield Frame(direction != socket.PACKET_OUTGOING, mac, tag_in(auxiliary), kind, frame[ETHERNET:])


class Wire:
    """One NIC of the guest, seen from its port on the node. Raises OSError if that port is gone."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._index = socket.if_nametoindex(name)
        self._socket = filtered_socket(name, ARP_AND_OURS)
        widen(self._socket)
        self._samples = filtered_socket(name, ANY_IPV4)
        self._samples.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
        self._samples.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 0)  # the least, so that samples are recent

    def require_same_port(self) -> None:
        if socket.if_nametoindex(self.name) != self._index:
            raise OSError(f"{self.name} is another port now")

    def close(self) -> None:
        self._socket.close()
        self._samples.close()

    def frames(self) -> Iterator[Frame]:
        return waiting_frames(self._socket, MOST_READ)

    def sample(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the VLAN tag and the sender's address of two packets that the guest has sent or routed."""
        for frame in waiting_frames(self._samples, 2):
            with contextlib.suppress(struct.error, IndexError):  # the frame is cut short
                yield frame.tag, parsed(frame.data, NO_OFFLOAD).source

    def send(self, mac: bytes, tag: bytes, kind: int, payload: bytes) -> None:
        with contextlib.suppress(OSError):  # the guest doesn't read its NIC now
            self._socket.send((mac + OWN_MAC + tag + struct.pack("!H", kind) + payload).ljust(60, b"\0"))

    def send_arp(self, mac: bytes, tag: bytes, operation: int, target: bytes) -> None:
        """Send it from our own address. One from 0.0.0.0 would be a conflict to a guest that boots (RFC 5227)."""
        self.send(mac, tag, ARP, arp(operation, STRANGER, mac, target))
