"""Which NICs and bonds a node's addresses, bridges and routes go over, by ``ip -j -d addr show`` (ip-address(8))."""

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from typing import Any

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.base.passes import once_per_pass
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell_reading import Reading, printed

_NICS = frozenset({"", "dsa", "ipoib"})
"""Kinds of links that are hardware. The ports of an embedded switch and of InfiniBand have a kind too."""
_WITH_PORTS = frozenset({"bond", "team", "bridge"})
_ON_A_LINK = frozenset({"vlan", "macvlan", "ipvlan", "macsec"})
"""Of any other kind, such as a tunnel, a guest's port or Open vSwitch, ip(8) doesn't show the NICs."""
_SDN_UPLINK = "ln_"
"""How the port begins that joins a VNet to its VLAN, unless the zone's bridge is VLAN aware. It is one end of a veth
pair, or a port of Open vSwitch (pve-network, Zones/VlanPlugin.pm and QinQPlugin.pm)."""
_SDN_PEER = "pr_"
_QINQ_ZONE = "z_"
"""How the other end begins, and the bridge of a QinQ zone. There an untagged VNet has that other end as its port."""
_USUAL_BRIDGE = re.compile(r"vmbr\d+")
_SHOW = ("ip", "-j", "-d", "addr", "show")


@dataclass(frozen=True, slots=True)
class RingWiring:
    """What a node's kernel says of each link, by name."""

    links: Mapping[str, Mapping[str, Any]]

    @property
    def addresses(self) -> dict[str, str]:
        """Return the link of each of the node's addresses."""
        return {str(row["local"]): name for name, link in self.links.items() for row in link.get("addr_info", ())}

    @property
    def without_carrier(self) -> list[str]:
        """Return the NICs that are switched on and have no link."""
        unplugged = [name for name, link in self.links.items() if "NO-CARRIER" in link.get("flags", ())]
        return [name for name in unplugged if self.kind(name) in _NICS]

    def link_in(self, cidr: str) -> str:
        """Return the link that has an address in that network; empty if there is none."""
        network = ip_network(cidr, strict=False)
        return next((name for address, name in self.addresses.items() if ip_address(address) in network), "")

    def is_in_own_subnet(self, address: str) -> bool:
        """Return whether the node has an address in the same subnet, and so needs no router to get there."""
        rows = (row for link in self.links.values() for row in link.get("addr_info", ()) if "prefixlen" in row)
        subnets = (ip_network(f"{row['local']}/{row['prefixlen']}", strict=False) for row in rows)
        return any(ip_address(address) in subnet for subnet in subnets)

    def kind(self, name: str) -> str:
        """Return the link's kind, such as ``bond``, ``bridge`` or ``vlan``; empty for a NIC."""
        return str((self.links.get(name, {}).get("linkinfo") or {}).get("info_kind") or "")

    def mtu(self, name: str) -> int | None:
        """Return the link's MTU; None if it isn't shown."""
        mtu = self.links.get(name, {}).get("mtu")
        return mtu if isinstance(mtu, int) else None

    def cards(self, name: str) -> frozenset[str]:
        """Return the NICs below a bond, bridge or VLAN; the NIC itself if it is one; nothing if that isn't shown."""
        if below := self._below(name):
            return frozenset[str]().union(*map(self.cards, below))
        return frozenset({name} if name not in ("", "lo") and self.kind(name) in _NICS else ())

    def cards_at(self, address: str) -> frozenset[str]:
        """Return the NICs that carry that address of the node; nothing if that isn't shown."""
        return self.cards(self.addresses.get(address, ""))

    def only_card(self, addresses: Iterable[str]) -> str:
        """Return the NIC that alone carries all these addresses; empty if there is none, or that isn't shown."""
        over = [self.cards_at(address) for address in addresses]
        every = frozenset[str]().union(*over)
        return next(iter(every)) if len(every) == 1 and all(over) else ""

    def cards_alone(self) -> dict[str, str]:
        """Return the bridges that go over one NIC alone, each with that NIC.

        Those on a VLAN of another bridge, as SDN makes them, are left out: that one has the NIC.
        """
        bridges = [name for name in self.links if self.kind(name) == "bridge"]
        only_nic = {}
        for bridge in bridges:
            is_on_other_bridge = not set(self._all_below(bridge)).isdisjoint(bridges)
            if not is_on_other_bridge and len(nics := self.cards(bridge)) == 1:
                (only_nic[bridge],) = nics
        return only_nic

    def bonds(self, name: str) -> dict[str, str]:
        """Return the bonds that the link is or goes over, each with its mode; the mode is empty if it isn't shown."""
        if self.kind(name) == "bond":
            return {name: str(self._settings(name).get("mode", ""))}
        return {bond: mode for below in self._below(name) for bond, mode in self.bonds(below).items()}

    def is_on_a_vlan(self, bridge: str) -> bool:
        """Return whether the bridge sits on a VLAN interface, as it does in an SDN VLAN zone."""
        return any(self.kind(link) == "vlan" or link.startswith(_SDN_UPLINK) for link in self._all_below(bridge))

    def guest_bridges(self) -> set[str]:
        """Return the bridges and VNets that the node offers to guests, without those that Proxmox VE puts below them.

        Unless its name is ``vmbrN``, a bridge needs a NIC or a VNet's port, so that Docker's doesn't count.
        """
        offered = {name for name in self.links if _USUAL_BRIDGE.fullmatch(name)}
        for name in self.links:
            parent, _, tag = name.rpartition("v")
            is_for_a_tag = tag.isdecimal() and self.kind(parent) == "bridge"
            if self.kind(name) != "bridge" or is_for_a_tag or name.startswith(_QINQ_ZONE):
                continue
            if self.cards(name) or self.is_on_a_vlan(name) or f"vxlan_{name}" in self._below(name):
                offered.add(name)
        return offered

    def is_below(self, name: str, bridge: str) -> bool:
        """Return whether the bridge, such as a VNet, goes over that link or one of its ports."""
        return name != bridge and not {name, *self._below(name)}.isdisjoint(self._all_below(bridge))

    def addresses_on(self, name: str) -> frozenset[str]:
        """Return the node's own addresses on that link, without those that every link gets by itself."""
        own = (str(row["local"]) for row in self.links.get(name, {}).get("addr_info", ()))
        return frozenset(address for address in own if not ip_address(address).is_link_local)

    def is_public(self, name: str) -> bool:
        """Return whether the node has a public IPv4 address on that link, as a rented server does."""
        return any(address.version == 4 and address.is_global for address in map(ip_address, self.addresses_on(name)))

    def addresses_in(self, bridge: str, vlan: int) -> frozenset[str]:
        """Return the node's own addresses in a network of guests: on the bridge, or on its VLAN interface."""
        if not vlan:
            return self.addresses_on(bridge)
        on_bridge = [name for name, row in self.links.items() if row.get("link") == bridge]
        own = [name for name in on_bridge if self.kind(name) == "vlan" and self._settings(name).get("id") == vlan]
        return frozenset[str]().union(*map(self.addresses_on, own))

    def has_tunnel(self, bridge: str) -> bool:
        """Return whether the bridge reaches other nodes by VXLAN, as a VNet of a VXLAN or EVPN zone does."""
        return any(self.kind(link) == "vxlan" for link in self._all_below(bridge))

    def untagged_vlan(self, bridge: str) -> int | None:
        """Return the VLAN in which a VLAN-aware bridge carries its guests' untagged frames; None for any other link."""
        if self.kind(bridge) != "bridge" or not self._settings(bridge).get("vlan_filtering"):
            return None
        return int(self._settings(bridge).get("vlan_default_pvid", 1))

    def is_plain(self, bridge: str) -> bool:
        """Return whether it is a Linux bridge that isn't VLAN aware."""
        return self.kind(bridge) == "bridge" and not self._settings(bridge).get("vlan_filtering")

    def cut_off_by(self, bridge: str, vlan: int) -> str:
        """Return the node's own interface whose frames a guest with that tag would take away; empty if there is none.

        Unless the bridge is VLAN aware, Proxmox VE puts that VLAN of its ports into a bridge such as ``vmbr0v20``
        (pve-common, Network.pm, activate_bridge_vlan).
        """
        if not self.is_plain(bridge):
            return ""
        parents = (bridge, *self._below(bridge))
        for name, row in self.links.items():
            same_vlan = self.kind(name) == "vlan" and self._settings(name).get("id") == vlan
            if same_vlan and row.get("link") in parents and row.get("master") != f"{bridge}v{vlan}":
                return name
        return ""

    def with_all_below(self, name: str) -> set[str]:
        """Return the link, and all that it goes over."""
        return {name, *self._all_below(name)}

    def broadcast_lacks_a_port(self, name: str) -> bool:
        """Return whether the link is or goes over a broadcast bond that has a port without a link."""
        for bond, mode in self.bonds(name).items():
            if mode == "broadcast" and any("LOWER_UP" not in self.links[port]["flags"] for port in self._below(bond)):
                return True
        return False

    def _settings(self, name: str) -> Mapping[str, Any]:
        settings = self.links[name]["linkinfo"].get("info_data")
        return settings if isinstance(settings, dict) else {}

    def _below(self, name: str) -> list[str]:
        """Return the links directly below: a VLAN's parent, an SDN uplink's bridge, or a bond's or bridge's ports."""
        row = self.links.get(name, {})
        kind = self.kind(name)
        if kind in _ON_A_LINK or (kind == "ipoib" and row.get("link")):
            return [str(row.get("link") or "")]
        if kind == "veth" and name.startswith((_SDN_UPLINK, _SDN_PEER)):
            own = row.get("master")
            joined = self.links.get(str(row.get("link")), {}).get("master")
            zone = _QINQ_ZONE + name.partition("_")[2]
            leads_down = own != zone if name.startswith(_SDN_UPLINK) else joined == zone
            return [str(joined)] if leads_down and joined and joined != own else []
        if kind in _WITH_PORTS:
            return [port for port, port_row in self.links.items() if port_row.get("master") == name]
        return []

    def _all_below(self, name: str) -> list[str]:
        return [link for below in self._below(name) for link in (below, *self._all_below(below))]


