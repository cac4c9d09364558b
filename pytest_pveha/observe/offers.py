"""What a running guest offers. After a boot, it is back when it offers that again."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final

from pytest_pveha.errors import AuthRefused, SiteError
from pytest_pveha.handles.guests import guest_system
from pytest_pveha.handles.guests.agent import AgentAway, CannotRun, Inside
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.shape import Shape, model
from pytest_pveha.observe.freezes import despite_freeze
from pytest_pveha.observe.observer import Observer

GUEST_TIMEOUT: Final = 30.0
"""Seconds allowed for one of our own programs in a guest."""

_OF_SESSIONS: Final = range(6010, 6064)
"""The ports that sshd opens for its users' X11 displays (sshd_config(5), X11DisplayOffset)."""


@model
class _StoredOffer(Shape):
    ports: Sequence[int] = ()
    idle_units: Sequence[str] | None = None
    declared: bool = False
    probed: Sequence[int] = ()


@dataclass(frozen=True, slots=True)
class Offer:
    """A guest's ports and units. What we couldn't read is empty."""

    ports: frozenset[int] = frozenset()
    """The TCP ports on which it listens, or else those of its probes."""
    idle_units: frozenset[str] | None = None
    """Its systemd units that have failed or aren't active, such as a timer's job; None without systemd."""
    declared: bool = False
    """Whether the ports are those of its probes, because we can't look into it."""
    probed: frozenset[int] = frozenset()
    """The ports of its probes in the inventory."""

    @property
    def is_from_inside(self) -> bool:
        """Whether the guest itself has told us."""
        return not self.declared and (bool(self.ports) or self.idle_units is not None)

    def to_json(self) -> dict[str, Any]:
        """Return the offer as the journal has it. Only ``from_json`` looks into that."""
        idle_units = None if self.idle_units is None else sorted(self.idle_units)
        return _StoredOffer(sorted(self.ports), idle_units, self.declared, sorted(self.probed)).to_json()

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Offer:
        """Return a stored offer, without the parts that can't be read."""
        stored = _StoredOffer.from_json(data)
        idle_units = None if stored.idle_units is None else frozenset(stored.idle_units)
        return cls(frozenset(stored.ports), idle_units, stored.declared, frozenset(stored.probed))

    def lasting(self, later: Offer) -> Offer:
        """Return what two readings have in common, which leaves out the ports and units that come and go."""
        if not later.is_from_inside:
            return self
        both = replace(later, ports=self.ports & later.ports)
        if self.idle_units is None or later.idle_units is None:
            return both
        return replace(both, idle_units=self.idle_units | later.idle_units)


def read_offer(observer: Observer, sid: str, node: str) -> Offer:
    """Return what the guest offers now. If it runs none of our programs, that is the ports of its probes."""
    site, inside = observer.site, observer.site.inside(sid, node)
    probed = _probed_ports(site, sid)
    with (
        observer.tolerating(f"we can't compare the services of {sid} with those after a boot", SiteError),
        suppress(AgentAway, CannotRun, AuthRefused),  # the guest's row says that we saw less of it
    ):
        return replace(despite_freeze(site, sid, node, lambda: _told_by(site, inside)), probed=probed)
    return Offer(probed, declared=True, probed=probed)


def _told_by(site: Site, inside: Inside) -> Offer:
    is_windows = inside.is_windows()
    ports = guest_system.listening_ports(inside, site.clock.deadline(GUEST_TIMEOUT), windows=is_windows)
    offer = Offer(ports.difference(_OF_SESSIONS))
    if not is_windows:
        with suppress(CannotRun, guest_system.ProgramFailed):  # it has another init system
            return replace(offer, idle_units=guest_system.idle_units(inside, site.clock.deadline(GUEST_TIMEOUT)))
    return offer


def _probed_ports(site: Site, sid: str) -> frozenset[int]:
    ports: set[int] = set()
    for guest in (*site.guests, *site.without_ha):
        if guest.sid == sid:
            ports.update(probe.port for probe in (*guest.probes, *guest.slow_ports) if not probe.is_forwarded)
    return frozenset(ports)
