"""Advice on how corosync and the bonds are wired. These checks only warn.

Source: PVE Administration Guide 9, "Cluster Network", "Corosync Over Bonds" and "Corosync Redundancy".
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace

from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.cluster import migration
from pytest_pveha.handles.layout import Layout
from pytest_pveha.handles.network import bonds, lldp, services
from pytest_pveha.handles.network.ring_cards import RingWiring, link_to, wiring
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS
from pytest_pveha.observe.answer import Answer, cant_tell, unless, wrong, yes
from pytest_pveha.observe.ceph_facts.ceph_map import ASK, told_by
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check
from pytest_pveha.readiness.unseen import UNDECLARED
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
    site, layout = observer.site, observer.site.layout
    rings = _rings(observer)
    if unlisted := [name for name, addresses in rings.items() if not addresses]:
        return cant_tell(f"corosync's configuration has no address of {', '.join(unlisted)}")
    if (count := min(map(len, rings.values()))) == 1:
        return wrong(corosync_redundancy.code())
    wired = site.nodes.each(wiring)
    findings = [ONE_NIC(name, nic=nic) for name in wired if (nic := wired[name].only_card(rings[name]))]
    declared = [over for network, over in layout.switches.items() if network.startswith("corosync") and over]
    named = {switch for over in declared for switch in over} if len(declared) >= count else set()
    seen = site.nodes.each(
        lambda node: _switches(observer, node, [wired[node.name].cards_at(address) for address in rings[node.name]])
    )
    if len(named) == 1:
        findings.append(ONE_SWITCH(min(named), "by the inventory"))
    else:
        findings += [ONE_SWITCH(switch, f"by LLDP on {', '.join(nodes)}") for switch, nodes in _alone(seen).items()]
    if not findings and not named and not all(seen.values()):
        findings.append(UNDECLARED(what="which switches the corosync links use", keys="networks.corosyncN.switch"))
    return unless(findings, yes(f"{count} links, over more than one switch"))


@check(
    "corosync-dedicated",
    "Corosync doesn't share its NIC with storage or migration",
    "Give corosync a NIC of its own (1 Gbit/s is enough), and give that link the highest `knet_link_priority`",
    short="Dedicated corosync NIC",
    headline="corosync shares a NIC with {traffic} on {nodes}, so heavy traffic can delay it until nodes are fenced",
    level="warning",
)
def corosync_dedicated(observer: Observer) -> Answer:
    """Check only the link with the highest priority, because a fallback link may share its NIC."""
    site, deadline = observer.site, observer.site.clock.deadline
    rings, preferred = _rings(observer), site.cluster.preferred_link()
    over, own = migration.network(site.cluster), site.cluster.addresses()
    storages = [one for one in site.storages.defined().values() if one.content & HOLDS_GUESTS]
    osds = told_by(observer, lambda node: shell.osd_map(node, deadline(ASK))).osds.values() if site.has_ceph else ()
    of_ceph = {address for osd in osds for address in (osd.public, osd.back)}

    def traffic(node: Node, wired: RingWiring) -> Iterator[tuple[str, frozenset[str]]]:
        yield "migration", wired.cards(wired.link_in(over)) if over else wired.cards_at(own.get(node.name, ""))
        for address in sorted(of_ceph & wired.addresses.keys()):
            yield "Ceph", wired.cards_at(address)
        for storage in storages:
            if storage.server and storage.on(node.name):
                for address in services.resolved(node, services.host_of(storage.server))[:1]:
                    yield f"storage {storage.name}", wired.cards(link_to(node, address))

    shared: dict[tuple[str, ...], dict[str, frozenset[str]]] = {}
    hidden = []
    wirings = site.nodes.each(wiring)
    carried = site.nodes.each(lambda node: list(traffic(node, wirings[node.name])))
    for node in site.nodes:
        wired, others = wirings[node.name], carried[node.name]
        nics = wired.cards_at("".join(rings[node.name][preferred : preferred + 1]))
        if kinds := tuple(dict.fromkeys(kind for kind, cards in others if cards & nics)):
            shared.setdefault(kinds, {})[node.name] = nics
        elif not nics or not all(cards for _, cards in others):
            hidden.append(node.name)
    code = corosync_dedicated.code
    findings = [code("", _nics(nodes), traffic=list(kinds), nodes=list(nodes)) for kinds, nodes in shared.items()]
    if hidden:
        findings.append(_unknown_nics(code, hidden))
    return unless(findings, yes("the link that corosync prefers has NICs without storage or migration traffic"))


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
    rings, code = _rings(observer), corosync_bond_mode.code
    used: dict[tuple[str, str], list[str]] = {}
    hidden = []
    for name, wired in observer.site.nodes.each(wiring).items():
        links = [wired.addresses.get(address, "") for address in rings[name]]
        for bond in {bond for link in links for bond in wired.bonds(link).items()}:
            used.setdefault(bond, []).append(name)
        if not links or not all(map(wired.cards, links)):
            hidden.append(name)
    findings = [
        code(bond, mode=mode, nodes=nodes)
        if mode in ADVISED_AGAINST
        else code.unknown(f"we can't tell whether the mode of {bond} suits corosync", bond, f"its mode is {mode!r}")
        for (bond, mode), nodes in sorted(used.items())
        if mode not in _OTHER_MODES
    ]
    if hidden:
        findings.append(_unknown_nics(code, hidden))
    modes = ", ".join(f"{bond} ({mode})" for bond, mode in sorted(used))
    return unless(findings, yes(f"corosync goes over {modes or 'no bond'}"))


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
    site = observer.site
    rings = _rings(observer)
    alone: dict[tuple[str, str, str], list[str]] = {}
    bare: dict[str, list[str]] = {}
    unknown, apart = set[str](), set[str]()
    wirings = site.nodes.each(wiring)
    for node in site.nodes:
        wired = wirings[node.name]
        bonded = bonds.bonds_among(node.name, {name: wired.kind(name) for name in wired.links})
        for bridge in () if bonded else wired.cards_alone():
            bare.setdefault(bridge, []).append(node.name)
        for bond in bonded:
            if len(members := wired.cards(bond)) < 2:
                continue  # the check "bond-members" finds that
            named = _declared(site.layout, wired, rings[node.name], bond)
            seen = _switches(observer, node, [members])
            if len(named) == 1 or len(seen) == 1:
                found = (min(named), "the inventory") if len(named) == 1 else (seen[0].name, "LLDP")
                alone.setdefault((bond, *found), []).append(node.name)
            else:
                (apart if named or seen else unknown).add(bond)
    code = bond_switches.code
    findings = [code(bond, f"by {how}", switch=switch, nodes=nodes) for (bond, switch, how), nodes in alone.items()]
    findings += [NO_BOND(bridge, nodes=nodes) for bridge, nodes in bare.items()]
    if unknown:
        what = f"which switches the members of {', '.join(sorted(unknown))} use"
        findings.append(UNDECLARED(what=what, keys="`switch`, and `cidr` or `interface`, of its networks"))
    return unless(
        findings,
        yes(
            f"{', '.join(sorted(apart))}: several switches"
            if apart
            else "no node has a bond, nor a bridge over one NIC"
        ),
    )


def _rings(observer: Observer) -> dict[str, tuple[str, ...]]:
    """Return the corosync addresses of each node of the inventory."""
    rings = observer.site.cluster.ring_addresses()
    return {name: rings.get(name, ()) for name in observer.site.nodes.names}


def _declared(layout: Layout, wired: RingWiring, rings: Iterable[str], bond: str) -> set[str]:
    """Return the switches that the inventory names for the networks over that bond."""
    links = {
        **{f"corosync{number}": wired.addresses.get(address, "") for number, address in enumerate(rings)},
        **{network: link for network, cidr in layout.cidrs.items() if (link := wired.link_in(cidr))},
        **layout.interfaces,
    }
    over = [network for network, link in links.items() if bond in wired.bonds(link)]
    return {switch for network in over for switch in layout.switches.get(network, ())}


def _switches(observer: Observer, node: Node, groups: Collection[frozenset[str]]) -> list[lldp.Neighbour]:
    """Return the different switches behind these NICs by LLDP; nothing unless each NIC shows its neighbour.

    A direct cable to another node counts as a switch of its own.
    """
    nics = frozenset[str]().union(*groups)
    if not all(groups) or len(nics) < 2:
        return []
    heard = lldp.neighbours(node)
    if not nics <= heard.keys():
        return []
    direct = {nic for nic in nics if heard[nic].name.partition(".")[0] in observer.site.nodes.names}
    return list({nic if nic in direct else heard[nic].chassis: heard[nic] for nic in sorted(nics)}.values())


def _alone(seen: Mapping[str, list[lldp.Neighbour]]) -> dict[str, list[str]]:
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