def wiring(node: Node, deadline: Deadline | None = None) -> RingWiring:
    """Return the node's links."""
    return once_per_pass((node, wiring), lambda: RingWiring(_links(node.name, node.command(deadline, *_SHOW))))


def wiring_reading() -> Reading[RingWiring]:
    """Return ``wiring`` as a reading, to share a session with others."""
    shown = printed(*_SHOW)
    return Reading(shown.line, lambda node, result: RingWiring(_links(node, shown.read(node, result))))


def only_card(node: Node, addresses: Iterable[str], deadline: Deadline | None = None) -> str:
    """Return the NIC that alone carries all these addresses of the node; empty if there is none or it is unknown."""
    return wiring(node, deadline).only_card(addresses)


def cards_alone(node: Node, deadline: Deadline | None = None) -> dict[str, str]:
    """Return the bridges of the node that go over one NIC alone, each with that NIC."""
    return wiring(node, deadline).cards_alone()


def cards_below(node: Node, deadline: Deadline) -> dict[str, frozenset[str]]:
    """Return the NICs below each link of the node, by the link's name and by each of its addresses."""
    wired = wiring(node, deadline)
    return {key: wired.cards(name) for key, name in ({name: name for name in wired.links} | wired.addresses).items()}


def link_to(node: Node, address: str, deadline: Deadline | None = None) -> str:
    """Return the link over which the node sends to that address (ip-route(8))."""
    return _of_route(node, address, "dev", deadline)


