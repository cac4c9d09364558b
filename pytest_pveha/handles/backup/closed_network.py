"""Bridges on which restored copies reach each other and nothing else. They exist only in a node's kernel.

Proxmox VE plugs a NIC into any Linux bridge that the kernel has, and starts no guest whose bridge is missing. A tag or
a trunk needs a VLAN-aware bridge here, because otherwise PVE looks for a physical port. With ``firewall=1`` it would
put a further bridge in between (pve-common 9.2.1, Network.pm: tap_plug, activate_bridge_vlan, read_bridge_mtu). A VM's
NIC without a bridge gets NAT through the node (qemu-server 9.2.6, QemuServer.pm, print_netdev_full). Our bridges are
no VNets, so a copy with its original's MAC address neither takes nor frees that one's lease (pve-network, SDN/Vnets.pm:
add_dhcp_mapping, del_ips_from_mac).

Even without an address, a bridge hands frames to its node. That node would answer ARP for its other addresses, route
packets, and accept a copy's router advertisements. So the bridges have no ARP and no IPv6, and the reverse path filter
drops what arrives on them (Linux, Documentation/networking/ip-sysctl.rst). The bridges of a single copy also stay down,
so that they pass no frame at all, whatever else is plugged in. The copy still has a link, on which ``neighbour`` talks.
"""

import json
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.json_reply import JsonObject, some_rows
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ShellLine, ignoring_errors, one_of, piped, quote
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.property_strings import options_of

_NIC = re.compile(r"net\d+")
_PORT = re.compile(r"(?:tap|veth)(?P<number>\d+)i\d+")


@dataclass(frozen=True, slots=True)
class ClosedBridges:
    """The closed network on one node."""

    node: str
    names: Mapping[str, str]
    """A bridge of the first site → the closed bridge that stands in for it."""
    copies: frozenset[str] = frozenset()
    """The only guests that may be on them."""


def connected_nics(settings: Mapping[str, str]) -> dict[str, dict[str, str]]:
    """Return the options of each NIC that is on a bridge with its link up."""
    nics = {}
    for key in filter(_NIC.fullmatch, settings):
        options = options_of(settings[key])
        if options.get("bridge") and options.get("link_down", "0") == "0":
            nics[key] = options
    return nics


def segments(settings: Mapping[str, str]) -> set[tuple[str, str]]:
    """Return the bridge and the VLAN of each connected NIC."""
    return {(nic["bridge"], nic.get("tag", "")) for nic in connected_nics(settings).values()}


def joined(settings: Mapping[str, str], network: ClosedBridges) -> dict[str, str]:
    """Return the settings that give a copy its name and MAC addresses back, and move its NICs to the closed bridges."""
    changes = {key: settings[key] for key in ("name", "hostname") if key in settings}
    for key, options in connected_nics(settings).items():
        options["bridge"] = network.names[options["bridge"]]
        options.pop("firewall", None)  # with it, PVE would put another bridge in between
        if "dhcp" in (options.get("ip"), options.get("ip6")):  # the node itself would wait for a lease
            options.pop("host-managed", None)
        changes[key] = ",".join(f"{name}={value}" if value else name for name, value in options.items())
    return changes


def links(node: Node) -> dict[str, JsonObject]:
    """Return the node's links by name, with their addresses."""
    where = f"node {node.name}: ip -j -d addr show"
    try:
        rows = json.loads(node.command(None, "ip", "-j", "-d", "addr", "show"))
    except ValueError:
        raise ProtocolError(f"{where} printed no JSON") from None
    return {row.word("ifname"): row for row in some_rows(rows, where)}


def create(node: Node, name: str, mtu: int, deadline: Deadline, *, vlan_aware: bool, forwards: bool) -> None:
    """Create a bridge that exchanges no packets with its node. It comes up only if it ``forwards``."""
    options = ["mcast_snooping", "0"]
    if vlan_aware:
        options += ["vlan_filtering", "1"]
    node.act(deadline, "ip", "link", "add", "name", name, "type", "bridge", *options)
    # reverse path filter on, IPv6 off
    node.act(deadline, "sysctl", "-e", "-w", *(f"{key}=1" for key in _sysctls(name)))
    node.act(deadline, "ip", "link", "set", "dev", name, "mtu", str(mtu), "arp", "off", "up" if forwards else "down")


