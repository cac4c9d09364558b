"""A node's network cards and bonds as its kernel shows them: ``ip -j -d link show``, and /proc/net/bonding.

Formats: ip(8) of iproute2 6.15; Linux 6.17, drivers/net/bonding/bond_procfs.c.
"""

from typing import Any

from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.spec import BondSpec
from pytest_pveha.sim.world import bridges, sans
from pytest_pveha.sim.world.ceph.wires import CARDS
from pytest_pveha.sim.world.traffic import SPEED

FOLDER = "/proc/net/bonding/"
_MODES = {
    "802.3ad": "IEEE 802.3ad Dynamic link aggregation",
    "active-backup": "fault-tolerance (active-backup)",
    "balance-rr": "load balancing (round-robin)",
    "balance-xor": "load balancing (xor)",
    "balance-tlb": "transmit load balancing",
    "balance-alb": "adaptive load balancing",
    "broadcast": "fault-tolerance (broadcast)",
}
MTU = 1500
_SWITCH = "00:23:04:ee:be:01"


def links(facts: NodeFacts) -> list[dict[str, Any]]:
    """Return every link of the node."""
    names = ["lo"]
    rows = [{"ifindex": 1, "ifname": "lo", "flags": ["LOOPBACK", "UP", "LOWER_UP"], "operstate": "UNKNOWN"}]
    for bond in facts.world.bonds.specs:
        for member in bond.members:
            up = facts.world.bonds.up(facts.node, member)
            names.append(member)
            rows.append(
                {
                    "ifindex": len(names),
                    "ifname": member,
                    "flags": ["BROADCAST", "MULTICAST", "SLAVE", *(["UP", "LOWER_UP"] if up else [])],
                    "master": bond.name,
                    "operstate": "UP" if up else "DOWN",
                    "linkinfo": {
                        "info_slave_kind": "bond",
                        "info_slave_data": {"state": "ACTIVE", "mii_status": "UP" if up else "DOWN"},
                    },
                }
            )
        names.append(bond.name)
        rows.append(
            {
                "ifindex": len(names),
                "ifname": bond.name,
                "flags": ["BROADCAST", "MULTICAST", "MASTER", "UP", "LOWER_UP"],
                "operstate": "UP",
                "linkinfo": {"info_kind": "bond", "info_data": {"mode": _mode(facts, bond), "miimon": 100}},
            }
        )
    return rows