def source_to(node: Node, address: str, deadline: Deadline | None = None) -> str:
    """Return the node's own address from which it sends to that address."""
    return _of_route(node, address, "prefsrc", deadline)


def gateway_to(node: Node, address: str, deadline: Deadline | None = None) -> str:
    """Return the router through which the node sends to that address. Empty if it needs none."""
    return _of_route(node, address, "gateway", deadline, is_optional=True)


def _of_route(node: Node, address: str, key: str, deadline: Deadline | None, *, is_optional: bool = False) -> str:
    text = node.command(deadline, "ip", "-j", "route", "get", address)
    try:
        route = dict(json.loads(text)[0])
        return str(route.get(key, "") if is_optional else route[key])
    except (ValueError, TypeError, LookupError) as error:
        raise ProtocolError(f"node {node.name}: `ip -j route get {address}` printed {text.strip()[:80]!r}") from error


def _links(node: str, text: str) -> dict[str, Mapping[str, Any]]:
    """Return what the kernel says of each link, by name."""
    try:
        links = {str(link["ifname"]): link for link in json.loads(text) if link}
        # these results are unused: they raise now for a shape that RingWiring would fail on later
        for link in links.values():
            [ip_address(row["local"]) for row in link.get("addr_info", ())]
            (link.get("linkinfo") or {}).get("info_kind")
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise ProtocolError(f"node {node}: `ip -j -d addr show` printed {text.strip()[:80]!r}") from error
    return links
