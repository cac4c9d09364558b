"""Which networks production uses or will use, and on which nodes a test guest may join each. Only reads."""

import hashlib
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Interface
from typing import Final, NamedTuple

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.handles.cluster.cluster import Rules
from pytest_pveha.handles.guests import guest_process
from pytest_pveha.handles.guests.guest_devices import WIDEST_TRUNK, Hardware, NicLink, hardware
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.failover.placement import after_one_failure
from pytest_pveha.staging.trials.own_vlans import with_own_vlans
from pytest_pveha.staging.trials.survey import TrialSurvey
from pytest_pveha.staging.trials.unused_networks import unused_networks

_MOST_GATEWAYS: Final = 4
_CONFIGURED_GATEWAY: Final = re.compile(r"\bgw=(\d+\.\d+\.\d+\.\d+)")


class Port(NamedTuple):
    """The NIC of a test guest in a network."""

    mac: str
    mtu: int


@dataclass(frozen=True, slots=True)
class GuestNetwork:
    """A bridge or VLAN that leads out of a node, and that guests use or will use."""

    link: NicLink
    mtu: int
    """The largest that one of its guests has, or else its bridge."""
    guests: Mapping[str, str]
    """Each guest → its node; empty if none uses it yet."""
    ports: Mapping[str, Port]
    """By node."""
    places: Collection[frozenset[str]] = ()
    """For each of its HA guests: its node, and those on which HA may recover it. All nodes if it must connect them."""
    unplugged: Collection[str] = ()
    """The nodes that lack the bridge, or a link behind it."""
    left_out: Mapping[str, str] = field(default_factory=dict)
    """Node → why no test guest may join it there."""
    mtu_is_set: bool = False
    """Whether a guest's configuration names ``mtu``. Otherwise their systems may use less."""
    meant_to_span: bool = False
    """Whether it is a VLAN whose guests all run on one node, though HA may part them."""
    gateways: Collection[str] = ()
    """For such a VLAN: the addresses that tell a routed network from one that the other nodes lack."""

    @property
    def is_shared(self) -> bool:
        """Whether test guests on two nodes may join it."""
        return len(self.ports) > 1

    def limited_to(self, macs: Collection[str]) -> GuestNetwork:
        """Return a copy of the network with only the ports whose MAC is in ``macs``."""
        ports = {node: port for node, port in self.ports.items() if port.mac in macs}
        new = {node: f"the plan announced no MAC address for it on {node}" for node in self.ports if node not in ports}
        return replace(self, ports=ports, left_out={**self.left_out, **new})


def networks_of(survey: TrialSurvey, announced: Collection[GuestNetwork] = ()) -> list[GuestNetwork]:
    """Return production's networks on the nodes that may run test guests. ``announced`` are those of the plan."""
    with one_pass(survey.site.clock):
        reading = _Reading(survey, announced)
    links = {link for devices in reading.hardware.values() for link in devices.links}
    return [network for link in sorted({*links, *reading.unused}) if (network := reading.network(link))]


def untried(survey: TrialSurvey, networks: Collection[GuestNetwork]) -> Iterator[Trial]:
    """Yield the networks that we keep test guests out of, and the trunks that no trial can show."""
    for network in networks:
        if network.left_out and not network.is_shared:
            why = next(iter(network.left_out.values()))
            yield Trial("network", str(network.link), "", Trial.UNKNOWN, tuple(network.guests), why)
    for sid, config in survey.production.items():
        for nic in hardware(config).nics:
            for trunk in (trunk for trunk in nic.trunks if len(trunk) > WIDEST_TRUNK):
                name = f"{nic.link.bridge} VLANs {trunk[0]}-{trunk[-1]}"
                why = f"the trunk of {sid} is too wide to try; name the VLANs that it uses in trunks="
                yield Trial("network", name, "", Trial.UNKNOWN, (sid,), why)
            if nic.trunks:
                yield from _without_trunks(survey, sid, nic.link.bridge)


def _without_trunks(survey: TrialSurvey, sid: str, bridge: str) -> Iterator[Trial]:
    """Yield each node on which that bridge takes no NIC with ``trunks``, although tagged guests may work there.

    Source: pve-common, Network.pm, tap_plug.
    """
    for node in survey.nodes:
        if survey.wiring[node].is_plain(bridge):
            why = f"{bridge} isn't VLAN aware on {node}, so {sid} can't start there with `trunks`"
            yield Trial("network", f"{bridge} trunk of {sid}", node, Trial.UNKNOWN, (sid,), _with_repair(why, bridge))


def _with_repair(why: str, bridge: str) -> str:
    return f"{why} (to avoid that, make {bridge} VLAN aware on all nodes)"


