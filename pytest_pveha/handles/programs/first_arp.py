# pveha-first-arp 1
"""Wait for the first ARP packet that a booting VM sends: python3 - start|report JOB.

``start`` leaves a process behind that listens on the VM's ports (``nics``) until that packet comes. The process ends
after ``seconds`` at the latest. It sends nothing, stores no frame and writes no file.

``report`` asks that process, and prints the VM's address and the age of its packet. Until then it prints an empty
object. Both jobs need the same ``name``.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import socket
import struct
import sys
import time
from typing import Any

ALL_TYPES, IPV4, ARP, UDP = 0x0003, 0x0800, 0x0806, 17
TO_DHCP_SERVER = struct.pack("!HH", 68, 67)
FIRMWARE = (b"PXEClient", b"HTTPClient")
"""How the DHCP vendor class of a network boot begins (RFC 4578, RFC 5970)."""
TICK = 0.1
LINGERS = 30.0
"""Seconds for which the process stays once it has reported the packet, in case that report is lost."""


class Listener:
    def __init__(self, nics: list[str]) -> None:
        self.missing = set(nics)
        self.ports: list[socket.socket] = []
        self.boots_from_network = False
        """Whether the last DHCP request was the firmware's, which sends ARP packets too."""
        self.address, self.heard_at = "", 0.0

    def open_new_ports(self) -> None:
        for name in sorted(self.missing):
            port = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, 0)  # 0: deaf until bound
            try:
                port.bind((name, ALL_TYPES))  # a bridge takes its ports' frames before a socket for ARP would get them
            except OSError:  # the VM hasn't started yet
                port.close()
                continue
            self.missing.remove(name)
            self.ports.append(port)

    def receive(self, port: socket.socket) -> None:
        data, (_, kind, direction, *_) = port.recvfrom(2048)
        if direction == socket.PACKET_OUTGOING:
            return
        if kind == IPV4 and data[9] == UDP and data[(data[0] & 15) * 4 :].startswith(TO_DHCP_SERVER):
            self.boots_from_network = any(vendor in data for vendor in FIRMWARE)
        elif kind == ARP and any(data[14:18]) and not self.boots_from_network:
            self.address, self.heard_at = socket.inet_ntoa(data[14:18]), time.monotonic()
            self.missing.clear()
            while self.ports:
                self.ports.pop().close()

    def report(self) -> dict[str, Any]:
        return {"address": self.address, "age": time.monotonic() - self.heard_at} if self.address else {}


def require_own_user(channel: socket.socket) -> None:
    """Raise PermissionError if the other end belongs to another user. An abstract socket has no file mode."""
    _, user, _ = struct.unpack("3i", channel.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    if user != os.geteuid():
        raise PermissionError("another user has the socket")


def serve(listener: Listener, channel: socket.socket, seconds: float) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        listener.open_new_ports()
        for ready in select.select([channel, *listener.ports], [], [], TICK)[0]:
            # a port may be down or closed by now, and a frame may be cut short
            with contextlib.suppress(OSError, IndexError):
                if ready is not channel:
                    listener.receive(ready)
                    continue
                with channel.accept()[0] as client:
                    require_own_user(client)
                    client.sendall(json.dumps(listener.report()).encode())
                if listener.address:
                    end = min(end, time.monotonic() + LINGERS)


def main(verb: str, job: dict[str, Any]) -> None:
    meeting_point = "\0" + job["name"]  # an abstract socket vanishes with its process (unix(7))
    with socket.socket(socket.AF_UNIX) as channel:
        if verb == "report":
            channel.connect(meeting_point)
            require_own_user(channel)
            print(channel.makefile().read())
            return
        socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, 0).close()  # fail now if we may not have one
        channel.bind(meeting_point)
        channel.listen()
        if os.fork() == 0:
            os.setsid()
            for stream in range(3):
                os.dup2(os.open(os.devnull, os.O_RDWR), stream)
            serve(Listener(job["nics"]), channel, job["seconds"])


if __name__ == "__main__":
    try:
        main(sys.argv[1], json.loads(sys.argv[2]))
    except OSError as error:
        sys.exit(str(error))
