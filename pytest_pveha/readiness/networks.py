"""Advice on how corosync and the bonds are wired. These checks only warn.

Source: PVE Administration Guide 9, "Cluster Network", "Corosync Over Bonds" and "Corosync Redundancy".

In a node's ``wiring``, a *card* is a physical NIC, and a *link* is any interface. A *ring* is a corosync link.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from itertools import chain

from pytest_pveha.handles.cluster import migration
from pytest_pveha.handles.layout import Layout
from pytest_pveha.handles.network import bonds, lldp, used_servers
from pytest_pveha.handles.network.underlying_nics import RingWiring, link_to, wiring
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS
from pytest_pveha.observe.answer import Answer, cant_tell, unless, wrong, yes
from pytest_pveha.observe.ceph_facts.ceph_map import read_osd_map
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import UNDECLARED, check
from pytest_pveha.terms.finding import Code, Finding, define

ADVISED_AGAINST = frozenset({"balance-rr", "balance-xor", "balance-tlb", "balance-alb"})
"""Bond modes that Proxmox advises against for corosync."""

_OTHER_MODES = frozenset({"active-backup", "broadcast", bonds.LACP})

ONE_NIC = define(
    "corosync-one-nic",
    "all corosync links of {subject} go over NIC {nic}, so the node resets itself if that fails",
    "Move one link to another NIC, on another switch",
    "warning",
)
ONE_SWITCH = define(
    "corosync-one-switch",
    "all corosync links go over switch {subject}, so the nodes reset themselves if it fails",
    "Move one link to a switch of its own; a small unmanaged one is enough",
    "warning",
)
NO_BOND = define(
    "no-bond",
    "bridge {subject} has a single NIC on {nodes}, so its guests are cut off if that fails, and HA doesn't notice",
    "Add a NIC on another switch, put both into a bond, and make that the port of {subject}",
    "warning",
)


@check(
    "corosync-redundancy",
    "Corosync has a second link, over another NIC and switch",
    "Add a `ring1_addr` for each node to /etc/pve/corosync.conf, on another NIC and switch, and raise `config_version`",
    short="Corosync redundancy",
    headline="corosync has only one link, so nodes that lose it reset themselves",
    level="warning",
    code="corosync-one-link",
)
def corosync_redundancy(observer: Observer) -> Answer:
    """Each node has two corosync links, over different NICs, and over different switches by the inventory or LLDP."""
    site = observer.site
    rings = _rings(observer)
    if unlisted := [name for name, addresses in rings.items() if not addresses]:
        return cant_tell(f"corosync's configuration has no address of {', '.join(unlisted)}")
    links = min(len(addresses) for addresses in rings.values())
    if links == 1:
        return wrong(corosync_redundancy.code())

    wirings = site.nodes.each(wiring)
    findings = []
    for name, wired in wirings.items():
        if nic := wired.only_card(rings[name]):
            findings.append(ONE_NIC(name, nic=nic))

    def switches_of(node: Node) -> list[lldp.Neighbour]:
        return _lldp_switches(observer, node, [wirings[node.name].cards_at(address) for address in rings[node.name]])

    by_inventory = _declared_for_corosync(site.layout, links)
    by_lldp = site.nodes.each(switches_of)
    if len(by_inventory) == 1:
        findings.append(ONE_SWITCH(min(by_inventory), "by the inventory"))
    else:
        findings += [
            ONE_SWITCH(switch, f"by LLDP on {', '.join(nodes)}") for switch, nodes in _sole_switches(by_lldp).items()
        ]
    switches_are_known = by_inventory or all(by_lldp.values())
    if not findings and not switches_are_known:
        findings.append(UNDECLARED(what="which switches the corosync links use", keys="networks.corosyncN.switch"))
    return unless(findings, yes(f"{links} links, over more than one switch"))


def _declared_for_corosync(layout: Layout, links: int) -> set[str]:
    """Return the switches that the inventory names for corosync; none unless it names them for so many links."""
    declared = [over for network, over in layout.switches.items() if network.startswith("corosync") and over]
    return set(chain(*declared)) if len(declared) >= links else set()


@check(
    "corosync-dedicated",
    "Corosync doesn't share its NIC with storage or migration",
    "Give corosync a NIC of its own (1 Gbit/s is enough), and give that link the highest `knet_link_priority`",
    short="Dedicated corosync NIC",
    headline="corosync shares a NIC with {traffic} on {nodes}, so heavy traffic can delay it until nodes are fenced",
    level="warning",
)
def corosync_dedicated(observer: Observer) -> Answer:
    """Corosync's preferred link shares no NIC with storage or migration traffic. A fallback link may do so."""
    site = observer.site
    rings = _rings(observer)
    preferred = site.cluster.preferred_link()
    heavy_traffic = _HeavyTraffic(observer)
    wirings = site.nodes.each(wiring)
    traffic = site.nodes.each(lambda node: list(heavy_traffic.on(node, wirings[node.name])))

    sharing: dict[tuple[str, ...], dict[str, frozenset[str]]] = {}  # kinds of traffic → node → corosync's NICs
    unknown = []
    for name in site.nodes.names:
        address = rings[name][preferred] if preferred < len(rings[name]) else ""
        corosync_nics = wirings[name].cards_at(address)
        kinds = tuple(dict.fromkeys(kind for kind, nics in traffic[name] if nics & corosync_nics))
        if kinds:
            sharing.setdefault(kinds, {})[name] = corosync_nics
        elif not corosync_nics or not all(nics for _, nics in traffic[name]):
            unknown.append(name)
    code = corosync_dedicated.code
    findings = [code("", _nics(nodes), traffic=list(kinds), nodes=list(nodes)) for kinds, nodes in sharing.items()]
    if unknown:
        findings.append(_unknown_nics(code, unknown))
    return unless(findings, yes("the link that corosync prefers has NICs without storage or migration traffic"))


