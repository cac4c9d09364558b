"""What a running guest offers. After a boot, it is back when it offers that again."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, fields, replace
from itertools import product
from typing import Any, Final, NamedTuple

from pytest_pveha.base.errors import AuthRefused, SiteError
from pytest_pveha.base.passes import once_per_pass
from pytest_pveha.handles.guests.agent import AgentAway, CannotRun, Inside
from pytest_pveha.handles.guests.guest import Guest, TcpProbe
from pytest_pveha.handles.guests.guest_containers import DOCKER_UNITS, StartedBy, container_starts
from pytest_pveha.handles.guests.guest_processes import Processes, read_processes
from pytest_pveha.handles.guests.guest_sockets import (
    FORWARD,
    SESSION,
    TCP,
    UDP,
    Listening,
    Socket,
    socket_owners,
    windows_sockets,
    with_tables,
)
from pytest_pveha.handles.guests.guest_system import ProgramFailed
from pytest_pveha.handles.guests.guest_units import Starts, State, Unit, systemd_units, units_at_once, windows_services
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.json_models import Shape, model
from pytest_pveha.observe.busy_agents import despite_freeze
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.set_by_hand import own_mounts, set_by_hand
from pytest_pveha.terms.autostart import port_name, program_name, programs_among, settings_among, units_among

GUEST_TIMEOUT: Final = 30.0
"""Seconds allowed for one of our own programs in a guest."""

_OF_DISPLAYS: Final = range(6010, 6064)
"""The ports that sshd opens for its users' X11 displays (sshd_config(5), X11DisplayOffset)."""
_OF_UDP_CLIENTS: Final = frozenset({68, 546, *range(600, 1024)})
"""The UDP ports of DHCP clients, and those from which RPC programs take any (bindresvport(3))."""
_OF_DISCOVERY: Final = frozenset({1900, 3702, 5353, 5355})
"""The UDP ports of SSDP, WS-Discovery, mDNS and LLMNR, which browsers and desktops open."""
_DOCKER: Final = frozenset(DOCKER_UNITS)
_CONTAINER = re.compile(r"(?:docker|libpod|cri-containerd|crio)-[0-9a-f]{64}\.scope")
_PROMPT_SOCKETS: Final = frozenset({"ssh.socket", "sshd.socket", "rpcbind.socket"})
"""Stock systems have these, and their services respond as soon as they are started."""
_CLUSTER_MANAGERS: Final = frozenset({"keepalived.service", "pacemaker.service", "pacemaker_remote.service"})
"""They start services on the active machine, so those must not be enabled."""
_MOVES_ADDRESSES = re.compile(
    r"keepalived|pacemaker|heartbeat|carp\b|ctdb|\bvip\b|pgpool|kubelet|k3s|k0s|rke2|microk8s|^ClusSvc$|^WLBS$"
)
"""The services and containers that give an address, and perhaps a disk, to whichever machine is active."""