def _counted_while_down(survey: TrialSurvey) -> set[str]:
    """Return the guests that count even if down: a passed trial names them, or only they use a passed network.

    A guest that can't leave its node is shut down for that node's update, and will need its networks again.
    """
    passed = [result for result in survey.earlier if result.what == "network" and result.outcome == Trial.PASSED]
    if not passed:
        return set()
    networks_by_guest = {sid: {*map(str, hardware(config).links)} for sid, config in survey.configured.items()}
    named: set[str] = set()
    for result in passed:
        named |= networks_by_guest.keys() & result.guests
    orphaned_networks = {result.subject for result in passed}
    for sid in (*named, *survey.production):
        orphaned_networks -= networks_by_guest[sid]
    return named | {sid for sid in networks_by_guest if networks_by_guest[sid] & orphaned_networks}


class _Reading:
    def __init__(self, survey: TrialSurvey, announced: Collection[GuestNetwork]) -> None:
        """Read the guests' NICs and nodes, the nodes' bridges, and where HA may recover each guest."""
        site = survey.site
        state = survey.facts.state
        self._survey = survey
        self.hardware = {sid: hardware(config) for sid, config in survey.production.items()}
        self.unused = unused_networks(survey)
        self._homes = {sid: node for sid, node in state.running.items() if sid in self.hardware}
        """Guest → its node. Some guests that are down count too, because they will need their networks again."""
        down = state.guests.keys() - self._homes.keys()
        for sid in sorted(_counted_while_down(survey) & down):
            self.hardware[sid], self._homes[sid] = hardware(survey.configured[sid]), state.guests[sid].node
        planned = [(str(network.link), network.guests.keys()) for network in announced]
        self.hardware = with_own_vlans(survey, self.hardware, self._homes, planned, listens=not announced)
        self._cluster = site.cluster.membership().cluster
        self._allowed = survey.nodes
        self._rules = state.ha.rules
        self._wiring = survey.wiring
        self._unconnected = site.nodes.each(guest_process.unconnected)
        """Node → its bridges and other links without a port to the outside."""
        places = after_one_failure(self._rules, state.ha.services, site.nodes.names)
        untold = self._rules.untold()
        self._possible_nodes = {sid: nodes for sid, nodes in places.items() if sid not in untold}
        """HA guest → the nodes on which it may run after one failure, if we understand its rules."""
        self._with_trunks = {sid: one for sid, one in self.hardware.items() if any(nic.trunks for nic in one.nics)}
        """The hardware of the guests that tag VLANs themselves."""

    def network(self, link: NicLink) -> GuestNetwork | None:
        """Return the network of that bridge and VLAN; None if it is local to its guests' nodes."""
        bridge_mtus = self._bridged(link.bridge)
        guests = {}
        mtu = 0
        for sid, node in self._homes.items():
            if link in self.hardware[sid].links and node in bridge_mtus:
                guests[sid] = node
                # a NIC without an MTU of its own has the bridge's, and none has more
                nic_mtu = self.hardware[sid].links[link] or bridge_mtus[node]
                mtu = max(mtu, min(nic_mtu, bridge_mtus[node]))
        if not guests and link not in self.unused:
            return None
        if not bridge_mtus:
            return self._without_uplink(link)
        mtu = mtu or max(bridge_mtus.values())
        places = {self._possible_nodes[sid] for sid in guests if sid in self._possible_nodes}
        if self.unused.get(link):
            places.add(frozenset(self._wiring))
        ports = {}
        left_out = {}
        unplugged = []
        for node in self._allowed:
            if node not in bridge_mtus:
                unplugged.append(node)
            elif why := self._against_joining(node, link):
                left_out[node] = why
            else:
                ports[node] = Port(self._mac(node, link), min(mtu, bridge_mtus[node]))
        meant_to_span = self._is_meant_to_span(link, guests)
        return GuestNetwork(
            link,
            mtu,
            guests,
            ports,
            places=places,
            unplugged=unplugged,
            left_out=left_out,
            mtu_is_set=any((link.bridge, mtu) in self.hardware[sid].mtus for sid in guests),
            meant_to_span=meant_to_span,
            gateways=_likely_gateways(self._survey, link, guests, self.hardware) if meant_to_span else (),
        )

    def _without_uplink(self, link: NicLink) -> GuestNetwork | None:
        """Return an unused network as left out, unless it is a bridge that is meant to stay within its node."""
        if not link.vlan and not any(wiring.cards(link.bridge) for wiring in self._wiring.values()):
            return None
        why = f"no node has a bridge {link.bridge} with a link to the outside"
        return GuestNetwork(link, 0, {}, {}, left_out=dict.fromkeys(self._allowed, why))

    def _is_meant_to_span(self, link: NicLink, guests: Mapping[str, str]) -> bool:
        is_vlan = bool(link.vlan) or any(self._wiring[node].is_on_a_vlan(link.bridge) for node in guests.values())
        on_one_node = len(set(guests.values())) == 1
        return is_vlan and on_one_node and self._is_named(link) and not _kept_together(self._rules, guests)

    def _against_joining(self, node: str, link: NicLink) -> str:
        """Return why no test guest may join the network on that node; empty if one may."""
        wiring = self._wiring[node]
        avoided = self._survey.avoided_bridges
        if link.bridge in avoided:
            return f"test_guests.avoid_bridges names {link.bridge}"
        if unknown := [name for name in avoided if not any(name in wired.links for wired in self._wiring.values())]:
            return f"test_guests.avoid_bridges names {unknown[0]}, which no node has; correct that name"
        if interface := wiring.cut_off_by(*link):
            return _with_repair(f"a guest in this VLAN would cut off the interface {interface} of {node}", link.bridge)
        # the bridge for the tag stays until the node reboots, so it would also harm a guest that comes later
        if wiring.is_plain(link.bridge) and (sid := next(self._trunking(link), "")):
            why = f"{link.bridge} isn't VLAN aware, so a test guest would take this VLAN away from {sid}"
            return _with_repair(why, link.bridge)
        return ""

    def _trunking(self, link: NicLink) -> Iterator[str]:
        """Yield the guests that tag that VLAN themselves."""
        for sid, devices in self._with_trunks.items():
            trunks = [trunk for nic in devices.nics if nic.link.bridge == link.bridge for trunk in nic.trunks]
            if any(link.vlan in trunk for trunk in trunks):
                yield sid

    def _is_named(self, link: NicLink) -> bool:
        """Return whether a NIC names exactly that network. One within a range of VLANs may not exist at all."""
        nics = [nic for devices in self.hardware.values() for nic in devices.nics if nic.link.bridge == link.bridge]
        return any(nic.link == link or range(link.vlan, link.vlan + 1) in nic.trunks for nic in nics)

    def _bridged(self, bridge: str) -> dict[str, int]:
        """Return the nodes on which the bridge leads to the outside, each with its MTU there."""
        connected = (node for node, names in self._unconnected.items() if bridge not in names)
        return {node: mtu for node in connected if (mtu := self._wiring[node].mtu(bridge))}

    def _mac(self, node: str, link: NicLink) -> str:
        """Return a locally administered address that is the same in every run, so that a switch can allow it."""
        digest = hashlib.sha256(f"{self._cluster} {node} {link.bridge} {link.vlan}".encode()).digest()
        return f"02:{digest[:5].hex(':').upper()}"


