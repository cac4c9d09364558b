"""Whether one network card carries all of a node's corosync links, whatever is between."""

import json
from typing import Any

import pytest

from pytest_pveha.handles.network.underlying_nics import cards_alone, only_card
from tests.support.fake_site import SOON, fake_node


def link(name: str, address: str = "", **more: Any) -> dict[str, Any]:
    """A link as ip(8) of iproute2 6.15 prints it."""
    return {"ifname": name, "addr_info": [{"family": "inet", "local": address}] if address else [], **more}


def kind(name: str) -> dict[str, Any]:
    return {"linkinfo": {"info_kind": name}}


CARDS = [link("eno1"), link("eno2")]
VLAN = link("eno1.50", "10.0.1.1", link="eno1", **kind("vlan"))
BRIDGE = [link("vmbr0", "10.0.0.1", **kind("bridge")), link("tap101i0", master="vmbr0", **kind("tun"))]
BOND = [link("bond0", **kind("bond")), *(link(name, master="bond0") for name in ("eno1", "eno2"))]


@pytest.mark.parametrize(
    ("links", "card"),
    [
        ([link("eno1", "10.0.0.1"), link("eno2", "10.0.1.1")], ""),
        ([link("eno1", "10.0.0.1"), VLAN], "eno1"),
        ([*BRIDGE, link("eno1", master="vmbr0"), VLAN], "eno1"),
        ([*BRIDGE, link("eno2", master="vmbr0"), link("eno1"), VLAN], ""),
        ([*BOND, link("v1", "10.0.0.1", link="bond0", **kind("vlan")), link("v2", "10.0.1.1", link="bond0")], ""),
        ([link("ovs0", "10.0.0.1", **kind("openvswitch")), link("eno1", "10.0.1.1")], ""),
        ([link("eno1", "10.0.0.1")], ""),  # the other address isn't shown
    ],
)
def test_a_card_that_carries_all_links_is_named(links: list[dict[str, Any]], card: str) -> None:
    """Below VLANs, bridges and bonds; a bond of two cards isn't one card."""
    node = fake_node(command=json.dumps([{}, *links]))
    assert only_card(node, ["10.0.0.1", "10.0.1.1"], SOON) == card


@pytest.mark.parametrize(
    ("links", "alone"),
    [
        ([*BRIDGE, link("eno1", master="vmbr0")], {"vmbr0": "eno1"}),
        ([*BRIDGE, link("eno1"), link("eno1.7", link="eno1", master="vmbr0", **kind("vlan"))], {"vmbr0": "eno1"}),
        ([*BRIDGE, link("bond0", master="vmbr0", **kind("bond")), *BOND[1:]], {}),
        (BRIDGE, {}),  # between guests of this node alone
    ],
)
def test_a_bridge_over_a_single_card_is_named(links: list[dict[str, Any]], alone: dict[str, str]) -> None:
    """Guests lose their network with that card."""
    node = fake_node(command=json.dumps(links))
    assert cards_alone(node, SOON) == alone


@pytest.mark.parametrize("virtual", ["vxlan", "geneve", "gretap", "wireguard", "dummy", "tun", "veth", "yet-unknown"])
def test_a_virtual_link_is_no_card(virtual: str) -> None:
    node = fake_node(command=json.dumps([*BRIDGE, link("port", "10.0.1.1", master="vmbr0", **kind(virtual))]))
    assert (cards_alone(node, SOON), only_card(node, ["10.0.0.1", "10.0.1.1"], SOON)) == ({}, "")


def test_the_loopback_of_a_routed_mesh_is_no_card() -> None:
    assert only_card(fake_node(command=json.dumps([link("lo", "10.0.0.1")])), ["10.0.0.1"], SOON) == ""


@pytest.mark.parametrize("stacked", ["vlan", "macvlan"])
def test_a_card_is_named_with_its_own_bridge_only(stacked: str) -> None:
    """Not with the VNets on that bridge, which take no bond."""
    vnet = [link("vnet", **kind("bridge")), link("vmbr0.7", "10.0.1.1", link="vmbr0", master="vnet", **kind(stacked))]
    node = fake_node(command=json.dumps([*BRIDGE, link("eno1", master="vmbr0"), *vnet]))
    assert (cards_alone(node, SOON), only_card(node, ["10.0.0.1", "10.0.1.1"], SOON)) == ({"vmbr0": "eno1"}, "eno1")
