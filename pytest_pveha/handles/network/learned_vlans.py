"""The VLANs in which a node has heard its guests: bridge(8), ``fdb show``.

A VLAN-aware bridge notes each source address with its port and VLAN, and forgets it after five minutes of silence
(iproute2, bridge/fdb.c, print_fdb). ``dynamic`` leaves out the port's own address, which is listed for every VLAN.
Any other bridge notes no VLAN, so we listen there ourselves.
"""

import re
from collections.abc import Iterable
from typing import Final

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles import programs
from pytest_pveha.handles.backup.closed_network import port_of
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.waiting_program import WaitingProgram
from pytest_pveha.terms.guest_id import GuestId

_LISTENER: Final = WaitingProgram("the listener for VLAN tags", programs.joined("tagged_frames.py"))
_SECONDS: Final = 3

_ENTRY = re.compile(r"^\S+ dev (?:tap|veth|fwpr)(?P<vmid>\d+)[ip](?P<nic>\d+) vlan (?P<vlan>\d+) ", re.MULTILINE)
"""With Proxmox's firewall, a NIC's port on the bridge is ``fwprIDpN`` (pve-common, Network.pm)."""

LearnedVlans = dict[tuple[str, str], set[int]]
"""A guest's VMID and the key of its NIC, such as ``net0`` → the VLANs of its frames."""


def read(node: Node) -> LearnedVlans:
    """Return the VLANs in which the node's guests have sent lately. Raises SiteError."""
    return parse(node.command(None, "bridge", "fdb", "show", "dynamic"))


def listen(node: Node, nics: Iterable[tuple[str, str]], deadline: Deadline) -> LearnedVlans:
    """Return the VLANs in which these NICs send within a few seconds. Each is a guest and a key. Raises SiteError."""
    ports = {port_of(sid, key): (str(GuestId.of(sid).number), key) for sid, key in nics}
    heard = _LISTENER.report(node, deadline, ports=sorted(ports), seconds=_SECONDS)
    return {nic: set(heard.values[port]) for port, nic in ports.items() if port in heard.values}


def parse(listing: str) -> LearnedVlans:
    learned: LearnedVlans = {}
    for entry in _ENTRY.finditer(listing):
        learned.setdefault((entry["vmid"], f"net{entry['nic']}"), set()).add(int(entry["vlan"]))
    return learned
