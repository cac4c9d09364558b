"""Which production guests have an IP address."""

from collections.abc import Collection
from contextlib import suppress
from functools import cached_property

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.network import used_servers
from pytest_pveha.handles.network.link_latency import echoes
from pytest_pveha.handles.network.port_probe import address_of
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.site_facts.needed_services import addresses_of


class AddressOwners:
    """Reads the guests' addresses when it is first asked.

    Args:
        copies: our own copies, which have their originals' addresses.
    """

    def __init__(self, site: Site, copies: Collection[str]) -> None:
        self._site = site
        self._copies = copies
        self._owners: dict[str, list[str]] = {}

    def of(self, address: str, node: str) -> list[str]:
        """Return the running guests that have the address; none if it belongs to another machine, as far as we see.

        A VM without an agent doesn't tell its address, so ``node`` also looks for the MAC address behind it.
        """
        if address not in self._owners:
            self._owners[address] = self._having({address}) or self._having(self._macs_behind(address, node))
        return self._owners[address]

    def of_mac(self, mac: str) -> list[str]:
        return self._having({mac})

    def _having(self, addresses: Collection[str]) -> list[str]:
        return [sid for sid, own in self._known.items() if not own.isdisjoint(addresses)]

    def _macs_behind(self, address: str, node: str) -> frozenset[str]:
        """Return the MAC addresses that answer for the address in the node's own subnets."""
        if not used_servers.is_public(address):
            with suppress(SiteError):
                echoes(self._site.nodes[node], address, 1, 1.0, self._site.clock.deadline(READ))
            with suppress(SiteError):
                return used_servers.neighbours(self._site.nodes[node], address)
        return frozenset()

    @cached_property
    def _known(self) -> dict[str, set[str]]:
        """Each running guest → its MAC and IP addresses."""
        known = {}
        for sid, row in sorted(self._site.cluster.guests().items()):
            if row.status == "running" and sid not in self._copies:
                known[sid] = set(addresses_of(self._site, sid, row.node))
        for guest in (*self._site.guests, *self._site.without_ha):
            hosts = [probe.target for probe in (*guest.probes, *guest.slow_ports) if not probe.is_forwarded]
            hosts += [host.address for host in guest.hosts]
            known.get(guest.sid, set()).update(map(address_of, hosts))
        return known