class _HeavyTraffic:
    """Finds the NICs that carry migrations, Ceph and the storages of guests."""

    def __init__(self, observer: Observer) -> None:
        """Read the migration network, the storages that hold guests, and the addresses of Ceph's OSDs."""
        site = observer.site
        self._migration_network = migration.network(site.cluster)
        self._cluster_addresses = site.cluster.addresses()
        self._storages = [storage for storage in site.storages.defined().values() if storage.content & HOLDS_GUESTS]
        self._ceph_addresses: set[str] = set()
        if site.has_ceph:
            osd_map = read_osd_map(observer)
            for osd in osd_map.osds.values():
                self._ceph_addresses.update((osd.public, osd.back))

    def on(self, node: Node, wired: RingWiring) -> Iterator[tuple[str, frozenset[str]]]:
        """Yield each kind of traffic on the node with its NICs. The set is empty if they are unknown."""
        if self._migration_network:
            yield "migration", wired.cards(wired.link_in(self._migration_network))
        else:
            yield "migration", wired.cards_at(self._cluster_addresses.get(node.name, ""))
        for address in sorted(self._ceph_addresses & wired.addresses.keys()):
            yield "Ceph", wired.cards_at(address)
        for storage in self._storages:
            if not storage.server or not storage.on(node.name):
                continue
            if addresses := used_servers.resolved(node, used_servers.host_of(storage.server)):
                yield f"storage {storage.name}", wired.cards(link_to(node, addresses[0]))


@check(
    "corosync-bond-mode",
    "Corosync uses no bond mode that Proxmox advises against",
    "Give corosync a plain NIC, or set `bond-mode 802.3ad` with `bond-lacp-rate fast`, on the switch too",
    short="Corosync bond mode",
    headline="corosync goes over {subject} in mode {mode} on {nodes}, where one bad cable can fence healthy nodes",
    level="warning",
    about="bonds",
)
def corosync_bond_mode(observer: Observer) -> Answer:
    """No corosync link goes over a bond in a mode that is advised against. An unknown mode or NIC is "can't tell"."""
    rings = _rings(observer)
    code = corosync_bond_mode.code
    nodes_by_bond: dict[tuple[str, str], list[str]] = {}
    unknown = []
    for name, wired in observer.site.nodes.each(wiring).items():
        links = [wired.addresses.get(address, "") for address in rings[name]]
        modes: dict[str, str] = {}
        for link in links:
            modes.update(wired.bonds(link))
        for bond, mode in modes.items():
            nodes_by_bond.setdefault((bond, mode), []).append(name)
        if not links or not all(wired.cards(link) for link in links):
            unknown.append(name)

    findings = []
    seen = []
    for (bond, mode), nodes in sorted(nodes_by_bond.items()):
        seen.append(f"{bond} ({mode})")
        if mode in ADVISED_AGAINST:
            findings.append(code(bond, mode=mode, nodes=nodes))
        elif mode not in _OTHER_MODES:
            headline = f"we can't tell whether the mode of {bond} suits corosync"
            findings.append(code.unknown(headline, bond, f"its mode is {mode!r}"))
    if unknown:
        findings.append(_unknown_nics(code, unknown))
    return unless(findings, yes(f"corosync goes over {', '.join(seen) or 'no bond'}"))


