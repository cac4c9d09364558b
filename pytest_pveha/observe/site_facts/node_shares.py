"""Find the storages and mounts that a single node serves to the cluster, and that are therefore lost with it.

A server counts only if its address stays with that node. A floating address, as keepalived or Pacemaker adds it to an
interface, moves to another node. Ceph, GlusterFS and DRBD keep copies on several nodes, but CephFS is
lost with its last metadata server.
"""

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from ipaddress import ip_address
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import once_per_pass
from pytest_pveha.handles.guests.guest_devices import Hardware
from pytest_pveha.handles.network import used_servers
from pytest_pveha.handles.network.underlying_nics import RingWiring, wiring
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage import multipath
from pytest_pveha.handles.storage.storages import ISCSI, MOUNTED_AT, NFS, Defined, mounts
from pytest_pveha.observe.failover.obstacles import ServedNeed
from pytest_pveha.terms.guest_id import GuestId

_WITH_ONE_SERVER = frozenset({NFS, "cifs", ISCSI, "iscsidirect", "zfs"})
_LOCAL = "/var/lib/vz"
"""The folder of the storage ``local``."""


class ServedMount(NamedTuple):
    """A network file system that one node has mounted from another, other than as a storage."""

    client: str
    target: str
    server: str


@dataclass(frozen=True, slots=True)
class NodeShares:
    """What single nodes serve."""

    servers: Mapping[str, str] = field(default_factory=dict)
    """Storage → the node that serves it."""
    mounts: tuple[ServedMount, ...] = ()
    defined: Mapping[str, Defined] = field(default_factory=dict)

    @property
    def nodes(self) -> set[str]:
        """The nodes that serve anything."""
        return {*self.servers.values(), *(mount.server for mount in self.mounts)}

    def has_one_server(self, name: str) -> bool:
        """Return whether a single node serves that storage, or the mount that holds its folder."""
        path = PurePosixPath(self.defined[name].path if name in self.defined else "")
        return name in self.servers or any(path.is_relative_to(mount.target) for mount in self.mounts)

    def needs(self, hardware: Hardware, home: str) -> list[ServedNeed]:
        """Return what a guest of ``home`` needs of these shares, its disks first."""
        needs = []
        for drive in sorted(hardware.drives, key=lambda drive: drive.medium):
            if drive.storage:
                node = self._server_of_storage(drive.storage, home)
            else:
                node = self._server_of_path(drive.volume, home, is_shared=drive.shared)
            if node:
                where = drive.storage or drive.volume
                needs.append(ServedNeed(node, drive.key, where, "medium" if drive.medium else "disk"))
        for path in hardware.paths:
            if not path.optional and (node := self._server_of_path(path.path, home, is_shared=False)):
                needs.append(ServedNeed(node, path.setting, path.path, "medium"))
        for volume, purpose in hardware.files.items():
            storage = volume.partition(":")[0]
            if node := self._server_of_storage(storage, home):
                needs.append(ServedNeed(node, f"its {purpose}", storage, "start"))
        return needs

    def _server_of_storage(self, name: str, home: str) -> str | None:
        storage = self.defined.get(name)
        if storage is None or not storage.path or name in self.servers:
            return self.servers.get(name)
        return self._server_of_path(storage.path, home, is_shared=storage.shared)

    def _server_of_path(self, path: str, home: str, *, is_shared: bool) -> str | None:
        is_below = PurePosixPath(path).is_relative_to
        for name, server in self.servers.items():
            if is_below(self.defined[name].path or MOUNTED_AT + name):
                return server
        for mount in self.mounts:
            # the server itself has a shared folder on its own disk
            if is_below(mount.target) and (mount.client == home or (is_shared and mount.server == home)):
                return mount.server
        return None


def node_shares(site: Site, online: Collection[str]) -> NodeShares:
    """Return what these nodes serve. Raises SiteError if we can't tell whether a server is one of them."""
    if not site.cluster.proxmox:
        return NodeShares()
    return once_per_pass((NodeShares, site.nodes, frozenset(online)), _Search(site, online).shares)


