"""How fast a node's NICs are, and how much they have received: sysfs-class-net, ip-link(8) and tc-tbf(8)."""

import json
import re
from typing import Any

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.network.underlying_nics import RingWiring
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell_reading import whatever_printed

_OF_GUESTS = re.compile(r"(?:veth|fwpr|fwln)\d+[ip]\d+")


def nics(wired: RingWiring, link: str) -> frozenset[str]:
    """Return the NICs below that link. Those of a node that is itself a container are veth devices."""
    below = [name for name, row in wired.links.items() if link in (name, row.get("master"))]
    virtual = (name for name in below if wired.kind(name) == "veth" and not _OF_GUESTS.fullmatch(name))
    return wired.cards(link) or frozenset(virtual)


def speed(node: Node, nic: str, deadline: Deadline | None = None) -> float:
    """Return the Mbit/s of the NIC, or of a tbf qdisc that limits it; 0 if it reports none, as virtio does."""
    text = node.ask(deadline, whatever_printed("cat", f"/sys/class/net/{nic}/speed")).strip()
    limits = [float(text)] if text.isdecimal() else []
    qdiscs = rows(node, deadline, "tc", "-j", "qdisc", "show", "dev", nic)
    try:
        limits += [row["options"]["rate"] * 8 / 1e6 for row in qdiscs if row.get("root") and row["kind"] == "tbf"]
    except KeyError, TypeError:
        raise ProtocolError(f"node {node.name}: `tc -j qdisc show dev {nic}` shows no rate of its tbf") from None
    return min(limits, default=0.0)


def received(node: Node, deadline: Deadline | None = None) -> dict[str, int]:
    """Return the bytes that each link has received."""
    links = rows(node, deadline, "ip", "-j", "-s", "link", "show")
    try:
        return {link["ifname"]: int(link["stats64"]["rx"]["bytes"]) for link in links if link}
    except KeyError, TypeError, ValueError:
        raise ProtocolError(f"node {node.name}: `ip -j -s link show` counts no bytes") from None


def rows(node: Node, deadline: Deadline | None, *words: str) -> list[dict[str, Any]]:
    """Return the objects that a command of iproute2 lists as JSON."""
    text = node.command(deadline, *words)
    try:
        listed = json.loads(text)
    except ValueError:
        listed = None
    if not isinstance(listed, list) or not all(isinstance(row, dict) for row in listed):
        raise ProtocolError(f"node {node.name}: `{' '.join(words)}` printed {text.strip()[:80]!r}")
    return listed