@model
class _StoredOffer(Shape):
    ports: Sequence[int] = ()
    idle_units: Sequence[str] | None = None
    declared: bool = False
    from_network: bool = False
    probed: Sequence[int] = ()
    with_pages: Sequence[int] = ()
    sockets: Sequence[tuple[str, str, int, str]] = ()
    units: Sequence[str] = ()
    not_enabled: Sequence[str] = ()
    unsure_units: Sequence[str] = ()
    held_by_docker: Sequence[int] = ()
    held_by_systemd: Sequence[int] = ()
    containers: int = 0
    named_containers: Sequence[str] = ()
    mounts: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Offer:
    """A guest's services and their sockets. What we couldn't read is empty."""

    ports: frozenset[int] = frozenset()
    """The TCP ports that must open again: the fixed ones of its services, or else those of its probes."""
    idle_units: frozenset[str] | None = None
    """Its systemd units that have failed or aren't active, such as a timer's job; None without systemd."""
    declared: bool = False
    """Whether we know only the ports of its probes, although it may offer others."""
    from_network: bool = False
    """Whether it runs none of our programs. A ``PortSearch`` then adds the sockets that its node reaches."""
    probed: frozenset[int] = frozenset()
    """The ports of its probes in the inventory."""
    with_pages: frozenset[int] = frozenset()
    """The ports from which the inventory's probes fetch a page."""
    sockets: frozenset[Socket] = frozenset()
    """Those of ``ports``, its UDP services, and the other TCP sockets that the network reaches."""
    units: frozenset[str] = frozenset()
    """The systemd units or Windows services that must run again."""
    not_enabled: frozenset[str] = frozenset()
    """Those of them that nothing starts at boot, and the like among its other parts (``terms/autostart.py``)."""
    unsure_units: frozenset[str] = frozenset()
    """Further units that ran, and that a healthy guest may lack after a boot."""
    held_by_docker: frozenset[int] = frozenset()
    """The TCP ports that may be listed before a container's application accepts a connection."""
    held_by_systemd: frozenset[int] = frozenset()
    """The TCP ports on which systemd accepts connections for a service."""
    containers: int = 0
    """How many of Docker's or the like run in it. They may get new names at each start."""
    named_containers: frozenset[str] = frozenset()
    """Those that must run again under their names, because no unit or orchestrator runs them."""
    mounts: frozenset[str] = frozenset()
    """The paths at which it has mounted file systems with data."""

    @property
    def is_from_inside(self) -> bool:
        """Whether the guest itself has told us."""
        if self.declared or self.from_network:
            return False
        return bool(self.ports or self.units or self.named_containers) or self.idle_units is not None

    @property
    def is_unread(self) -> bool:
        """Whether the guest may be able to tell us, but the reading has failed."""
        return self.declared and not self.from_network

    @property
    def has_network_ports(self) -> bool:
        """Whether a search has found the ports that stand for its services, or its probes name some."""
        return self.from_network and not self.declared and bool(self.ports or self.sockets)

    @property
    def may_have_floating_addresses(self) -> bool:
        return any(map(_MOVES_ADDRESSES.search, (*self.units, *self.unsure_units, *self.named_containers)))

    @property
    def would_stay_down(self) -> frozenset[str]:
        """The services that no boot would start. A cluster manager in the guest may start any unit."""
        if self.units.isdisjoint(_CLUSTER_MANAGERS):
            return self.not_enabled
        return self.not_enabled.difference(units_among(self.not_enabled))

    def to_json(self) -> dict[str, Any]:
        """Return the offer as the journal has it. Only ``from_json`` looks into that."""
        values = {field.name: getattr(self, field.name) for field in fields(self)}
        lists: dict[str, Any] = {name: sorted(value) for name, value in values.items() if isinstance(value, frozenset)}
        return _StoredOffer(**values | lists).to_json()

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Offer:
        """Return a stored offer, without the parts that can't be read."""
        stored = _StoredOffer.from_json(data)
        values: dict[str, Any] = {field.name: getattr(stored, field.name) for field in fields(cls)}
        values |= {name: frozenset(value) for name, value in values.items() if isinstance(value, list | tuple)}
        return replace(cls(**values), sockets=frozenset(map(Socket._make, stored.sockets)))

    def lasting(self, later: Offer) -> Offer:
        """Return what two readings have in common, which leaves out the ports and units that come and go."""
        if not later.is_from_inside:
            return self
        places = {(socket.protocol, socket.address, socket.port) for socket in self.sockets}
        ports = {port_name(protocol, port) for protocol, _, port in places}
        by_hand = [*programs_among(self.not_enabled), *settings_among(self.not_enabled)]
        both = replace(
            later,
            ports=self.ports & later.ports,
            sockets=frozenset(one for one in later.sockets if (one.protocol, one.address, one.port) in places),
            units=self.units & later.units,
            not_enabled=later.not_enabled & {*self.units, *self.named_containers, *ports, *by_hand},
            mounts=self.mounts & later.mounts,
            named_containers=self.named_containers & later.named_containers,
            unsure_units=self.unsure_units & later.unsure_units,
            containers=min(self.containers, later.containers),
        )
        if self.idle_units is None or later.idle_units is None:
            return both
        return replace(both, idle_units=self.idle_units | later.idle_units)


