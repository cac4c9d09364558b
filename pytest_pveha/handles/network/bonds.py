"""Bonds of network cards, as a node's kernel reports them.

Sources: Linux Documentation/networking/bonding.rst and drivers/net/bonding/bond_procfs.c (/proc/net/bonding/NAME);
ip(8) of iproute2 with -j -d (linkinfo). IEEE 802.1AX, 6.4.4: a partner times out after three of its periods, which last
1 s or 30 s. The kernel doesn't know the bonds of Open vSwitch, so a node that uses it and has no other bond can't be
read.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import Node

LACP = "802.3ad"

OPEN_VSWITCH = "openvswitch"
"""The kind of Open vSwitch's links (ip-link(8))."""

NOTICED = {"slow": 90.0, "fast": 3.0}
"""Seconds of silence from the partner after which the bond drops a member, by LACP rate."""

_MODE = re.compile(r"^Bonding Mode: (?P<mode>\S.*)$", re.MULTILINE)
_NAME = re.compile(r"[A-Za-z0-9_.-]{1,15}")
_NOBODY = "00:00:00:00:00:00"
_IN_USE = 0x10 | 0x20
"""The bits "collecting" and "distributing" of a port's state in its LACPDU (IEEE 802.1AX, 6.4.2.3)."""


@dataclass(frozen=True, slots=True)
class Member:
    """A network card in a bond."""

    name: str
    up: bool
    """Whether the bond considers its link up."""
    aggregator: int | None = None
    """The id of the group of links that it works with; None without LACP."""
    agreed: bool = True
    """Whether the partner accepts traffic on this link; True without LACP."""
    link: str = field(default="", compare=False)
    """The link's state in the kernel's words: ``up``, ``going down``, ``down``, or during ``updelay`` ``going
    back``."""
    failures: int = field(default=0, compare=False)
    """How often the bond has given its link up."""


@dataclass(frozen=True, slots=True)
class Card:
    """The name of a member and of its bond."""

    bond: str
    name: str


@dataclass(frozen=True, slots=True)
class Bond:
    """Several network cards that work as one."""

    name: str
    lacp: bool
    up: bool
    members: tuple[Member, ...]
    watched: bool
    """Whether the kernel checks the links, by MII or ARP."""
    rate: str = ""
    """How often the partner must send, ``slow`` or ``fast``; empty without LACP."""
    aggregator: int | None = None
    """The id of the group of links in use; None without LACP."""
    partner: bool = True
    """Whether the switch uses LACP, too."""
    active: str = field(default="", compare=False)
    """The one member in use if the mode is active-backup; otherwise empty."""
    min_links: int = 0
    """With fewer members in use, an LACP bond goes down."""

    def carries(self, member: Member) -> bool:
        """Return whether that member carries traffic, or could at once."""
        return not self.idle(member)

    @property
    def in_use(self) -> list[str]:
        """The names of the members that carry traffic now."""
        return [member.name for member in self.members if self.carries(member) and self.active in ("", member.name)]

    def idle(self, member: Member) -> str:
        """Return why that member can't carry traffic; empty if it can."""
        if not member.up:
            return f"a link that is {member.link}" if member.link.startswith("going") else "no link"
        if self.lacp and (member.aggregator is None or member.aggregator != self.aggregator):
            return "an aggregator alone"
        return "" if member.agreed else "a partner that does not let it carry"


def why_not_alone(bond: Bond) -> str:
    """Return why the members of that bond can't take turns now; empty if they can."""
    if sum(map(bond.carries, bond.members)) < 2:
        return f"{bond.name} has no two members that could carry"
    if bond.active:
        return ""
    if not bond.watched:
        return f"{bond.name} doesn't watch its links; set bond-miimon 100"
    if not bond.partner:
        return f"the switch doesn't respond to the LACP of {bond.name}"
    return f"{bond.name} needs {bond.min_links} members (min_links)" if bond.min_links > 1 else ""


def bonds(node: Node, deadline: Deadline | None = None) -> tuple[Bond, ...]:
    """Return the node's bonds by name; empty if it has none."""
    names = bond_names(node.name, node.command(deadline, "ip", "-j", "-d", "link", "show"))
    return tuple(bond(node, name, deadline) for name in names)


def cards(node: Node, deadline: Deadline | None = None) -> tuple[Card, ...]:
    """Return every member of every bond of the node."""
    return tuple(Card(bond.name, member.name) for bond in bonds(node, deadline) for member in bond.members)


