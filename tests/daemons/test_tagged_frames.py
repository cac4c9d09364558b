"""The program that listens for a guest's VLAN tags, on a real kernel. One namespace is the node, and one the VM."""

import sys

import pytest
from clusters import CLOCK
from lab import AMPLE, needs
from test_neighbour import Played, played  # noqa: F401 (a fixture)

from pytest_pveha.handles.network import learned_vlans

pytestmark = [pytest.mark.daemons, pytest.mark.lab, needs("busybox")]

SEND = """
import socket, sys, time
port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
port.bind((sys.argv[1], 0))
tags = [b"", *(bytes([0x81, 0]) + int(vlan).to_bytes(2) for vlan in sys.argv[2:])]
while True:
    for tag in tags:
        port.send((bytes([255] * 6 + [2] * 6) + tag + bytes([0x88, 0xB5])).ljust(64))
    time.sleep(0.1)
"""
"""Sends untagged frames on an interface, and tagged ones in each VLAN that follows its name."""
PRIORITY = 5 << 13


def test_only_the_tags_that_the_guest_itself_sends_count(played: Played) -> None:  # noqa: F811
    played.ip(played.space, f"link add name tap102i0 up master vmbr0 type veth peer name eth0 netns {played.copy}")
    played.ip(played.copy, "link set eth0 up")
    played.spawn(played.copy, sys.executable, "-c", SEND, "eth0", "30", str(PRIORITY + 40), str(PRIORITY))
    played.spawn(played.space, sys.executable, "-c", SEND, "vmbr0", "50")
    nics = [("vm:102", "net0"), ("vm:103", "net0")]
    assert learned_vlans.listen(played.node, nics, CLOCK.deadline(AMPLE)) == {("102", "net0"): {30, 40}}
