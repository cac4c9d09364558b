"""Follows a boot until the guest offers what it offered before. That is later than its agent responds."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from typing import Final

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import AuthRefused, CantTell, NotMet
from pytest_pveha.handles.guests import guest_system
from pytest_pveha.handles.guests.agent import NO_AGENT, AgentAway, AgentForbids, CannotRun, Inside
from pytest_pveha.logbook.kinds import BootLine, Services
from pytest_pveha.observe.answer import Answer, cant_tell, never, no, yes
from pytest_pveha.observe.condition import Condition, ask, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offers import GUEST_TIMEOUT, Offer
from pytest_pveha.terms.lists import named_ports

TryPorts = Callable[[Collection[int]], Collection[int]]
"""Returns those of these TCP ports that accept a connection from outside. Given none, it tries all."""

SYSTEMD_APPEARS: Final = 60.0
"""Seconds after which a guest in which systemd still doesn't respond has another init system."""
QUIET: Final = 120.0
"""Seconds without a further port after which a boot is over, if we don't know which ports to expect."""

_RESCUE: Final = "maintenance"
_DEGRADED: Final = "degraded"
_UNFINISHED: Final = ("initializing", "starting", _RESCUE)
_HARMLESS_UNITS = re.compile(r"(?:.*-wait-online(?:@.*)?|cloud-(?:config|final))\.service|sys-kernel-.*\.mount")
"""They fail in healthy copies, which have no uplink, and in containers that may not mount the kernel's file systems."""


