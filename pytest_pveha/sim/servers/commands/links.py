"""Network cards, bridges, guests' cards, their addresses and neighbours: ip(8) of iproute2 6.15."""

import json
import re
from collections.abc import Iterator
from typing import Any

from pytest_pveha.sim.servers.commands.guest_processes import processes_here
from pytest_pveha.sim.servers.commands.registry import command, unknown_command
from pytest_pveha.sim.servers.commands.traffic import ip_link
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.generated_files import ROUTER
from pytest_pveha.sim.servers.links import further_links, link_to, links, links_with_addresses
from pytest_pveha.sim.servers.shell import Invocation, Result
from pytest_pveha.sim.world import bridges
from pytest_pveha.sim.world.ceph.wires import CARDS, PUBLIC
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.sim.world.model import Guest, GuestProcess

_MAC = re.compile(r"(?:[0-9A-F]{2}:){5}[0-9A-F]{2}")
_LINK = re.compile(
    r"(?P<ifindex>\d+): (?P<ifname>\S+): <(?P<flags>\S*)> mtu (?P<mtu>\d+) .*?state (?P<operstate>\S+) .*"
    r"link/(?P<link_type>\S+) (?P<address>\S+)"
)


@command("ip")
def _ip(call: Invocation) -> Result:
    facts = call.facts
    words = [arg for arg in call.args if arg not in ("-o", "-oneline")]
    if (result := ip_link(facts, words)) is not None:
        return result
    if bridges.change(facts.world, facts.node, words):
        return Result()
    family = words[1] if words[:1] == ["-f"] else ""
    match words[2:] if family else words:
        case ["neigh", "show", "to", address]:
            return Result(out=_neighbour(facts, address))
        case ["-j", "-d", "link", "show"]:
            return Result(out=f"{json.dumps(_detailed(facts))}\n")
        case ["-j", "-d", "addr", "show"]:
            return Result(out=f"{json.dumps(links_with_addresses(facts))}\n")
        case ["-j", "route", "get", address]:
            return Result(out=f"{json.dumps([_route(facts, address)])}\n")
        case ["route", "show", "table", "all"]:
            return Result(out=f"default via {ROUTER} dev vmbr0 proto kernel onlink\n")
        case ["link", "show", "master", name]:
            added = bridges.links(facts.world, facts.node)
            return Result(out="".join(f"{port}\n" for port, row in added.items() if row.get("master") == name))
        case ["link"] | ["link", "show"]:
            return Result(out="".join(_lines(facts).values()))
        case ["link" | "addr" as what, "show", name] | ["--json" as what, "link", "show", name]:
            return _one(facts, what, name, family)
        case ["link", "set", "dev", name, ("up" | "down") as verb] | ["link", "set", name, ("up" | "down") as verb]:
            return _set(facts, name, up=verb == "up")
        case ["link", "set", "dev", name, "type", "bond", "active_slave", member]:
            return _activate(facts, name, member)
    return Result(255, err=f'Object "{" ".join(words)}" is unknown, try "ip help".\n')


@command("bridge")
def _bridge(call: Invocation) -> Result:
    """List what the bridges have learned of the guests' first NICs (iproute2, bridge/fdb.c, print_fdb)."""
    if list(call.args) != ["fdb", "show", "dynamic"]:
        return unknown_command("bridge", list(call.args))
    world = call.facts.world
    lines = []
    for guest, _ in processes_here(call.facts):
        nic = bridges.nics(world, guest).get("net0", {})
        vlans = (nic.get("tag", 1), *world.points.ask("own_vlans", (), guest))
        tags = [f"vlan {vlan} " for vlan in vlans] if world.spec.vlan_aware else [""]
        for mac in _MAC.findall(config_of(world, guest).get("net0", "")):
            lines += [f"{mac.lower()} dev {_card(guest)} {tag}master {nic.get('bridge')} \n" for tag in tags]
    return Result(out="".join(lines))


def _route(facts: NodeFacts, address: str) -> dict[str, str]:
    link = link_to(facts, address)
    own = (one["local"] for row in links_with_addresses(facts) if row["ifname"] == link for one in row["addr_info"])
    route = {"dst": address, "dev": link, "prefsrc": next(own, facts.world.network.management(facts.node))}
    return route | _over_mesh(facts, address)


