"""Compares what a guest shows after a boot with what it offered before. Nothing here asks the site."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.guests.guest_sockets import TCP, Listening, Socket
from pytest_pveha.handles.guests.guest_units import Starts, State, Unit
from pytest_pveha.handles.network.offered_ports import Reached
from pytest_pveha.observe.changing_ports import awaited_ports, has_as_many
from pytest_pveha.observe.offers import Offer, running_containers
from pytest_pveha.terms.autostart import port_name
from pytest_pveha.terms.grouping import grouped

STEADY: Final = 20.0
"""Seconds for which a service must keep its process after a boot."""
STEADY_AFTER_RESTART: Final = 60.0
"""The same for one that has lost a process since that boot."""


class Addresses(NamedTuple):
    own: Collection[str] = ()
    """Those that the guest has now."""
    withheld: Collection[str] = ()
    """Those of its original that a copy didn't get."""


@dataclass(slots=True)
class Comparison:
    """How much of an offer is back at one look. TCP ports have their numbers, and everything else a name."""

    open: set[int] = field(default_factory=set)
    closed: set[int] = field(default_factory=set)
    local: set[int] = field(default_factory=set)
    """Those of both that listen only on loopback."""
    running: set[str] = field(default_factory=set)
    stopped: set[str] = field(default_factory=set)
    newer: set[str] = field(default_factory=set)
    """The units that the original starts at boot, and that its copy doesn't have or hasn't enabled."""
    unseen: set[str] = field(default_factory=set)
    """What isn't back, but may be absent in a healthy guest."""
    optional: set[str] = field(default_factory=set)
    """What could be ``unseen``, and is back."""
    not_awaited: set[str] = field(default_factory=set)
    """The guest's further units, which a later reading may take for services that a boot must bring back."""
    never_started: set[str] = field(default_factory=set)
    """Those of them that a copy has neither enabled nor started, such as a Windows service of the type Manual."""
    with_policy: set[str] = field(default_factory=set)
    """The containers with a restart policy. A copy has the backup's policies, which may be out of date."""

    @property
    def back(self) -> set[int | str]:
        return {*self.open, *self.running, *self.optional}

    @property
    def missing(self) -> set[str]:
        return {*self.stopped, *(port_name(TCP, port) for port in self.closed)}

    @property
    def present(self) -> set[str]:
        return {*self.running, *(port_name(TCP, port) for port in self.open)}

    def not_enabled(self, offer: Offer) -> set[str]:
        """Return what is missing because nothing starts it at boot.

        One service may start another that isn't enabled. So that explains a port only if nothing else is missing.
        """
        unopened = [socket for socket in offer.sockets if socket.owner in self.never_started]
        ports = {port_name(socket.protocol, socket.port) for socket in unopened}
        return self.missing if self.missing <= ports else self.missing & offer.not_enabled

    def add_network_ports(self, offer: Offer, now: Reached, *, of_copy: bool) -> None:
        """Compare the ports that accept from outside. Each must do so on its former addresses that the guest still has.

        Our restart has lost a port only if that is certain.
        """
        former_addresses = {socket.address for socket in offer.sockets}
        keeps_an_address = not former_addresses.isdisjoint(now.addresses)
        for port in awaited_ports(offer):
            before = {socket.address for socket in offer.sockets if socket.port == port}
            accepting = {address for address, open_port in now.sockets if open_port == port}
            kept = before.intersection(now.addresses)
            is_fixed = port in offer.ports
            has_floated_away = keeps_an_address and not kept
            if accepting and accepting >= kept:
                self.open.add(port)
            elif not is_fixed and has_as_many(offer, now.ports):
                self.running.add("its changing ports")
            elif of_copy or (is_fixed and before and not has_floated_away):
                self.closed.add(port)
            else:
                self.unseen.add(port_name(TCP, port))

    def add_units(self, offer: Offer, units: Mapping[str, Unit], *, of_copy: bool) -> None:
        active = {name for name, unit in units.items() if unit.state in (State.RUNNING, State.DONE)}
        for name in offer.units:
            unit = units.get(name, Unit(name, State.IDLE))
            if unit.state is State.RUNNING:
                self.running.add(name)
            elif of_copy and unit.state is State.IDLE and not unit.is_enabled and name not in offer.not_enabled:
                self.newer.add(name)
            else:
                self.stopped.add(name)
        self.not_awaited.update(offer.unsure_units)
        if of_copy:
            idle = [units[name] for name in offer.unsure_units & units.keys() if units[name].state is State.IDLE]
            self.never_started.update(unit.name for unit in idle if not unit.is_enabled)
        else:  # our restart also starts what had ended, or had been stopped
            self.not_awaited.update(name for name in active - offer.units if units[name].starts is Starts.AT_BOOT)
        self.optional.update(offer.unsure_units & active)
        self.unseen.update(offer.unsure_units - active)
        if offer.containers:
            has_all = running_containers(units.values()) >= offer.containers
            (self.optional if has_all else self.unseen).add("all its containers")

    def add_containers(self, offer: Offer, containers: Mapping[str, Unit], *, of_copy: bool) -> None:
        self.with_policy.update(name for name, container in containers.items() if container.is_enabled)
        for name in offer.named_containers:
            if name in containers:
                (self.running if containers[name].state is State.RUNNING else self.stopped).add(name)
            elif of_copy and name not in offer.not_enabled:  # it may be newer than the backup
                self.unseen.add(name)
            else:
                self.stopped.add(name)

    def add_sockets(self, offer: Offer, now: Listening, addresses: Callable[[], Addresses]) -> None:
        """Compare the sockets, after the units. ``addresses`` is called only if a socket has lost its address."""
        expected = [socket for socket in offer.sockets if socket.owner not in self.newer]
        by_port = grouped(expected, lambda socket: (socket.protocol, socket.port))
        for (protocol, port), before in by_port.items():
            after = [socket for socket in now.sockets if (socket.protocol, socket.port) == (protocol, port)]
            lost = {socket.address for socket in before if not _is_covered(socket, after, addresses)}
            name = port_name(protocol, port)
            if lost and _has_named_address(before) and lost.issubset(addresses().withheld):
                self.unseen.add(name)
            elif protocol != TCP:
                (self.stopped if lost else self.running).add(name)
            elif port in offer.ports or not lost:
                (self.closed if lost else self.open).add(port)
                if after and not any(socket.is_reachable for socket in after):
                    self.local.add(port)
            else:  # the system may have handed out another port
                owner = before[0].owner
                has_as_many = _count(now.sockets, owner, now.dynamic) >= _count(expected, owner, now.dynamic)
                (self.optional if port in now.dynamic and has_as_many else self.unseen).add(name)
        for owner in self.running & _with_only_dynamic_ports(offer):
            has_a_port = any(one.protocol == TCP and one.owner == owner and one.is_reachable for one in now.sockets)
            (self.running if has_a_port else self.stopped).add(f"the port of {owner}")


