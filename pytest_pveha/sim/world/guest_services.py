"""The services in a guest: their units and sockets as the guest lists them, and whether they really serve.

Each system opens one port early and one at the end of its boot. ``GuestSpec.services`` adds others.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.spec import GuestServiceSpec
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.sim.world.model import Guest, GuestProcess
lazy from pytest_pveha.sim.world.core import Core

EARLY: Final = 0.6
"""The part of the boot time after which the network, the first port and the agent are up."""
CRASH_CYCLE: Final = 10.0
"""Seconds between two starts of a service that crashes. It is down for the last second of them."""
LOOPBACK: Final = "127.0.0.1"
SESSION: Final = "session-3.scope"

NOT_AT_BOOT: Final = ("by hand", "on demand", "in a session")
_IN_A_SESSION: Final = ("in a session", "by cron")
"""Some systems give each job of cron a session."""


@dataclass(frozen=True, slots=True)
class Unit:
    """A systemd unit, or a service of Windows."""

    name: str
    state: str = "active running"
    starts: str = "yes"
    """As in ``GuestServiceSpec``."""
    restarts: int = 0
    listens: int = 0
    """The port of a socket unit."""


@dataclass(frozen=True, slots=True)
class Container:
    policy: str
    status: str = "running"
    restarts: int = 0


@dataclass(frozen=True, slots=True)
class Socket:
    port: int
    owner: str = ""
    """Its unit."""
    protocol: str = "tcp"
    address: str = "0.0.0.0"


def is_windows(world: Core, guest: Guest) -> bool:
    """Return whether the guest runs Windows, as its ``ostype`` says. A test guest runs Linux with any."""
    config = config_of(world, guest)
    return config.get("ostype", "").startswith("w") and config.get("tags") != "pveha-test"


def has_network(world: Core, guest: Guest) -> bool:
    """Return whether the guest's system has come far enough to use its NICs."""
    return any(process.had_network or _has_reached(world, process, EARLY) for process in guest.processes.values())


def has_booted(world: Core, guest: Guest) -> bool:
    """Return whether the guest's system has finished its boot. A late service may still be starting."""
    return any(_has_reached(world, process, 1.0) for process in guest.processes.values())


def first_dynamic_port(world: Core, guest: Guest) -> int:
    return guest.spec.first_dynamic_port or (49152 if is_windows(world, guest) else 32768)


def sockets(world: Core, guest: Guest) -> list[Socket]:
    """Return the sockets that the guest itself lists as listening."""
    listed = _of_system(world, guest)
    if has_booted(world, guest):
        listed += filter(None, (_socket_of(world, guest, service) for service in guest.spec.services))
    usual = tuple(socket.port for socket in listed if socket.protocol == "tcp")
    planted = world.points.ask("listening_ports", usual, guest)
    listed = [socket for socket in listed if socket.protocol != "tcp" or socket.port in planted]
    return listed + [Socket(port) for port in planted if port not in usual]


def listening(world: Core, guest: Guest) -> tuple[int, ...]:
    """Return the TCP ports that the guest itself lists as listening."""
    return tuple(socket.port for socket in sockets(world, guest) if socket.protocol == "tcp")


def accepting(world: Core, guest: Guest) -> tuple[int, ...]:
    """Return the TCP ports to which a machine on the guest's network can connect.

    Docker passes such a connection on to the application (moby/moby, issue 16976), and systemd accepts it itself.
    """
    return _reached(world, guest, without_unready=("docker",))


def replying(world: Core, guest: Guest) -> tuple[int, ...]:
    """Return the TCP ports on which an application replies to a machine on the guest's network."""
    return _reached(world, guest, without_unready=("docker", "systemd"))


def serves_all(world: Core, guest: Guest) -> bool:
    """Return whether each service that the guest's users rely on works for them, whatever the guest lists."""
    promised = [service for service in guest.spec.services if service.starts != "on demand"]
    return has_booted(world, guest) and all(_serves(world, guest, service) for service in promised)


def serves_tcp(world: Core, guest: Guest) -> bool:
    """Return the same of the services that have a TCP port."""
    with_port = [service for service in guest.spec.services if service.port and service.protocol == "tcp"]
    promised = [service for service in with_port if service.starts != "on demand"]
    return has_booted(world, guest) and all(_serves(world, guest, service) for service in promised)


def units(world: Core, guest: Guest) -> list[Unit]:
    """Return the units that the guest has. Those that nobody has started are inactive."""
    by_name = {socket.owner: Unit(socket.owner) for socket in _of_system(world, guest)}
    for service in guest.spec.services if has_booted(world, guest) else ():
        by_name |= {unit.name: unit for unit in _units_of(world, guest, service)}
    usual = tuple(name for name, unit in by_name.items() if unit.state == "failed failed")
    for name in world.points.ask("failed_units", usual, guest):
        by_name[name] = replace(by_name.get(name, Unit(name)), state="failed failed")
    return list(by_name.values())


def containers(world: Core, guest: Guest) -> dict[str, Container]:
    """Return the Docker containers that run or are being restarted, by their names."""
    found = {}
    for service in guest.spec.services if has_booted(world, guest) else ():
        if service.held_by == "docker" and was_started(_process(guest), service):
            has_policy = service.starts not in ("by hand", *_IN_A_SESSION)
            container = Container("always" if has_policy else "no")
            if service.starts == "crashes" and not _process(guest).is_from_before:
                restarts, is_up = _crash_loop(world, _process(guest))
                container = replace(container, status="running" if is_up else "restarting", restarts=restarts)
            found[_name_of(world, guest, service).removesuffix(".service")] = container
    return found


