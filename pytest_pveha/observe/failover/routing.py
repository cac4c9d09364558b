"""Which guests reach the world through their own node, because it routes or NATs for them. Pure.

Rented servers usually do (Proxmox VE Administration Guide: "Routed Configuration", "Masquerading (NAT) with iptables").
"""

from __future__ import annotations

from pytest_pveha.observe.failover.mobility import MobilityFacts


def routed_bridges(facts: MobilityFacts, sid: str) -> list[str]:
    """Return the guest's bridges on which its node probably routes for it. We don't read routes or NAT rules."""
    home, hardware = facts.state.running[sid], facts.hardware(sid)
    private = facts.private_bridges(home)
    found = {bridge for bridge, gateway in hardware.gateways if gateway in facts.addresses(home, bridge)}
    for bridge in {nic.link.bridge for nic in hardware.nics} & private:
        has_gateway = any(name == bridge for name, _ in hardware.gateways)
        if facts.addresses(home, bridge) or (has_gateway and not _has_router(facts, sid, bridge)):
            found.add(bridge)
    return sorted(found)


def _has_router(facts: MobilityFacts, sid: str, bridge: str) -> bool:
    """Return whether another guest of its node joins that bridge to a second one."""
    running = facts.state.running
    beside = (facts.hardware(other).bridges for other in running if other != sid and running[other] == running[sid])
    return any(bridge in bridges and len(bridges) > 1 for bridges in beside)