def read_offer(observer: Observer, sid: str, node: str) -> Offer:
    """Return what the guest says that it offers now. If it runs none of our programs, that is its probes' ports."""
    site = observer.site
    inside = observer.site.inside(sid, node)
    entries = entries_of(site, sid)
    probed = frozenset(probe.port for probe in own_probes(entries))
    with observer.tolerating(f"we can't compare the services of {sid} with those after a boot", SiteError):
        try:
            offer = despite_freeze(site, sid, node, lambda: _told_by(site, inside, probed))
        except AgentAway, CannotRun, AuthRefused:
            return Offer(probed, declared=True, from_network=True, probed=probed)
        return replace(offer, with_pages=_ports_with_pages(entries))
    return Offer(declared=True, probed=probed)


def entries_of(site: Site, sid: str) -> list[Guest]:
    """Return what the inventory says about the guest."""
    return [guest for guest in (*site.guests, *site.without_ha) if guest.sid == sid]


def own_probes(entries: Iterable[Guest]) -> list[TcpProbe]:
    """Return the probes that ask the guest's own ports."""
    probes: list[TcpProbe] = []
    for guest in entries:
        probes += [probe for probe in (*guest.probes, *guest.slow_ports) if not probe.is_forwarded]
    return probes


class RunningServices(NamedTuple):
    not_enabled: frozenset[str] = frozenset()
    """Those that nothing starts at boot."""
    enabled: frozenset[str] = frozenset()
    """The services and named containers that a boot must bring back, without timers, sockets and helpers."""


def read_not_enabled(site: Site, sid: str, node: str) -> frozenset[str]:
    """Return the running services of a guest that nothing starts at boot; none if it can't tell us now."""
    return read_services(site, sid, node).not_enabled


def read_services(site: Site, sid: str, node: str) -> RunningServices:
    """Return the running services of a guest; none if it can't tell us now."""
    return once_per_pass((site.nodes, read_services, sid, node), lambda: _running_services(site, sid, node))


def _running_services(site: Site, sid: str, node: str) -> RunningServices:
    inside = site.inside(sid, node)
    with suppress(SiteError):  # the run asks again before the stop
        if inside.is_windows():
            offer = _told_by(site, inside, frozenset())
            return RunningServices(offer.would_stay_down, offer.units - offer.not_enabled)
        deadline = site.clock.deadline
        processes = read_processes(inside, deadline(GUEST_TIMEOUT))
        units: dict[str, Unit] = {}
        with suppress(CannotRun, ProgramFailed):  # it has another init system
            units = units_at_once(inside, deadline(GUEST_TIMEOUT))
        owners = socket_owners(inside, deadline(GUEST_TIMEOUT), processes.sockets)
        listening = Listening(frozenset(), range(0))
        if units and SESSION in owners.values():
            listening = with_tables(inside, deadline(GUEST_TIMEOUT), owners)
        offer = _with_programs(offer_of(listening, units, frozenset()), processes, units)
        offer = _with_containers(offer, site, inside, units, processes)
        offer = _with_setup(offer, site, inside, processes)
        return RunningServices(offer.would_stay_down, enabled_services(offer, units))
    return RunningServices()


def enabled_services(offer: Offer, units: Mapping[str, Unit]) -> frozenset[str]:
    """Return the services and named containers of a Linux guest's offer that each boot starts."""
    services = {name for name in offer.units if name.endswith(".service") and not units[name].is_helper}
    return offer.named_containers.union(services) - offer.not_enabled


def running_containers(units: Iterable[Unit]) -> int:
    return sum(1 for unit in units if unit.state is State.RUNNING and _CONTAINER.fullmatch(unit.name))


