"""The fixture ``nodes``: the nodes of the inventory, and questions about the parts that they play on the site now.

Ask before a fault. Where nothing could be proven, the answer skips the test and says why.
"""

from collections.abc import Iterable

import pytest

from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.cluster.cluster import Manager
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.network import bonds, underlying_nics
from pytest_pveha.handles.network.bonds import Card
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storage_server import Served, StorageLink
from pytest_pveha.scenario.unsuitable_site import rule_out
from pytest_pveha.terms.grouping import grouped

ASK_MONS = 15.0
"""Seconds that ``ceph mon dump`` may take."""


class SiteNodes(Nodes):
    """Some nodes, and the site that they belong to."""

    def __init__(self, site: Site, members: Iterable[Node]) -> None:
        super().__init__(members)
        self._site = site

    def majority(self) -> Nodes:
        """Return the CRM master and others: so many nodes that the cluster has no quorum without them."""
        master = self._manager.master
        names = sorted(self.names, key=lambda name: name != master)
        return Nodes(self[name] for name in names[: len(names) // 2 + 1])

    def halves(self) -> tuple[Nodes, Nodes]:
        """Return two halves: the rooms, if there are two of the same size, otherwise the first and the last nodes."""
        rooms = grouped(self, lambda node: node.room)
        sizes = {len(room) for room in rooms.values()}
        has_two_equal_rooms = len(rooms) == 2 and len(sizes) == 1
        first = next(iter(rooms.values())) if has_two_equal_rooms else list(self)[: len(self) // 2]
        return Nodes(first), self - first

    def neighbours(self) -> tuple[Node, Node]:
        """Return the CRM master, or the first node, and the node to which corosync's token goes next from there."""
        first, second, *_ = self._token_order()
        return first, second

    def last_neighbours(self) -> tuple[Node, Node]:
        """Return the two nodes with the highest ids. Of three or more nodes, neither has the lowest."""
        ids = self._site.cluster.node_ids()
        *_, first, second = sorted(self, key=lambda node: ids.get(node.name, 0))
        return first, second

    def no_neighbours(self) -> tuple[Node, Node]:
        """Return two of at least four nodes between which corosync's token never goes directly; the first as above."""
        first, _, next_but_one, *_ = self._token_order()
        return first, next_but_one

    def _token_order(self) -> list[Node]:
        """Return the nodes in the order of the token, which is that of their ids; the CRM master first."""
        ids = self._site.cluster.node_ids()
        order = sorted(self, key=lambda node: ids.get(node.name, 0))
        master = self._manager.master if self._site.cluster.proxmox else ""
        first = next((place for place, node in enumerate(order) if node.name == master), 0)
        return [*order[first:], *order[:first]]

    def guarding(self) -> Nodes:
        """Return the nodes with an active LRM, which their watchdogs reset without quorum; skip if there are none."""
        lrms = self._manager.lrms
        nodes = Nodes(node for node in self if node.name in lrms and lrms[node.name].guarded)
        if not nodes:
            pytest.skip("not proven: no node guards guests, so none would be reset")
        return nodes

    def with_mon(self) -> Nodes:
        """Return the nodes that have a Ceph mon; none without Ceph."""
        if not self._site.has_ceph:
            return Nodes(())
        known = shell.mons(next(iter(self)), self._site.clock.deadline(ASK_MONS)).names
        return Nodes(node for node in self if node.name in known)

    def with_bmc(self) -> Nodes:
        """Return the nodes that have a BMC; skip the test if there aren't two."""
        nodes = Nodes(node for node in self if node.bmc is not None)
        if len(nodes) < 2:
            pytest.skip(f"not applicable: the inventory has no bmc for {', '.join((self - nodes).names)}")
        return nodes

    def only_on_feed(self, feed: str) -> Nodes:
        """Return the nodes that have no other power feed."""
        return Nodes(self._site.nodes[name] for name in self._site.layout.only_feed(feed))

    def tiebreaker(self) -> Node:
        """Return the node that stands alone in a third room: for tests with ``needs(tiebreaker_node=True)``."""
        (name,) = self._site.layout.rooms[self._site.layout.arbiter_room]
        return self._site.nodes[name]

    def least_busy(self, *, but: Node) -> Node:
        """Return the node with the fewest HA guests, except for ``but`` and the CRM master; with a BMC if any."""
        manager = self._manager
        homes = [service.node for service in manager.services.values()]
        return min(self._others(but, manager), key=lambda node: (node.bmc is None, homes.count(node.name)))

    def busy(self, *, but: Node) -> Node:
        """Return a node with HA guests if there is one, except for ``but`` and the CRM master."""
        manager = self._manager
        homes = {service.node for service in manager.services.values()}
        return min(self._others(but, manager), key=lambda node: node.name not in homes)

    def _others(self, but: Node, manager: Manager) -> list[Node]:
        others = [node for node in self if node.name not in (but.name, manager.master)]
        if not others:
            pytest.skip("not proven: there is no node beside the victim and the CRM master")
        return others

    def bond_members(self, node: Node) -> tuple[Card, ...]:
        """Return every network card of every bond of this node; skip the test if its kernel has no bond.

        It is ruled out if one NIC alone carries a bridge: then the site doesn't outlast the loss of that NIC.
        """
        cards = bonds.cards(node)
        redundant = [name for name, switches in self._site.layout.switches.items() if len(switches) > 1]
        if not cards and redundant:
            switches = " and ".join(self._site.layout.switches[redundant[0]])
            pytest.skip(
                f"not proven: by the inventory {redundant[0]} goes over {switches}, and {node.name} has no Linux bond"
            )
        if not cards and (alone := underlying_nics.cards_alone(node)):
            bridge, card = min(alone.items())
            rule_out(
                f"{node.name} has no bond, so if its NIC {card} fails, the guests on {bridge} are cut off; add a NIC "
                f"on another switch, and make both a bond"
            )
        if not cards:
            pytest.skip(f"not applicable: {node.name} has no Linux bond")
        return cards

    def busiest_on(self, storage: Served) -> Node:
        """Return the node with the most HA guests on that storage."""
        tested = {*self._site.guests.sids}
        return max(self, key=lambda node: len(tested.intersection(storage.guests_on([node.name]))))

    def links_to(self, storage: Served, node: Node | None = None) -> list[StorageLink]:
        """Return that node's paths to the storage, or without a node its ports; skip the test if there aren't two."""
        paths = [path for _, _, path in storage.paths(None if node is None else [node.name])]
        links = list(dict.fromkeys(StorageLink(path.port, None if node is None else path.source) for path in paths))
        if any(lun.device and not path.port for _, lun, path in storage.paths()):
            pytest.skip(f"not applicable: the paths to {storage.name} are neither iSCSI nor Fibre Channel")
        if not paths:
            pytest.skip(f"not applicable: {storage.name} is on no SAN")
        has_multipath = any(len(lun.paths) > 1 for _, lun, _ in storage.paths())
        if len(links) < 2 or not has_multipath:
            lacks = f"{node.name} has no second path to {storage.name}" if node else f"{storage.name} has one portal"
            pytest.skip(f"not applicable: {lacks}")
        return links

    def need_links_apart(self) -> None:
        """Skip the test as ruled out if one NIC carries every corosync link of a node."""
        addresses = self._site.cluster.ring_addresses()
        for node in self:
            own = addresses.get(node.name, ())
            if len(own) > 1 and (card := underlying_nics.only_card(node, own)):
                rule_out(
                    f"all {len(own)} corosync links of {node.name} go over its NIC {card}, so if it fails, the node "
                    f"loses quorum and resets itself; move a link to another NIC"
                )

    @property
    def _manager(self) -> Manager:
        return self._site.cluster.manager()


def idle(site: Site, minority: Nodes) -> Nodes:
    """Return these nodes if HA has nothing on them; otherwise skip the test.

    Stopped HA guests count too if they keep the LRM active, because its watchdog would then reset the node.
    """
    manager = site.cluster.manager()
    if busy := [name for name in minority.names if manager.at_work(name)]:
        pytest.skip(f"not applicable: HA guests run on {', '.join(busy)}")
    with_services = {service.node for service in manager.services.values()}
    guarding = [name for name in minority.names if name in manager.lrms and manager.lrms[name].guarded]
    if held := [name for name in guarding if name in with_services]:  # an LRM with only stopped services stays active
        pytest.skip(f"not applicable: HA guards {', '.join(held)} for guests that are stopped there")
    return minority
