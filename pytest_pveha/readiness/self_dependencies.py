"""Checks that the cluster's guests don't run what the cluster itself needs, and that no node serves HA guests' storage.

Such a server is lost with its node, and after an outage of all nodes each waits for the other. The backup server has
its own check in ``backups``.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import chain

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.network import used_servers
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.answer import Answer, cant_tell, no, unless, yes
from pytest_pveha.observe.failover.model import LostParts, hanging
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.needed_services import NeededService, of_nodes, quorum_device, storage_servers
from pytest_pveha.observe.site_facts.node_shares import node_shares
from pytest_pveha.readiness.check import check, needs_proxmox
from pytest_pveha.terms.finding import Finding, define

_MOVE_IT = "Move it to a storage that outlasts {node}, such as Ceph, replicated ZFS or a NAS; eject a CD image"
LOST_WITH_NODE = define(
    "storage-lost-with-node",
    "{subject} can start nowhere if {node} fails, because that node serves its storage",
    _MOVE_IT,
)
HANGS_WITH_NODE = define(
    "guests-hang-with-node",
    "{guests} would hang if {subject} fails, because that node serves the disks",
    "Move those disks to a storage that outlasts {subject}, such as Ceph, replicated ZFS or a NAS",
)
NEEDS_NODE = define(
    "guest-needs-node",
    "{subject} may hang or fail to start while {node} is down, which serves its storage",
    _MOVE_IT,
    "warning",
)


@dataclass(slots=True)
class Places:
    """Where the servers are, by address."""

    inside: dict[str, str] = field(default_factory=dict)
    """Address → the guest that has it."""
    outside: set[str] = field(default_factory=set)
    """Addresses that no guest has."""

    def lost_with_cluster(self, service: NeededService) -> str:
        """Return the guests that serve this service, in words; empty unless all its addresses belong to guests."""
        guests = [self.inside.get(address, "") for address in service.addresses]
        return " and ".join(dict.fromkeys(guests)) if all(guests) else ""


@check(
    "lifelines",
    "No guest or single node is known to be the cluster's own quorum device or storage server",
    "Move that quorum device or storage server to a machine outside of the cluster",
    short="Quorum and storage servers",
    headline="the cluster depends on one of its own guests for quorum or storage, so one node's failure can stop the "
    "others",
    blocks=True,
    after="disks",
)
@needs_proxmox
def lifelines(observer: Observer) -> Answer:
    """No guest of this cluster is its quorum device, or the server of a storage with guests' disks.

    A test that breaks such a guest's node takes a vote or the storage from the other nodes, too.
    The finding has no subject: the guest may move, and a fault of the network can cut it off as well.
    """
    needed = [*quorum_device(observer.site), *storage_servers(observer.site, holding_guests=True)]
    places = _locate(observer, needed)
    if problems := _run_by_guests(needed, places):
        return no("; ".join(problems))
    names = ", ".join(service.name for service in needed)
    good = f"no guest has the address of {names}" if names else "no quorum device, and no storage has a server"
    return unless(list(_served_by_nodes(observer.site)), yes(good))


def _served_by_nodes(site: Site) -> Iterator[Finding]:
    """Yield what the loss of each node that serves a storage does to the inventory's HA guests."""
    cluster = ClusterState.of_pass(site)
    serving = node_shares(site, cluster.online).nodes  # unlike the forecast, this raises if we can't tell
    if not serving or len(site.nodes) < 2:
        return
    state = cluster.state
    sids = [guest.sid for guest in site.guests if not guest.test_guest and guest.sid in cluster.running]
    site.cluster.hardware_of({sid: cluster.guests[sid].node for sid in sids if sid in cluster.guests})  # so does this
    for node in sorted(serving):
        outcomes = cluster.failover(LostParts(frozenset({node})))
        hung = {sid: need for sid, need in hanging(state, [node]).items() if need.use == "disk" and sid in sids}
        if hung:
            yield HANGS_WITH_NODE(node, "; ".join(f"{sid}: {need}" for sid, need in hung.items()), guests=sorted(hung))
        for sid in sids:
            needs = "; ".join(map(str, state.served(sid, [node])))
            if needs and sid in outcomes and outcomes[sid].fate == "cannot-start":
                yield LOST_WITH_NODE(sid, needs, node=node)
            elif needs and sid not in outcomes and sid not in hung:
                yield NEEDS_NODE(sid, needs, node=node)


