"""The next hop of a node's packets, by ``ip -j route get`` (ip-route(8); checked with iproute2 6.1)."""

from __future__ import annotations

import json
from collections.abc import Iterable
from ipaddress import ip_address

from pytest_pveha.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.shell_reading import Reading
from pytest_pveha.handles.wire.ssh import CommandResult

_NO_ROUTE = b"RTNETLINK answers"


def next_hops(node: Node, addresses: Iterable[str]) -> dict[str, str]:
    """Return the gateway to each address, or the address itself if it needs none. One without a route is left out."""
    readings = {address: _next_hop(address) for address in sorted(addresses)}
    if not readings:
        return {}
    answers = node.ask_all(None, *readings.values())
    hops = {}
    for address, reading in readings.items():
        if hop := answers.of(reading):
            hops[address] = hop
    return hops


def _next_hop(address: str) -> Reading[str | None]:
    """Return a reading of the gateway to that address: the address itself if it needs none, None without a route."""
    line = quote("ip", "-j", "route", "get", address)

    def read(node: str, result: CommandResult) -> str | None:
        if result.exit_status != 0 and _NO_ROUTE in result.stderr:
            return None
        try:
            route = json.loads(result.stdout)[0]
            # an IPv6 gateway of an IPv4 route has a key of its own
            hop = route["via"]["host"] if "via" in route else route.get("gateway", address)
            return str(ip_address(hop))
        except (ValueError, TypeError, LookupError, AttributeError) as error:
            output = (result.stdout + result.stderr).decode(errors="replace").strip()
            raise ProtocolError(f"node {node}: `{line}` printed {output[:80]!r}") from error

    return Reading(lambda seconds: line, read)
