"""The switch behind each NIC of a node, if the node runs lldpd. We neither install nor start it.

Source: lldpcli(8), format ``keyvalue``.
"""

import re
from dataclasses import dataclass

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ending_by
from pytest_pveha.handles.shell_reading import whatever_printed

_CHASSIS = re.compile(r"^lldp\.(?P<nic>\S+?)\.chassis\.(?P<key>mac|local|name)=(?P<value>.+)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Neighbour:
    """The device at the other end of a cable."""

    chassis: str
    """Its chassis id. The members of a stack may share one."""
    name: str
    """Its system name; the chassis id if it announces none."""


def neighbours(node: Node, deadline: Deadline | None = None) -> dict[str, Neighbour]:
    """Return the neighbour of each NIC; nothing if the node has no lldpd."""
    reading = whatever_printed(*ending_by(deadline), "lldpctl", "-f", "keyvalue")
    return parse_neighbours(node.ask_all(deadline, reading).of(reading))


def parse_neighbours(text: str) -> dict[str, Neighbour]:
    """Parse the output of ``lldpctl -f keyvalue``.

    A NIC that hears several devices is left out, because the switch next to it only passes their announcements on.
    """
    ids: dict[str, set[str]] = {}
    names: dict[str, str] = {}
    for line in _CHASSIS.finditer(text):
        if line["key"] == "name":
            names[line["nic"]] = line["value"].strip()
        else:
            ids.setdefault(line["nic"], set()).add(line["value"].strip())
    return {nic: Neighbour(min(heard), names.get(nic, min(heard))) for nic, heard in ids.items() if len(heard) == 1}
