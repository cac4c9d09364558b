"""Follows a boot until the guest offers what it offered before. That is later than its agent responds."""

import re
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache
from typing import Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import AuthRefused, CantTell, NotMet
from pytest_pveha.handles.guests import guest_system
from pytest_pveha.handles.guests.agent import NO_AGENT, AgentAway, AgentForbids, CannotRun, Inside
from pytest_pveha.handles.guests.guest_containers import container_states
from pytest_pveha.handles.guests.guest_sockets import TCP, Listening, linux_sockets, windows_sockets
from pytest_pveha.handles.guests.guest_units import State, Unit, systemd_units, windows_services
from pytest_pveha.handles.network.offered_ports import NOTICES_WITHIN, Reached
from pytest_pveha.handles.network.used_servers import Cards
from pytest_pveha.logbook.kinds import BootLine, Services
from pytest_pveha.logbook.kinds.boots import DATA_OF
from pytest_pveha.observe.answer import Answer, cant_tell, never, no, yes
from pytest_pveha.observe.condition import Condition, ask, wait_until
from pytest_pveha.observe.network_ports import AwaitedPorts
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offer_comparison import STEADY, Addresses, Comparison, Steadiness
from pytest_pveha.observe.offers import GUEST_TIMEOUT, Offer
from pytest_pveha.observe.setup_comparison import SetupComparison
from pytest_pveha.terms.autostart import containers_of, programs_among, units_among
from pytest_pveha.terms.lists import listed, named_ports

TryPorts = Callable[[Collection[int]], Reached]
"""Tries these TCP ports of a copy from outside."""

SYSTEMD_APPEARS: Final = 60.0
"""Seconds after which a guest in which systemd still doesn't respond has another init system."""
QUIET: Final = 120.0
"""Seconds without a further port after which Windows has booted, if no original tells which ports to expect."""
GRACE: Final = 60.0
"""Seconds without a further service after which we stop waiting for what a healthy guest may lack."""
CALMLY: Final = 5.0
"""Seconds between two looks that only show whether the services keep running."""

_RESCUE: Final = "maintenance"
_DEGRADED: Final = "degraded"
_UNFINISHED: Final = ("initializing", "starting", _RESCUE)
_HARMLESS_UNITS = re.compile(r"(?:.*-wait-online(?:@.*)?|cloud-(?:config|final))\.service|sys-kernel-.*\.mount")
"""They fail in healthy copies, which have no uplink, and in containers that may not mount the kernel's file systems."""


@dataclass(frozen=True, slots=True)
class CopyOf:
    """What a copy's original has, besides its offer."""

    addresses: Collection[str] = ()
    disks_left_out: Collection[str] = ()
    """The keys of the disks whose data the backup lacks."""


