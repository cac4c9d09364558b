"""The program that pings across the guests' networks, on a real kernel. One namespace is a node, and one a guest."""

import pytest
from bridge_node import NODE
from clusters import CLOCK, eventually
from lab import AMPLE, tool
from test_neighbour import Played, played  # noqa: F401 (a fixture)

from pytest_pveha.handles.network.pings import Ping, answered

pytestmark = [pytest.mark.daemons, pytest.mark.lab]

GUEST = "192.0.2.53"


@pytest.fixture
def node(played: Played) -> Played:  # noqa: F811
    played.ip(played.space, "link set eno1 mtu 9000; link set vmbr0 mtu 9000; addr add 2001:db8::1/64 dev vmbr0 nodad")
    played.ip(played.other, "link set eth0 mtu 9000; addr add 2001:db8::53/64 dev eth0 nodad")
    eventually(lambda: len(replies(played, Ping(GUEST), Ping("2001:db8::53"))) == 2)
    return played


def replies(node: Played, *pings: Ping) -> dict[Ping, str]:
    return answered(node.node, pings, CLOCK.deadline(AMPLE))


def test_each_reply_names_the_address_that_sent_the_ping(node: Played) -> None:
    expected = {Ping(GUEST, size): NODE for size in (84, 1499, 9000)} | {Ping("2001:db8::53", 9000): "2001:db8::1"}
    assert replies(node, *expected) == expected


def test_silent_addresses_hide_no_reply_and_the_nodes_own_does_not_count(node: Played) -> None:
    silent = [Ping(f"192.0.2.{number}", 9000) for number in range(100, 200)]
    without_route = Ping("198.51.100.1")
    assert replies(node, *silent, without_route, Ping(NODE), Ping(GUEST, 9000)) == {Ping(GUEST, 9000): NODE}


def test_a_port_with_a_small_mtu_passes_only_small_pings(node: Played) -> None:
    node.ip(node.other, "link set eth0 mtu 1500")
    assert replies(node, Ping(GUEST, 1500), Ping(GUEST, 9000)).keys() == {Ping(GUEST, 1500)}


def test_a_guest_that_ignores_pings_does_not_respond(node: Played) -> None:
    tool("sysctl", "-w", "net.ipv4.icmp_echo_ignore_all=1", within=node.other)
    assert replies(node, Ping(GUEST)) == {}
