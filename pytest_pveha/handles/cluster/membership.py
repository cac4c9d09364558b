"""The cluster's members, quorum and corosync settings, as the API reports them."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from pytest_pveha.base.clock import Instant
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.json_reply import JsonObject, of_type, once, some_rows
from pytest_pveha.handles.wire.pve_api import Reply

FFSPLIT = "Fifty-Fifty split"
"""What corosync-qdevice calls its algorithm ffsplit. Any other one is a kind of lms (recorded on corosync 3.1.7)."""

_RING = re.compile(r"ring([0-7])_addr")


@dataclass(frozen=True, slots=True)
class Exchange:
    """When a question was asked and answered, and by which endpoint. The answer was true at some moment in between."""

    at: Instant
    answered: Instant
    endpoint: str


def exchange_of(reply: Reply) -> Exchange:
    return Exchange(reply.asked_at, reply.answered_at, reply.endpoint)


@dataclass(frozen=True, slots=True)
class Membership:
    """GET /cluster/status: quorum and members as one node sees them."""

    cluster: str
    quorate: bool
    online: Mapping[str, bool]
    asked: Exchange
    local: str = ""
    """The name that the answering node gives itself; empty if it gives none."""


@dataclass(frozen=True, slots=True)
class QuorumDevice:
    """The quorum device, as the answering node sees it."""

    host: str
    algorithm: str
    """``ffsplit`` or ``lms``."""
    connected: bool


@dataclass(frozen=True, slots=True)
class Totem:
    """Corosync's timing. ``token`` is in seconds and follows from the configuration and the number of nodes."""

    token: float
    consensus: float | None = None
    """Seconds, if configured; otherwise it follows from the token."""


def parse_membership(reply: Reply, request: str) -> Membership:
    """Parse GET /cluster/status. Raises ProtocolError for a node without a cluster, or a reply from the wrong node."""
    rows = some_rows(reply.value, request)
    clusters = of_type(rows, "cluster")
    if len(clusters) != 1:
        problem = "several clusters" if clusters else "no cluster: this node stands alone"
        raise ProtocolError(
            f"{request} names {problem}; "
            f"is {reply.endpoint} the right endpoint? A single standby node needs `pvecm create NAME` first"
        )
    members = of_type(rows, "node")
    online = once([(member.name("name"), member.truth("online")) for member in members], request)

    responders = [member.name("name") for member in members if member.truth("local", False)]
    endpoint_is_node = reply.endpoint in online
    if endpoint_is_node and responders and responders != [reply.endpoint]:
        raise ProtocolError(
            f"{request}: at the address of {reply.endpoint} another node answers, {' and '.join(responders)}: "
            "addresses were swapped, or the inventory's endpoints are; its answers are ignored"
        )
    local = responders[0] if len(responders) == 1 else ""
    return Membership(clusters[0].word("name"), clusters[0].truth("quorate"), online, exchange_of(reply), local)


def corosync_name(row: JsonObject) -> str:
    """Return the node's name in a row of corosync's configuration."""
    return row.name("node" if "node" in row.values else "name")


def corosync_links(row: JsonObject) -> dict[int, str]:
    """Return the address or host name for each link number in a node's row of corosync's configuration, in order."""
    links = {}
    for key in sorted(row.values):
        if match := _RING.fullmatch(key):
            links[int(match[1])] = row.word(key)
    return links
