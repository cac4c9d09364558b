"""The bridges that ``test_guests.avoid_bridges`` keeps out of the network trial, and the guests that use them.

Whatever forbids a test guest's MAC address there may also block a production guest's on another node.
"""

from contextlib import suppress

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests import guest_process
from pytest_pveha.handles.guests.guest_devices import GuestNic, Hardware
from pytest_pveha.handles.network.port_probe import address_of
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.state.addresses import probed_hosts


def named(site: Site) -> tuple[str, ...]:
    return site.test_guests.avoid_bridges if site.test_guests else ()


def used_by(site: Site, hardware: Hardware) -> list[str]:
    """Return the guest's avoided bridges. If no node has one of the names, any bridge may be the one that is meant."""
    avoided = set(named(site))
    bridges = {nic.link.bridge for nic in hardware.nics}
    if avoided and not bridges <= avoided:
        links = site.nodes.named(site.cluster.online_nodes()).answering(guest_process.links)
        if avoided.difference(*links.values()):
            return sorted(bridges)
    return sorted(bridges & avoided)


def without_probe(site: Site, sid: str, node: str, hardware: Hardware) -> list[str]:
    """Return those of the guest's avoided bridges on which none of its probes in the inventory reaches it."""
    bridges = used_by(site, hardware)
    hosts = _hosts_of(site, sid)
    if not bridges or not hosts:
        return bridges
    if len(hardware.nics) == 1:
        return []
    probed_macs = set()
    with suppress(SiteError):  # without an agent, we can't tell which NIC a probe asks
        addresses = set(map(address_of, hosts))
        for (_, mac), own in site.cluster.cards(sid, node).items():
            if any(str(address.ip) in addresses for address in own):
                probed_macs.add(mac)
    unprobed = {nic.link.bridge for nic in hardware.nics if not _has_one_of(nic, probed_macs)}
    return [bridge for bridge in bridges if bridge in unprobed]


def _hosts_of(site: Site, sid: str) -> list[str]:
    hosts = []
    for guest in (*site.guests, *site.without_ha):
        if guest.sid == sid:
            hosts += probed_hosts(guest)
    return hosts


def _has_one_of(nic: GuestNic, macs: set[str]) -> bool:
    """A VM's setting has the MAC address after its model, and a container's after ``hwaddr``."""
    return any(value.lower() in macs for value in nic.options.values())