def links_with_addresses(facts: NodeFacts) -> list[dict[str, Any]]:
    """Every link that exists for the cluster's sake, with its addresses.

    Each corosync link and each network of Ceph has a NIC of its own, and so has the guests' bridge.
    """
    rows = {row["ifname"]: {**row, "addr_info": []} for row in links(facts)}
    carried = {network: bond.name for bond in facts.world.bonds.specs for network in bond.carries}
    node = facts.node
    ask = facts.world.points.ask
    ceph = facts.world.ceph
    addresses = {
        facts.address(node, link): ask("corosync_card", carried.get(f"corosync{link}", f"enp{link + 1}s0"), node, link)
        for link in range(facts.world.spec.links)
    }
    if ceph is not None:
        for kind in ceph.network.kinds:
            holder = "lo" if ceph.spec.mesh else carried.get(f"ceph_{kind}", CARDS[kind])
            addresses[ceph.network.address(node.name, kind)] = holder
    for number in range(
        max((one.spec.paths for one in facts.world.storages if one.san and not one.spec.fibre), default=0)
    ):
        addresses[f"{sans.network(number)}.{10 + node.nodeid}"] = ask("san_card", f"ens1f{number}", node, number)
    addresses.setdefault(facts.world.network.management(node), "vmbr0")

    def row(name: str) -> dict[str, Any]:
        flags = ["BROADCAST", "MULTICAST", "UP", "LOWER_UP"]
        return rows.setdefault(name, {"ifname": name, "flags": flags, "addr_info": []})

    for address, name in addresses.items():
        if "." in name:  # a VLAN, called after the NIC that it is on
            below = row(name.partition(".")[0])["ifname"]
            row(name).update(link=below, linkinfo={"info_kind": "vlan"})
        row(name)["addr_info"].append({"family": "inet", "local": address, "prefixlen": 24, "scope": "global"})
    for address in ask("floating_addresses", (), node):
        floating = {"family": "inet", "local": address, "prefixlen": 24, "scope": "global", "secondary": True}
        row(addresses[facts.world.network.management(node)])["addr_info"].append(floating)
    if ceph is not None and ceph.spec.mesh:
        for peer in facts.world.nodes.values():
            if peer is not node:
                carrier = "LOWER_UP" if peer.running and ceph.network.has_cable(node.name, peer.name) else "NO-CARRIER"
                row(f"mesh{peer.nodeid}")["flags"] = ["BROADCAST", "MULTICAST", "UP", carrier]
    row(carried.get("guest", "eno1"))["master"] = "vmbr0"
    row("vmbr0").update(mtu=ask("bridge_mtu", MTU, node), linkinfo={"info_kind": "bridge"})
    if facts.world.spec.vlan_aware:
        row("vmbr0")["linkinfo"]["info_data"] = {"vlan_filtering": 1}
    for name, shown in further_links(facts).items():
        row(name).update(shown)
    for name, shown in bridges.links(facts.world, node).items():
        row(name).update(shown)
    for vnet in facts.world.spec.vxlan_vnets:  # pve-network, Zones/VxlanPlugin.pm
        row(f"vxlan_{vnet}").update(mtu=MTU - 50, master=vnet, linkinfo={"info_kind": "vxlan"})
        row(vnet).update(mtu=MTU - 50, linkinfo={"info_kind": "bridge"})
    return [{"mtu": MTU, **link} for link in rows.values()]


def further_links(facts: NodeFacts) -> dict[str, dict[str, Any]]:
    """Return the bridges for NAT, and the links of SDN's VLAN zone (pve-network, Zones/VlanPlugin.pm)."""
    spec = facts.world.spec
    bridge = {"linkinfo": {"info_kind": "bridge"}}
    veth = {"linkinfo": {"info_kind": "veth"}}
    port = next((bond.name for bond in facts.world.bonds.specs if "guest" in bond.carries), "eno1")
    found: dict[str, dict[str, Any]] = {}
    for number, name in enumerate(spec.nat_bridges):
        address = facts.world.points.ask("gateway_address", f"10.10.{number}.1", facts.node)
        found[name] = {**bridge, "addr_info": [{"family": "inet", "local": address, "prefixlen": 24}]}
    for vnet, tag in spec.vlan_vnets.items():
        vlan = {"linkinfo": {"info_kind": "vlan", "info_data": {"id": tag}}}
        tagged = f"vmbr0v{tag}"
        found[vnet] = {**bridge}
        if spec.vlan_aware:
            found[f"vmbr0.{tag}"] = {**vlan, "link": "vmbr0", "master": vnet}
            continue
        found[f"{port}.{tag}"] = {**vlan, "link": port, "master": tagged}
        found[tagged] = {**bridge}
        found[f"pr_{vnet}"] = {**veth, "link": f"ln_{vnet}", "master": tagged}
        found[f"ln_{vnet}"] = {**veth, "link": f"pr_{vnet}", "master": vnet}
    return found


def link_to(facts: NodeFacts, address: str) -> str:
    """Return the link in whose network the address lies, or else the bridge, which has the default route."""
    network = address.rpartition(".")[0]
    for link in links_with_addresses(facts):
        if any(own["local"].rpartition(".")[0] == network for own in link["addr_info"]):
            return str(link["ifname"])
    return "vmbr0"


