"""Before a fault that may cut guests off, find for each of their networks something that responds across it.

Method: contributing/judging.md, "Guests' networks".
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import Final

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import CantTell, NotMet, SiteError
from pytest_pveha.base.passes import in_parallel, one_pass
from pytest_pveha.faults.fault import Fault
from pytest_pveha.handles.backup.closed_network import port_of
from pytest_pveha.handles.guests import guest_process
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.guests.guest_devices import GuestNic, Hardware, NicLink, nics
from pytest_pveha.handles.network import pings, used_servers
from pytest_pveha.handles.network.pings import SMALL, Ping
from pytest_pveha.handles.network.underlying_nics import RingWiring, wiring
from pytest_pveha.logbook.kinds import GuestNetworkLine
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.bmc_identity import own_marks
from pytest_pveha.observe.watchers.guest_networks import HERE, Crossing, NetworkProbes, responding
from pytest_pveha.staging.moves import first_arp
from pytest_pveha.staging.moves.liveness import ADDRESSES
from pytest_pveha.terms.fault_kinds import Takes, fault_kind
from pytest_pveha.terms.guest_id import GuestId

CANDIDATES: Final = 12
"""How many guests of one node are tried in each network."""
WITNESSES: Final = 3
"""How many of them are watched, so that one guest's own trouble doesn't count against the network."""
SOURCES: Final = 3
"""How many nodes ping. A node's own networks are pinged by the others."""
NEXT_ARP: Final = 60.0
"""Seconds within which a VM that talks to anybody renews a neighbour's entry (arp(7), base_reachable_time)."""
_ETHERNET: Final = 1500


@dataclass(slots=True)
class _Network:
    """A bridge or VLAN on one node."""

    node: str
    link: NicLink
    wiring: RingWiring
    guests: dict[str, Hardware] = field(default_factory=dict)
    """All that run in it there."""
    is_our_node: bool = False
    """Whether the test machine is a guest of that node, so that its packets may never leave it."""
    crossings: list[Crossing] = field(default_factory=list)

    @property
    def probe(self) -> str:
        return f"{GuestNetworkLine.KIND}:{self.node}:{self.link.bridge}" + f".{self.link.vlan}" * bool(self.link.vlan)

    @property
    def sizes(self) -> list[int]:
        """The sizes of pings to try, largest first. A guest's system may use a smaller MTU than its NIC allows."""
        of_bridge = self.wiring.mtu(self.link.bridge) or _ETHERNET
        mtu = min(of_bridge, max(devices.links[self.link] or of_bridge for devices in self.guests.values()))
        return sorted({mtu, min(mtu, _ETHERNET), SMALL}, reverse=True)


Candidates = Mapping[str, Sequence[str]]
"""A guest or node → its addresses in one network."""


class GuestNetworks:
    """Watches the guests' networks that a test's faults may cut, until ``stop``."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._probes = NetworkProbes(observer)
        self._recorded: set[str] = set()

    def watch(self, fault: Fault) -> None:
        """Record each network that the fault may cut, and probe those across which something responds.

        Raises:
            SiteError: a node's links or a guest's configuration can't be read.
        """
        if not fault_kind(fault.kind).may_cut_guests_off:
            return
        site = self._observer.site
        with one_pass(site.clock):
            networks = [network for network in _at_risk(self._observer, fault) if network.probe not in self._recorded]
            _Search(self._observer, fault).run(networks)
        for network in networks:
            self._recorded.add(network.probe)
            _line(network).write_to(self._observer.write)
        self._probes.watch({network.probe: network.crossings for network in networks if network.crossings})

    def stop(self) -> None:
        self._probes.stop()


def _line(network: _Network) -> GuestNetworkLine:
    sizes = [ping.size for crossing in network.crossings for ping in crossing.pings]
    return GuestNetworkLine(
        node=network.node,
        network=str(network.link),
        guests=list(network.guests),
        probe=network.probe if network.crossings else "",
        witnesses=sorted({crossing.witness for crossing in network.crossings}),
        size=max(sizes, default=0),
    )


def _at_risk(observer: Observer, fault: Fault) -> Iterator[_Network]:
    """Yield the networks of the inventory's running guests that lead out of their nodes over what the fault takes."""
    site = observer.site
    watched = {guest.sid for guest in (*site.guests, *site.without_ha)}
    running = {sid: row.node for sid, row in site.cluster.guests().items() if row.status == "running"}
    nodes = {running[sid] for sid in watched & running.keys()}.intersection(site.cluster.online_nodes())
    if fault.hits == "node":
        nodes &= {getattr(fault, fault.hits)}
    for node in sorted(nodes):
        residents = sorted(sid for sid in running if running[sid] == node)
        for network in _networks_on(observer, node, residents):
            if not watched.isdisjoint(network.guests) and _may_cut(fault, network):
                yield network


