"""Which nodes forward Ceph's traffic for others.

On a routed or bridged mesh, two nodes whose cable is dead talk through a third one, and Ceph stays healthy (Proxmox VE
wiki, "Full Mesh Network for Ceph Server"). A ring forwards by design, and has a second way round. So a node is needed
only if the links that the routes use now, or the cables that the spanning tree knows, leave no way without it.
Broadcast bonds forward nothing: there the two nodes don't reach each other at all, and Ceph depends on the others.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from ipaddress import ip_address
from typing import NamedTuple

from pytest_pveha.base.clock import Clock
from pytest_pveha.handles.ceph.maps import OsdMap
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.network import pings
from pytest_pveha.handles.network.gateways import Hop, NodeRoutes, mac_of, routes_to
from pytest_pveha.handles.network.pings import Ping
from pytest_pveha.handles.network.spanning_tree import Segment, TreePort, tree_ports
from pytest_pveha.handles.node import Node

_PING_TIMEOUT = 10.0


class NodePair(NamedTuple):
    first: str
    second: str


@dataclass(frozen=True, slots=True)
class RoutedNetwork:
    """Ceph's public network or its cluster network, as its routes or its bridges show it."""

    users: frozenset[str]
    osd_hosts: frozenset[str]
    neighbours: Mapping[str, Collection[str]]
    """Node → the nodes to which it sends without the help of another node."""

    def cut_by(self, lost: Collection[str]) -> Iterator[NodePair]:
        """Yield each pair of a user and an OSD host that reach each other only through the ``lost`` nodes."""
        hosts = self.osd_hosts.difference(lost)
        for user in self.users.difference(lost):
            behind_others = hosts.difference(self.neighbours.get(user, ()), [user])
            if not behind_others:  # as on any switch, where the search would take long with many nodes
                continue
            unreachable = self._reached(user, without=()) - self._reached(user, without=lost)
            for host in unreachable & behind_others:
                yield NodePair(*sorted((user, host)))

    def _reached(self, start: str, without: Collection[str]) -> set[str]:
        """Return the nodes that ``start`` reaches, hop by hop, if those in ``without`` forward nothing."""
        reached = {start}
        waiting = [start]
        while waiting:
            for neighbour in self.neighbours.get(waiting.pop(), ()):
                if neighbour not in reached and neighbour not in without:
                    reached.add(neighbour)
                    waiting.append(neighbour)
        return reached


@dataclass(frozen=True, slots=True)
class CephRoutes:
    networks: tuple[RoutedNetwork, ...] = ()
    unread: frozenset[str] = frozenset()
    """The nodes that didn't tell their routes."""
    without_carrier: Mapping[str, list[str]] = field(default_factory=dict)
    """Node → its NICs that have no link."""
    severed: frozenset[NodePair] = frozenset()
    """The pairs whose cable between their broadcast bonds is dead."""

    def cut_by(self, lost: Collection[str]) -> list[NodePair]:
        """Return the pairs of other nodes that reach each other only through these, or not at all."""
        pairs = {pair for pair in self.severed if set(pair).isdisjoint(lost)}
        for network in self.networks:
            pairs.update(network.cut_by(lost))
        return sorted(pairs)


def read_routes(nodes: Nodes, osd_map: OsdMap, clock: Clock) -> CephRoutes:
    """Read through which other nodes each node reaches the OSDs that are up, on the public and the cluster network.

    On a switch, that takes one request for each node, and a second one with Open vSwitch.
    """
    osds = [osd for osd in osd_map.osds.values() if osd.up]
    public = {osd.public for osd in osds if osd.public}
    cluster = {osd.back for osd in osds if osd.back}
    routes = nodes.answering(lambda node: routes_to(node, public | cluster))
    mesh = _Mesh(routes, clock)
    unread = set(nodes.names).difference(routes)
    networks = []
    severed: set[NodePair] = set()
    for addresses in [public] if cluster == public else [public, cluster]:
        hosts = {address: mesh.owners[address] for address in addresses if address in mesh.owners}
        osd_hosts = frozenset(hosts.values())
        # every node is a client on the public network, but only OSD hosts use the cluster network
        users = frozenset(routes) if addresses is public else osd_hosts
        views = nodes.named(routes).answering(partial(mesh.view, hosts=hosts))
        unread |= routes.keys() - views.keys()
        networks.append(RoutedNetwork(users, osd_hosts, {node: view.next_hops for node, view in views.items()}))
        networks.append(RoutedNetwork(users, osd_hosts, _cabled({node: view.ports for node, view in views.items()})))
        for node in users & views.keys():
            severed.update(NodePair(*sorted((node, host))) for host in views[node].severed)
    without_carrier = {node: its.wired.without_carrier for node, its in routes.items()}
    return CephRoutes(tuple(networks), frozenset(unread), without_carrier, frozenset(severed))


