"""Follow a silent guest to the address that DHCP has given it, so that its probes ask there.

Method: contributing/judging.md, "Rules for every test".
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import cache

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.reachable import answering
from pytest_pveha.observe.state.addresses import Addresses
from pytest_pveha.observe.watchers.guest_processes import GuestProcesses, guest_processes
from pytest_pveha.observe.watchers.registry import Watchers, watcher
from pytest_pveha.terms.placement import Placement

EVERY = 2 * SECOND
"""Nanoseconds between two checks for silent guests. A check only reads the probes' last answers."""

BOOTS = 60 * SECOND
"""Nanoseconds that a guest which was down gets for its boot before it is asked."""

SELDOM = 30 * SECOND
"""The longest time (ns) between two questions to a silent guest."""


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
        self._addresses = addresses
        self._processes = processes
        self._probe = probe
        self._silences: dict[str, _Silence | None] = {}
        """Silent guest → when it is next asked whether DHCP has given it another address; None while it is down."""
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
        """Ask each guest that runs but stays silent for new addresses, at doubling intervals after its boot.

        ``_silences`` has no entry for a guest that responds, None for one that is down, and otherwise when to ask it.
        """
        previous_check = self._checked
        self._checked = self._clock.now().mono
        node_responds = cache(self._lives)
        for guest in self._addresses.guests:
            sid = guest.sid
            now = self._clock.now().mono
            if not self._observer.guest_answers.silent(guest):
                self._silences.pop(sid, None)
                continue
            node, process_start = self._processes.place(sid)
            service = self._observer.last(f"service/{sid}")
            if not node or (service and Placement.of(service) not in (("started", node), ("freeze", node))):
                self._silences[sid] = None  # it is down, which explains its silence
            elif sid not in self._silences:
                self._silences[sid] = _Silence(previous_check, now + EVERY)
            elif (silence := self._silences[sid]) is None:  # it was down, and runs again
                booted = max(now, process_start + BOOTS)
                self._silences[sid] = _Silence(booted, booted)
            elif now >= silence.due and not self._over:
                with suppress(SiteError):  # without an answer, its silence counts as an outage
                    if node_responds(node):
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
            Seen(f"address/{guest.sid}", old, new, since, self._clock.now().mono, "api").write_to(self._observer.write)


@watcher
def new_addresses(watchers: Watchers) -> NewAddresses | None:
    """Write ``address/SID``, if any guest can be followed."""
    if watchers.addresses is None or not watchers.addresses.guests:
        return None
    return NewAddresses(watchers.observer, watchers.addresses, watchers.start(guest_processes), watchers.probe)
