"""Which nodes forward Ceph's traffic for others.

On a routed mesh, two nodes whose cable is dead talk through a third one, and Ceph stays healthy (Proxmox VE wiki, "Full
Mesh Network for Ceph Server"). A ring forwards by design, and has a second way round. So a node is needed only if the
links that the routes use now leave no way without it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from pytest_pveha.handles.ceph.maps import OsdMap
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.network.gateways import next_hops
from pytest_pveha.handles.network.ring_cards import RingWiring, wiring


class NodePair(NamedTuple):
    first: str
    second: str


@dataclass(frozen=True, slots=True)
class RoutedNetwork:
    """Ceph's public network or its cluster network."""

    users: frozenset[str]
    osd_hosts: frozenset[str]
    neighbours: Mapping[str, Collection[str]]
    """Node → the nodes to which it sends without the help of another node."""

    def cut_by(self, lost: Collection[str]) -> Iterator[NodePair]:
        """Yield each pair of a user and an OSD host that reach each other only through the ``lost`` nodes."""
        for user in self.users.difference(lost):
            unreachable = self._reached(user, without=()) - self._reached(user, without=lost)
            for host in unreachable & self.osd_hosts.difference(lost):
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
    """Empty if all routes are direct."""
    unread: frozenset[str] = frozenset()
    """The nodes that didn't tell their routes."""
    without_carrier: Mapping[str, list[str]] = field(default_factory=dict)
    """Node → its NICs that have no link."""

    def cut_by(self, lost: Collection[str]) -> list[NodePair]:
        """Return the pairs of other nodes that reach each other only through these."""
        pairs: set[NodePair] = set()
        for network in self.networks:
            pairs.update(network.cut_by(lost))
        return sorted(pairs)


def read_routes(nodes: Nodes, osd_map: OsdMap) -> CephRoutes:
    """Read through which other nodes each node reaches the OSDs that are up, on the public and the cluster network.

    In such a routed mesh, the loss of one node may cut off others. The result has no networks if all routes are direct.
    """
    osds = [osd for osd in osd_map.osds.values() if osd.up]
    public = {osd.public for osd in osds if osd.public}
    cluster = {osd.back for osd in osds if osd.back}
    hops = nodes.answering(lambda node: next_hops(node, public | cluster))
    if all(map(_are_direct, hops.values())):
        return CephRoutes(unread=frozenset(nodes.names).difference(hops))

    wirings = nodes.named(hops).answering(wiring)
    owners = _owners(wirings)
    networks = []
    for addresses in (public, cluster):
        hosts = frozenset(owners[address] for address in addresses if address in owners)
        # every node is a client on the public network, but only OSD hosts use the cluster network
        users = frozenset(wirings) if addresses is public else hosts
        neighbours = {node: _neighbours(hops[node], addresses, owners) for node in wirings}
        networks.append(RoutedNetwork(users, hosts, neighbours))
    without_carrier = {node: links.without_carrier for node, links in wirings.items()}
    return CephRoutes(tuple(networks), frozenset(nodes.names).difference(wirings), without_carrier)


def _are_direct(hops: Mapping[str, str]) -> bool:
    return all(address == hop for address, hop in hops.items())


def _owners(wirings: Mapping[str, RingWiring]) -> dict[str, str]:
    """Return the node of each address that only one node has."""
    owners: dict[str, str] = {}
    holders: Counter[str] = Counter()
    for node, links in wirings.items():
        owners |= dict.fromkeys(links.addresses, node)
        holders.update(links.addresses.keys())
    return {address: node for address, node in owners.items() if holders[address] == 1}


def _neighbours(hops: Mapping[str, str], addresses: Collection[str], owners: Mapping[str, str]) -> set[str]:
    """Return the nodes that are next hops to these addresses. A router stays up, so a route through one is direct."""
    neighbours = set()
    for address, hop in hops.items():
        if address in addresses and address in owners:
            neighbours.add(owners.get(hop, owners[address]))
    return neighbours
