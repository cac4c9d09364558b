"""Bridges that somebody adds to a running node, and the restored guests on them.

Sources: ip-link(8); pve-common 9.2.1, Network.pm, tap_plug.
"""

from typing import Any

from pytest_pveha.sim.world.configs import NETWORK, config_of
from pytest_pveha.sim.world.model import Guest, Node
from pytest_pveha.sim.world.traffic import Bridge, Neighbour
lazy from pytest_pveha.sim.world.cluster import Cluster


def added(world: Cluster, node: Node) -> dict[str, Bridge]:
    return world.network.traffic.kernels[node.name].bridges


def change(world: Cluster, node: Node, words: list[str]) -> bool:
    """Run ``ip`` with these arguments; return False if they aren't about such a bridge."""
    bridges = added(world, node)
    match words:
        case ["link", "add", "name", name, "type", "bridge", *options] if name not in bridges and len(name) < 16:
            bridges[name] = Bridge(vlan_aware="vlan_filtering" in options)
        case ["link", "set", "dev", name, "mtu", mtu, "arp", arp, ("up" | "down") as state] if name in bridges:
            bridges[name].mtu = int(mtu)
            bridges[name].arp = arp == "on"
            bridges[name].up = state == "up"
        case ["link", "del", "dev", name] if name in bridges:
            del bridges[name]
        case _:
            return False
    world.truth("bridges_changed", {"node": node.name})
    return True


def sysctl(world: Cluster, node: Node, word: str) -> str | None:
    """Read ``KEY`` or write ``KEY=VALUE``, and return the value's line; None if the key isn't of such a bridge."""
    key, _, value = word.partition("=")
    match key.split("."):
        case ["net", _, "conf", name, switch] if name in added(world, node):
            switches = added(world, node)[name].switches
            switches[switch] = value or switches[switch]
            return f"{switches[switch]}\n"
    return None


def nics(world: Cluster, guest: Guest) -> dict[str, dict[str, str]]:
    """Return the options of the guest's NICs whose links are up."""
    found = {}
    for key, value in config_of(world, guest).items():
        if NETWORK.fullmatch(key) and "link_down=1" not in value:
            found[key] = dict(part.partition("=")[::2] for part in value.split(","))
    return found


def refusal(world: Cluster, guest: Guest, node: Node) -> str:
    """Return why one of the guest's NICs can't be plugged in; empty if all can."""
    for nic in nics(world, guest).values():
        name = nic.get("bridge", "")
        bridge = added(world, node).get(name)
        if bridge is None and name.startswith("pveha"):
            return f"bridge '{name}' does not exist"
        if bridge is not None and "tag" in nic and not bridge.vlan_aware:
            return f"no physical interface on bridge '{name}'"
    return ""


def plugs(world: Cluster, guest: Guest, node: Node) -> dict[str, str]:
    """Return for each NIC whose link is up whether its network is ``closed`` or ``real``."""
    closed = {name for name, bridge in added(world, node).items() if bridge.is_closed}
    return {key: "closed" if nic.get("bridge") in closed else "real" for key, nic in nics(world, guest).items()}


def report_plugs(world: Cluster, guest: Guest) -> None:
    """Write into the truth on which networks a running copy has a link."""
    for name in guest.processes if guest.content else ():
        world.truth("copy_plugged", {"vmid": guest.vmid, "nics": plugs(world, guest, world.nodes[name])})


def port_of(guest: Guest, key: str) -> str:
    return f"{'tap' if guest.kind == 'vm' else 'veth'}{guest.vmid}i{key[3:]}"


def neighbour_of(world: Cluster, guest: Guest) -> Neighbour | None:
    """Return the program that talks to a running copy in its closed network."""
    for name in guest.processes:
        own = added(world, world.nodes[name])
        ports = (
            {port_of(guest, key) for key, nic in nics(world, guest).items() if nic.get("bridge") in own}
            if own
            else set()
        )
        for bridge in own.values():
            if bridge.neighbour is not None and ports.intersection(bridge.neighbour.nics):
                return bridge.neighbour
    return None


def copy_address(world: Cluster, copy: Guest) -> str:
    """Return the IPv4 address that a copy has, which is its original's; empty if it has none."""
    original = int(copy.content.partition(":")[2] or copy.vmid)
    return world.points.ask("copy_address", world.network.guest_address(original), copy)


def links(world: Cluster, node: Node) -> dict[str, dict[str, Any]]:
    """Return the added bridges and their ports, as ``ip -j -d addr show`` has them."""
    bridges = added(world, node)
    rows: dict[str, dict[str, Any]] = {}
    for name, bridge in bridges.items():
        flags = ["BROADCAST", "MULTICAST", *["NOARP"] * (not bridge.arp), *["UP"] * bridge.up]
        rows[name] = {"flags": flags, "mtu": bridge.mtu, "linkinfo": {"info_kind": "bridge"}}
        if bridge.up and bridge.switches["disable_ipv6"] == "0":
            rows[name]["addr_info"] = [{"family": "inet6", "local": "fe80::1", "prefixlen": 64, "scope": "link"}]
        rows |= {uplink: {"master": name} for uplink in bridge.uplinks}
    running = [guest for guest in world.guests.values() if bridges and node.name in guest.processes]
    for guest in running:
        for key, nic in nics(world, guest).items():
            if nic.get("bridge") in bridges:
                rows[port_of(guest, key)] = {"master": nic["bridge"]}
    return rows
