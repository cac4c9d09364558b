# pveha-tagged-frames 1
"""Listen for the VLAN tags that guests send: python3 - report JOB.

It listens for ``seconds`` on the node's ``ports`` of these guests, and prints each port's VLANs. It sends nothing. The
kernel passes it only tagged frames, and only their first byte (Linux, Documentation/networking/filter.rst).
"""

import contextlib
import ctypes
import json
import selectors
import socket
import struct
import sys
import time
from typing import Any

from pytest_pveha.handles.programs.neighbour_packets import (
    ALL_TYPES,
    PACKET_AUXDATA,
    PACKET_IGNORE_OUTGOING,
    SOL_PACKET,
    tag_in,
)

SO_ATTACH_FILTER = 26
HAS_A_TAG = 0xFFFFF000 + 48
"""The offset at which a filter reads 1 for a tagged frame, and otherwise 0."""
LOAD = 0x20
RETURN_IT = 0x16


def listening_on(name: str) -> socket.socket:
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)  # 0: deaf until bound
    steps = ctypes.create_string_buffer(struct.pack("HxxIHxxI", LOAD, HAS_A_TAG, RETURN_IT, 0))
    port.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 2, ctypes.addressof(steps)))
    for option in (PACKET_AUXDATA, PACKET_IGNORE_OUTGOING):
        port.setsockopt(SOL_PACKET, option, 1)
    port.bind((name, ALL_TYPES))
    return port


def main(job: dict[str, Any]) -> None:
    vlans: dict[str, set[int]] = {}
    waiting = selectors.DefaultSelector()
    for name in job["ports"]:
        with contextlib.suppress(OSError):  # its guest has stopped
            port = listening_on(name)
            waiting.register(port, selectors.EVENT_READ, (name, port))
    end = time.monotonic() + job["seconds"]
    while (left := end - time.monotonic()) > 0:
        for key, _ in waiting.select(left):
            name, port = key.data
            with contextlib.suppress(OSError):
                # VLAN 0 only carries a priority
                if vlan := int.from_bytes(tag_in(port.recvmsg(1, 64)[1])[2:], "big") & 0xFFF:
                    vlans.setdefault(name, set()).add(vlan)
    print(json.dumps({name: sorted(heard) for name, heard in vlans.items()}))


if __name__ == "__main__":
    main(json.loads(sys.argv[2]))