class _View(NamedTuple):
    """What one node sees of one of Ceph's networks."""

    next_hops: set[str]
    """The nodes to which its routes lead first."""
    ports: list[TreePort]
    severed: set[str]
    """The OSD hosts to which its broadcast bond has no cable."""


class _Mesh:
    """The routes and links of all nodes that have told them."""

    def __init__(self, routes: Mapping[str, NodeRoutes], clock: Clock) -> None:
        self._routes = routes
        self._clock = clock
        holders: defaultdict[str, set[str]] = defaultdict(set)
        for node, its in routes.items():
            macs = [link["address"] for link in its.wired.links.values() if "address" in link]
            for address in (*its.wired.addresses, *macs):
                holders[address].add(node)
        self._shared = {address for address, its_nodes in holders.items() if len(its_nodes) > 1}
        self.owners = {address: min(its_nodes) for address, its_nodes in holders.items() if len(its_nodes) == 1}
        """The node of each IP or MAC address that only one node has."""

    def view(self, node: Node, hosts: Mapping[str, str]) -> _View:
        """Return how the node reaches ``hosts``, which has the node of each OSD's address."""
        routes = self._routes[node.name]
        others = {address: host for address, host in hosts.items() if host != node.name and address in routes.hops}
        # a router stays up, so a route through one counts as direct
        next_hops = {self._node_at(node, routes.hops[address]) or host for address, host in others.items()}
        links = {routes.hops[address].link for address in others}
        links.update(link for address, link in routes.wired.addresses.items() if address in hosts)
        return _View(next_hops, tree_ports(node, routes.wired, links), self._severed(node, others))

    def _node_at(self, node: Node, hop: Hop) -> str | None:
        """Return the node that is this hop. An address that several links may have is told apart by its MAC address."""
        if hop.address in self.owners:
            return self.owners[hop.address]
        if hop.address in self._shared or ip_address(hop.address).is_link_local:
            return self.owners.get(mac_of(node, hop) or "")
        return None

    def _severed(self, node: Node, others: Mapping[str, str]) -> set[str]:
        """Return the hosts that the node doesn't reach, of those whose broadcast bond lacks a port as its own does."""
        routes = self._routes[node.name]
        suspects = {}
        for address, host in others.items():
            far = self._routes[host].wired
            lacks_near_end = routes.wired.broadcast_lacks_a_port(routes.hops[address].link)
            if lacks_near_end and far.broadcast_lacks_a_port(far.addresses[address]):
                suspects[Ping(address)] = host
        if not suspects:
            return set()
        answered = pings.answered(node, suspects, self._clock.deadline(_PING_TIMEOUT))
        return {host for ping, host in suspects.items() if ping not in answered}


def _cabled(ports: Mapping[str, list[TreePort]]) -> dict[str, set[str]]:
    """Return for each node the nodes that its bridge reaches without another node's bridge.

    Switches stay up, so all that take part in the spanning tree count as one segment. If there is one, a port that
    meets no other node's port may lead to it, too.
    """
    own_bridges = set()
    members: defaultdict[Segment, set[str]] = defaultdict(set)
    for node, its_ports in ports.items():
        for port in its_ports:
            own_bridges.add(port.bridge)
            members[port.segment].add(node)
    groups = list(members.values())
    at_switches = [group for segment, group in members.items() if segment.designated_bridge not in own_bridges]
    if at_switches:
        alone = [group for group in groups if len(group) == 1]
        groups.append(set[str]().union(*at_switches, *alone))
    neighbours: dict[str, set[str]] = {node: set() for node in ports}
    for group in groups:
        for node in group:
            neighbours[node] |= group
    return neighbours
