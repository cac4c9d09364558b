"""Which segments the ports of a node's bridges are plugged into, by their spanning tree.

All ports on a segment, such as both ends of a cable, name the same designated bridge and port. A blocked port does so,
too. Checked with Linux bridges (STP, iproute2 6.1) and Open vSwitch 3.1 (RSTP; ovs-vswitchd.conf.db(5), rstp_status).
"""

import json
import re
from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.network.underlying_nics import RingWiring
from pytest_pveha.handles.node import Node

_OF_A_GUEST = re.compile(r"(?:tap|veth|fwpr|fwln)\d+[ip]\d+")
_OPEN_VSWITCH = frozenset({"openvswitch", "tun"})
"""The kinds of its internal ports, with the datapath in the kernel and in user space."""
_LIST_PORTS = (
    "ovs-vsctl", "--timeout=5", "--format=json",
    "--", "--columns=ports,rstp_status", "list", "Bridge",
    "--", "--columns=_uuid,name,rstp_status", "list", "Port",
)  # fmt: skip


class Segment(NamedTuple):
    """A cable, or all cables of a switch that takes no part in the spanning tree."""

    designated_bridge: str
    designated_port: str


class TreePort(NamedTuple):
    """A port that has a link, whether it forwards or is blocked."""

    bridge: str
    segment: Segment


def tree_ports(node: Node, wired: RingWiring, links: Collection[str]) -> list[TreePort]:
    """Return the working ports of the bridges with a spanning tree that carry these links, without guests' ports.

    The node is asked only if Open vSwitch carries one.
    """
    carriers = set[str]().union(*map(wired.with_all_below, links))
    try:
        ports = list(_of_linux_bridges(wired, carriers))
        if any(wired.kind(link) in _OPEN_VSWITCH and not _OF_A_GUEST.fullmatch(link) for link in carriers):
            ports += _of_open_vswitch(node.command(None, *_LIST_PORTS), carriers)
    except (ValueError, TypeError, LookupError, AttributeError) as error:
        raise ProtocolError(f"node {node.name}: can't read the spanning tree of {', '.join(sorted(links))}") from error
    return ports


def _of_linux_bridges(wired: RingWiring, carriers: Collection[str]) -> Iterator[TreePort]:
    for name, link in wired.links.items():
        master = link.get("master", "")
        if master not in carriers or wired.kind(master) != "bridge" or _OF_A_GUEST.fullmatch(name):
            continue
        bridge = wired.links[master]["linkinfo"].get("info_data", {})
        if not bridge.get("stp_state"):
            continue
        port = link["linkinfo"]["info_slave_data"]
        if port["state"] != "disabled":
            # a port's "bridge_id" is that of its designated bridge
            yield TreePort(bridge["bridge_id"], Segment(port["bridge_id"], str(port["designated_port"])))


def _of_open_vswitch(text: str, carriers: Collection[str]) -> Iterator[TreePort]:
    bridge_table, port_table = (json.loads(line)["data"] for line in text.splitlines())
    ports_by_uuid = {uuid: (name, dict(status)) for (_, uuid), name, (_, status) in port_table}
    for members, (_, bridge_status) in bridge_table:
        ports = dict(ports_by_uuid[uuid] for _, uuid in _members(members))
        if not bridge_status or ports.keys().isdisjoint(carriers):
            continue
        for name, status in ports.items():
            if status and status["rstp_port_role"] != "Disabled" and not _OF_A_GUEST.fullmatch(name):
                segment = Segment(status["rstp_designated_bridge_id"], status["rstp_designated_port_id"])
                yield TreePort(dict(bridge_status)["rstp_bridge_id"], segment)


def _members(value: list[Any]) -> list[Any]:
    """Return the members of a set. Open vSwitch prints a set of one as that member."""
    return list(value[1]) if value[0] == "set" else [value]