def _crash_loop(world: Core, process: GuestProcess) -> tuple[int, bool]:
    """Return how often a service that crashes was restarted, and whether it runs now."""
    restarts, since_start = divmod(max(0.0, _age(world, process) - process.boot_seconds), CRASH_CYCLE)
    return int(restarts), since_start < CRASH_CYCLE - 1


def enable(world: Core, guest: Guest, names: Sequence[str]) -> list[str]:
    """Let those of these units start at boot that somebody has started by hand. Return the unknown names."""
    services = []
    for service in guest.spec.services:
        is_meant = service.starts == "by hand" and _name_of(world, guest, service) in names
        services.append(replace(service, starts="yes") if is_meant else service)
    guest.spec = replace(guest.spec, services=tuple(services))
    known = {unit.name for unit in units(world, guest)}
    return [name for name in names if name not in known]


def _of_system(world: Core, guest: Guest) -> list[Socket]:
    first = Socket(22, "ssh.service")
    last = Socket(80, "nginx.service")
    if is_windows(world, guest):
        first = Socket(135, "RpcSs")
        last = Socket(445, "LanmanServer")
    if has_booted(world, guest):
        return [first, last]
    return [first] if has_network(world, guest) else []


def _name_of(world: Core, guest: Guest, service: GuestServiceSpec) -> str:
    name = f"service-{service.port}" if service.port else "worker"
    return name if is_windows(world, guest) else f"{name}.service"


def _units_of(world: Core, guest: Guest, service: GuestServiceSpec) -> Iterator[Unit]:
    process = _process(guest)
    unit = Unit(_name_of(world, guest, service), starts=service.starts)
    if service.held_by == "docker":
        yield Unit("docker.service", starts="yes")
        yield from [Unit(f"docker-{service.port:064x}.scope")] if was_started(process, service) else ()
    elif service.starts in _IN_A_SESSION:
        yield from [Unit(SESSION)] if was_started(process, service) else ()
    elif service.held_by == "systemd":
        yield Unit(unit.name.replace(".service", ".socket"), "active listening", listens=service.port)
    elif not was_started(process, service):
        yield replace(unit, state="failed failed" if service.starts == "fails" else "inactive dead")
    elif service in process.services.given_up:
        yield replace(unit, state="failed failed")
    elif service.starts == "crashes" and not process.is_from_before:
        restarts, is_up = _crash_loop(world, process)
        yield replace(unit, state="active running" if is_up else "activating auto-restart", restarts=restarts)
    else:
        yield unit


def _socket_of(world: Core, guest: Guest, service: GuestServiceSpec) -> Socket | None:
    process = _process(guest)
    is_held = bool(service.held_by) and was_started(process, service)
    if not service.port or not (is_held or _is_ready(world, guest, service)):
        return None
    owner = {"docker": "docker.service", "systemd": "init.scope"}.get(service.held_by, _name_of(world, guest, service))
    is_in_a_session = service.starts in _IN_A_SESSION and not service.held_by
    socket = Socket(service.port, SESSION if is_in_a_session else owner, service.protocol)
    if service.random_port and not process.is_from_before:
        socket = replace(socket, port=service.port + 1 + process.booted_at // SECOND % 997)
    if service.starts == "on loopback" and not process.is_from_before:
        socket = replace(socket, address=LOOPBACK)
    return socket


def _reached(world: Core, guest: Guest, without_unready: tuple[str, ...]) -> tuple[int, ...]:
    """Return the TCP ports that are open to the network, without those that these holders keep for nobody yet."""
    if not has_network(world, guest) or guest.spec.firewall:
        return ()
    held = [service for service in guest.spec.services if service.held_by in without_unready]
    unready = {service.port for service in held if not _is_ready(world, guest, service)}
    public = [socket for socket in sockets(world, guest) if socket.protocol == "tcp" and socket.address != LOOPBACK]
    return tuple(socket.port for socket in public if socket.port not in unready)


def _serves(world: Core, guest: Guest, service: GuestServiceSpec) -> bool:
    is_flawed = service.starts in ("crashes", "on loopback") and not _process(guest).is_from_before
    return not is_flawed and _is_ready(world, guest, service)


def _has_reached(world: Core, process: GuestProcess, share: float) -> bool:
    """Return whether that share of the boot is over. A process without a boot time is older than the site, or hangs."""
    if not process.boot_seconds:
        return process.is_from_before or process.answering
    return process.answering or _age(world, process) >= process.boot_seconds * share


def was_started(process: GuestProcess, service: GuestServiceSpec) -> bool:
    return process.is_from_before or service.starts not in ("fails", *NOT_AT_BOOT)


def _is_ready(world: Core, guest: Guest, service: GuestServiceSpec) -> bool:
    """Return whether the service has opened its port in a guest that has booted. ``guest_needs`` tries its needs."""
    process = _process(guest)
    if process.is_from_before:
        return True
    if service.needs:
        return service in process.services.ready
    return was_started(process, service) and _age(world, process) >= process.boot_seconds + service.late


def _process(guest: Guest) -> GuestProcess:
    return next(iter(guest.processes.values()))


def _age(world: Core, process: GuestProcess) -> float:
    return (world.timeline.now - process.booted_at) / SECOND
