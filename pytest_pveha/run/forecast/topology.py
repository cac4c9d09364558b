"""The cluster's parts and how they are connected, for a drawing."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from pytest_pveha.handles.storage.storages import HOLDS_GUESTS
from pytest_pveha.observe.site_facts.cluster_state import ClusterState


@dataclass(frozen=True, slots=True)
class NodePart:
    name: str
    online: bool
    master: bool
    maintenance: bool
    ceph: bool
    """Whether it has an OSD or a mon."""
    memory: int
    """Bytes; 0 if that isn't reported."""
    used: int


@dataclass(frozen=True, slots=True)
class GuestPart:
    sid: str
    name: str
    node: str
    running: bool
    ha: bool
    memory: int
    storages: tuple[str, ...]
    """Where its disks are. They aren't read for a stopped guest."""


@dataclass(frozen=True, slots=True)
class LinkPart:
    name: str
    """Corosync's number of the link."""
    addresses: Mapping[str, str]
    """Node → its address."""


@dataclass(frozen=True, slots=True)
class StoragePart:
    name: str
    type: str
    shared: bool
    nodes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Topology:
    """Each part but a guest has a row of the same name in the forecast."""

    cluster: str
    nodes: tuple[NodePart, ...]
    guests: tuple[GuestPart, ...]
    links: tuple[LinkPart, ...]
    storages: tuple[StoragePart, ...]
    """Those that have, or are meant for, the disks of guests."""
    quorum_device: str = ""
    """Its address; empty if there is none."""


def topology(state: ClusterState, links: Mapping[int, Mapping[str, str]], ceph_hosts: Collection[str]) -> Topology:
    """Return the cluster's nodes, guests, corosync links and storages. Reads each running guest's configuration.

    ``links`` has each node's address by the number of the link.
    """
    manager = state.manager
    names = sorted(state.membership.online)
    nodes = tuple(
        NodePart(
            name,
            online=name in state.online,
            master=name == manager.master,
            maintenance=name in manager.maintenance,
            ceph=name in ceph_hosts,
            memory=state.loads[name].memory if name in state.loads else 0,
            used=state.loads[name].used if name in state.loads else 0,
        )
        for name in names
    )
    guests = tuple(
        GuestPart(
            sid,
            state.names[sid],
            node=state.running.get(sid, row.node),
            running=sid in state.running,
            ha=sid in manager.services,
            memory=row.memory,
            storages=tuple(sorted(state.storages_of(sid))) if sid in state.running else (),
        )
        for sid, row in state.guests.items()
    )
    used = {name for guest in guests for name in guest.storages}
    storages = tuple(
        StoragePart(name, storage.type, storage.shared, tuple(filter(storage.on, names)))
        for name, storage in sorted(state.storages.items())
        if name in used or (storage.content & HOLDS_GUESTS and not storage.disabled)
    )
    return Topology(
        state.membership.cluster,
        nodes,
        guests,
        tuple(LinkPart(str(link), addresses) for link, addresses in links.items()),
        storages,
        "" if state.device is None else state.device.host,
    )