def nic_below(facts: NodeFacts, name: str) -> str:
    """Return the NIC over which a bridge, VLAN or bond sends."""
    rows = [row for row in links_with_addresses(facts) if "UP" in row["flags"]]
    below = [row["link"] for row in rows if row["ifname"] == name and "link" in row]
    below += [row["ifname"] for row in rows if row.get("master") == name]
    return nic_below(facts, below[0]) if below else name


def bonding(facts: NodeFacts, path: str) -> str | None:
    """Return the kernel's file about a bond; None if there is no such bond."""
    named = next((bond for bond in facts.world.bonds.specs if path == f"{FOLDER}{bond.name}"), None)
    return None if named is None else _told(facts, named)


def _mode(facts: NodeFacts, bond: BondSpec) -> str:
    return facts.world.points.ask("bond_mode", bond.mode, bond)


def _told(facts: NodeFacts, bond: BondSpec) -> str:
    up = [member for member in bond.members if facts.world.bonds.up(facts.node, member)]
    lacp = _mode(facts, bond) == "802.3ad"
    head = f"Ethernet Channel Bonding Driver: v6.17.2-1-pve\n\nBonding Mode: {_MODES[_mode(facts, bond)]}\n"
    if lacp:
        head += "Transmit Hash Policy: layer3+4 (1)\n"
    else:
        active = next(iter(facts.world.bonds.in_use(facts.node, bond)), "None")
        head += f"Primary Slave: None\nCurrently Active Slave: {active}\n"
    head += (
        f"MII Status: {'up' if up else 'down'}\nMII Polling Interval (ms): 100\nUp Delay (ms): 0\n"
        "Down Delay (ms): 0\nPeer Notification Delay (ms): 0\n"
    )
    if lacp:
        rate = "slow" if facts.world.bonds.slow(bond) else "fast"
        head += (
            f"\n802.3ad info\nLACP active: on\nLACP rate: {rate}\nMin links: 0\n"
            "Aggregator selection policy (ad_select): stable\nSystem priority: 65535\n"
            f"System MAC address: {_hardware(facts, bond, bond.members[0])}\nActive Aggregator Info:\n"
            f"\tAggregator ID: 1\n\tNumber of ports: {len(up)}\n\tActor Key: 15\n\tPartner Key: 32770\n"
            f"\tPartner Mac Address: {_SWITCH}\n"
        )
    return head + "".join(f"\n{_slave(facts, bond, member, lacp=lacp)}" for member in bond.members)


def _slave(facts: NodeFacts, bond: BondSpec, member: str, *, lacp: bool) -> str:
    up = facts.world.bonds.up(facts.node, member)
    speed = f"{facts.world.spec.link_mbit or SPEED} Mbps" if up else "Unknown"
    text = (
        f"Slave Interface: {member}\nMII Status: {'up' if up else 'down'}\n"
        f"Speed: {speed}\nDuplex: {'full' if up else 'Unknown'}\nLink Failure Count: 0\n"
        f"Permanent HW addr: {_hardware(facts, bond, member)}\nSlave queue ID: 0\n"
    )
    if lacp:
        text += (
            f"Aggregator ID: {1 if up else 2}\nActor Churn State: none\nPartner Churn State: none\n"
            "Actor Churned Count: 0\nPartner Churned Count: 0\n"
            "details actor lacp pdu:\n    system priority: 65535\n    port key: 15\n"
            f"    port state: {63 if up else 71}\n"
            f"details partner lacp pdu:\n    system priority: {32768 if up else 65535}\n"
            f"    system mac address: {_SWITCH if up else '00:00:00:00:00:00'}\n    port state: {61 if up else 1}\n"
        )
    return text


def _hardware(facts: NodeFacts, bond: BondSpec, member: str) -> str:
    place = [name for other in facts.world.bonds.specs for name in other.members].index(member)
    return f"3c:ec:ef:00:{facts.node.nodeid:02x}:{place:02x}"
