"""Whether the nodes' bonds notice a lost link before the cluster does: asked, not tried.

A link that goes down is seen within the MII interval. A partner that dies silently, its light still on, is only missed
by LACP, after three periods (IEEE 802.1AX, 6.4.4): until then the bond goes on sending over that member.
No check here is a blocker: a site that lacks something of it may still be tested for all else.
"""

from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.network import bonds
from pytest_pveha.observe.answer import Answer, cant_tell, unless, wrong, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import by_subject, check, check_of_nodes
from pytest_pveha.terms.finding import define

FENCED = 60.0
"""Seconds without quorum after which a node's watchdog resets it (pve-ha-manager, watchdog-mux.c)."""

UNMONITORED = define(
    "bond-unmonitored",
    "a bond of {subject} doesn't monitor its links, so it wouldn't switch to another NIC",
    "Add `bond-miimon 100` to the bond in /etc/network/interfaces on {subject}, then run `ifreload -a`",
)
SINGLE = define(
    "bond-of-one",
    "a bond of {subject} has only one NIC, so it isn't redundant",
    "Add a second NIC to the bond's `bond-slaves` in /etc/network/interfaces on {subject}",
    "warning",
)


@check(
    "bond-members",
    "Every bond has all its members",
    "Look at `cat /proc/net/bonding/*` on the node, and check the NIC's cable, its switch port, and the switch's LACP "
    "settings",
    short="Bond members",
    headline="a bond of {subject} has lost its redundancy",
    about="bonds",
    again=60.0,
)
def _lost_links(observer: Observer) -> Answer:
    """Each bond monitors its links, and all its members have a link."""
    lost = []
    unmonitored = []
    with_one_member = []
    bonds_in_words = []
    for node, node_bonds in observer.site.nodes.each(bonds.bonds).items():
        for bond in node_bonds:
            bonds_in_words.append(f"{node}: {bond.name} ({', '.join(member.name for member in bond.members)})")
            if not bond.watched:
                unmonitored.append((node, f"the MII and ARP intervals of {bond.name} are 0"))
            if not bond.partner:
                lost.append((node, f"{bond.name} uses LACP, but the switch doesn't respond"))
            for member in bond.members:
                if why := bond.idle(member):
                    lost.append((node, f"{member.name} of {bond.name} has {why}"))
            if len(bond.members) < 2:
                with_one_member.append((node, bond.name))
    findings = (
        by_subject(_lost_links.code, lost) + by_subject(UNMONITORED, unmonitored) + by_subject(SINGLE, with_one_member)
    )
    return unless(findings, yes("; ".join(bonds_in_words) or "no node has a bond"))


@check_of_nodes(
    "lacp-rate",
    "Bonds notice a silent partner in time",
    "Set `bond-lacp-rate fast` in /etc/network/interfaces on the node, and the fast rate on the switch's ports",
    short="LACP rate",
    headline="{subject} may be fenced before its bond notices a switch that has stopped forwarding",
    level="warning",
    about="bonds",
)
def _partners(observer: Observer, nodes: Nodes) -> Answer:
    """Each bond with LACP notices a silent partner before corosync forms a membership without the node."""
    ring = corosync.ring(observer.site.cluster)
    limit = ring.token + ring.consensus
    late = []
    in_time = []
    without_lacp = []
    for node, node_bonds in nodes.each(bonds.bonds).items():
        for bond in node_bonds:
            seconds_to_notice = bonds.NOTICED.get(bond.rate)
            if not bond.lacp:
                without_lacp.append(f"{node}: {bond.name}")
            elif seconds_to_notice is None:
                return cant_tell(f"{node}: {bond.name} asks at rate {bond.rate!r}, which we do not know")
            elif seconds_to_notice >= limit:
                why = (
                    f"{bond.name} (rate {bond.rate}) needs {seconds_to_notice:g} s, but corosync drops a node after "
                    f"{limit:.1f} s, and a node without quorum resets itself after {FENCED:g} s"
                )
                late.append((node, why))
            else:
                in_time.append(f"{node}: {bond.name}")
    if late:
        return wrong(*by_subject(_partners.code, late))
    if not in_time:
        return yes(f"no bond negotiates ({bonds.LACP}); others: {', '.join(without_lacp) or 'none'}")
    fast = bonds.NOTICED["fast"]
    return yes(f"{'; '.join(in_time)}: missed after {fast:g} s, and corosync waits {limit:.1f} s")