def bond(node: Node, name: str, deadline: Deadline | None = None) -> Bond:
    """Return that bond's present state."""
    if not _NAME.fullmatch(name):
        raise ProtocolError(f"node {node.name}: a bond is called {name[:60]!r}")
    return parse_bond(node.name, name, node.command(deadline, "cat", f"/proc/net/bonding/{name}"))


def bond_names(node: str, text: str) -> list[str]:
    """Return the names of the bonds in the output of ``ip -j -d link show``."""
    try:
        rows = [row for row in json.loads(text) if row]  # some versions print {} for links that they filter out
        names = {str(row["ifname"]): (row.get("linkinfo") or {}).get("info_kind") for row in rows}
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise ProtocolError(f"node {node}: `ip -j -d link show` names no links: {text.strip()[:80]!r}") from error
    if not names:
        raise ProtocolError(f"node {node}: `ip -j -d link show` names no link, not even its own")
    return bonds_among(node, names)


def bonds_among(node: str, kinds: Mapping[str, object]) -> list[str]:
    """Return the bonds among a node's links, which are given with their kinds."""
    bonded = sorted(name for name, kind in kinds.items() if kind == "bond")
    if not bonded and (foreign := [name for name, kind in kinds.items() if kind == OPEN_VSWITCH]):
        raise ProtocolError(
            f"node {node}: its network is Open vSwitch's ({foreign[0]}), whose bonds can't be read; look at "
            f"`ovs-appctl bond/show` there"
        )
    return bonded


def parse_bond(node: str, name: str, text: str) -> Bond:
    """Parse /proc/net/bonding/NAME."""
    head, *member_parts = re.split(r"^Slave Interface: ", text, flags=re.MULTILINE)
    mode = _MODE.search(head)
    try:
        if mode is None or not member_parts:
            # the handler below turns a KeyError into a message about what is missing
            raise KeyError("Bonding Mode")
        lacp = LACP in mode["mode"]
        aggregator_part = head.partition("Active Aggregator Info:")[2]
        if lacp and not aggregator_part and "has no active aggregator" not in head:
            raise KeyError("which links are in use, as it does to root")
        return Bond(
            name=name,
            lacp=lacp,
            up=_value(head, "MII Status") == "up",
            members=tuple(_member(part, lacp=lacp) for part in member_parts),
            # whether the bond monitors its links at all
            watched=any(float(_value(head, f"{way} Polling Interval (ms)", "0")) > 0 for way in ("MII", "ARP")),
            rate=_value(head, "LACP rate") if lacp else "",
            aggregator=int(_value(aggregator_part, "Aggregator ID")) if lacp and aggregator_part else None,
            # with LACP: whether a switch answers
            partner=not lacp or _value(aggregator_part, "Partner Mac Address", _NOBODY) != _NOBODY,
            # balance-tlb and balance-alb name an active member too, but send over all
            active=_value(head, "Currently Active Slave", "") if "active-backup" in mode["mode"] else "",
            min_links=int(_value(head, "Min links", "0")),
        )
    except (KeyError, ValueError) as error:
        raise ProtocolError(
            f"node {node}: /proc/net/bonding/{name} does not say {error}: {' '.join(text.split())[:80]!r}"
        ) from error


def _member(text: str, *, lacp: bool) -> Member:
    """Parse one member's part of /proc/net/bonding/NAME. Raises KeyError or ValueError for a missing or bad field."""
    name = text.partition("\n")[0].strip()
    if not _NAME.fullmatch(name):
        raise KeyError("Slave Interface")
    aggregator: Any = int(_value(text, "Aggregator ID")) if lacp and "Aggregator ID: N/A" not in text else None
    link = _value(text, "MII Status")
    # our own end's state comes before the partner's; if it isn't shown, the port counts as in use
    state = int(_value(text.partition("details partner lacp pdu:")[0], "port state", str(_IN_USE)))
    # ``agreed``: LACP has put the port to use, by the bits of its state
    agreed = not lacp or state & _IN_USE == _IN_USE
    failures = int(_value(text, "Link Failure Count", "0"))
    return Member(name, up=link == "up", aggregator=aggregator, agreed=agreed, link=link, failures=failures)


def _value(text: str, key: str, otherwise: str | None = None) -> str:
    line = re.search(rf"^[ \t]*{re.escape(key)}:[ \t]*(\S.*?)[ \t]*$", text, re.MULTILINE)
    if line is not None:
        return line[1]
    if otherwise is None:
        raise KeyError(key)
    return otherwise
