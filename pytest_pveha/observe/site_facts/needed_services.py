"""The servers and routers that the nodes and the runner depend on."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.network import used_servers
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS, ISCSI, NVME, PBS, Defined
from pytest_pveha.handles.storage.storages_on_nodes import mount_at


@dataclass(frozen=True, slots=True)
class NeededService:
    """Servers of which the cluster needs one."""

    name: str
    addresses: tuple[str, ...]


def quorum_device(site: Site) -> Iterator[NeededService]:
    if site.layout.device:
        yield NeededService("the quorum device", used_servers.resolved(next(iter(site.nodes)), site.layout.device))


def storage_servers(site: Site, *, holding_guests: bool = False, backups: bool = False) -> Iterator[NeededService]:
    """Yield the servers of storages.

    Args:
        holding_guests: only of those that can hold guests' disks.
        backups: also Proxmox Backup Servers.
    """
    for storage in site.storages.defined().values():
        if storage.disabled or (storage.type == PBS and not backups):
            continue
        holds = bool(storage.content & HOLDS_GUESTS) or storage.type in (ISCSI, NVME)
        if holding_guests and not holds:
            continue
        name = f"the server of storage {storage.name}"
        if storage.server:
            yield NeededService(
                name, used_servers.resolved(next(iter(site.nodes)), used_servers.host_of(storage.server))
            )
        elif holds and (addresses := _portals(storage) or _mounted_from(site, storage)):
            yield NeededService(name, addresses)


def _portals(storage: Defined) -> tuple[str, ...]:
    return tuple(filter(used_servers.is_address, map(used_servers.host_of, storage.further_servers)))


def _mounted_from(site: Site, storage: Defined) -> tuple[str, ...]:
    """Return the address of the NFS or CIFS server below a shared folder; nothing if it has none."""
    node = next((node for node in site.nodes if storage.on(node.name)), None)
    if node is None or not storage.shared_by_word or not storage.path:
        return ()
    mount = mount_at(node, storage.path)
    address = mount.option("addr") if mount else None
    return (address,) if address else ()


def of_nodes(site: Site) -> list[NeededService]:
    """Return the nodes' name servers, file servers and time servers, once for each set of them."""

    def ask(node: Node) -> list[NeededService]:
        return [*_names_and_files(node), NeededService("the time server", used_servers.time_servers(node))]

    found = (service for some in site.nodes.each(ask).values() for service in some)
    return [service for service in dict.fromkeys(found) if service.addresses]


def served_by(site: Site, homes: Mapping[str, str]) -> dict[str, str]:
    """Return the guests that the nodes would miss if all of ``homes`` were off, each with its role.

    ``homes`` has each guest's node. A service with a further server can do without them, and so can the nodes' clocks.
    """
    if not homes:
        return {}
    owners: dict[str, str] = {}  # address → its guest
    for sid, home in homes.items():
        owners |= dict.fromkeys(addresses_of(site, sid, home), sid)
    needed: list[NeededService] = []
    for of_node in site.nodes.each(lambda node: [*_routers(node), *_names_and_files(node)]).values():
        needed += of_node
    needed += [*quorum_device(site), *storage_servers(site, backups=True)]
    roles: dict[str, str] = {}
    for service in dict.fromkeys(needed):
        servers = [_owner(site, address, owners) for address in service.addresses]
        if all(servers):  # each of its servers is one of these guests
            roles = dict.fromkeys(servers, service.name) | roles
    return roles


def _names_and_files(node: Node) -> Iterator[NeededService]:
    yield NeededService("the name server", used_servers.name_servers(node))
    for target, address in used_servers.file_servers(node).items():
        yield NeededService(f"the server of the mount {target}", (address,))


def _routers(node: Node) -> Iterator[NeededService]:
    """A VPN server or a jump host is either a gateway of the node, or the address from which it sees us come."""
    for address in used_servers.gateways(node):
        yield NeededService("a gateway of the nodes", (address,))
    yield NeededService("the machine through which the tests reach the nodes", (node.way().seen_from,))


def addresses_of(site: Site, sid: str, node: str) -> frozenset[str]:
    """Return the guest's MAC and IP addresses. Only its agent knows those of a NIC that is passed through."""
    addresses = site.cluster.guest_addresses(sid, node)
    with suppress(SiteError):  # it has no agent
        addresses |= site.cluster.reported_addresses(sid, node)
    return addresses


def _owner(site: Site, address: str, owners: Mapping[str, str]) -> str:
    """Return the guest that has this IP address, or the MAC address behind it; empty if none of them does."""
    if address in owners:
        return owners[address]
    macs_by_node = site.nodes.each(lambda node: used_servers.neighbours(node, address))
    for macs in macs_by_node.values():
        if known := owners.keys() & macs:
            return owners[min(known)]
    return ""