@check(
    "bond-switches",
    "The nodes have bonds, whose members go to different switches",
    "Connect one member to a second switch (LACP needs MLAG or a stack for that; a stack may look like one switch)",
    short="Bonds across switches",
    headline="all members of {subject} on {nodes} go to switch {switch}, so the bond fails with that switch",
    level="warning",
    about="bonds",
)
def bond_switches(observer: Observer) -> Answer:
    """Each bond reaches several switches, by the inventory or LLDP. A node without bonds is warned of its bridges."""
    site = observer.site
    rings = site.cluster.link_addresses()
    on_one_switch: dict[tuple[str, str, str], list[str]] = {}  # by the bond, its switch, and how we know that
    unbonded_bridges: dict[str, list[str]] = {}
    on_several = set[str]()
    unknown = set[str]()
    for name, wired in site.nodes.each(wiring).items():
        node_bonds = bonds.bonds_among(name, {link: wired.kind(link) for link in wired.links})
        if not node_bonds:
            for bridge in wired.cards_alone():
                unbonded_bridges.setdefault(bridge, []).append(name)
        for bond in node_bonds:
            members = wired.cards(bond)
            if len(members) < 2:
                continue  # the check "bond-members" finds that
            by_inventory = _declared_for_bond(site.layout, wired, rings.get(name, {}), bond)
            by_lldp = _lldp_switches(observer, site.nodes[name], [members])
            if len(by_inventory) == 1:
                on_one_switch.setdefault((bond, min(by_inventory), "the inventory"), []).append(name)
            elif len(by_lldp) == 1:
                on_one_switch.setdefault((bond, by_lldp[0].name, "LLDP"), []).append(name)
            elif by_inventory or by_lldp:
                on_several.add(bond)
            else:
                unknown.add(bond)

    findings = []
    for (bond, switch, source), nodes in on_one_switch.items():
        findings.append(bond_switches.code(bond, f"by {source}", switch=switch, nodes=nodes))
    findings += [NO_BOND(bridge, nodes=nodes) for bridge, nodes in unbonded_bridges.items()]
    if unknown:
        what = f"which switches the members of {', '.join(sorted(unknown))} use"
        findings.append(UNDECLARED(what=what, keys="`switch`, and `cidr` or `interface`, of its networks"))
    if not on_several:
        return unless(findings, yes("no node has a bond, nor a bridge over one NIC"))
    return unless(findings, yes(f"{', '.join(sorted(on_several))}: several switches"))


def _rings(observer: Observer) -> dict[str, tuple[str, ...]]:
    """Return the corosync addresses of each node of the inventory."""
    rings = observer.site.cluster.ring_addresses()
    return {name: rings.get(name, ()) for name in observer.site.nodes.names}


def _declared_for_bond(layout: Layout, wired: RingWiring, ring: Mapping[int, str], bond: str) -> set[str]:
    """Return the switches that the inventory names for the networks over that bond."""
    link_of = {f"corosync{number}": wired.addresses.get(address, "") for number, address in ring.items()}
    for network, cidr in layout.cidrs.items():
        if link := wired.link_in(cidr):
            link_of[network] = link
    link_of.update(layout.interfaces)

    switches: set[str] = set()
    for network, link in link_of.items():
        if bond in wired.bonds(link):
            switches.update(layout.switches.get(network, ()))
    return switches


def _lldp_switches(observer: Observer, node: Node, groups: Collection[frozenset[str]]) -> list[lldp.Neighbour]:
    """Return the different switches that LLDP shows behind all these groups of NICs.

    The list is empty if a group is empty, a NIC shows no neighbour, or there is only one NIC. A direct cable to another
    node counts as a switch of its own.
    """
    nics = frozenset[str]().union(*groups)
    if not all(groups) or len(nics) < 2:
        return []
    neighbours = lldp.neighbours(node)
    if not nics <= neighbours.keys():
        return []
    switches = {}
    for nic in sorted(nics):
        neighbour = neighbours[nic]
        is_direct_cable = neighbour.name.partition(".")[0] in observer.site.nodes.names
        switches[nic if is_direct_cable else neighbour.chassis] = neighbour
    return list(switches.values())


def _sole_switches(seen: Mapping[str, list[lldp.Neighbour]]) -> dict[str, list[str]]:
    """Return each switch that is the only one of some nodes, with those nodes."""
    alone: dict[str, list[str]] = {}
    for node, switches in seen.items():
        if len(switches) == 1:
            alone.setdefault(switches[0].name, []).append(node)
    return alone


def _nics(nodes: Mapping[str, frozenset[str]]) -> str:
    return "; ".join(f"{node}: {', '.join(sorted(nics))}" for node, nics in nodes.items())


def _unknown_nics(code: Code, nodes: list[str]) -> Finding:
    finding = code.unknown(f"we can't tell which NICs carry which traffic on {', '.join(nodes)}", nodes=nodes)
    return replace(finding, remedy="Look there with `ip -d addr show`, or `ovs-vsctl show` for Open vSwitch")
