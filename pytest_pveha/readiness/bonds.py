"""Whether the nodes' bonds notice a lost link before the cluster does: asked, not tried.

A link that goes down is seen within the MII interval. A partner that dies silently, its light still on, is only missed
by LACP, after three periods (IEEE 802.1AX, 6.4.4): until then the bond goes on sending over that member.
No check here is a blocker: a site that lacks something of it may still be tested for all else.
"""

from __future__ import annotations

from pytest_pveha.errors import SiteError
from pytest_pveha.handles import bonds, corosync
from pytest_pveha.handles.guest import Nodes
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import READ, Observer
from pytest_pveha.readiness.check import check, check_of_nodes

FENCED = 60.0
"""Seconds without quorum after which a node's watchdog resets it (pve-ha-manager, watchdog-mux.c)."""


@check(
    "bond-members",
    "Every bond has all its members",
    "plug in what is out; bond-miimon 100",
    about="bonds",
    again=60.0,
)
def _lost_links(observer: Observer) -> Answer:
    """Each bond monitors its links, and all its members have a link."""
    wrong, there = [], []
    for node in observer.site.nodes:
        try:
            node_bonds = bonds.bonds(node, observer.site.clock.deadline(READ))
        except SiteError as error:
            return cant_tell(str(error))
        for bond in node_bonds:
            there.append(f"{node.name}: {bond.name} ({', '.join(member.name for member in bond.members)})")
            if not bond.watched:
                wrong.append(f"{node.name}: {bond.name} doesn't monitor its links (MII and ARP intervals are 0)")
            if not bond.partner:
                wrong.append(f"{node.name}: {bond.name} uses LACP, but the switch doesn't answer")
            wrong += [
                f"{node.name}: {member.name} of {bond.name} has {why}"
                for member in bond.members
                if (why := bond.idle(member))
            ]
            if len(bond.members) < 2:
                wrong.append(f"{node.name}: {bond.name} has only one member")
    if wrong:
        return no("; ".join(wrong))
    return yes("; ".join(there) or "no node has a bond")


@check_of_nodes(
    "lacp-rate", "Bonds notice a silent partner in time", "set bond-lacp-rate fast, on the switch too", about="bonds"
)
def _partners(observer: Observer, nodes: Nodes) -> Answer:
    """Each bond with LACP notices a silent partner before corosync forms a membership without the node."""
    clock = observer.site.clock
    ring = corosync.ring(observer.site.cluster, clock.deadline(READ))
    limit = ring.token + ring.consensus
    late, negotiated, others = [], [], []
    for node in nodes:
        try:
            node_bonds = bonds.bonds(node, clock.deadline(READ))
        except SiteError as error:
            return cant_tell(str(error))
        for bond in node_bonds:
            noticed = bonds.NOTICED.get(bond.rate)
            if not bond.lacp:
                others.append(f"{node.name}: {bond.name}")
            elif noticed is None:
                return cant_tell(f"{node.name}: {bond.name} asks at rate {bond.rate!r}, which we do not know")
            elif noticed >= limit:
                late.append(f"{node.name}: {bond.name} ({bond.rate})")
            else:
                negotiated.append(f"{node.name}: {bond.name}")
    if late:
        slow = bonds.NOTICED["slow"]
        return no(
            f"{'; '.join(late)}: a silent partner is noticed after 3 × {slow / 3:g} s = {slow:g} s, and all "
            f"that the bond sends over that member until then is lost; without a node corosync forms its membership "
            f"after token {ring.token:g} s + consensus {ring.consensus:g} s = {limit:.1f} s, and a node without quorum "
            f"is reset after {FENCED:g} s, so it would be fenced {slow - FENCED:g} s before its bond moves over"
        )
    if not negotiated:
        return yes(f"no bond negotiates ({bonds.LACP}); others: {', '.join(others) or 'none'}")
    fast = bonds.NOTICED["fast"]
    return yes(f"{'; '.join(negotiated)}: missed after {fast:g} s, and corosync waits {limit:.1f} s")


# Copies of the first release's suites import this name.
BONDS = (_lost_links, _partners)
