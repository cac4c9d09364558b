"""Find the guests without which the other nodes can't reach a file server: their name servers, or their gateway.

Each start of a guest checks the connection to its storages by the server's configured name, also if they are mounted
(pve-storage, Storage.pm, activate_storage; check_connection in NFSPlugin.pm and CIFSPlugin.pm).
"""

from collections.abc import Iterable
from functools import cached_property
from itertools import product

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.network import used_servers
from pytest_pveha.handles.network.underlying_nics import gateway_to, wiring
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage.storages import NFS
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

    def _shares_of(self, sid: str) -> list[str]:
        hardware = self._state.hardware(sid)
        used = {drive.storage for drive in hardware.drives} if hardware else set()
        defined = self._state.storages
        return sorted(name for name in used & defined.keys() if defined[name].type in _FILE_SERVERS)

    def _cause(self, name: str, storage: str) -> str | None:
        host = used_servers.host_of(self._state.storages[storage].server).lower()
        if not host or name not in self._state.site.nodes.names:
            return None
        node = self._state.site.nodes[name]
        try:
            if guests := self._name_servers(node, host):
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

    def _name_servers(self, node: Node, host: str) -> list[str]:
        if used_servers.is_address(host) or host in used_servers.names_in_hosts(node):
            return []
        return self._guests_with_all(node, used_servers.resolvers(node))

    def _gateway(self, node: Node, host: str) -> list[str]:
        if not self._may_run_a_router:
            return []
        address = used_servers.one_address(self._state.site.nodes.named(self._state.online), host)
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
        return any(len(hardware.networks) > 1 for hardware in self._state.read_hardware(self._guests).values())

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
