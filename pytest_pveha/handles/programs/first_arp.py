# pveha-first-arp 1
"""Wait for the first ARP packet that a booting VM sends: python3 - start|report JOB.

``start`` leaves a process behind that listens on the VM's ports (``nics``) until that packet comes. The process ends
after ``seconds`` at the latest. It sends nothing, stores no frame and writes no file.

``report`` asks that process, and prints the VM's address and the age of its packet. Until then it prints an empty
object. Both jobs need the same ``name``.
"""

import contextlib
import json
import select
import socket
import struct
import sys
import time
from typing import Any

from pytest_pveha.handles.programs.background import detach, require_own_user

ALL_TYPES = 0x0003
IPV4 = 0x0800
ARP = 0x0806
UDP = 17
TO_DHCP_SERVER = struct.pack("!HH", 68, 67)
TO_DHCP_CLIENT = struct.pack("!HH", 67, 68)
FIRMWARE = (b"PXEClient", b"HTTPClient")
"""How the DHCP vendor class of a network boot begins (RFC 4578, RFC 5970)."""
NETWORK_BOOT = 60.0
"""Seconds after the firmware's last DHCP request from which a question with its address is taken for the system's."""
ARP_REQUEST = b"\0\1"
TICK = 0.1
LINGERS = 30.0
"""Seconds for which the process stays once it has reported the packet, in case that report is lost."""


class Listener:
    def __init__(self, nics: list[str]) -> None:
        self.missing = set(nics)
        self.ports: list[socket.socket] = []
        self.firmware_asked_at: float | None = None
        """When the firmware last asked for an address; None if it never did, or if the system has asked since."""
        self.offered: set[bytes] = set()
        """The addresses that the firmware may have. It sends ARP packets too."""
        self.address = ""
        self.heard_at = 0.0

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
        datagram = data[(data[0] & 15) * 4 :] if kind == IPV4 and data[9] == UDP else b""
        if direction == socket.PACKET_OUTGOING:
            if datagram.startswith(TO_DHCP_CLIENT) and self.firmware_asked_at is not None:
                self.offered.add(datagram[24:28])  # yiaddr (RFC 2131)
        elif datagram.startswith(TO_DHCP_SERVER):
            self.firmware_asked_at = time.monotonic() if any(vendor in data for vendor in FIRMWARE) else None
        elif kind == ARP and any(data[14:18]) and not self.may_be_firmware(data):
            self.address, self.heard_at = socket.inet_ntoa(data[14:18]), time.monotonic()
            self.missing.clear()
            while self.ports:
                self.ports.pop().close()

    def may_be_firmware(self, arp: bytes) -> bool:
        """A system with a static address sends no DHCP request, and may have the address that its firmware got."""
        if self.firmware_asked_at is None or arp[14:18] not in self.offered:
            return False
        return arp[6:8] != ARP_REQUEST or time.monotonic() - self.firmware_asked_at < NETWORK_BOOT

    def report(self) -> dict[str, Any]:
        return {"address": self.address, "age": time.monotonic() - self.heard_at} if self.address else {}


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
        if detach():
            serve(Listener(job["nics"]), channel, job["seconds"])


if __name__ == "__main__":
    try:
        main(sys.argv[1], json.loads(sys.argv[2]))
    except OSError as error:
        sys.exit(str(error))