class BootWatch:
    """Follows one boot of a guest, or of its restored copy.

    The boot has ended when systemd says so, if there is one, and the services of the offer run steadily and listen as
    they did. That of a guest that runs none of our programs has ended when the last of its ports responds.

    Args:
        try_ports: used for the ports that Docker or systemd holds, and if the copy runs none of our programs.
            Otherwise its own list is better, because its firewall may hide its ports.
        copy: None if the guest itself boots. Its probes are then asked by others.
        cards: the addresses that the guest itself had before its stop.
        quiet: see ``QUIET``.
        steady: seconds for which its services must keep running.
    """

    def __init__(
        self,
        observer: Observer,
        sid: str,
        node: str,
        offer: Offer,
        try_ports: TryPorts | None = None,
        *,
        copy: CopyOf | None = None,
        cards: Cards | None = None,
        has_agent: bool = True,
        quiet: float = QUIET,
        steady: float = STEADY,
    ) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._sid = sid
        self._offer = offer
        self._try_ports = try_ports
        self._copy = copy
        self._awaited = AwaitedPorts(observer, sid, offer) if copy is None and offer.has_network_ports else None
        self._setup = SetupComparison(observer.site, sid, offer, cards or {})
        self._quiet = quiet
        self._systemd_is_due = self._clock.deadline(SYSTEMD_APPEARS)
        self._why_mute = "" if has_agent else f"{sid} has no guest agent"
        """Why it runs none of our programs; empty as long as it may."""
        self._state = ""
        """What systemd said last."""
        self._is_compared = False
        """Whether we know what to expect."""
        self._last = Comparison()
        self._steadiness = Steadiness(steady)
        self._responded: set[int] = set()
        """The ports whose applications have responded from outside, or are asked by the guest's probes."""
        if copy is None:  # systemd accepts a connection by itself, so only a page shows its service
            self._responded = {*offer.with_pages, *(offer.probed - offer.held_by_systemd)}
        self._failed_again: frozenset[str] = frozenset()
        """Its failed units that were idle before."""
        self._closed_at = 0
        """The last moment at which an expected port surely was closed (mono ns)."""
        self._looked_at = 0
        self._next_look = self._clock.deadline(0)
        self._advanced_at = self._clock.now().mono
        self.booted_at = 0
        """When systemd was first seen to have finished (mono ns); 0 until then."""
        self.node = node
        self.answer = cant_tell("it wasn't asked")
        """The result of the last look. A final "no" means that waiting won't show more."""
        self.failed_units: frozenset[str] = frozenset()
        """Its failed units, without those that were idle before."""
        self.is_forbidden = False
        """Whether its agent may run no programs."""
        self.lacks_floating_address = False
        """Set this if the guest has given one up. Its closed ports and stopped services then aren't missing."""

    @property
    def at(self) -> int:
        """When its system had booted or its last service had come back, whichever was later (mono ns)."""
        return max(self._advanced_at, self._steadiness.last_start)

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
        return self._state in (*guest_system.BOOTED, *_UNFINISHED) or bool(self._last.open) or self._is_compared

    @property
    def is_unheard(self) -> bool:
        """Whether we listen for a production guest, and have never heard one of its addresses."""
        return self._awaited is not None and self.answer.verdict == "no" and not self.was_seen

    @property
    def has_ended(self) -> bool:
        """Whether its system was seen to finish the boot. Services may be missing all the same."""
        if not self.was_seen or self._state in _UNFINISHED or self.answer.verdict == "cant_tell":
            return False
        return self.is_over or self._is_compared

    @property
    def services(self) -> Services | None:
        """What it offered at the last look; None if we saw nothing to compare or to list."""
        last = self._last
        crashing = self._steadiness.crashing
        failed = sorted(self.failed_units) if self._offer.idle_units is not None else []
        if self.answer.verdict == "cant_tell" or not (last.open or self._is_compared or failed):
            return None
        left_out = [DATA_OF + key for key in self._copy.disks_left_out] if self._copy else []
        by_hand = self._offer.not_enabled.difference(units_among(self._offer.not_enabled))
        services = Services(
            ports=sorted(last.open),
            compared=self._is_compared,
            closed=sorted(last.closed),
            failed_units=failed,
            declared=self._is_compared and self._offer.declared,
            from_network=self._is_compared and self._offer.from_network,
            failed_again=sorted(self._failed_again),
            probed=sorted(self._offer.probed),
            local=sorted(last.local),
            running=sorted(last.running - crashing),
            stopped=sorted((last.stopped | crashing).difference(failed)),
            held=sorted(self._held),
            newer=sorted(last.newer),
            unseen=sorted([*last.unseen, *left_out, *programs_among(self._offer.not_enabled)]),
            not_enabled=sorted(last.not_enabled(self._offer).difference(failed)),
            started_anyway=sorted((by_hand & last.present) - last.with_policy) if self._copy else (),
            not_awaited=sorted(last.not_awaited),
        )
        if self.lacks_floating_address:
            unseen = [*services.unseen, *services.stopped]
            return replace(services, closed=(), moved=services.closed, stopped=(), not_enabled=(), unseen=unseen)
        return services

    def wait(self, who: str, patience: float) -> None:
        """Look until the boot has ended, for ``patience`` seconds at most."""
        with suppress(NotMet, CantTell):  # ``answer`` says how it ended
            wait_until(Condition(f"{who} has booted", lambda _: self.look()), patience, self._observer)
        self.end()

    def end(self) -> None:
        """Send the production guest nothing more. Without this, our program goes on for a minute."""
        if self._awaited:
            self._awaited.end()

    def look(self) -> Answer:
        """Ask the guest once, unless nothing is due yet, and return the new ``answer``."""
        if self._next_look.expired():
            self._looked_at = self._clock.now().mono
            self.answer = ask(BootWatch._ask, self)
        return self.answer

    def record(self, guest: str, *, of_copy: bool) -> None:
        """Write into the journal how far the boot has come, if we saw that."""
        if line := self.line(guest, of_copy=of_copy):
            line.write_to(self._observer.write)

    def line(self, guest: str, *, of_copy: bool) -> BootLine | None:
        """Return how far the boot has come; None if we didn't see that."""
        if not self.was_seen:
            return None
        at = self.at if self.has_ended else self._clock.now().mono
        closed_at = 0 if of_copy or self.lacks_floating_address else self._closed_at
        return BootLine(guest, of_copy, at, self.has_ended, self.services, closed_at=closed_at)

    # --- reading

    def _ask(self) -> Answer:
        if self._awaited:
            return self._by_network(self._awaited.reached(self.node))
        if self._try_ports and self._offer.has_network_ports:
            return self._by_network(self._try_ports(self._offer.ports))
        if not self._why_mute:
            try:
                return self._ask_inside(self._observer.site.inside(self._sid, self.node))
            except (CannotRun, AuthRefused) as error:
                self.is_forbidden, self._why_mute = isinstance(error, AgentForbids), str(error)
            except AgentAway as error:
                if NO_AGENT not in str(error):  # it may still be starting
                    raise
                self._why_mute = str(error)
        if self._try_ports is None or not self._offer.ports:
            return never(self._why_mute)
        return self._by_network(self._try_ports(self._offer.ports))

    def _ask_inside(self, inside: Inside) -> Answer:
        offer = self._offer
        deadline = self._clock.deadline
        is_windows = inside.is_windows()
        # a probe may ask a port that is only forwarded, so that nothing in the guest listens on it
        is_compared = offer.is_from_inside and bool(offer.ports or offer.units or offer.named_containers)
        if is_windows:
            has_services = bool(offer.units or offer.unsure_units)
            units, owners = windows_services(inside, deadline(GUEST_TIMEOUT)) if has_services else (None, {})
            self._compare(units, windows_sockets(inside, deadline(GUEST_TIMEOUT), owners), is_compared=is_compared)
            return self._by_services()
        units = self._ask_systemd(inside)
        if is_compared:
            may_change = any(socket.protocol == TCP and socket.port not in offer.ports for socket in offer.sockets)
            listening = linux_sockets(inside, deadline(GUEST_TIMEOUT), with_owners=may_change)
            self._compare(units, listening, is_compared=True)
        return self._by_systemd()

    def _ask_systemd(self, inside: Inside) -> dict[str, Unit] | None:
        """Store its state and its failed units. Return its units if it has booted, and they matter."""
        try:
            state = guest_system.system_state(inside, self._clock.deadline(GUEST_TIMEOUT))
        except CannotRun:
            if self._offer.is_from_inside and self._offer.idle_units is None:  # it had no systemd before either
                return None
            raise
        if state in guest_system.BOOTED and self._state not in guest_system.BOOTED:
            self.booted_at = self._advanced_at = self._clock.now().mono
        self._state = state
        units = None
        if state == _DEGRADED or (state in guest_system.BOOTED and self._offer.idle_units is not None):
            units = systemd_units(inside, self._clock.deadline(GUEST_TIMEOUT), self._offer.units)
        failed = frozenset(name for name, unit in (units or {}).items() if unit.state is State.FAILED)
        self._failed_again = failed.intersection(self._offer.idle_units or ())
        new = failed - self._failed_again
        self.failed_units = frozenset(unit for unit in new if not _HARMLESS_UNITS.fullmatch(unit))
        return units

    def _compare(self, units: dict[str, Unit] | None, listening: Listening, *, is_compared: bool) -> None:
        containers = None
        has_no_systemd = self._offer.idle_units is None
        if self._offer.named_containers and (units is not None or has_no_systemd):
            inside = self._observer.site.inside(self._sid, self.node)
            had_dockerd = bool(containers_of("Docker", self._offer.named_containers))
            deadline = self._clock.deadline(GUEST_TIMEOUT)
            containers = container_states(inside, deadline, units or {}, has_dockerd=had_dockerd)
        found = self._with_units(units, containers)
        if is_compared:
            found.add_sockets(self._offer, listening, cache(self._read_addresses))
        else:
            found.open.update(listening.fixed_ports)
        self._note(found, is_compared=is_compared)
        if self._try_ports and (held := self._held_for_the_network):
            responding = held.intersection(self._try_ports(held).ports)
            self._responded |= responding
            if responding:
                self._advanced_at = self._clock.now().mono

    def _with_units(self, units: dict[str, Unit] | None, containers: Mapping[str, Unit] | None = None) -> Comparison:
        """Begin a look's comparison with the guest's units and containers; None if it doesn't tell them, or not yet."""
        found = Comparison()
        if units is not None:
            found.add_units(self._offer, units, of_copy=self._copy is not None)
        elif self._offer.units:
            found.unseen.add("its units")
        if containers is not None:
            found.add_containers(self._offer, containers, of_copy=self._copy is not None)
        services = {**(units or {}), **(containers or {})}
        self._steadiness.note([services[name] for name in found.running], self._clock.now().mono)
        return found

    def _read_addresses(self) -> Addresses:
        own: set[str] = set()
        for addresses in self._observer.site.cluster.cards(self._sid, self.node).values():
            own.update(str(address.ip) for address in addresses)
        return Addresses(own, set(self._copy.addresses) - own if self._copy else ())

    def _note(self, found: Comparison, *, is_compared: bool) -> None:
        if is_compared and self._state not in _UNFINISHED:
            self._setup.add_to(found, self.node)
        # ``Steadiness`` times the units and containers, because one that crashes comes back again and again
        if not found.back - self._offer.units - self._offer.named_containers <= self._last.back:
            self._advanced_at = self._clock.now().mono
        if found.closed:
            self._closed_at = self._looked_at - (round(NOTICES_WITHIN * SECOND) if self._awaited else 0)
        self._last = found
        self._is_compared = is_compared

    @property
    def _held(self) -> set[int]:
        """The ports that are open for an application that hasn't responded. A forwarded one has no socket."""
        offer = self._offer
        forwarded = offer.held_by_docker.intersection(offer.probed) - offer.ports
        return {*(offer.held_by_docker | offer.held_by_systemd) & self._last.open, *forwarded} - self._responded

    @property
    def _held_for_the_network(self) -> set[int]:
        return self._held - self._last.local

    # --- deciding

    def _by_network(self, reached: Reached) -> Answer:
        """Return whether the expected ports accept from outside. They aren't closed before we have found the guest."""
        if self._offer.from_network and self._offer.sockets and not reached.addresses:
            return no("none of its addresses responds")
        self._responded |= reached.ports
        found = self._with_units(None)
        offer = self._offer if self._offer.from_network else replace(self._offer, sockets=frozenset())
        found.add_network_ports(offer, reached, of_copy=self._copy is not None)
        self._note(found, is_compared=True)
        return self._by_services()

    def _by_systemd(self) -> Answer:
        """Return whether a Linux guest is back. After a unit has failed, we wait for no further service."""
        saw = f"its state is “{self._state}”"
        if self._state in _UNFINISHED:
            return never(saw) if self.is_in_rescue_mode else no(saw)
        if self._state not in guest_system.BOOTED:
            if self._is_compared and (self._offer.idle_units is None or self._systemd_is_due.expired()):
                return self._by_services()
            return never(saw) if self._systemd_is_due.expired() else no(saw)
        if self.failed_units:
            return never(f"{', '.join(sorted(self.failed_units))} failed")
        return self._by_services() if self._is_compared else yes(saw)

    def _by_services(self) -> Answer:
        """Return whether the expected services are back, or without any, whether no more ports seem to open."""
        last = self._last
        waited = (self._clock.now().mono - self.at) / SECOND
        if last.closed:
            return no(f"it doesn't listen on {named_ports(last.closed)}")
        if last.stopped:
            return no(f"it lacks {listed(sorted(last.stopped))}")
        if self._try_ports and self._held_for_the_network:
            return no(f"no application responds on {named_ports(self._held_for_the_network)}")
        if last.unseen and waited < GRACE:
            return no(f"it lacks {listed(sorted(last.unseen))} so far")
        if self._steadiness.awaited:
            self._next_look = self._clock.deadline(CALMLY)
            crashing = sorted(self._steadiness.crashing)
            return no(f"{listed(crashing)} has restarted" if crashing else "we watch whether its services keep running")
        if not last.open:
            return yes("its services run") if self._is_compared else no("no port is open")
        saw = f"it listens on {named_ports(last.open)}"
        return yes(saw) if self._is_compared or waited >= self._quiet else no(f"{saw} so far")
