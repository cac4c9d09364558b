"""A copy's closed network and the program in it, on a real kernel. One namespace is the node, and one the copy."""

import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from bridge_node import NODE, PlayedNode
from clusters import CLOCK, eventually
from lab import AMPLE, needs, tool

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.backup import closed_network, neighbour
from pytest_pveha.handles.backup.closed_network import ClosedBridges

pytestmark = [pytest.mark.daemons, pytest.mark.lab, needs("busybox")]

BRIDGE = "pveha0a1b2cn0"
PORT = "veth9000i0"
NETWORK = ClosedBridges("pve1", {"vmbr0": BRIDGE}, frozenset({"ct:9000"}))
LISTEN = """
import socket, sys, time
held = [socket.create_server(("::", int(port)), family=socket.AF_INET6, dualstack_ipv6=True) for port in sys.argv[1:]]
time.sleep(120)
"""
CALL = """
import socket, sys
for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
    client = socket.socket(type=kind)
    client.settimeout(5)
    try:
        client.connect((sys.argv[1], 53)), client.send(b"?"), client.recv(1)
    except OSError as error:
        print(type(error).__name__)
"""


class Played(PlayedNode):
    """A node with one copy on a closed bridge."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        super().__init__(stack, folder)
        self.copy = self.namespace()
        self.add_bridge(BRIDGE)

    def boot(
        self, address: str = "", *, told: str = "", lease: str = "", ipv6: bool = False, bridge: str = BRIDGE
    ) -> None:
        """Start the program, and then give the copy its link."""
        assert closed_network.leaks(self.node, NETWORK) == []
        neighbour.start(self.node, NETWORK, {PORT: lease}, [told], CLOCK.deadline(AMPLE))
        self.ip(self.space, f"link add name {PORT} up master {bridge} type veth peer name eth0 netns {self.copy}")
        tool("sysctl", "-w", f"net.ipv6.conf.eth0.disable_ipv6={int(not ipv6)}", within=self.copy)
        self.ip(self.copy, "link set eth0 up" + (f"; addr add {address} dev eth0" if address else ""))

    def listen(self, *ports: int) -> None:
        self.spawn(self.copy, sys.executable, "-c", LISTEN, *map(str, ports))

    def serve(self, port: int) -> None:
        self.spawn(self.copy, "busybox", "httpd", "-f", "-p", str(port), "-h", "/usr/share")

    def heard(self, *wanted: int) -> neighbour.Heard:
        return neighbour.heard(self.node, NETWORK, wanted, CLOCK.deadline(AMPLE))

    def lease(self, folder: Path, *options: str) -> str:
        """Return what a DHCP client in the copy was given."""
        script = folder / "bound"
        script.write_text('#!/bin/sh\n[ $1 = bound ] && ip addr add $ip/$mask dev eth0 && echo "$ip via $router"\n')
        script.chmod(0o755)
        client = ("busybox", "udhcpc", "-i", "eth0", "-nqf", "-t", "3", "-T", "1", "-s", str(script), *options)
        return tool(*client, within=self.copy, check=False).strip()


@pytest.fixture
def played(tmp_path: Path) -> Iterator[Played]:
    with ExitStack() as stack:
        yield Played(stack, tmp_path)


@pytest.mark.parametrize(
    ("told", "options", "lease"),
    [
        ("", (), "198.18.0.10 via 198.18.0.1"),
        ("10.1.2.1", ("-B",), "10.1.2.1 via 10.1.2.2"),
        ("", ("-r", "10.9.9.9"), "10.9.9.9 via 10.9.9.1"),
    ],
)
def test_a_copy_gets_a_lease_and_its_ports_are_tried(
    played: Played, tmp_path: Path, told: str, options: tuple[str, ...], lease: str
) -> None:
    played.boot(told=told)
    played.listen(22, 1234)
    assert played.lease(tmp_path, *options) == lease
    eventually(lambda: played.heard(22, 1234).ports == {22, 1234})
    assert played.heard().addresses == (lease.split()[0],)


def test_a_copy_gets_its_originals_address(played: Played, tmp_path: Path) -> None:
    played.boot(told="10.1.2.3", lease="10.7.0.42")
    assert not played.heard().leased
    assert played.lease(tmp_path) == "10.7.0.42 via 10.7.0.1"
    assert played.heard().leased == (PORT,)


def test_a_copy_is_asked_at_the_addresses_that_its_original_was_seen_to_have(played: Played, tmp_path: Path) -> None:
    played.boot("10.5.0.7/24")
    neighbour.expect(played.node, NETWORK, ["10.5.0.7"], {PORT: "10.7.0.42"}, CLOCK.deadline(AMPLE))
    played.listen(80)
    eventually(lambda: played.heard(80).sockets == {("10.5.0.7", 80)})
    assert played.lease(tmp_path) == "10.7.0.42 via 10.7.0.1"


def test_only_the_wanted_and_the_swept_ports_are_tried(played: Played) -> None:
    played.boot("10.5.0.7/24", told="10.5.0.7")
    played.listen(22, 80, 40100)
    swept = [range(40000, 40200)]
    eventually(
        lambda: neighbour.heard(played.node, NETWORK, [80], CLOCK.deadline(AMPLE), swept=swept).ports == {80, 40100}
    )
    assert played.heard().ports == {80, 40100}


@needs("nft")
def test_a_copy_is_also_asked_from_the_address_that_its_original_has_accepted(played: Played) -> None:
    played.boot("10.5.0.7/24", told="10.5.0.7")
    played.ip(played.copy, "route add default via 10.5.0.254")
    rules = "table ip own { chain input { type filter hook input priority 0; ip saddr != 192.0.0.8 drop; }; }"
    tool("nft", rules, within=played.copy)
    played.listen(443)
    eventually(lambda: played.heard(443).ports == {443})
    assert played.heard(443).asked == {}


def test_a_held_port_counts_only_when_its_application_replies(played: Played) -> None:
    played.boot("10.5.0.7/24", told="10.5.0.7")
    played.listen(80, 8080)
    played.serve(8081)

    def heard() -> frozenset[int]:
        return neighbour.heard(played.node, NETWORK, [80, 8080, 8081], CLOCK.deadline(AMPLE), [8080, 8081]).ports

    eventually(lambda: heard() == {80, 8081})
    CLOCK.sleep(3)
    assert heard() == {80, 8081}


def test_a_network_boot_is_no_sign_of_life(played: Played, tmp_path: Path) -> None:
    played.boot(ipv6=True)
    assert played.lease(tmp_path, "-V", "PXEClient:Arch:00007") == ""
    eventually(lambda: bool(played.heard().addresses))
    assert not played.heard().shows_system


@pytest.mark.parametrize(
    ("address", "known"),
    [("10.5.0.7/29", {"told": "10.5.0.7"}), ("192.0.2.102/24", {}), ("10.5.0.7/24", {"ipv6": True})],
    ids=["by its probe", "beside the node", "by IPv6"],
)
def test_a_static_address_that_sends_nothing_is_found(played: Played, address: str, known: dict[str, Any]) -> None:
    played.boot(address, **known)
    played.listen(80, 443, 40000)
    eventually(lambda: played.heard(80, 81, 40000).ports == {80, 40000})
    assert played.heard(80).shows_system


def test_it_plays_the_gateway_and_refuses_at_once_but_claims_no_address_of_the_copy(played: Played) -> None:
    played.boot("10.5.0.7/24")
    played.ip(played.copy, "route add default via 10.5.0.254")
    assert tool(sys.executable, "-c", CALL, "203.0.113.1", within=played.copy).split() == ["ConnectionRefusedError"] * 2
    eventually(lambda: played.heard().addresses == ("10.5.0.7",))
    tool("busybox", "arping", "-D", "-c", "2", "-I", "eth0", "10.5.0.8", within=played.copy)


def test_no_frame_reaches_production_or_the_node_even_through_an_uplink(played: Played) -> None:
    def received() -> SimpleNamespace:
        read = ("cat", "/sys/class/net/eth0/statistics/rx_packets")
        return SimpleNamespace(other=tool(*read, within=played.other), node=tool("ip", "neigh", within=played.space))

    played.boot("192.0.2.102/24", ipv6=True)
    tool("sysctl", "-w", "net.ipv6.conf.eno1.disable_ipv6=1", within=played.space)
    played.ip(played.space, f"link set eno1 master {BRIDGE}")
    assert closed_network.leaks(played.node, NETWORK) == [f"eno1 is a port of bridge {BRIDGE}"]
    before = received()
    for address in ("192.0.2.53", NODE):
        tool(sys.executable, "-c", CALL, address, within=played.copy)
    assert received() == before
    assert tool("cat", f"/sys/class/net/{BRIDGE}/statistics/rx_packets", within=played.space) == "0\n"


def test_the_undo_timer_deletes_the_bridge_only_after_the_copys_port(played: Played) -> None:
    def keeps_bridge() -> bool:
        tool("sh", "-c", closed_network.removal_if_empty(BRIDGE), within=played.space)
        return BRIDGE in closed_network.links(played.node)

    played.boot()
    assert keeps_bridge()
    played.ip(played.space, f"link del {PORT}")
    assert not keeps_bridge()
    assert not keeps_bridge()


def test_it_leaves_a_port_of_another_bridge_alone_and_ends_with_its_own(played: Played) -> None:
    played.boot("192.0.2.102/24", told="192.0.2.102", bridge="vmbr0")
    CLOCK.sleep(2)
    assert played.heard().addresses == ()
    tool(*closed_network.removal(BRIDGE), within=played.space)
    eventually(lambda: tool("ip", "netns", "pids", played.space) == "")
    with pytest.raises(ProtocolError):
        played.heard()
