"""Compares a booted guest's addresses and mounts with those before. Its services may run without either."""

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.guest_setup import read_mounts
from pytest_pveha.handles.network.used_servers import Cards
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.offer_comparison import Comparison
from pytest_pveha.observe.offers import GUEST_TIMEOUT, Offer
from pytest_pveha.observe.state.addresses import not_replaced
from pytest_pveha.terms.autostart import address_name, mount_name


class SetupComparison:
    """Follows one boot. ``cards`` has the addresses before it; a copy has none, because it gets others."""

    def __init__(self, site: Site, sid: str, offer: Offer, cards: Cards) -> None:
        self._site = site
        self._sid = sid
        self._offer = offer
        self._awaited_cards = {} if offer.may_have_floating_addresses else cards
        self._late: set[str] = set()
        """The addresses that an earlier look has missed."""

    def add_to(self, found: Comparison, node: str) -> None:
        """Add what is back and what isn't. Raises SiteError if the guest doesn't list its mounts."""
        if self._offer.mounts:
            self._add_mounts(found, node)
        try:
            lost = set(map(address_name, self._lost_addresses(node)))
        except SiteError:
            found.unseen.add("its addresses")
            return
        self._late |= lost
        found.optional.update(self._late - lost)
        # without its units, we can't tell whether a cluster manager has given the address to another machine
        (found.stopped if self._offer.units else found.unseen).update(lost)

    def _add_mounts(self, found: Comparison, node: str) -> None:
        now = read_mounts(self._site.inside(self._sid, node), self._site.clock.deadline(GUEST_TIMEOUT))
        present = {mount_name(mount.path) for mount in now}
        for name in map(mount_name, self._offer.mounts):
            if name in self._offer.not_enabled:
                (found.running if name in present else found.stopped).add(name)
            else:  # a job may have mounted it for a while
                (found.optional if name in present else found.unseen).add(name)

    def _lost_addresses(self, node: str) -> list[str]:
        """Return those of its virtual NICs. Its own bridges and tunnels come and go with their programs."""
        if not self._awaited_cards:
            return []
        cluster = self._site.cluster
        now = cluster.cards(self._sid, node)
        if not_replaced(self._awaited_cards, now):
            macs = cluster.guest_addresses(self._sid, node)
            self._awaited_cards = {card: had for card, had in self._awaited_cards.items() if card[1] in macs}
        lost = not_replaced(self._awaited_cards, now)
        if not lost:  # further looks need no request
            self._awaited_cards = {}
        return lost
