"""A cluster of corosync without Proxmox: the API's answers, as far as corosync's own tools can give them.

No other module knows how to read a site without Proxmox. ``NoApi`` refuses all other questions. Sources:
corosync-cmapctl(8), cmap_keys(7), votequorum(5); wording seen of corosync 3.1.7.
"""

import re
from collections.abc import Callable
from typing import Any, ClassVar, Final

from pytest_pveha.base.clock import READ, Clock, Deadline
from pytest_pveha.base.errors import NoProxmox, ProtocolError, SiteError, Unreachable
from pytest_pveha.base.passes import as_of
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.cluster.cluster import NOBODY, Cluster, Exchange, GuestRow, Manager, Membership, Totem
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.json_reply import JsonObject, once
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ending_by, quote
from pytest_pveha.handles.wire.pve_api import Endpoint, PveApi, Reply

TRY: Final = 4.0
"""Seconds that one node may take to answer while there are others to ask."""

_KEY = re.compile(r"^(?P<key>\S+) \((?P<type>\w+)\) = (?P<value>.*)$")


class NoApi(PveApi):
    """The API of a site without one: every call raises NoProxmox and contacts no host."""

    def __init__(self) -> None:
        self._shunned: dict[str, frozenset[str]] = {}
        self._distrusted: dict[str, str] = {}

    def get(self, path: str, /, *, deadline: Deadline | None = None, at: str | None = None, **params: Any) -> Reply:
        raise NoProxmox

    query = post = put = delete = get

    @property
    def user(self) -> str:
        raise NoProxmox

    @property
    def endpoints(self) -> tuple[Endpoint, ...]:
        return ()

    def close(self) -> None:
        """There is no connection to close."""


class BareCluster(Cluster):
    """The cluster through its nodes' corosync, over SSH. Every other question raises NoProxmox."""

    proxmox: ClassVar[bool] = False

    def __init__(self, nodes: Nodes, api: NoApi, clock: Clock) -> None:
        super().__init__(api, nodes)
        self._nodes = nodes
        self._clock = clock

    @property
    def endpoints(self) -> tuple[str, ...]:
        return self._nodes.names

    def membership(self, deadline: Deadline | None = None, at: str | None = None) -> Membership:
        """Return quorum and members as that node's corosync, or the first that answers, sees them."""
        if at is not None:
            return self._seen_by(self._nodes[at], deadline)
        return self._first(deadline, self._seen_by)

    def leading(self, deadline: Deadline | None = None) -> Manager:
        return NOBODY

    def guests(self, deadline: Deadline | None = None) -> dict[str, GuestRow]:
        """Return the guests that run on the members, by their processes. Stopped guests are missing."""
        online = self.membership(deadline).online
        return {
            sid: GuestRow(sid, name="", node=node.name, status="running", ha_state=None, memory=0)
            for node in self._nodes
            if online.get(node.name)
            for sid in sorted(node.processes(deadline).ages)
        }

    def votes(self, deadline: Deadline | None = None) -> dict[str, int]:
        return {row.name("name"): row.count("quorum_votes", 1) for row in self._list(deadline)}

    def node_ids(self, deadline: Deadline | None = None) -> dict[str, int]:
        return {row.name("name"): row.count("nodeid") for row in self._list(deadline)}

    def link_addresses(self, deadline: Deadline | None = None) -> dict[str, dict[int, str]]:
        return {row.name("name"): self._links(row, deadline) for row in self._list(deadline)}

    def totem(self, deadline: Deadline | None, nodes: int) -> Totem:
        """Return the times that corosync derived from its configuration and the number of nodes."""
        keys = self._map(deadline)
        return Totem(
            keys.count("runtime.config.totem.token") / 1000,
            keys.count("runtime.config.totem.consensus", 0) / 1000 or None,
        )

    def qdevice_connected(self, deadline: Deadline | None = None) -> bool:
        return self._first(deadline, corosync.device_state) == "Connected"

    # --- reading ---------------------------------------------------------------------------------------------------

    def _first[T](self, deadline: Deadline | None, ask: Callable[[Node, Deadline], T]) -> T:
        """Return the answer of the first node that isn't shunned and answers."""
        shunned = self.shunned
        candidates = [node for node in self._nodes if node.name not in shunned] or list(self._nodes)
        deadline = deadline or self._clock.deadline(READ)
        errors = []
        for node in candidates:
            try:
                return ask(node, deadline if len(candidates) == 1 else deadline.sooner(TRY))
            except SiteError as error:
                errors.append(str(error))
        raise Unreachable(f"no node answers: {'; '.join(errors)}")

    def _map(self, deadline: Deadline | None) -> JsonObject:
        return self._first(deadline, cmap)

    def _list(self, deadline: Deadline | None) -> list[JsonObject]:
        return nodelist(self._map(deadline))

    def _seen_by(self, node: Node, deadline: Deadline | None) -> Membership:
        """Return quorum and members as that node's corosync sees them. ProtocolError if another node answers there."""
        clock = self._clock
        # ``asked`` is when the node was really asked, which is earlier if the answers were cached
        asked, (keys, quorate) = as_of(clock, lambda: (cmap(node, deadline), corosync.quorum(node, deadline).quorate))
        names = [row.name("name") for row in nodelist(keys) if row.word("nodeid") == _own_id(keys)]
        if names != [node.name]:
            raise ProtocolError(
                f"{keys.where}: at the address of {node.name} the corosync of {' and '.join(names) or 'no known node'} "
                f"answers; its answers are ignored"
            )
        joined = {row.name("name"): _joined(keys, row.word("nodeid")) for row in nodelist(keys)}
        exchange = Exchange(asked, clock.now(), node.name)
        return Membership(keys.word("totem.cluster_name"), quorate, joined, exchange, node.name)


def cmap(node: Node, deadline: Deadline | None = None) -> JsonObject:
    """Return the keys and values of the node's corosync, as texts. ProtocolError if there are none."""
    words = quote(*ending_by(deadline), "corosync-cmapctl")
    result = node.ssh.run(words, deadline=deadline)
    lines = result.stdout.decode(errors="replace").split("\n")
    keys = {match["key"]: match["value"] for line in lines if (match := _KEY.match(line))}
    if not keys:
        text = (result.stdout + result.stderr).decode(errors="replace").strip()[:200]
        raise ProtocolError(f"node {node.name}: `corosync-cmapctl` names no key: {text}")
    return JsonObject(f"node {node.name}: corosync-cmapctl", keys)


def nodelist(keys: JsonObject) -> list[JsonObject]:
    """Return the keys of each node in corosync's node list. ProtocolError if two nodes have the same name."""
    rows: dict[str, dict[str, str]] = {}
    for key, value in keys.values.items():
        if key.startswith("nodelist.node.") and key.count(".") == 3:
            number, name = key.split(".")[2:]
            rows.setdefault(number, {})[name] = value
    nodes = [JsonObject(f"{keys.where} nodelist.node.{number}", row) for number, row in sorted(rows.items())]
    once(((row.name("name"), row) for row in nodes), keys.where)  # only to raise for a repeated name
    return nodes


def _own_id(keys: JsonObject) -> str:
    return keys.word("runtime.votequorum.this_node_id")


def _joined(keys: JsonObject, number: str) -> bool:
    return keys.word(f"runtime.members.{number}.status", "left") == "joined"