def _networks_on(observer: Observer, node: str, residents: Sequence[str]) -> Iterable[_Network]:
    """Return the networks of these guests, without those that end on their node."""
    site = observer.site
    wired = wiring(site.nodes[node])
    local = guest_process.unconnected(site.nodes[node])
    hardware = in_parallel(residents, lambda sid: site.cluster.hardware(sid, node))
    our_marks = own_marks()
    is_our_node = any(
        not used_servers.configured(devices.config).isdisjoint(our_marks) for devices in hardware.values()
    )
    networks: dict[NicLink, _Network] = {}
    for sid, devices in hardware.items():
        for link in devices.links:
            if link.bridge not in local:
                networks.setdefault(link, _Network(node, link, wired, is_our_node=is_our_node)).guests[sid] = devices
    return [networks[link] for link in sorted(networks)]


def _may_cut(fault: Fault, network: _Network) -> bool:
    wired = network.wiring
    bridge = network.link.bridge
    if fault_kind(fault.kind).takes is Takes.NODE_TRAFFIC:
        return wired.has_tunnel(bridge)
    has_unknown_nics = wired.has_tunnel(bridge) or not wired.cards(bridge)  # as with Open vSwitch
    return has_unknown_nics or fault.may_take_nics(wired.cards(bridge))


class _Search:
    """Gives networks their ``crossings``."""

    def __init__(self, observer: Observer, fault: Fault) -> None:
        self._observer = observer
        self._site = observer.site
        self._fault = fault
        self._listed = {guest.sid: guest for guest in (*self._site.guests, *self._site.without_ha)}
        self._addresses: dict[tuple[str, NicLink], list[str]] = {}
        """What each guest has in each of its networks."""

    def run(self, networks: Sequence[_Network]) -> None:
        """Try one way after another, each for the networks that still have no crossing. The last takes a minute."""
        for way in (self._by_guests, self._by_their_node, self._by_ports, self._by_arp):
            if missing := [network for network in networks if not network.crossings]:
                way(missing)

    def _by_guests(self, networks: Sequence[_Network]) -> None:
        tried = {sid: network for network in networks for sid in _candidates(network)}
        cards = in_parallel(sorted(tried), lambda sid: self._cards(sid, tried[sid].node))
        for network in networks:
            for sid in _candidates(network):
                addresses = _addresses_in(network.link, network.guests[sid], cards[sid])
                if len(network.guests[sid].links) == 1 and sid in self._listed:
                    addresses += [host.address for host in self._listed[sid].hosts]
                self._addresses[sid, network.link] = addresses
        self._ping(networks, self._known_addresses)

    def _cards(self, sid: str, node: str) -> used_servers.Cards:
        with suppress(SiteError):  # a VM without an agent tells none
            return self._site.cluster.cards(sid, node)
        return {}

    def _known_addresses(self, network: _Network) -> Candidates:
        return {sid: _to_ping(self._addresses[sid, network.link]) for sid in _candidates(network)}

    def _by_their_node(self, networks: Sequence[_Network]) -> None:
        """Ping a node's own address in the network, such as that of Proxmox's default bridge."""
        self._ping(networks, lambda network: {network.node: _to_ping(network.wiring.addresses_in(*network.link))})

    def _by_ports(self, networks: Sequence[_Network]) -> None:
        """Connect to the ports that the inventory names."""
        for network in networks:
            crossings: list[Crossing] = []
            for sid in _candidates(network):
                if sid in self._listed and not network.is_our_node:
                    crossings += self._ports(network, self._listed[sid])
            network.crossings = _few(self._from_here(crossings))

    def _ports(self, network: _Network, guest: Guest) -> Iterator[Crossing]:
        """Yield the guest's probed ports in that network. A tunnel to one may end on its own node."""
        has_one_network = len(network.guests[guest.sid].links) == 1
        for probe in (*guest.probes, *guest.slow_ports):
            if probe.target in self._addresses[guest.sid, network.link] or (has_one_network and not probe.is_forwarded):
                yield Crossing(HERE, guest.sid, port=(probe.target, probe.port))

    def _by_arp(self, networks: Sequence[_Network]) -> None:
        """Learn the addresses of VMs that tell none from their next ARP packets, and ping those."""
        listeners: dict[tuple[str, NicLink], tuple[str, str]] = {}
        for network in networks:
            untold = [sid for sid, addresses in self._known_addresses(network).items() if not addresses]
            for sid in untold[:WITNESSES]:
                if name := self._listen(network, sid):
                    listeners[sid, network.link] = network.node, name
        if not listeners:
            return

        def are_heard(_: Observer) -> Answer:
            for key, (node, name) in list(listeners.items()):
                report = first_arp.PROGRAM.report(self._site.nodes[node], self._site.clock.deadline(READ), name=name)
                if report.values:
                    self._addresses[key].append(report.word("address"))
                    del listeners[key]
            return no("some have sent no ARP packet") if listeners else yes("each has sent an ARP packet")

        with suppress(NotMet, CantTell):  # a healthy VM may have nothing to send
            wait_until(Condition("VMs without an agent show their addresses", are_heard), NEXT_ARP, self._observer)
        self._ping(networks, self._known_addresses)

    def _listen(self, network: _Network, sid: str) -> str:
        """Start to listen at the VM's port in that network, and return the listener's name; empty if there is none."""
        own_nics = nics(network.guests[sid].config)
        ports = [port_of(sid, key) for key, nic in own_nics.items() if nic.links == [network.link]]
        if not ports or not GuestId.of(sid).is_vm:
            return ""
        clock = self._site.clock
        name = f"pveha-arp-{ports[0]}-{clock.now().mono}"
        with self._observer.tolerating(f"we can't listen for the address of {sid}", SiteError):
            node = self._site.nodes[network.node]
            first_arp.PROGRAM.start(node, clock.deadline(READ), name=name, nics=ports, seconds=NEXT_ARP + 2 * READ)
            return name
        return ""

    def _ping(self, networks: Sequence[_Network], candidates_of: Callable[[_Network], Candidates]) -> None:
        """Give each network the largest pings that are answered: from other nodes, or else from the test machine."""
        sources = sorted(self._site.cluster.online_nodes())[:SOURCES]
        answered = {}
        for source in sources:
            wanted: list[Ping] = []
            for network in networks:
                if network.node != source:
                    wanted += _all_pings(candidates_of(network), network.sizes)
            answered[source] = self._answered(source, wanted)
        for network in networks:
            candidates = candidates_of(network)
            others = {source: answered[source] for source in sources if source != network.node}
            by_size = (list(_from_nodes(others, candidates, size)) for size in network.sizes)
            largest = next((crossings for crossings in by_size if crossings), [])
            network.crossings = _few(largest or self._pinged_here(network, candidates))

    def _answered(self, source: str, wanted: Sequence[Ping]) -> set[Ping]:
        """Return the pings that the node gets answered from an address that the fault leaves to it."""
        with self._observer.tolerating(f"{source} doesn't ping guests", SiteError):
            senders = pings.answered(self._site.nodes[source], wanted, self._site.clock.deadline(READ))
            return {ping for ping, sender in senders.items() if not self._fault.takes_address(self._site, sender)}
        return set()

    def _pinged_here(self, network: _Network, candidates: Candidates) -> list[Crossing]:
        if self._site.simulated or network.is_our_node:  # a simulated address may be a real one on our own network
            return []
        first_addresses = {witness: addresses[0] for witness, addresses in candidates.items() if addresses}
        return self._from_here([Crossing(HERE, name, (Ping(address),)) for name, address in first_addresses.items()])

    def _from_here(self, crossings: Sequence[Crossing]) -> list[Crossing]:
        with self._observer.tolerating("the test machine doesn't watch the guests' networks", SiteError):
            responded = responding(self._site, HERE, crossings)
            return [crossing for crossing in crossings if crossing in responded]
        return []


