"""Whether a node's network finds its cards under their names when it boots.

Cards are named anew at each boot. A newer systemd or kernel, or a firmware that tells more, gives some of them another
name, and a bridge whose port is called otherwise is cut off. Sources: systemd.link(5), ``NamePolicy`` and ``Name``;
systemd.net-naming-scheme(7); 99-default.link of systemd 252 and 257; udev 252, ``udevadm test-builtin net_id``, which
only reads; interfaces(5) as ifupdown2 has it; pve-manager, pve_network_interface_pinning.pm.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from pytest_pveha.clock import Deadline
from pytest_pveha.handles.boot import NETWORK
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import one_of, quote
from pytest_pveha.handles.shell_reading import Reading, good, printed, whatever_printed

_PORTS = frozenset({"bridge-ports", "bond-slaves", "slaves", "ovs-bonds", "vlan-raw-device"})
"""Options whose values are links that must be there."""
_MADE = frozenset({*_PORTS, "ovs-type", "vxlan-id", "link-type", "bridge-vlan-aware"})
"""Options of links that the network's start makes itself."""
_PATTERNS = frozenset({"glob", "regex"})
_GIVEN_BY_KERNEL = re.compile(r"(?:eth|wlan|ib)\d+")
"""Where udev names nothing (``net.ifnames=0``)."""
_ORDER = ("ID_NET_NAME_FROM_DATABASE", "ID_NET_NAME_ONBOARD", "ID_NET_NAME_SLOT", "ID_NET_NAME_PATH")
"""Of these the first is taken."""
_PINS = ("/etc/systemd/network", "/usr/local/lib/systemd/network", "/etc/udev/rules.d")
_NETWORK, _LINKS = printed("cat", NETWORK), printed("ip", "-o", "link", "show")
_PINNING = whatever_printed("grep", "-rsiHE", "name|address", *_PINS)
_PINNED = re.compile(r'^\s*Name=(\S+)|\bNAME:?="([^"]+)"')
_ADDRESS = re.compile(r"\b(?:[0-9a-f]{2}:){5}[0-9a-f]{2}\b", re.IGNORECASE)
_PERMANENT = re.compile(rf"\bpermaddr ({_ADDRESS.pattern})", re.IGNORECASE)
_OF_LINK = re.compile(rf"\blink/ether ({_ADDRESS.pattern})", re.IGNORECASE)
_OWN_POLICY = re.compile(r"^[^:\n]+:\s*NamePolicy=", re.MULTILINE)
_LINK = re.compile(r"^\d+: ([^:@\s]+)")
_OTHER_NAME = re.compile(r"\baltname (\S+)")


@dataclass(frozen=True, slots=True)
class Link:
    """A link as the kernel has it now."""

    name: str
    address: str
    """Its hardware's own; empty where it has none."""


def lost_cards(node: Node, deadline: Deadline) -> list[str]:
    """The links of the node whose card the next boot doesn't find by its name, each in words."""
    answers = node.ask_all(deadline, _NETWORK, _LINKS, _PINNING)
    wanted = cards(answers.of(_NETWORK))
    if not wanted:
        return []
    links, said = dict(_links(answers.of(_LINKS))), answers.of(_PINNING)
    pinned = pins(said)
    asked = {card: _names(links[card].name) for card in wanted if card in links}
    replies = node.ask_all(deadline, *asked.values()) if asked else None
    lost = []
    for card, user in wanted.items():
        if card in pinned.values():
            continue
        if replies is None or card not in links:
            lost.append(f"{user} needs {card}, which no card is called")
            continue
        name = pinned.get(links[card].address) or next_name(
            card, replies.of(asked[card]), set(links) - {card}, own_policy=bool(_OWN_POLICY.search(said))
        )
        if name != card:
            lost.append(f"{user} needs {card}, which will be called {name}")
    return lost


def pins(text: str) -> dict[str, str]:
    """Hardware address → the name that the site gives that card, from lines ``PATH:LINE`` of its rules.

    A rule that tells its card in another way stands under its path.
    """
    names: dict[str, str] = {}
    addresses: dict[str, str] = {}
    for number, row in enumerate(text.split("\n")):
        path, _, line = row.partition(":")
        rule = path if path.endswith(".link") else f"{path} {number}"  # udev's rules are a line each
        if name := _PINNED.search(line):
            names[rule] = name[1] or name[2]
        if address := _ADDRESS.search(line):
            addresses[rule] = address[0].lower()
    return {addresses.get(rule, rule): name for rule, name in names.items()}


def next_name(card: str, names: Mapping[str, str], others: Collection[str], *, own_policy: bool) -> str:
    """The name that the next boot gives the card.

    Args:
        names: what udev can call it, by the property that says it; nothing for a link that isn't a card.
        others: the names of the node's other links.
        own_policy: whether the site chooses among them in its own way.
    """
    free = [names[kind] for kind in _ORDER if kind in names and names[kind] not in others]
    if not free or _GIVEN_BY_KERNEL.fullmatch(card) or (own_policy and card in names.values()):
        return card
    return free[0]


def cards(interfaces: str) -> dict[str, str]:
    """The links that the network's start needs and doesn't make itself → who needs each."""
    options: dict[str, dict[str, list[str]]] = {}
    addressed: set[str] = set()
    started: list[str] = []
    current: dict[str, list[str]] = {}
    for line in interfaces.replace("\\\n", " ").split("\n"):
        words = line.split()
        if not words or words[0].startswith("#"):
            continue
        if words[0] == "iface" and len(words) > 1:
            current = options.setdefault(words[1], {})
            if words[-1] in ("static", "dhcp"):
                addressed.add(words[1])
        elif words[0] == "auto" or words[0].startswith("allow-"):
            started += words[1:]
        elif words[0] not in ("source", "source-directory", "mapping"):
            current[words[0].replace("_", "-")] = words[1:]
    needed = {name: "its own address" for name in started if name in addressed}
    for user in started:  # whatever one needs is started too, and may need others
        given = options.get(user, {})
        for option in sorted(_PORTS & given.keys()):
            ports = [] if _PATTERNS & set(given[option]) else [port.partition(".")[0] for port in given[option]]
            needed |= dict.fromkeys(ports, user)
            started += [port for port in ports if port not in started]
    made = {name for name, given in options.items() if "." in name or ":" in name or not _MADE.isdisjoint(given)}
    return {card: user for card, user in needed.items() if card not in made | {"lo", "none"}}


def _links(text: str) -> Iterator[tuple[str, Link]]:
    """Every name of every link, from ``ip -o link show``."""
    for line in text.split("\n"):
        if found := _LINK.match(line):
            own = _PERMANENT.search(line) or _OF_LINK.search(line)  # a bond gives its members another one
            link = Link(found[1], own[1].lower() if own else "")
            yield from ((name, link) for name in (found[1], *_OTHER_NAME.findall(line)))


def _names(link: str) -> Reading[Mapping[str, str]]:
    """What udev can call that link; nothing if it is none of a card."""
    line = one_of(
        quote("udevadm", "test-builtin", "net_id", f"/sys/class/net/{link}"),
        quote("test", "-e", f"/sys/devices/virtual/net/{link}"),
    )
    return Reading(
        lambda _: line,
        lambda node, result: {
            key: value
            for key, _, value in (
                row.partition("=") for row in good(node, line, result).stdout.decode(errors="replace").split("\n")
            )
            if key.startswith("ID_NET_NAME_")
        },
    )
