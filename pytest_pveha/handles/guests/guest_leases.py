"""Which DHCP servers a guest has its IPv4 addresses from.

Sources: dhclient.leases(5), dhcpcd(8), nmcli(1), proc_net(5), the state files of systemd-networkd 252, and
Microsoft's reference of Win32_NetworkAdapterConfiguration.
"""

import re
from ipaddress import IPv4Address
from typing import Final, NamedTuple

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.guests.agent import Inside
from pytest_pveha.handles.guests.guest_system import run_program
from pytest_pveha.handles.programs.neighbour_nic import dhcp_options

_AS_TEXT: Final = ("/run/systemd/netif/leases/*", "/var/lib/dhc*/*.lease*")
_OF_LINUX: Final = (
    f"grep -sH -e ^SERVER_ADDRESS= -e 'option dhcp-server-identifier' {' '.join(_AS_TEXT)}; "
    "nmcli -t -f DHCP4 device show | grep dhcp_server_identifier; "
    'for reply in /var/lib/dhcpcd*/*.lease; do od -An -v -j240 -tu1 -w4096 "$reply"; done; '
    "cat /proc/net/arp"
)
"""dhcpcd stores the server's reply as it came, whose options begin at byte 240."""
_OF_WINDOWS: Final = "(Get-CimInstance Win32_NetworkAdapterConfiguration -Filter DHCPEnabled=True).DHCPServer; arp -a"

_SERVER_IDENTIFIER: Final = 54
_NAMED = re.compile(r"^(?P<source>.*?)(?P<address>\d+\.\d+\.\d+\.\d+);?\s*$", re.MULTILINE)
_NEIGHBOUR = re.compile(r"^ *([\d.]+) .*\b((?:\w\w[:-]){5}\w\w)\b", re.MULTILINE)
_REPLY = re.compile(r"^(?: +\d+)+$", re.MULTILINE)


class DhcpServer(NamedTuple):
    address: str
    mac: str = ""
    """Empty if the guest's neighbour table lacks it, as behind a relay."""


def dhcp_servers(inside: Inside, deadline: Deadline) -> set[DhcpServer]:
    """Return the DHCP servers that the guest's leases name."""
    if inside.is_windows():
        return servers_in(run_program(inside, deadline, "powershell", "-NoProfile", "-Command", _OF_WINDOWS).out)
    return servers_in(run_program(inside, deadline, "/bin/sh", "-c", _OF_LINUX).out)


def servers_in(listing: str) -> set[DhcpServer]:
    """Return the servers that such a listing names. Of the leases in one file, only the last is valid."""
    named = _NAMED.findall(listing)
    servers = {address for source, address in named if not source.startswith("/")}
    servers.update({source: address for source, address in named if source.startswith("/")}.values())
    for reply in _REPLY.findall(listing):
        server = dhcp_options(bytes(map(int, reply.split()))).get(_SERVER_IDENTIFIER, b"")
        if len(server) == 4:
            servers.add(str(IPv4Address(server)))
    macs = {address: mac.lower().replace("-", ":") for address, mac in _NEIGHBOUR.findall(listing)}
    return {DhcpServer(address, macs.get(address, "")) for address in servers}
