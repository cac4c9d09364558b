"""Follow a silent guest to the address that DHCP has given it, so that its probes ask there.

Method: docs/explanation/method.md, "Rules for every test".
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cache

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import SiteError
from pytest_pveha.handles.guest import Guest
from pytest_pveha.handles.port_probe import address_of
from pytest_pveha.handles.services import Cards, is_mac
from pytest_pveha.observe.observer import READ, Observer
from pytest_pveha.observe.reachable import answering
from pytest_pveha.observe.watchers.guest_processes import GuestProcesses

EVERY = 2 * SECOND
"""Nanoseconds between two checks for silent guests. A check only reads the probes' last answers."""

BOOTS = 60 * SECOND
"""Nanoseconds that a guest which was down gets for its boot before it is asked."""

SELDOM = 30 * SECOND
"""The longest time (ns) between two questions to a silent guest."""


def successor(old: str, before: Cards, now: Cards) -> str:
    """Return the address that has replaced ``old``: the only new one on the same card and in the same network.

    Empty if there is none, or if the guest still has the old one. An address that it had before replaces nothing: a
    guest that loses a floating address keeps its own.
    """
    if any(str(address.ip) == old for addresses in now.values() for address in addresses):
        return ""
    had = {address.ip for addresses in before.values() for address in addresses}
    new = {
        str(address.ip)
        for card, addresses in before.items()
        for lost in addresses
        for address in now.get(card, ())
        if str(lost.ip) == old and address.network == lost.network
        if address.ip not in had and not address.ip.is_link_local
    }
    return new.pop() if len(new) == 1 else ""


class Addresses:
    """The addresses that the probed guests had before the first fault of a run, and the changes since."""

    def __init__(self, observer: Observer, places: Mapping[str, str]) -> None:
        """Ask each probed guest once. ``places`` has the node of each guest that runs."""
        self._observer = observer
        self._cards: dict[str, Cards] = {}
        self.changes: list[str] = []
        """Each change in words, for the report."""
        site = observer.site
        for guest in site.guests:
            if _hosts(guest) and guest.sid in places and site.cluster.proxmox:
                with suppress(SiteError):
                    self._cards[guest.sid] = site.cluster.cards(guest.sid, places[guest.sid], site.clock.deadline(READ))

    @property
    def guests(self) -> list[Guest]:
        """The guests that can be followed: they told their addresses, and aren't known to have a static one."""
        return [guest for guest in self._observer.site.guests if guest.sid in self._cards]

    def follow(self, guest: Guest, node: str) -> dict[str, str]:
        """Ask the guest on that node for its addresses, and point its probes to new ones. Return old → new.

        Raises:
            SiteError: the guest or its configuration can't be read.
        """
        site, sid = self._observer.site, guest.sid
        now = site.cluster.cards(sid, node, site.clock.deadline(READ))
        asked = {host: address_of(guest.moved.get(host, host)) for host in _hosts(guest)}
        found = {old: new for old in asked.values() if (new := successor(old, self._cards[sid], now))}
        # at another guest's address that one would answer
        taken = {address_of(one.moved.get(host, host)) for one in site.guests for host in _hosts(one) if found}
        if not found or taken.intersection(found.values()):
            return {}
        if not all(map(is_mac, site.cluster.guest_addresses(sid, node, site.clock.deadline(READ)))):
            del self._cards[sid]
            return {}
        self._cards[sid] = now
        guest.moved.update({host: found[old] for host, old in asked.items() if old in found})
        self.changes += [
            f"guest {sid} got a new address, {old} → {new}, and was probed there; correct its probes in the inventory"
            for old, new in found.items()
        ]
        return found


def _hosts(guest: Guest) -> list[str]:
    """Return the hosts of the guest's probes, as the inventory names them."""
    return [*(probe.host for probe in guest.probes), *(host.address for host in guest.hosts)]


@dataclass(slots=True)
class _Silence:
    """When a silent guest is asked."""

    since: int
    """From when on (mono ns) a new address explains the silence. Each question that finds none moves it."""
    due: int
    pause: int = EVERY


class NewAddresses:
    """Asks guests that run and stay silent, from its creation to ``stop``."""

    def __init__(
        self, observer: Observer, addresses: Addresses, processes: GuestProcesses, probe: Callable[[Guest], None]
    ) -> None:
        """``probe`` is called with a guest whose probes have a new address."""
        self._observer = observer
        self._clock = observer.site.clock
        self._addresses, self._processes, self._probe = addresses, processes, probe
        self._silences: dict[str, _Silence | None] = {}
        """The silent guests; None for one that is down."""
        self._checked = self._clock.now().mono
        self._over = False
        self._task = self._clock.spawn("new-addresses", self._loop)

    def stop(self) -> None:
        """Ask no more."""
        self._over = True
        self._task.wake()
        self._task.join()

    def _loop(self) -> None:
        while not self._over:
            self.check()
            if not self._over:
                self._clock.sleep_until(self._clock.now().mono + EVERY)

    def check(self) -> None:
        """Ask those of the silent guests whose time has come."""
        last, self._checked = self._checked, self._clock.now().mono
        lives = cache(self._lives)
        for guest in self._addresses.guests:
            sid, now = guest.sid, self._clock.now().mono
            if not self._observer.guest_answers.silent(guest):
                self._silences.pop(sid, None)
                continue
            node, begun = self._processes.place(sid)
            if not node or self._observer.last(f"service/{sid}") not in (None, f"started@{node}", f"freeze@{node}"):
                self._silences[sid] = None
            elif sid not in self._silences:
                self._silences[sid] = _Silence(last, now + EVERY)
            elif (silence := self._silences[sid]) is None:
                booted = max(now, begun + BOOTS)
                self._silences[sid] = _Silence(booted, booted)
            elif now >= silence.due and not self._over:
                with suppress(SiteError):  # a guest that doesn't tell has no excuse
                    if lives(node):
                        self._ask(guest, node, silence.since)
                silence.pause = min(2 * silence.pause, SELDOM)
                silence.since, silence.due = now, self._clock.now().mono + silence.pause

    def _lives(self, node: str) -> bool:
        """Return whether the node accepts a TCP connection. It may have died since we last listed its processes."""
        port = self._observer.site.nodes[node].addresses[:1]
        return bool(answering(self._clock, port))

    def _ask(self, guest: Guest, node: str, since: int) -> None:
        for old, new in self._addresses.follow(guest, node).items():
            self._probe(guest)
            change = {"what": f"address/{guest.sid}", "old": old, "new": new}
            self._observer.write("seen", {**change, "low": since, "high": self._clock.now().mono, "source": "api"})
