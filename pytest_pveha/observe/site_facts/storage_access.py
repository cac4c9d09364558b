"""Find the guests without which the other nodes can't reach a storage or the quorum device.

Each start of a guest checks the connection to its storages by the server's configured name, also if they are mounted
(pve-storage, Storage.pm, activate_storage; check_connection in NFSPlugin.pm and CIFSPlugin.pm).
"""

from collections.abc import Iterable
from functools import cached_property
from itertools import product

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.guest_devices import GuestNic
from pytest_pveha.handles.network import used_servers
from pytest_pveha.handles.network.underlying_nics import gateway_to, wiring
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS, NFS
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.terms.lists import listed

_FILE_SERVERS = frozenset({NFS, "cifs"})


class StorageAccess:
    """What the other nodes need of the guests of ``lost``."""

    def __init__(self, state: ClusterState, lost: str) -> None:
        self._state = state
        self._lost = lost
        self._causes: dict[tuple[str, str], str | None] = {}

    def why_lost(self, sid: str, nodes: Iterable[str]) -> str | None:
        """Return why one of these nodes may not reach a storage of the guest, or why we can't tell, as a clause."""
        for node, storage in product(nodes, self._shares_of(sid)):
            if (node, storage) not in self._causes:
                self._causes[node, storage] = self._cause(node, storage)
            if cause := self._causes[node, storage]:
                return cause
        return None

    def why_quorum_is_lost(self) -> str | None:
        """Return why the other nodes may lose the quorum device's vote that they need, or why we can't tell."""
        site = self._state.site
        if not site.layout.device or self._state.votes.left([self._lost], device=False) >= self._state.votes.needed:
            return None
        for node in site.nodes.named([name for name in self._state.online if name != self._lost]):
            try:
                guests = self._gateway(node, site.layout.device)
            except SiteError as error:
                return f"we couldn't read how {node.name} reaches the quorum device ({error})"
            if guests:
                return (
                    f"{node.name} reaches the quorum device through {listed(guests)}, so it would lose quorum with "
                    f"{self._lost}; give each node an address in the device's network, or a gateway outside of the "
                    "cluster"
                )
        return None

    def _shares_of(self, sid: str) -> list[str]:
        """Return the storages with a server that the guest needs to start. That includes its CDs and snippets."""
        hardware = self._state.hardware(sid)
        if hardware is None:
            return []
        defined = self._state.storages
        used = {drive.storage for drive in hardware.drives}
        used.update(volume.partition(":")[0] for volume in hardware.files)
        used |= {defined[name].base for name in used & defined.keys()}
        return sorted(name for name in used & defined.keys() if defined[name].server)

    def _cause(self, name: str, storage: str) -> str | None:
        defined = self._state.storages[storage]
        host = used_servers.host_of(defined.server).lower()
        if not host or name not in self._state.site.nodes.names:
            return None
        node = self._state.site.nodes[name]
        try:
            is_file_server = defined.type in _FILE_SERVERS
            # the check `lifelines` refuses a cluster whose guest serves disks
            if is_file_server and not defined.content & HOLDS_GUESTS and (guests := self._servers(node, host)):
                return (
                    f"it needs storage {storage} to start, and its server {listed(guests)} would fail with "
                    f"{self._lost}; eject the CD image, or move the file to another storage"
                )
            if is_file_server and (guests := self._name_servers(node, host)):
                return (
                    f"{name} can look up {host}, the server of storage {storage}, only at {listed(guests)}, which "
                    f"would fail with {self._lost}; put that name into /etc/hosts on each node, or give the nodes a "
                    "name server elsewhere"
                )
            if guests := self._gateway(node, host):
                return (
                    f"{name} reaches {host}, the server of storage {storage}, through {listed(guests)}, which would "
                    f"fail with {self._lost}; give each node an address in the server's network, or a gateway outside "
                    "of the cluster"
                )
        except SiteError as error:
            return f"we couldn't read how {name} reaches {host}, the server of storage {storage} ({error})"
        return None

    def _servers(self, node: Node, host: str) -> list[str]:
        address = self._address_of(host)
        return self._guests_with_all(node, [address]) if used_servers.is_address(address) else []

    def _address_of(self, host: str) -> str:
        return used_servers.one_address(self._state.site.nodes.named(self._state.online), host)

    def _name_servers(self, node: Node, host: str) -> list[str]:
        if used_servers.is_address(host) or host in used_servers.names_in_hosts(node):
            return []
        return self._guests_with_all(node, used_servers.resolvers(node))

    def _gateway(self, node: Node, host: str) -> list[str]:
        if not self._may_run_a_router:
            return []
        address = self._address_of(host)
        if not used_servers.is_address(address) or wiring(node).is_in_own_subnet(address):
            return []
        gateway = gateway_to(node, address)
        return self._guests_with_all(node, [gateway]) if gateway else []

    def _guests_with_all(self, node: Node, addresses: Iterable[str]) -> list[str]:
        """Return the names of the lost guests with these addresses; none unless each address is of such a guest."""
        guests: set[str] = set()
        for address in addresses:
            owner = self._owners.get(address) or self._behind(node, address)
            if owner is None:
                return []
            guests.add(self._state.names[owner])
        return sorted(guests)

    def _behind(self, node: Node, address: str) -> str | None:
        macs = used_servers.neighbours(node, address) & self._owners.keys()
        return self._owners[min(macs)] if macs else None

    @cached_property
    def _guests(self) -> list[str]:
        return [sid for sid, home in self._state.running.items() if home == self._lost]

    @cached_property
    def _may_run_a_router(self) -> bool:
        """Whether a lost guest is in several networks. Otherwise no node is asked for its route."""
        guests = self._state.read_hardware(self._guests).values()
        return any(len(guest.networks) > 1 or any(map(self._is_trunk, guest.nics)) for guest in guests)

    def _is_trunk(self, nic: GuestNic) -> bool:
        """A VLAN-aware bridge gives all VLANs to a NIC without a tag (pve-common, Network.pm)."""
        if nic.trunks or nic.link.vlan:
            return bool(nic.trunks)
        return wiring(self._state.site.nodes[self._lost]).untagged_vlan(nic.link.bridge) is not None

    @cached_property
    def _owners(self) -> dict[str, str]:
        """Each MAC and IP address that a lost guest's configuration or its entry in the inventory has → that guest."""
        owners: dict[str, str] = {}
        for sid, hardware in self._state.read_hardware(self._guests).items():
            owners |= dict.fromkeys(used_servers.configured(hardware.config), sid)
        for guest in (*self._state.site.guests, *self._state.site.without_ha):
            if guest.sid in self._guests:
                targets = [probe.target for probe in (*guest.probes, *guest.slow_ports) if not probe.is_forwarded]
                owners |= dict.fromkeys([*targets, *(host.address for host in guest.hosts)], guest.sid)
        return owners