def _told_by(site: Site, inside: Inside, probed: frozenset[int]) -> Offer:
    deadline = site.clock.deadline
    if inside.is_windows():
        return _told_by_windows(site, inside, probed)
    processes = read_processes(inside, deadline(GUEST_TIMEOUT))
    owners = socket_owners(inside, deadline(GUEST_TIMEOUT), processes.sockets)
    listening = with_tables(inside, deadline(GUEST_TIMEOUT), owners)
    try:
        units = systemd_units(inside, deadline(GUEST_TIMEOUT))
    except CannotRun, ProgramFailed:  # it has another init system
        offer = _with_containers(offer_of(listening, {}, probed), site, inside, {}, processes)
        return _with_setup(offer, site, inside, processes)
    idle_units = frozenset(name for name, unit in units.items() if unit.state in (State.IDLE, State.FAILED))
    offer = _with_programs(offer_of(listening, units, probed), processes, units)
    offer = _with_containers(offer, site, inside, units, processes)
    return replace(_with_setup(offer, site, inside, processes), idle_units=idle_units)


def _told_by_windows(site: Site, inside: Inside, probed: frozenset[int]) -> Offer:
    deadline = site.clock.deadline
    units: dict[str, Unit] = {}
    owners: dict[str, str] = {}
    with suppress(CannotRun, ProgramFailed):  # its ports will do
        units, owners = windows_services(inside, deadline(GUEST_TIMEOUT))
    listening = windows_sockets(inside, deadline(GUEST_TIMEOUT), owners)
    # Windows itself opens and closes many UDP ports
    automatic = {name for name, unit in units.items() if unit.is_enabled}
    sockets = set()
    for socket in listening.sockets:
        if socket.protocol != TCP and socket.owner not in automatic:
            continue
        # and a desktop's programs talk to each other on fixed ports
        if socket.owner == SESSION and not socket.is_reachable and socket.port not in probed:
            continue
        sockets.add(socket)
    offer = offer_of(Listening(frozenset(sockets), listening.dynamic), units, probed)
    # only a copy shows whether another service starts a vendor's manual one
    manual = offer.unsure_units - automatic
    by_hand = {socket.port for socket in offer.sockets if socket.owner in manual} & offer.ports
    return replace(offer, not_enabled=offer.not_enabled.union(port_name(TCP, port) for port in by_hand))


def _with_setup(offer: Offer, site: Site, inside: Inside, processes: Processes) -> Offer:
    """Add its mounts, and those mounts and addresses that no boot would set. We can tell that only with systemd."""
    if offer.may_have_floating_addresses:
        return offer
    mounts = own_mounts(site, inside, processes.sockets)
    offer = replace(offer, mounts=frozenset(mount.path for mount in mounts))
    if not offer.units:
        return offer
    by_hand = set_by_hand(inside, site.clock.deadline(GUEST_TIMEOUT), processes.sockets, mounts)
    return replace(offer, not_enabled=offer.not_enabled | by_hand)


def _with_programs(offer: Offer, processes: Processes, units: Mapping[str, Unit]) -> Offer:
    """Add the programs of logins. Where a login's port counts already, that stands for them: a copy can show it."""
    if not units:  # other init systems leave a restarted service in the login's cgroup
        return offer
    programs = set()
    for name, ports in processes.of_logins:
        if offer.not_enabled.isdisjoint(port_name(protocol, port) for protocol, port in product((TCP, UDP), ports)):
            programs.add(program_name(name))
    return replace(offer, not_enabled=offer.not_enabled | programs)


def _with_containers(
    offer: Offer, site: Site, inside: Inside, units: Mapping[str, Unit], processes: Processes
) -> Offer:
    starts = container_starts(inside, site.clock.deadline(GUEST_TIMEOUT), units, has_dockerd=processes.has_dockerd)
    named = frozenset(name for name, by in starts.items() if by is not StartedBy.ANOTHER_PROGRAM)
    by_hand = {name for name, by in starts.items() if by is StartedBy.NOTHING}
    daemons = set()
    if StartedBy.POLICY in starts.values():  # Docker's socket starts it only for a client
        running = [units[name] for name in _DOCKER & units.keys() if units[name].state is State.RUNNING]
        daemons = {unit.name for unit in running if not unit.is_enabled}
    not_enabled = offer.not_enabled | by_hand | daemons
    return replace(offer, named_containers=named, units=offer.units | daemons, not_enabled=not_enabled)


