"""Which VLANs a bridge's table shows for the guests' NICs."""

from pytest_pveha.handles.network.learned_vlans import parse

PLAIN_BRIDGE = (
    "bc:24:11:00:00:66 dev tap102i0 master vmbr0 \n"
    "32:fe:0d:10:80:5a dev tap102i0 master vmbr0 \n"
    "bc:24:11:ff:00:07 dev eno1 master vmbr0 \n"
    "fe:b4:d1:9d:f6:05 dev eno1 master vmbr0 \n"
)
"""Recorded: ``bridge fdb show dynamic`` of iproute2 6.1.0, after tagged frames on a bridge that isn't VLAN aware."""

VLAN_AWARE = (
    "bc:24:11:00:00:66 dev tap102i0 vlan 1 master vmbr0 \n"
    "bc:24:11:00:00:66 dev tap102i0 vlan 30 master vmbr0 \n"
    "bc:24:11:00:00:67 dev fwpr102p1 vlan 40 master vmbr0 \n"
    "bc:24:11:00:00:67 dev tap102i1 master fwbr102i1 \n"
    "bc:24:11:00:00:68 dev veth103i0 vlan 20 master vmbr0 \n"
    "bc:24:11:ff:00:07 dev eno1 vlan 50 master vmbr0 \n"
)
"""Not recorded: written after iproute2, bridge/fdb.c, print_fdb."""


def test_each_nic_has_the_vlans_of_its_port() -> None:
    assert parse(VLAN_AWARE) == {("102", "net0"): {1, 30}, ("102", "net1"): {40}, ("103", "net0"): {20}}


def test_a_plain_bridge_shows_no_vlan() -> None:
    assert parse(PLAIN_BRIDGE) == {}