@check(
    "services-outside",
    "The cluster doesn't need servers that only its own guests are",
    "Give the nodes a second such server outside of the cluster, or move this one there",
    short="Outside services",
    headline="the nodes need a server that is one of their own guests, which is missing when its node fails",
    level="warning",
    after="lifelines",
)
@needs_proxmox
def services_outside(observer: Observer) -> Answer:
    """The quorum device and the servers for storage, names, time and the nodes' mounts run outside of the cluster."""
    needed = [*quorum_device(observer.site), *storage_servers(observer.site), *of_nodes(observer.site)]
    places = _locate(observer, needed)
    if problems := _run_by_guests(needed, places):
        return no("; ".join(problems))
    unknown = [_with_addresses(service) for service in needed if places.outside.isdisjoint(service.addresses)]
    if unknown:
        return cant_tell(
            f"{'; '.join(unknown)}: behind a router, and guests without an agent don't tell their addresses"
        )
    return yes(f"{', '.join(service.name for service in needed) or 'it uses none'}: outside of the cluster")


def _run_by_guests(needed: list[NeededService], places: Places) -> list[str]:
    """Return a sentence for each service whose servers are all guests of the cluster."""
    sentences = []
    for service in needed:
        if guests := places.lost_with_cluster(service):
            sentences.append(f"{_with_addresses(service)} is {guests}, of this cluster")
    return sentences


def _with_addresses(service: NeededService) -> str:
    return f"{service.name} ({', '.join(service.addresses)})"


def _locate(observer: Observer, needed: list[NeededService]) -> Places:
    """Find out which of the services' addresses belong to guests, and which surely don't.

    The guests' configurations and the MAC addresses that answer the nodes come first. Only for what is left, the guests
    are asked for their addresses.
    """
    site = observer.site
    places = Places()
    addresses = sorted(set(chain.from_iterable(service.addresses for service in needed)))
    if not addresses:
        return places
    online = site.cluster.membership().online
    guests = {sid: guest for sid, guest in site.cluster.guests().items() if online.get(guest.node)}
    guest_by_address = _by_address(in_parallel(guests, lambda sid: site.cluster.guest_addresses(sid, guests[sid].node)))
    neighbours = site.nodes.each(
        lambda node: {address: used_servers.neighbours(node, address) for address in addresses}
    )

    unlocated = []
    for address in addresses:
        macs = sorted(set(chain.from_iterable(of_node[address] for of_node in neighbours.values())))
        if owners := [guest_by_address[name] for name in (address, *macs) if name in guest_by_address]:
            places.inside[address] = owners[0]
        elif macs or used_servers.is_public(
            address
        ):  # a machine that is no guest has answered, or it is on the internet
            places.outside.add(address)
        else:
            unlocated.append(address)
    if unlocated:
        _locate_by_reports(observer, guests, unlocated, places)
    return places


def _locate_by_reports(
    observer: Observer, guests: Mapping[str, GuestRow], addresses: Iterable[str], places: Places
) -> None:
    """Add the addresses to ``places`` by what the guests report. None counts as outside while a guest is silent."""

    def ask(sid: str) -> frozenset[str]:
        try:
            return observer.site.cluster.reported_addresses(sid, guests[sid].node)
        except SiteError:
            return frozenset()

    reports = in_parallel((sid for sid, guest in guests.items() if not guest.template), ask)
    owners = _by_address(reports)
    for address in addresses:
        if address in owners:
            places.inside[address] = owners[address]
        elif all(reports.values()):
            places.outside.add(address)


def _by_address(addresses_by_guest: Mapping[str, Iterable[str]]) -> dict[str, str]:
    guests: dict[str, str] = {}
    for sid, addresses in addresses_by_guest.items():
        guests |= dict.fromkeys(addresses, sid)
    return guests