def _over_mesh(facts: NodeFacts, address: str) -> dict[str, str]:
    """Return gateway and NIC if the address is another node's in Ceph's mesh. Without a way, the default route's."""
    ceph = facts.world.ceph
    if ceph is None or not ceph.spec.mesh or ceph.network.holder(address) in ("", facts.node.name):
        return {}
    hop = ceph.network.next_hop(facts.node.name, ceph.network.holder(address))
    if hop is None:
        return {"gateway": ROUTER, "dev": "vmbr0"}
    return {"gateway": ceph.network.address(hop, PUBLIC), "dev": f"mesh{facts.world.nodes[hop].nodeid}"}


def _one(facts: NodeFacts, what: str, name: str, family: str) -> Result:
    """``link show NAME``, ``addr show NAME`` or ``--json link show NAME``."""
    line = _lines(facts).get(name)
    if line is None:
        return Result(1, err=f'Device "{name}" does not exist.\n')
    if what == "--json":
        match = _LINK.match(line)
        assert match is not None
        fields = match.groupdict()
        numbers = {key: int(fields[key]) for key in ("ifindex", "mtu")}
        return Result(out=json.dumps([{**fields, **numbers, "flags": fields["flags"].split(",")}]) + "\n")
    text = line.replace("\\", "\n")
    if what == "addr":
        for address in _addresses(facts, name):
            kind = "inet6" if ":" in address else "inet"
            if family in ("", kind):
                text += f"    {kind} {address} scope global {name}\n       valid_lft forever preferred_lft forever\n"
    return Result(out=text)


def _addresses(facts: NodeFacts, name: str) -> list[str]:
    """The addresses of that card. The first bridge has the cluster's; Ceph's networks have cards of their own."""
    node = facts.node
    network = facts.world.network
    ceph = facts.world.ceph
    if name == "lo":
        return ["127.0.0.1/8", "::1/128"]
    if name == "vmbr0":
        return [f"{address}/24" for address in dict.fromkeys([network.management(node), *network.addresses(node)])]
    if ceph is not None:
        return [f"{ceph.network.address(node.name, kind)}/24" for kind in ceph.network.kinds if CARDS[kind] == name]
    return []


def _set(facts: NodeFacts, name: str, *, up: bool) -> Result:
    ceph = facts.world.ceph
    kinds = {name: kind for kind, name in CARDS.items()}
    cards = _guests_cards(facts)
    if ceph is not None and kinds.get(name) in ceph.network.kinds:
        ceph.network.set_link(facts.node.name, kinds[name], up)
    elif name in facts.world.bonds.members():
        facts.world.bonds.set_link(facts.node, name, up=up)
    elif name in cards:
        cards[name].link_up = up
        facts.world.truth("guest_link", {"card": name, "node": facts.node.name, "up": up})
    else:
        return Result(1, err=f'Cannot find device "{name}"\n')
    return Result()


def _activate(facts: NodeFacts, name: str, member: str) -> Result:
    bonds = facts.world.bonds
    bond = next((bond for bond in bonds.specs if bond.name == name and bond.mode == "active-backup"), None)
    if bond is None or member not in bond.members or not bonds.up(facts.node, member):
        return Result(2, err="RTNETLINK answers: Invalid argument\n")
    bonds.activate(facts.node, bond, member)
    return Result()


def _neighbour(facts: NodeFacts, address: str) -> str:
    """Return the neighbour entry of that address, with the MAC address of a guest or of a server that the nodes use."""
    world = facts.world
    pbs = facts.world.pbs
    guests = [guest for guest in world.guests.values() if f"ip={address}/" in str(config_of(world, guest))]
    guests += [guest for guest in world.guests.values() if world.network.guest_address(guest.vmid) == address]
    servers = {ROUTER, world.spec.qdevice_host, *(storage.spec.server for storage in world.storages)}
    if pbs.spec is not None and address == pbs.address:
        guests += [world.guests[pbs.guest]] if pbs.guest in world.guests else []
        servers.add(address)
    macs = [mac for guest in guests for mac in _MAC.findall(config_of(world, guest).get("net0", ""))]
    if not macs and address not in servers:
        return ""
    return f"{address} dev vmbr0 lladdr {macs[0].lower() if macs else 'bc:24:11:ff:00:07'} REACHABLE\n"


# --- ip -o link show --------------------------------------------------------------------------------------------------