class BootWatch:
    """Follows one boot of a guest, or of its restored copy.

    The boot has ended when systemd says so, if there is one, and the ports of the offer are open again.

    Args:
        try_ports: used only if the guest runs none of our programs. Its own list of ports is better, because its
            firewall may hide them.
        quiet: see ``QUIET``.
    """

    def __init__(
        self,
        observer: Observer,
        sid: str,
        node: str,
        offer: Offer,
        try_ports: TryPorts | None = None,
        *,
        has_agent: bool = True,
        quiet: float = QUIET,
    ) -> None:
        self._observer, self._clock = observer, observer.site.clock
        self._sid, self._offer, self._try_ports, self._quiet = sid, offer, try_ports, quiet
        self._systemd_is_due = self._clock.deadline(SYSTEMD_APPEARS)
        self._why_mute = "" if has_agent else f"{sid} has no guest agent"
        """Why it runs none of our programs; empty as long as it may."""
        self._state = ""
        """What systemd said last."""
        self._expected: frozenset[int] = frozenset()
        self._open: frozenset[int] | None = None
        """The ports that were open at the last look, of those expected if any are; None if we haven't looked."""
        self._failed_again: frozenset[str] = frozenset()
        """Its failed units that were idle before."""
        self._closed_at = 0
        """When the last look began at which an expected port was closed (mono ns)."""
        self._looked_at = 0
        self.node = node
        self.answer = cant_tell("it wasn't asked")
        """The result of the last look. A final "no" means that waiting won't show more."""
        self.at = self._clock.now().mono
        """When its system had booted or its last port had opened, whichever was later (mono ns)."""
        self.failed_units: frozenset[str] = frozenset()
        """Its failed units, without those that were idle before."""
        self.is_forbidden = False
        """Whether its agent may run no programs."""
        self.lacks_floating_address = False
        """Set this if the guest has given one up. Its closed ports then aren't missing."""

    @property
    def is_over(self) -> bool:
        """Whether there is nothing more to wait for."""
        return self.answer.verdict == "yes" or self.answer.final

    @property
    def is_in_rescue_mode(self) -> bool:
        return self._state == _RESCUE

    @property
    def was_seen(self) -> bool:
        """Whether systemd or the guest's ports have shown how far it has come."""
        return self._state in (*guest_system.BOOTED, *_UNFINISHED) or bool(self._open or self._expected)

    @property
    def has_ended(self) -> bool:
        """Whether its system was seen to finish the boot. Services may be missing all the same."""
        if not self.was_seen or self._state in _UNFINISHED or self.answer.verdict == "cant_tell":
            return False
        return self.is_over or bool(self._expected)

    @property
    def services(self) -> Services | None:
        """What it offered at the last look; None if we saw nothing to compare or to list."""
        failed = sorted(self.failed_units) if self._offer.idle_units is not None else []
        if self.answer.verdict == "cant_tell" or not (self._open or self._expected or failed):
            return None
        ports, is_compared = self._open or frozenset(), bool(self._expected)
        declared = is_compared and self._offer.declared
        services = Services(
            ports=sorted(ports),
            compared=is_compared,
            closed=sorted(self._expected - ports),
            failed_units=failed,
            declared=declared,
            failed_again=sorted(self._failed_again),
            probed=sorted(self._offer.probed),
        )
        return replace(services, closed=(), moved=services.closed) if self.lacks_floating_address else services

    def wait(self, who: str, patience: float) -> None:
        """Look until the boot has ended, for ``patience`` seconds at most."""
        with suppress(NotMet, CantTell):  # ``answer`` says how it ended
            wait_until(Condition(f"{who} has booted", lambda _: self.look()), patience, self._observer)

    def look(self) -> Answer:
        """Ask the guest once, and return the new ``answer``."""
        self._looked_at = self._clock.now().mono
        self.answer = ask(BootWatch._ask, self)
        return self.answer

    def record(self, guest: str, *, of_copy: bool, afterwards: bool = False) -> None:
        """Write into the journal how far the boot has come, if we saw that."""
        if self.was_seen:
            at = self.at if self.has_ended else self._clock.now().mono
            closed_at = 0 if of_copy or self.lacks_floating_address else self._closed_at
            line = BootLine(guest, of_copy, at, self.has_ended, self.services, afterwards, closed_at)
            line.write_to(self._observer.write)

    def _ask(self) -> Answer:
        if not self._why_mute:
            try:
                return self._ask_inside(self._observer.site.inside(self._sid, self.node))
            except (CannotRun, AuthRefused) as error:
                self.is_forbidden, self._why_mute = isinstance(error, AgentForbids), str(error)
            except AgentAway as error:
                if NO_AGENT not in str(error):  # it may still be starting
                    raise
                self._why_mute = str(error)
        if self._try_ports is None:
            return never(self._why_mute)
        self._note_ports(self._try_ports(self._offer.ports), self._offer.ports)
        return self._by_ports()

    def _ask_inside(self, inside: Inside) -> Answer:
        # a probe may ask a port that is only forwarded, so that nothing in the guest listens on it
        expected = self._offer.ports if self._offer.is_from_inside else frozenset()
        is_windows = inside.is_windows()
        if not is_windows:
            self._ask_systemd(inside)
        if expected or is_windows:
            deadline = self._clock.deadline(GUEST_TIMEOUT)
            self._note_ports(guest_system.listening_ports(inside, deadline, windows=is_windows), expected)
        return self._by_ports() if is_windows else self._by_systemd()

    def _ask_systemd(self, inside: Inside) -> None:
        """Store its state, and its failed units once it has booted."""
        try:
            state = guest_system.system_state(inside, self._clock.deadline(GUEST_TIMEOUT))
        except CannotRun:
            if self._offer.is_from_inside and self._offer.idle_units is None:  # it had no systemd before either
                return
            raise
        if state in guest_system.BOOTED and self._state not in guest_system.BOOTED:
            self.at = self._clock.now().mono
        self._state, failed = state, frozenset[str]()
        if state == _DEGRADED:
            failed = guest_system.failed_units(inside, self._clock.deadline(GUEST_TIMEOUT))
        self._failed_again = failed.intersection(self._offer.idle_units or ())
        new = failed - self._failed_again
        self.failed_units = frozenset(unit for unit in new if not _HARMLESS_UNITS.fullmatch(unit))

    def _note_ports(self, ports: Collection[int], expected: frozenset[int]) -> None:
        open_now = expected.intersection(ports) if expected else frozenset(ports)
        if not open_now.issubset(self._open or ()):
            self.at = self._clock.now().mono
        if expected - open_now:
            self._closed_at = self._looked_at
        self._open, self._expected = open_now, expected

    def _by_systemd(self) -> Answer:
        """Return whether a Linux guest is back. After a unit has failed, we wait for no further port."""
        saw = f"its state is “{self._state}”"
        if self._state in _UNFINISHED:
            return never(saw) if self.is_in_rescue_mode else no(saw)
        if self._state not in guest_system.BOOTED:
            if self._expected and (self._offer.idle_units is None or self._systemd_is_due.expired()):
                return self._by_ports()
            return never(saw) if self._systemd_is_due.expired() else no(saw)
        if self.failed_units:
            return never(f"{', '.join(sorted(self.failed_units))} failed")
        return self._by_ports() if self._expected else yes(saw)

    def _by_ports(self) -> Answer:
        """Return whether the expected ports are open, or without any, whether no more seem to open."""
        ports = self._open or frozenset()
        if closed := self._expected - ports:
            return no(f"it doesn't listen on {named_ports(closed)}")
        if not ports:
            return no("no port is open")
        saw = f"it listens on {named_ports(ports)}"
        is_quiet = self._clock.now().mono - self.at >= self._quiet * SECOND
        return yes(saw) if self._expected or is_quiet else no(f"{saw} so far")