class _Search:
    """Asks over SSH first, and the API for the nodes without it. A site without storage servers is hardly asked."""

    def __init__(self, site: Site, online: Collection[str]) -> None:
        self._site = site
        self._nodes = site.nodes.named(online)

    def shares(self) -> NodeShares:
        defined = {name: storage for name, storage in self._site.storages.defined().items() if not storage.disabled}
        servers = {}
        for name, storage in defined.items():
            if storage.type in _WITH_ONE_SERVER and (node := self._server_of(storage)):
                servers[name] = node
            elif storage.type == "cephfs" and storage.is_on_own_ceph and self._only_mds_host:
                servers[name] = self._only_mds_host
        # LVM has the server of its base storage
        servers |= {name: servers[storage.base] for name, storage in defined.items() if storage.base in servers}
        has_folders = any(storage.type == "dir" and storage.path != _LOCAL for storage in defined.values())
        may_use_mounts = has_folders or any(GuestId.of(sid).is_container for sid in self._site.cluster.guests())
        return NodeShares(servers, tuple(self._mounts()) if may_use_mounts else (), defined)

    @cached_property
    def _only_mds_host(self) -> str | None:
        """The node that runs all of CephFS's metadata servers, standbys included; None if no single node does."""
        servers = self._site.ceph.metadata_servers(self._nodes.names)
        hosts = {mds.host for mds in servers if mds.state.startswith("up:")}
        return hosts.pop() if len(hosts) == 1 and hosts.issubset(self._nodes.names) else None

    def _server_of(self, storage: Defined) -> str | None:
        """Return the only node that serves the storage; None if it has another server, or several."""
        is_redundant = self._site.served.get(storage.name, False)
        host = used_servers.host_of(storage.server).lower()
        if storage.type == ISCSI and is_redundant:  # its portal only names the target's other portals
            return None
        node = self._node_called(host, may_float=is_redundant) if host else None
        if node and storage.type == ISCSI and self._has_portal_elsewhere(storage, node):
            return None
        return node

    def _node_called(self, host: str, *, may_float: bool) -> str | None:
        """Return the node that has this name or address for good."""
        by_name = {name.lower(): name for name in self._nodes.names}
        if host in by_name:
            return by_name[host]
        try:
            addresses = self._resolved(host)
        except SiteError:
            if namesake := by_name.get(host.partition(".")[0]):
                return namesake
            raise
        owners = {self._owner(address, may_float=may_float) for address in addresses}
        return owners.pop() if len(owners) == 1 else None

    def _resolved(self, host: str) -> tuple[str, ...]:
        for node in self._nodes:
            with suppress(SiteError):
                return used_servers.resolved(node, host)
        raise SiteError(f"no node tells the address of the storage server {host}")

    def _owner(self, address: str, *, may_float: bool = False) -> str | None:
        """Return the node with that address: in its configuration, or as the only one of an interface."""
        for name in self._nodes.names:
            wired = self._wirings.get(name)
            if wired is not None and address not in wired.addresses:
                continue
            if wired is not None and not may_float and _stands_alone(wired, address):
                return name
            if address in self._site.cluster.configured_addresses(name):
                return name
        return None

    @cached_property
    def _wirings(self) -> dict[str, RingWiring]:
        return self._nodes.answering(wiring)

    def _has_portal_elsewhere(self, storage: Defined, server: str) -> bool:
        """Return whether a node has a session to the target through a portal of another machine."""
        portals = set()
        for san in self._nodes.answering(multipath.read).values():
            portals |= {session.portal[0] for session in san.sessions if session.target == storage.target}
        return any(self._owner(address) != server for address in portals)

    def _mounts(self) -> Iterator[ServedMount]:
        def file_servers(node: Node) -> dict[str, str]:
            table = mounts(node.command(None, "cat", "/proc/mounts"))
            of_one_server = (mount for mount in table if mount.is_nfs or mount.type in ("cifs", "smb3"))
            return {mount.target: mount.option("addr") or "" for mount in of_one_server}

        for client, addresses in self._nodes.answering(file_servers).items():
            for target, address in addresses.items():
                if not target.startswith(MOUNTED_AT) and (server := self._owner(address)):
                    yield ServedMount(client, target, server)


def _stands_alone(wired: RingWiring, address: str) -> bool:
    """Return whether the address is the only one of its family on an interface, as after DHCP.

    keepalived can give a floating address a macvlan interface of its own (keepalived.conf(5), use_vmac).
    """
    link = wired.addresses[address]
    version = ip_address(address).version
    alike = [other for other in wired.addresses_on(link) if ip_address(other).version == version]
    return alike == [address] and wired.kind(link) not in ("macvlan", "ipvlan")
