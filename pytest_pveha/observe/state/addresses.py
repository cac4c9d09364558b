"""The addresses of guests before a run's first fault, and those that DHCP has given them since."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from ipaddress import IPv4Interface, IPv6Interface, ip_interface
from itertools import product

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.network.port_probe import address_of
from pytest_pveha.handles.network.used_servers import Cards, is_mac
from pytest_pveha.observe.observer import Observer


def successor(old: str, before: Cards, now: Cards) -> str:
    """Return the address that has replaced ``old``: the only new one on the same card and in the same network.

    Empty if there is none, or if the guest still has the old one. An address that it had before replaces nothing: a
    guest that loses a floating address keeps its own.
    """
    if any(str(address.ip) == old for addresses in now.values() for address in addresses):
        return ""
    had = {address.ip for addresses in before.values() for address in addresses}
    new = set()
    for card, addresses in before.items():
        old_networks = [address.network for address in addresses if str(address.ip) == old]
        for address in now.get(card, ()):
            if address.network in old_networks and address.ip not in had and not address.ip.is_link_local:
                new.add(str(address.ip))
    return new.pop() if len(new) == 1 else ""


def floated_away(before: Cards, now: Cards) -> list[str]:
    """Return the IPv4 addresses that a guest has given up, while it has kept another on the same card or network.

    keepalived, Pacemaker and Windows' clusters add a floating address to the guest's own. Temporary IPv6 addresses come
    and go by themselves.
    """
    present = {address.ip for addresses in now.values() for address in addresses}
    had = [(card, address) for card, addresses in before.items() for address in addresses if address.version == 4]
    kept = [(card, address) for card, address in had if address.ip in present]
    gone = set()
    for card, address in had:
        is_beside_a_kept_one = any(card == other_card or address.ip in other.network for other_card, other in kept)
        if address.ip not in present and is_beside_a_kept_one:
            gone.add(str(address.ip))
    return sorted(gone)


def not_replaced(before: Cards, now: Cards) -> list[str]:
    """Return the addresses that a guest has lost on these NICs, unless DHCP has given it as many others there."""
    present = {address.ip for addresses in now.values() for address in addresses}
    former = {address.ip for addresses in before.values() for address in addresses}
    lost = []
    for mac, version in product({mac for _, mac in before}, (4, 6)):
        gone = [address for address in _lasting(before, mac, version) if address.ip not in present]
        new = [address for address in _lasting(now, mac, version) if address.ip not in former]
        if len(gone) > len(new):
            networks = {address.network for address in new}
            lost += [address for address in gone if address.network not in networks] or gone
    return sorted({str(address.ip) for address in lost})


def _lasting(cards: Cards, mac: str, version: int) -> list[IPv4Interface | IPv6Interface]:
    """Return a NIC's addresses, without those that a system makes up. People choose short IPv6 addresses."""
    lasting = []
    for (_, own_mac), addresses in cards.items():
        for address in addresses if own_mac == mac else ():
            is_made_up = address.is_link_local or (address.version == 6 and address.packed[8:12] != bytes(4))
            if address.version == version and not is_made_up:
                lasting.append(address)
    return lasting


def as_rows(cards: Cards) -> list[tuple[str, str, str]]:
    """Return the addresses as an ``OfferLine`` has them."""
    rows = []
    for (name, mac), addresses in cards.items():
        rows += [(name, mac, str(address)) for address in addresses]
    return sorted(rows)


def as_cards(rows: Iterable[tuple[str, str, str]]) -> Cards:
    cards: Cards = {}
    for name, mac, address in rows:
        with suppress(ValueError):  # a damaged address
            cards = {**cards, (name, mac): frozenset({*cards.get((name, mac), ()), ip_interface(address)})}
    return cards


class Addresses:
    """The addresses that the probed guests had before the first fault of a run, and the changes since."""

    def __init__(self, observer: Observer, places: Mapping[str, str]) -> None:
        """Ask each probed guest once. ``places`` has the node of each guest that runs."""
        self._observer = observer
        self._cards: dict[str, Cards] = {}
        """Guest → the IP addresses on each of its NICs, to recognise later that DHCP has given it another one."""
        self.changes: list[str] = []
        """Each change in words, for the report."""
        site = observer.site
        for guest in site.guests:
            if probed_hosts(guest) and guest.sid in places and site.cluster.proxmox:
                with suppress(SiteError):
                    self._cards[guest.sid] = site.cluster.cards(guest.sid, places[guest.sid])

    @property
    def guests(self) -> list[Guest]:
        """The guests that can be followed: they told their addresses, and aren't known to have a static one."""
        return [guest for guest in self._observer.site.guests if guest.sid in self._cards]

    def follow(self, guest: Guest, node: str) -> dict[str, str]:
        """Ask the guest on that node for its addresses, and point its probes to new ones. Return old → new.

        Raises:
            SiteError: the guest or its configuration can't be read.
        """
        site = self._observer.site
        sid = guest.sid
        cards = site.cluster.cards(sid, node)
        address_by_host = {host: address_of(guest.moved.get(host, host)) for host in probed_hosts(guest)}
        replacements = {
            old: new for old in address_by_host.values() if (new := successor(old, self._cards[sid], cards))
        }
        if not replacements:
            return {}
        probed_addresses = {
            address_of(other.moved.get(host, host)) for other in site.guests for host in probed_hosts(other)
        }
        if probed_addresses.intersection(replacements.values()):  # another guest would answer there
            return {}
        # its configuration names an IP address, so that is static: stop following it
        if not all(map(is_mac, site.cluster.guest_addresses(sid, node))):
            del self._cards[sid]
            return {}
        self._cards[sid] = cards
        guest.moved.update({host: replacements[old] for host, old in address_by_host.items() if old in replacements})
        self.changes += [
            f"guest {sid} got a new address, {old} → {new}, and was probed there; correct its probes in the inventory"
            for old, new in replacements.items()
        ]
        return replacements


def probed_hosts(guest: Guest) -> list[str]:
    """Return the hosts of the guest's probes, as the inventory names them."""
    return [
        *(probe.host for probe in (*guest.probes, *guest.slow_ports)),
        *(page.place[0] for page in guest.pages if page.timeout),
        *(address for client in guest.clients for address in client.addresses),
        *(host.address for host in guest.hosts),
    ]