def _lines(facts: NodeFacts) -> dict[str, str]:
    """Return a line for each link, by its name."""
    ask = facts.world.points.ask
    node = facts.node
    cards = {"lo": _LOOPBACK, "eno1": _uplink(plugged_in=ask("uplink", True, node))}
    cards |= {name: _alone(at, name) for at, name in enumerate(ask("bridges", ["vmbr0"], node), 4)}
    cards |= {name: _shown(at, name, card.link_up) for at, (name, card) in enumerate(_guests_cards(facts).items(), 8)}
    for at, (name, link) in enumerate(further_links(facts).items(), 200):
        cards[name] = _under(link.get("master"), _alone(at, name))
    masters = {link["ifname"]: link.get("master") for link in links_with_addresses(facts)}
    for at, (name, up) in enumerate(_others(facts), 100):
        cards[name] = _under(masters.get(name), _alone(at, name, up=up))
    return cards


def _under(master: str | None, line: str) -> str:
    """Return the line of a link as a port of that bridge or bond, if it has one."""
    return line.replace(" state ", f" master {master} state ") if master else line


def _detailed(facts: NodeFacts) -> list[dict[str, Any]]:
    """``ip -j -d link show``. Only virtual links have a kind."""
    kinds = dict.fromkeys(facts.world.points.ask("bridges", ["vmbr0"], facts.node), "bridge")
    kinds |= {name: "tun" if name.startswith("tap") else "veth" for name in _guests_cards(facts)}
    details = {name: {"linkinfo": {"info_kind": kind}} for name, kind in kinds.items()}
    details |= {name: {"linkinfo": link["linkinfo"]} for name, link in further_links(facts).items()}
    details |= {link["ifname"]: link for link in links(facts)}
    return [
        {"ifname": name, "link_type": "loopback" if name == "lo" else "ether", **details.get(name, {})}
        for name in _lines(facts)
    ]


def _others(facts: NodeFacts) -> Iterator[tuple[str, bool]]:
    """Return the cards of Ceph's networks and of bonds, and whether each is up."""
    ceph = facts.world.ceph
    bonds = facts.world.bonds
    node = facts.node
    for kind in ceph.network.kinds if ceph is not None else ():
        yield CARDS[kind], ceph is not None and ceph.network.up(node.name, kind)
    for bond in bonds.specs:
        yield bond.name, True
        yield from ((member, bonds.up(node, member)) for member in bond.members)


def _guests_cards(facts: NodeFacts) -> dict[str, GuestProcess]:
    return {_card(guest): process for guest, process in processes_here(facts)}


def _card(guest: Guest) -> str:
    """Return the name of the node's end of the guest's first card (pve-container, qemu-server)."""
    return f"{'tap' if guest.kind == 'vm' else 'veth'}{guest.vmid}i0"


_LOOPBACK = (
    "1: lo: <LOOPBACK,UP,LOWER_UP> mtu 65536 qdisc noqueue state UNKNOWN mode DEFAULT group default qlen 1000\\    "
    "link/loopback 00:00:00:00:00:00 brd 00:00:00:00:00:00\n"
)


def _uplink(*, plugged_in: bool) -> str:
    """Return the card behind the first bridge."""
    flags, state = ("UP,LOWER_UP", "UP") if plugged_in else ("NO-CARRIER,UP", "DOWN")
    return (
        f"2: eno1: <BROADCAST,MULTICAST,{flags}> mtu 1500 qdisc mq master vmbr0 state {state} mode DEFAULT group "
        "default qlen 1000\\    link/ether 36:00:00:00:02:02 brd ff:ff:ff:ff:ff:ff\n"
    )


def _alone(number: int, name: str, *, up: bool = True) -> str:
    """Return a link that belongs to no bridge."""
    flags, state = (",UP,LOWER_UP", "UP") if up else ("", "DOWN")
    return (
        f"{number}: {name}: <BROADCAST,MULTICAST{flags}> mtu 1500 qdisc noqueue state {state} mode DEFAULT group "
        f"default qlen 1000\\    link/ether 36:00:00:00:01:{number:02x} brd ff:ff:ff:ff:ff:ff\n"
    )


def _shown(number: int, name: str, up: bool) -> str:
    flags, state = ("BROADCAST,MULTICAST,PROMISC,UP,LOWER_UP", "UNKNOWN") if up else ("BROADCAST,MULTICAST", "DOWN")
    return (
        f"{number}: {name}: <{flags}> mtu 1500 qdisc fq_codel master vmbr0 state {state} mode DEFAULT group default "
        f"qlen 1000\\    link/ether 36:00:00:00:00:{number:02x} brd ff:ff:ff:ff:ff:ff\n"
    )
