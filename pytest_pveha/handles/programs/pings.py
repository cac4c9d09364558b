# pveha-pings 1
"""Ping many addresses at once, for at most a second: python3 - ping JOB.

The job is a list of pairs: an address, and the bytes of the IP packet. The output is a list with a text for each pair:
the address from which the node has sent if a reply came, and otherwise nothing. The node's own addresses never count.

Sources: RFC 792, RFC 1071, RFC 4443; raw(7).
"""

import contextlib
import json
import os
import select
import socket
import struct
import sys
import time
from ipaddress import ip_address

TRIES = 4
PAUSE = 0.25
ICMP_HEADER = 8


def checksum(data: bytes) -> int:
    even = data + bytes(len(data) % 2)
    total: int = sum(struct.unpack(f"!{len(even) // 2}H", even))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF


class Ping:
    """Each has its own socket, because packets that wait for a silent neighbour fill a socket's buffer."""

    def __init__(self, address: str, size: int) -> None:
        self.address = address
        self.is_ipv6 = ":" in address
        self.destination = str(ip_address(address)), 0  # never a name, whose lookup may hang
        if self.is_ipv6:
            self.socket = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
        else:
            self.socket = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
        self.socket.setblocking(False)
        ip_header, request_type, self.reply_type = (40, 128, 129) if self.is_ipv6 else (20, 8, 0)
        self.body = os.urandom(4 + size - ip_header - ICMP_HEADER)  # with the identifier and the sequence number
        head = bytes([request_type, 0])
        self.request = head + struct.pack("!H", checksum(head + self.body)) + self.body  # the kernel corrects IPv6's
        self.sent_from = ""
        """Empty until the reply has come."""

    def fileno(self) -> int:
        return self.socket.fileno()

    def send(self) -> None:
        with contextlib.suppress(OSError):  # there is no route
            self.socket.connect(self.destination)
            if ip_address(self.socket.getsockname()[0]) != ip_address(self.address):
                self.socket.send(self.request)

    def receive(self) -> None:
        with contextlib.suppress(OSError, IndexError):
            packet = self.socket.recv(65535)
            reply = packet if self.is_ipv6 else packet[(packet[0] & 15) * 4 :]
            if reply[0] == self.reply_type and reply[4:] == self.body:
                self.sent_from = self.socket.getsockname()[0]


def main(job: list[tuple[str, int]]) -> None:
    pings = [Ping(address, size) for address, size in job]
    waiting = pings
    for _ in range(TRIES):
        for ping in waiting:
            ping.send()
        next_try = time.monotonic() + PAUSE
        while waiting and (left := next_try - time.monotonic()) > 0:
            for ping in select.select(waiting, [], [], left)[0]:
                ping.receive()
            waiting = [ping for ping in waiting if not ping.sent_from]
    print(json.dumps([ping.sent_from for ping in pings]))


if __name__ == "__main__":
    try:
        main(json.loads(sys.argv[2]))
    except OSError as error:
        sys.exit(str(error))
