"""Finds the address at which this machine reaches each node.

The cluster names a node by the address that its name resolves to there. On many sites that is a private network.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address, ip_interface

from pytest_pveha.base.clock import READ, Clock
from pytest_pveha.base.errors import SiteError
from pytest_pveha.cli.describe.forwards import Forwards, Place
from pytest_pveha.handles.bmc import sockets
from pytest_pveha.handles.json_reply import some_rows
from pytest_pveha.handles.wire.first_contact import certificate
from pytest_pveha.handles.wire.pve_api import PveApi, api_path

CONTACT = 5.0
"""Seconds for a machine to identify itself."""
API_PORT = 8006


@dataclass(frozen=True, slots=True)
class NodeAddress:
    """How this machine reaches a node."""

    host: str
    """Its address, before any port forward."""
    api: Place | None
    responds: bool


@dataclass(frozen=True, slots=True)
class AddressSearch:
    """Tries a node's addresses with a TLS handshake. One counts only if it shows that node's certificate."""

    api: PveApi
    clock: Clock
    forwards: Forwards
    entrance: Place
    """The endpoint that has answered us."""
    entrance_node: str
    fingerprints: Mapping[str, str]

    def find(self, node: str, usual: Sequence[str]) -> NodeAddress:
        """Return the first usual address that works, else another one of the node, else the first usual one.

        The node at the user's own URL, the ``entrance``, is known to respond there even if none of its addresses works.
        """
        found = self._first_working(node, usual) or self._first_working(node, self._other_addresses(node, usual))
        if found is not None:
            return found
        if node == self.entrance_node:  # behind NAT or a tunnel, or the token may not list bridges
            return NodeAddress(usual[0] if self._is_tunnel() else self.entrance[0], self.entrance, responds=True)
        return NodeAddress(usual[0], self.forwards.to(usual[0], API_PORT), responds=False)

    def _first_working(self, node: str, hosts: Sequence[str]) -> NodeAddress | None:
        """Return the first of these hosts whose API port shows the node's certificate; None if none does."""
        expected = self.fingerprints.get(node, "").upper()
        for host in dict.fromkeys(hosts):
            place = self.forwards.to(host, API_PORT)
            if place is None:
                continue
            with suppress(SiteError):
                if certificate(*place, self.clock, self.clock.deadline(CONTACT)) == expected:
                    return NodeAddress(host, place, responds=True)
        return None

    def _other_addresses(self, node: str, tried: Sequence[str]) -> list[str]:
        """Return the addresses of the node's interfaces, first those in the network that the user came in by.

        The list has bridges only if the token has SDN.Audit or SDN.Use on them (pve-manager, API2/Network.pm, index).
        """
        path = api_path("nodes", node, "network")
        try:
            rows = some_rows(self.api.get(path, deadline=self.clock.deadline(READ)).value, f"GET {path}")
        except SiteError:
            return []
        entrances = [ip_address(host) for host, _ in sockets(*self.entrance)]
        near: list[str] = []
        far: list[str] = []
        for row in rows:
            for key in ("cidr", "cidr6"):
                with suppress(ValueError):  # it has no such address
                    interface = ip_interface(row.word(key, ""))
                    is_near = any(entrance in interface.network for entrance in entrances)
                    (near if is_near else far).append(str(interface.ip))
        return [host for host in near + far if host not in tried]

    def _is_tunnel(self) -> bool:
        """Return whether the entrance's host is another machine than the node, so that SSH wouldn't lead there."""
        return bool(self.forwards.places) or any(ip_address(host).is_loopback for host, _ in sockets(*self.entrance))
