"""Start and ask the program that talks to a single copy in its closed network (``programs/neighbour.py``)."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address, ip_address
from typing import Final

from pytest_pveha.clock import Deadline
from pytest_pveha.errors import ProtocolError
from pytest_pveha.handles import programs
from pytest_pveha.handles.backup.closed_network import ClosedBridges, links
from pytest_pveha.handles.json_reply import an_object
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote

PROGRAM: Final = programs.text("neighbour.py")


@dataclass(frozen=True, slots=True)
class Heard:
    """What a copy answers in its closed network."""

    addresses: tuple[str, ...]
    ports: frozenset[int]

    @property
    def shows_system(self) -> bool:
        """Whether an operating system answers. Firmware has an IPv6 address of its own, but gets no lease from us."""
        return bool(self.ports) or any(map(_is_ipv4, self.addresses))


def start(node: Node, network: ClosedBridges, ports: Iterable[str], hosts: Iterable[str], deadline: Deadline) -> None:
    """Start the program. It ends by itself when the bridges are gone.

    Args:
        ports: the node's names for the copy's NICs.
        hosts: the names or addresses at which the original is probed.
    """
    addresses = sorted(set(filter(_is_ipv4, hosts)))
    _run(node, "start", network, deadline, nics=list(ports), addresses=addresses, nearby=sorted(_own_networks(node)))


def heard(node: Node, network: ClosedBridges, wanted: Collection[int], deadline: Deadline) -> Heard:
    """Return what the copy answers now, and have these TCP ports tried from now on; all if ``wanted`` is empty."""
    where = f"node {node.name}: the program in the closed network"
    try:
        reply = an_object(json.loads(_run(node, "report", network, deadline, ports=sorted(wanted))), where)
        return Heard(tuple(reply.words("addresses")), frozenset(map(int, reply.values["ports"])))
    except (ValueError, TypeError, KeyError):
        raise ProtocolError(f"{where} printed no report") from None


def _run(node: Node, verb: str, network: ClosedBridges, deadline: Deadline, **job: object) -> str:
    line = quote("python3", "-I", "-", verb, json.dumps({"bridges": sorted(network.names.values()), **job}))
    result = node.ssh.run(line, deadline=deadline, acts=verb == "start", input=PROGRAM.encode())
    if result.exit_status != 0:
        errors = " ".join(result.stderr.decode(errors="replace").split())[-200:]
        raise ProtocolError(f"node {node.name}: the program in the closed network doesn't run: {errors}")
    return result.stdout.decode(errors="replace")


def _own_networks(node: Node) -> Iterator[str]:
    """Yield the node's IPv4 addresses with their prefixes. Guests often live in one of these networks."""
    for link in links(node).values():
        for row in link.values.get("addr_info") or ():
            if row.get("family") == "inet" and row.get("scope") != "host":
                yield f"{row['local']}/{row['prefixlen']}"


def _is_ipv4(host: str) -> bool:
    try:
        return isinstance(ip_address(host), IPv4Address)
    except ValueError:
        return False