def _candidates(network: _Network) -> list[str]:
    return list(network.guests)[:CANDIDATES]


def _all_pings(candidates: Candidates, sizes: Sequence[int]) -> Iterator[Ping]:
    for addresses in candidates.values():
        for address in addresses:
            yield from (Ping(address, size) for size in sizes)


def _from_nodes(answered: Mapping[str, set[Ping]], candidates: Candidates, size: int) -> Iterator[Crossing]:
    """Yield a crossing for each node and candidate between which pings of that size pass."""
    for witness, addresses in candidates.items():
        for source, passing in answered.items():
            if own := sorted(passing.intersection(Ping(address, size) for address in addresses)):
                yield Crossing(source, witness, tuple(own))


def _few(crossings: Sequence[Crossing]) -> list[Crossing]:
    witnesses = list(dict.fromkeys(crossing.witness for crossing in crossings))[:WITNESSES]
    return [crossing for crossing in crossings if crossing.witness in witnesses]


def _addresses_in(link: NicLink, devices: Hardware, cards: used_servers.Cards) -> list[str]:
    """Return a guest's addresses in that network: those in its configuration, and those that it reports."""
    found = []
    for key, nic in nics(devices.config).items():
        if not nic.is_connected or link not in nic.links:
            continue
        cloud_init = key.replace("net", "ipconfig")
        configured = used_servers.configured({key: devices.config[key], cloud_init: devices.config.get(cloud_init, "")})
        if link == nic.link:
            found += [address for address in configured if not used_servers.is_mac(address)]
        for (name, mac), addresses in cards.items():
            if mac in configured and _link_of(nic, name) == link:
                found += [str(address.ip) for address in addresses]
    return found


def _link_of(nic: GuestNic, interface: str) -> NicLink:
    """Return the network of a guest's interface on that NIC. One in a trunk's VLAN is named like eth0.20 or vlan20."""
    tagged = re.search(r"(?:\.|vlan)(\d+)$", interface)
    return NicLink(nic.link.bridge, int(tagged[1])) if tagged else nic.link


def _to_ping(texts: Iterable[str]) -> list[str]:
    """Return the first addresses that other machines can reach. IPv6 counts only without IPv4."""
    addresses = set()
    for text in texts:
        with suppress(ValueError):  # a probe of the inventory may name a host
            addresses.add(ip_address(text))
    usable = [address for address in addresses if not (address.is_loopback or address.is_link_local)]
    ipv4 = [address for address in usable if address.version == 4]
    return sorted(map(str, ipv4 or usable))[:ADDRESSES]
