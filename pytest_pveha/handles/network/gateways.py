"""The next hop of a node's packets, by ``ip -j route get`` (ip-route(8); checked with iproute2 6.1)."""

import json
from collections.abc import Iterable, Mapping
from ipaddress import ip_address
from itertools import pairwise
from typing import NamedTuple

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.network.underlying_nics import RingWiring, wiring_reading
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.shell_reading import Reading
from pytest_pveha.handles.wire.ssh import CommandResult

_NO_ROUTE = b"RTNETLINK answers"


class Hop(NamedTuple):
    address: str
    """The gateway, or the destination itself if it needs none."""
    link: str


class NodeRoutes(NamedTuple):
    hops: Mapping[str, Hop]
    """Destination → its next hop. One without a route is left out."""
    wired: RingWiring


def routes_to(node: Node, addresses: Iterable[str]) -> NodeRoutes:
    """Return the node's next hop to each address, and its links. That takes one request."""
    readings = {address: _next_hop(address) for address in sorted(addresses)}
    links = wiring_reading()
    answers = node.ask_all(None, links, *readings.values())
    hops = {}
    for address, reading in readings.items():
        if hop := answers.of(reading):
            hops[address] = hop
    return NodeRoutes(hops, answers.of(links))


def mac_of(node: Node, hop: Hop) -> str | None:
    """Return the MAC address that the node knows for that hop (ip-neighbour(8))."""
    words = node.command(None, "ip", "neigh", "show", "to", hop.address, "dev", hop.link).split()
    return next((value for key, value in pairwise(words) if key == "lladdr"), None)


def _next_hop(address: str) -> Reading[Hop | None]:
    """Return a reading of the next hop to that address; None without a route."""
    line = quote("ip", "-j", "route", "get", address)

    def read(node: str, result: CommandResult) -> Hop | None:
        if result.exit_status != 0 and _NO_ROUTE in result.stderr:
            return None
        try:
            route = json.loads(result.stdout)[0]
            # an IPv6 gateway of an IPv4 route has a key of its own
            hop = route["via"]["host"] if "via" in route else route.get("gateway", address)
            return Hop(str(ip_address(hop)), str(route["dev"]))
        except (ValueError, TypeError, LookupError, AttributeError) as error:
            output = (result.stdout + result.stderr).decode(errors="replace").strip()
            raise ProtocolError(f"node {node}: `{line}` printed {output[:80]!r}") from error

    return Reading(lambda seconds: line, read)