def _kept_together(rules: Rules, sids: Collection[str]) -> bool:
    bundles = [
        set(rule.get("resources", "").split(","))
        for rule in rules.followed.values()
        if rule["type"] == "resource-affinity" and rule.get("affinity") == "positive"
    ]
    return len(sids) > 1 and any(bundle.issuperset(sids) for bundle in bundles)


def _likely_gateways(
    survey: TrialSurvey, link: NicLink, guests: Mapping[str, str], devices: Mapping[str, Hardware]
) -> list[str]:
    """Return the IPv4 gateways in these guests' configurations, then the first and last address of their subnets.

    A wrong guess does no harm, because only an address that responds counts.
    """
    configured = list[str]()
    guest_addresses = list[IPv4Interface]()
    for sid, node in guests.items():
        config = devices[sid].config if sid in survey.production else {}  # a guest that is down has no address
        for key, nic in config.items():
            if link in hardware({key: nic}).links:
                cloud_init = config.get(key.replace("net", "ipconfig"), "")
                configured += _CONFIGURED_GATEWAY.findall(f"{nic},{cloud_init}")
                guest_addresses += _addresses(survey, sid, node, nic)
    routable = [address for address in guest_addresses if not (address.is_loopback or address.is_link_local)]
    guessed = []
    for subnet in sorted({address.network for address in routable}):
        if subnet.num_addresses > 2:  # a /31 or /32 has no room for a gateway
            guessed += [str(subnet.network_address + 1), str(subnet.broadcast_address - 1)]
    of_guests = {str(address.ip) for address in guest_addresses}
    return [address for address in dict.fromkeys(configured + guessed) if address not in of_guests][:_MOST_GATEWAYS]


def _addresses(survey: TrialSurvey, sid: str, node: str, nic: str) -> Iterator[IPv4Interface]:
    with suppress(SiteError):  # a VM without an agent tells none
        for (_, mac), addresses in survey.site.cluster.cards(sid, node).items():
            if mac in nic.lower():
                yield from (address for address in addresses if isinstance(address, IPv4Interface))
