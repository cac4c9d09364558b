"""A guest's leases name its DHCP servers."""

import pytest

from pytest_pveha.handles.guests.guest_leases import DhcpServer, servers_in

DHCLIENT = "/var/lib/dhcp/dhclient.eth0.leases:  option dhcp-server-identifier {};\n"


@pytest.mark.parametrize(
    "listing",
    [
        # real replies on Debian 12: systemd-networkd, dhclient and dhcpcd
        "/run/systemd/netif/leases/8:SERVER_ADDRESS=10.77.0.5\n",
        DHCLIENT.format("10.77.0.5"),
        "  53   1   5  54   4  10  77   0   5  51   4   0  13  47   0   1   4 255 255 255   0 255   0   0   0\n",
        # written from their manuals: NetworkManager and Windows
        "DHCP4.OPTION[3]:dhcp_server_identifier = 10.77.0.5\n",
        "10.77.0.5\r\n",
        # a former server, and a router whose address looks like the server's option
        DHCLIENT.format("10.77.0.1") + DHCLIENT.format("10.77.0.5"),
        "   3   4  10  54   4   1  53   1   5  54   4  10  77   0   5 255\n",
    ],
)
def test_a_lease_names_its_server(listing):
    assert servers_in(listing) == {DhcpServer("10.77.0.5")}


def test_each_nic_may_have_its_own_server():
    assert servers_in("10.77.0.5\r\n10.78.0.5\r\n") == {DhcpServer("10.77.0.5"), DhcpServer("10.78.0.5")}


@pytest.mark.parametrize(
    "table",
    [
        "IP address       HW type     Flags       HW address            Mask     Device\n"
        "10.77.0.5        0x1         0x2         bc:24:11:00:0a:01     *        eth0\n"
        "10.77.0.50       0x1         0x2         bc:24:11:00:0a:02     *        eth0\n",
        "\r\nInterface: 10.77.0.9 --- 0x4\r\n  10.77.0.5             BC-24-11-00-0A-01     dynamic   \r\n",
    ],
)
def test_the_neighbour_table_has_the_servers_mac_address(table):
    assert servers_in(f"10.77.0.5\n{table}") == {DhcpServer("10.77.0.5", "bc:24:11:00:0a:01")}


def test_a_guest_without_a_lease_names_none():
    assert servers_in("") == set()