def offer_of(listening: Listening, units: Mapping[str, Unit], probed: frozenset[int]) -> Offer:
    """Return which of a guest's sockets and units a boot should bring back."""
    active = [unit for unit in units.values() if unit.state in (State.RUNNING, State.DONE)]

    def named(*starts: Starts) -> frozenset[str]:
        return frozenset(unit.name for unit in active if unit.starts in starts)

    ports = set()
    sockets = set()
    of_logins = set()
    # of the users' managers, only those that start at boot own sockets
    jobs = {name for name in named(Starts.FOR_A_WHILE) if not (name.endswith(".socket") or name.startswith("user@"))}
    for socket in _with_socket_units(listening.sockets, active):
        is_forward = socket.owner == FORWARD or socket.port in _OF_DISPLAYS
        is_of_a_job = socket.owner in jobs and not is_forward
        is_fixed = not (socket.port in listening.dynamic or is_forward or is_of_a_job)
        if socket.protocol == TCP:
            is_service = is_fixed or socket.port in probed
        else:
            is_service = is_fixed and _serves_by_udp(socket)
        if not is_service:
            if socket.protocol == TCP and socket.is_reachable and not is_of_a_job:
                sockets.add(socket)
            continue
        sockets.add(socket)
        if socket.protocol == TCP:
            ports.add(socket.port)
        if socket.owner == SESSION and units:  # other init systems leave a restarted service in the login's cgroup
            of_logins.add(port_name(socket.protocol, socket.port))

    held_by_systemd = set[int]().union(*(unit.ports for unit in active if unit.name not in _PROMPT_SOCKETS))
    return Offer(
        frozenset(ports),
        probed=probed,
        sockets=frozenset(sockets),
        units=named(Starts.AT_BOOT, Starts.BY_HAND),
        not_enabled=named(Starts.BY_HAND) | of_logins,
        unsure_units=named(Starts.UNSURE),
        held_by_docker=_held_by_docker(sockets, active, probed),
        held_by_systemd=frozenset(held_by_systemd),
        containers=running_containers(active),
    )


def _serves_by_udp(socket: Socket) -> bool:
    if socket.owner == SESSION and socket.port in _OF_DISCOVERY:
        return False
    return socket.is_reachable and socket.port not in _OF_UDP_CLIENTS


def _with_socket_units(sockets: Iterable[Socket], active: Iterable[Unit]) -> Iterator[Socket]:
    """Yield the sockets, and give those that systemd holds their socket unit as the owner."""
    holders: dict[int, str] = {}
    for unit in active:
        holders |= dict.fromkeys(unit.ports, unit.name)
    for socket in sockets:
        is_held = socket.protocol == TCP and not socket.owner and socket.port in holders
        yield socket._replace(owner=holders[socket.port]) if is_held else socket


def _held_by_docker(sockets: Iterable[Socket], active: Sequence[Unit], probed: frozenset[int]) -> frozenset[int]:
    """Return the TCP ports of a guest with containers that no ordinary unit is known to own.

    Docker listens from a container's start (moby/moby, issue 16976), and Kubernetes forwards ports without a socket.
    """
    names = {unit.name for unit in active}
    if names.isdisjoint(_DOCKER) and not running_containers(active):
        return frozenset()
    tcp = [socket for socket in sockets if socket.protocol == TCP]
    own = {socket.port for socket in tcp if socket.owner in names - _DOCKER}
    return probed.union(socket.port for socket in tcp) - own


def _ports_with_pages(entries: Iterable[Guest]) -> frozenset[int]:
    ports: set[int] = set()
    for guest in entries:
        ports.update(page.place[1] for page in guest.pages)
    return frozenset(ports)