def removal(name: str) -> tuple[str, ...]:
    """Return the command that deletes the bridge."""
    return "ip", "link", "del", "dev", name


def removal_if_empty(name: str) -> ShellLine:
    """Return the command that deletes the bridge once no NIC is plugged into it.

    If a running copy lost its bridge, its frames would reach the node.
    """
    has_port = piped(quote("ip", "-o", "link", "show", "master", name), quote("grep", "-q", "."))
    return ignoring_errors(one_of(has_port, quote(*removal(name))))


def leaks(node: Node, network: ClosedBridges, node_links: Mapping[str, JsonObject] | None = None) -> list[str]:
    """Return each reason why the restored copies' bridges aren't sealed off from the node and other networks.

    Only the copies' NICs may be on them, and the node must take no packets from them. Empty means that this holds.
    Pass ``node_links`` only if you have just read them.
    """
    node_links = node_links or links(node)
    bridges = sorted(network.names.values())
    numbers = {GuestId.of(sid).number for sid in network.copies}
    reasons = [f"bridge {name} is missing" for name in bridges if name not in node_links]
    for name, link in node_links.items():
        port = _PORT.fullmatch(name)
        master = link.word("master", "")
        is_of_a_copy = port is not None and port["number"] in numbers
        if name in bridges:
            reasons += _flaws(name, link)
        elif master in bridges and not is_of_a_copy:
            reasons.append(f"{name} is a port of bridge {master}")
        elif link.values.get("link") in bridges:
            reasons.append(f"{name} is stacked on bridge {link.word('link')}")
    return reasons or list(_wrong_sysctls(node, bridges))


def unplugged(node: Node, sid: str, nics: Collection[str], network: ClosedBridges) -> list[str]:
    """Return those of a running copy's NICs that the kernel doesn't show on a closed bridge."""
    node_links = links(node)
    missing = []
    for key in nics:
        port = node_links.get(port_of(sid, key))
        if port is None or port.word("master", "") not in network.names.values():
            missing.append(key)
    return missing


def own_networks(node_links: Mapping[str, JsonObject]) -> Iterator[str]:
    """Yield the node's IPv4 addresses with their prefixes. Guests often live in one of these networks."""
    for link in node_links.values():
        for row in link.values.get("addr_info") or ():
            if row.get("family") == "inet" and row.get("scope") != "host":
                yield f"{row['local']}/{row['prefixlen']}"


def port_of(sid: str, nic: str) -> str:
    """Return the name that the node gives to its end of a guest's NIC, such as ``net0``."""
    guest = GuestId.of(sid)
    return f"{'tap' if guest.is_vm else 'veth'}{guest.number}i{nic.removeprefix('net')}"


def _flaws(name: str, bridge: JsonObject) -> Iterator[str]:
    """Yield a sentence for each property of the bridge that connects it to its node."""
    if bridge.part("linkinfo").word("info_kind", "") != "bridge":
        yield f"{name} is no Linux bridge"
    if master := bridge.word("master", ""):
        yield f"bridge {name} belongs to {master}"
    if bridge.values.get("addr_info") != []:
        yield f"bridge {name} has an address"
    if "NOARP" not in bridge.words("flags"):
        yield f"the node answers ARP on bridge {name}"


def _sysctls(name: str) -> tuple[str, str]:
    return f"net.ipv4.conf.{name}.rp_filter", f"net.ipv6.conf.{name}.disable_ipv6"


def _wrong_sysctls(node: Node, names: Collection[str]) -> Iterator[str]:
    """Yield a sentence for each sysctl that lets the node accept packets from one of these bridges.

    The loose filter (2) is as good on a link without an address. A kernel without IPv6 has no sysctl for it.
    """
    for name in names:
        path_filter, no_ipv6 = _sysctls(name)
        lines = node.command(None, "sysctl", "-e", path_filter, no_ipv6).splitlines()
        values = dict(line.partition(" = ")[::2] for line in lines)
        if values.get(path_filter) not in ("1", "2"):
            yield f"the node accepts IPv4 from bridge {name}"
        if values.get(no_ipv6, "1") != "1":
            yield f"the node accepts IPv6 from bridge {name}"