def _is_covered(socket: Socket, after: Collection[Socket], addresses: Callable[[], Addresses]) -> bool:
    """Return whether those sockets of the same port serve the clients of this one.

    DHCP or a failover may have given the guest another address. Then any address will do that the network reaches.
    """
    if not socket.is_reachable:
        return bool(after)
    reachable = [other for other in after if other.is_reachable]
    if not reachable or socket.has_every_address:
        return bool(reachable)
    if any(other.has_every_address or other.address == socket.address for other in reachable):
        return True
    return socket.address not in addresses().own


def _has_named_address(sockets: Collection[Socket]) -> bool:
    return any(socket.is_reachable and not socket.has_every_address for socket in sockets)


def _count(sockets: Collection[Socket], owner: str, ports: range) -> int:
    """Return on how many of these TCP ports the network reaches that owner."""
    of_owner = [socket for socket in sockets if (socket.protocol, socket.owner) == (TCP, owner)]
    return len({socket.port for socket in of_owner if socket.is_reachable and socket.port in ports})


def _with_only_dynamic_ports(offer: Offer) -> set[str]:
    """Return the services that the network reached only on ports that may be others at each boot."""
    reached = [socket for socket in offer.sockets if socket.protocol == TCP and socket.is_reachable]
    services = {socket.owner for socket in reached if not socket.owner.endswith(".socket")}
    return services - {socket.owner for socket in reached if socket.port in offer.ports}


class Steadiness:
    """Follows the processes of a booted guest's services. One that crashes in a loop is running most of the time."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._since: dict[str, tuple[str, int]] = {}
        """Each running service's process, and when we first saw that (mono ns)."""
        self._restarted: set[str] = set()
        self._looked_at = 0

    def note(self, running: Collection[Unit], now: int) -> None:
        """Store one look at the expected services that run."""
        earlier = self._since
        self._since = {}
        self._looked_at = now
        self._restarted.update(earlier.keys() - {unit.name for unit in running})
        for unit in running:
            process, since = earlier.get(unit.name, (unit.process, now))
            if unit.restarts or process != unit.process:
                self._restarted.add(unit.name)
            self._since[unit.name] = unit.process, since if process == unit.process else now

    @property
    def awaited(self) -> set[str]:
        """The running services that we haven't yet seen for long enough."""
        names = set()
        for name, (_, since) in self._since.items():
            needed = STEADY_AFTER_RESTART if name in self._restarted else self._seconds
            if self._looked_at - since < needed * SECOND:
                names.add(name)
        return names

    @property
    def crashing(self) -> set[str]:
        """Those of them that have lost a process before."""
        return self.awaited & self._restarted

    @property
    def last_start(self) -> int:
        """When we first saw the newest process that doesn't crash (mono ns); 0 without any."""
        crashing = self.crashing
        return max((since for name, (_, since) in self._since.items() if name not in crashing), default=0)
