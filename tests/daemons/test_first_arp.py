"""The program that waits for a VM's first ARP packet, on a real kernel. One namespace is the node, and one the VM."""

import sys
from typing import Any

import pytest
from bridge_node import NODE
from clusters import CLOCK, eventually
from lab import AMPLE, needs, tool
from test_neighbour import PORT, Played, played  # noqa: F401 (a fixture)

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.staging.moves.first_arp import PROGRAM

pytestmark = [pytest.mark.daemons, pytest.mark.lab, needs("busybox")]

NAME = "pveha-arp-test"
ADDRESS = "192.0.2.7"
OFFER = f"""
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
server.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"vmbr0")
server.bind(("", 67))
reply = bytes([2, 1, 6]).ljust(16, bytes(1)) + socket.inet_aton("{ADDRESS}") + bytes(220)
server.sendto(reply, ("255.255.255.255", 68))
"""
"""Offers the VM's address by DHCP."""


@pytest.fixture
def node(played: Played) -> Played:  # noqa: F811
    """Start the program, and then plug a VM with a static address into the production bridge."""
    PROGRAM.start(played.node, CLOCK.deadline(AMPLE), name=NAME, nics=[PORT], seconds=30)
    played.ip(played.space, f"link add name {PORT} up master vmbr0 type veth peer name eth0 netns {played.copy}")
    played.ip(played.copy, f"link set eth0 up; addr add {ADDRESS}/24 dev eth0")
    eventually(lambda: report(played) == {} and len(tool("ss", "-0", "-H", within=played.space).splitlines()) == 1)
    return played


def report(node: Played) -> dict[str, Any]:
    return dict(PROGRAM.report(node.node, CLOCK.deadline(AMPLE), name=NAME).values)


def ask_for(address: str, space: str) -> None:
    tool("busybox", "arping", "-c", "1", "-w", "1", "-I", "eth0", address, within=space, check=False)


def request_lease(node: Played, vendor: str) -> None:
    client = ("busybox", "udhcpc", "-i", "eth0", "-nqf", "-t", "1", "-T", "1", "-s", "/bin/true", "-V", vendor)
    tool(*client, within=node.copy, check=False)


def test_only_the_vms_own_packet_counts_and_nothing_is_read_after_it(node: Played) -> None:
    ask_for("192.0.2.99", node.other)
    assert report(node) == {}
    ask_for(NODE, node.copy)
    first = report(node)
    assert first["address"] == ADDRESS
    assert 0 <= first["age"] < report(node)["age"]
    assert tool("ss", "-0", "-H", within=node.space) == ""


def test_a_static_address_counts_after_a_network_boot_that_got_no_address(node: Played) -> None:
    request_lease(node, "PXEClient:Arch:00007")
    ask_for(NODE, node.copy)
    assert report(node)["address"] == ADDRESS


def test_firmware_that_boots_from_the_network_is_no_sign_of_life(node: Played) -> None:
    request_lease(node, "PXEClient:Arch:00007")
    tool(sys.executable, "-c", OFFER, within=node.space)
    ask_for(NODE, node.copy)
    assert report(node) == {}
    request_lease(node, "MSFT 5.0")
    ask_for(NODE, node.copy)
    assert report(node)["address"] == ADDRESS


def test_a_program_that_has_ended_is_an_error_and_no_silence(played: Played) -> None:  # noqa: F811
    PROGRAM.start(played.node, CLOCK.deadline(AMPLE), name=NAME, nics=[PORT], seconds=0)
    with pytest.raises(ProtocolError):
        report(played)
