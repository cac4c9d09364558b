"""Services that need another machine: when they ask for it, and whether they reach it.

Each try is an event of the timeline, so the result doesn't depend on when somebody looks.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from pytest_pveha.sim.spec import GuestServiceSpec
from pytest_pveha.sim.world import bridges, guest_services
from pytest_pveha.sim.world.model import Guest, GuestProcess, Node, ServiceStarts
from pytest_pveha.sim.world.traffic import Asked, Neighbour
lazy from pytest_pveha.sim.world.cluster import Cluster

GATEWAY: Final = "10.97.255.254"
"""The router of the guests' network. It is no guest."""
_GUESTS_NETWORK: Final = "10.97."
_CHATTER: Final = 60.0
"""Seconds between two requests for something that a guest doesn't need."""
_DNS: Final = 53
_REAL: Final = ""
"""Stands for the site's own networks among the names of nodes."""


class GuestNeeds:
    """Lets the services of a guest that has booted ask for what they need."""

    def __init__(self, world: Cluster, has_uplink: Callable[[Node], bool]) -> None:
        self._world = world
        self._has_uplink = has_uplink

    def begin(self, guest: Guest, process: GuestProcess) -> None:
        """Schedule the first tries, once for each boot. Call it when the boot ends."""
        starts = process.services
        if process.is_from_before or starts.have_begun:
            return
        starts.have_begun = True
        for service in guest.spec.services:
            if service.needs and guest_services.was_started(process, service):
                self._later(service.late, guest, starts, partial(self._try, guest, starts, service))
        if guest.content and guest.spec.also_asks:
            self._chatter(guest, starts)

    def _later(self, seconds: float, guest: Guest, starts: ServiceStarts, act: Callable[[], None]) -> None:
        def in_the_same_boot() -> None:
            if any(process.services is starts for process in guest.processes.values()):
                act()

        self._world.timeline.after(seconds, in_the_same_boot, f"{guest.sid} asks another machine")

    def _try(self, guest: Guest, starts: ServiceStarts, service: GuestServiceSpec) -> None:
        if self._finds_names(guest, service) and all(self._asks(guest, need, self._works) for need in service.needs):
            starts.ready.add(service)
        elif service.gives_up:
            starts.given_up.add(service)
        else:
            self._later(service.retry, guest, starts, partial(self._try, guest, starts, service))

    def _finds_names(self, guest: Guest, service: GuestServiceSpec) -> bool:
        """A resolver asks its next server only if the one before doesn't answer (resolv.conf(5))."""
        servers = service.name_servers
        return not servers or any(self._asks(guest, server, self._resolves) for server in servers)

    def _chatter(self, guest: Guest, starts: ServiceStarts) -> None:
        for machine in guest.spec.also_asks:
            self._asks(guest, machine, self._works)
        self._later(_CHATTER, guest, starts, partial(self._chatter, guest, starts))

    def _asks(self, guest: Guest, need: str, serves: Callable[[Guest], bool]) -> bool:
        """Send one request to a guest or an outside address, and return whether it is served."""
        is_guest = need.startswith(("vm:", "ct:"))
        if neighbour := bridges.neighbour_of(self._world, guest):
            address = self._world.network.guest_address(int(need[3:])) if is_guest else need
            is_served = self._asks_through(neighbour, guest, address, serves)
            neighbour.asked[address].ports |= {("udp", _DNS)} if serves == self._resolves else self._ports_of(need)
            return is_served
        if not is_guest:
            return not guest.content or _REAL in self._networks(guest)
        return any(serves(other) and self._reaches(guest, other) for other in self._playing(guest, need))

    def _ports_of(self, need: str) -> set[tuple[str, int]]:
        """Return the ports of the further services that a needed guest has."""
        ports: set[tuple[str, int]] = set()
        for guest in self._world.guests.values():
            if guest.sid == need:
                ports.update((service.protocol, service.port) for service in guest.spec.services if service.port)
        return ports

    def _asks_through(self, neighbour: Neighbour, copy: Guest, address: str, serves: Callable[[Guest], bool]) -> bool:
        """Note a copy's request as the program in its closed network does, and hand it to the connected copy."""
        world = self._world
        now = self._world.timeline.now
        via = "" if address.startswith(_GUESTS_NETWORK) else GATEWAY
        asked = neighbour.asked.setdefault(address, Asked(via, now))
        asked.count(now)
        node = world.nodes[next(iter(copy.processes))]
        bridge = bridges.added(world, node).get(neighbour.peers.get(address, ""))
        if bridge is None or bridge.neighbour is None:
            return False
        asked.was_handed_on = True
        for peer in world.guests.values():
            is_there = node.name in peer.processes and bridges.neighbour_of(world, peer) is bridge.neighbour
            if is_there and bridges.copy_address(world, peer) == address:
                return serves(peer)
        return False

    def _playing(self, guest: Guest, sid: str) -> list[Guest]:
        """Return the guests that are ``sid`` to this one. A restored guest knows only restored ones."""
        return [
            other for other in self._world.guests.values() if (other.content if guest.content else other.sid) == sid
        ]

    def _works(self, guest: Guest) -> bool:
        return guest.answering and guest_services.serves_all(self._world, guest)

    def _resolves(self, guest: Guest) -> bool:
        return guest.answering and any(socket.port == _DNS for socket in guest_services.sockets(self._world, guest))

    def _reaches(self, guest: Guest, other: Guest) -> bool:
        if guest.content:
            return bool(self._networks(guest) & self._networks(other))
        if guest.processes.keys() & other.processes.keys():
            return self._has_link(guest) and self._has_link(other)
        return self._is_on_the_network(guest) and self._is_on_the_network(other)

    def _networks(self, restored: Guest) -> set[str]:
        """Return the node on whose forwarding bridges a restored guest is, and ``_REAL`` if it is on the site's."""
        name = next(iter(restored.processes))
        added = bridges.added(self._world, self._world.nodes[name])
        networks = set()
        for nic in bridges.nics(self._world, restored).values():
            bridge = added.get(nic.get("bridge", ""))
            if bridge is None:
                networks.add(_REAL)
            elif bridge.up:
                networks.add(name)
        return networks

    def _has_link(self, guest: Guest) -> bool:
        name, process = next(iter(guest.processes.items()))
        return process.link_up and self._world.points.ask("guest_reachable", True, guest, self._world.nodes[name])

    def _is_on_the_network(self, guest: Guest) -> bool:
        return self._has_link(guest) and self._has_uplink(self._world.nodes[next(iter(guest.processes))])
