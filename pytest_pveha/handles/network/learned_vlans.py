"""The VLANs in which a node's bridges have heard its guests: bridge(8), ``fdb show``.

A VLAN-aware bridge notes each source address with its port and VLAN, and forgets it after five minutes of silence
(iproute2, bridge/fdb.c, print_fdb). ``dynamic`` leaves out the port's own address, which is listed for every VLAN.
"""

import re

from pytest_pveha.handles.node import Node

_ENTRY = re.compile(r"^\S+ dev (?:tap|veth|fwpr)(?P<vmid>\d+)[ip](?P<nic>\d+) vlan (?P<vlan>\d+) ", re.MULTILINE)
"""With Proxmox's firewall, a NIC's port on the bridge is ``fwprIDpN`` (pve-common, Network.pm)."""

LearnedVlans = dict[tuple[str, str], set[int]]
"""A guest's VMID and the key of its NIC, such as ``net0`` → the VLANs of its frames."""


def read(node: Node) -> LearnedVlans:
    """Return the VLANs in which the node's guests have sent lately. Raises SiteError."""
    return parse(node.command(None, "bridge", "fdb", "show", "dynamic"))


def parse(listing: str) -> LearnedVlans:
    learned: LearnedVlans = {}
    for entry in _ENTRY.finditer(listing):
        learned.setdefault((entry["vmid"], f"net{entry['nic']}"), set()).add(int(entry["vlan"]))
    return learned
