"""The services in a guest: which ports they have opened by now, and which of their units have failed.

Each system opens one port early and one at the end of its boot. ``GuestSpec.services`` adds others.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pytest_pveha.clock import SECOND
from pytest_pveha.sim.spec import GuestServiceSpec
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.sim.world.model import Guest, GuestProcess

if TYPE_CHECKING:
    from pytest_pveha.sim.world.core import Core

EARLY: Final = 0.6
"""The part of the boot time after which the network, the first port and the agent are up."""


def is_windows(world: Core, guest: Guest) -> bool:
    """Return whether the guest runs Windows, as its ``ostype`` says. A test guest runs Linux with any."""
    config = config_of(world, guest)
    return config.get("ostype", "").startswith("w") and config.get("tags") != "pveha-test"


def has_network(world: Core, guest: Guest) -> bool:
    """Return whether the guest's system has come far enough to use its NICs."""
    return any(_has_reached(world, process, EARLY) for process in guest.processes.values())


def has_booted(world: Core, guest: Guest) -> bool:
    """Return whether the guest's system has finished its boot. A late service may still be starting."""
    return any(_has_reached(world, process, 1.0) for process in guest.processes.values())


def listening(world: Core, guest: Guest) -> tuple[int, ...]:
    """Return the TCP ports that the guest itself lists as listening."""
    first, last = (135, 445) if is_windows(world, guest) else (22, 80)
    ports = [first] if has_network(world, guest) else []
    if has_booted(world, guest):
        ports += [last, *(service.port for service in guest.spec.services if _runs(world, guest, service))]
    return tuple(world.points.ask("listening_ports", tuple(ports), guest))


def accepting(world: Core, guest: Guest) -> tuple[int, ...]:
    """Return the TCP ports to which a machine on the guest's network can connect."""
    return listening(world, guest) if has_network(world, guest) and not guest.spec.firewall else ()


def failed_units(world: Core, guest: Guest) -> tuple[str, ...]:
    """Return the guest's failed systemd units."""
    units = []
    for service in guest.spec.services:
        if service.starts == "fails" and has_booted(world, guest) and not _runs(world, guest, service):
            units.append(f"service-{service.port}.service")
    return tuple(world.points.ask("failed_units", tuple(units), guest))


def _has_reached(world: Core, process: GuestProcess, share: float) -> bool:
    """Return whether that share of the boot is over. A process without a boot time is older than the site, or hangs."""
    if not process.boot_seconds:
        return process.is_from_before or process.answering
    return process.answering or _age(world, process) >= process.boot_seconds * share


def _runs(world: Core, guest: Guest, service: GuestServiceSpec) -> bool:
    """Return whether the service runs in a guest that has booted. It needs its other guest only to start."""
    process = next(iter(guest.processes.values()))
    if process.is_from_before or service.port in process.open_ports:
        return True
    is_due = service.starts == "yes" and _age(world, process) >= process.boot_seconds + service.late
    if is_due and (not service.needs or _reaches(world, guest, service.needs)):
        process.open_ports.add(service.port)
    return service.port in process.open_ports


def _reaches(world: Core, guest: Guest, sid: str) -> bool:
    """Return whether the guest reaches that other one. A copy reaches only copies."""
    return any((other.content if guest.content else other.sid) == sid for other in _answering(world))


def _answering(world: Core) -> list[Guest]:
    return [guest for guest in world.guests.values() if guest.answering]


def _age(world: Core, process: GuestProcess) -> float:
    return (world.timeline.now - process.booted_at) / SECOND
