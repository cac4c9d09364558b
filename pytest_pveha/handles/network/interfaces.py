"""The NICs that a node's network configuration needs.

Sources: interfaces(5) and ifupdown/networkinterfaces.py of ifupdown2 3.0; PVE Administration Guide, "Network
Configuration" and "Open vSwitch".
"""

import posixpath
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import NamedTuple

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.boot import NETWORK
from pytest_pveha.handles.shell_reading import Reading, whatever_printed

_PORTS = frozenset({"bridge-ports", "bond-slaves", "slaves", "ovs-bonds", "ovs-ports", "vlan-raw-device"})
"""Options whose values are links that must be there."""
_MASTERS = ("bond-master", "ovs-bridge")
"""Options by which a link names its user itself."""
_MADE = _PORTS | {"bridge-vlan-aware", "vxlan-id", "vlan-id", "vrf-table", "link-type", "veth-peer-name", "tunnel-mode"}
"""Options of links that the network's start makes itself."""
_PATTERNS = frozenset({"glob", "regex"})
_NAME = re.compile(r"[\w-]+")
"""A plain name, not a range or a part of a template."""
_COMMAND = re.compile(r"\b(?:link|tuntap|tunnel) add\b|\blink set\b.* name |\b(?:tunctl|mktun|wg-quick)\b")
"""A command that makes or renames a link."""
_SOURCE = re.compile(r"^[ \t]*source(-directory)?[ \t]+(\S+)", re.MULTILINE)


def lines_below(*words: str) -> Reading[str]:
    """Return a reading of all files below the folders among these words of grep, as lines ``PATH:LINE``."""
    return whatever_printed("grep", "-RsH", "", *words)


def by_file(output: str) -> dict[str, str]:
    """Return the text of each file in the output of ``lines_below``."""
    files: dict[str, str] = {}
    for path, _, line in (row.partition(":") for row in output.split("\n") if row):
        files[path] = f"{files.get(path, '')}{line}\n"
    return files


def with_sourced(node: Node, interfaces: str, deadline: Deadline) -> str:
    """Return the text of /etc/network/interfaces, followed by the files that it or one of them sources."""
    files = {NETWORK: interfaces}
    to_scan = [NETWORK]
    for path in to_scan:  # the list grows by each sourced file
        # ``directory`` is empty for ``source``, and set for ``source-directory``
        for directory, named in _SOURCE.findall(files[path]):
            pattern = posixpath.normpath(posixpath.join(posixpath.dirname(path), named, "*" if directory else ""))
            # the deepest folder before any wildcard
            folder = posixpath.dirname(re.split(r"[*?\[]", pattern)[0])
            reading = lines_below(f"--include={posixpath.basename(pattern)}", folder)
            for sourced, text in sorted(by_file(node.ask_all(deadline, reading).of(reading)).items()):
                if sourced not in files and _is_sourced(sourced, pattern, directory=bool(directory)):
                    files[sourced] = text
                    to_scan.append(sourced)
    return "\n".join(files.values())


def _is_sourced(path: str, pattern: str, *, directory: bool) -> bool:
    name = posixpath.basename(path)
    plain = _NAME.fullmatch(name) is not None if directory else not name.startswith(".")
    return plain and path.count("/") == pattern.count("/") and fnmatchcase(path, pattern)


class _Stanzas(NamedTuple):
    options: dict[str, dict[str, list[str]]]
    """Interface → option → its words. The option ``iface`` has the stanza's family and method."""
    started: list[str]
    """The interfaces of ``auto`` and ``allow-…`` lines."""
    made_by_hooks: set[str]


def cards(interfaces: str) -> dict[str, str]:
    """Return each NIC that this text of interfaces(5) needs, with the bridge, bond or address that needs it.

    Links that the network's start creates itself, such as bridges and tunnels, aren't NICs.
    """
    stanzas = _stanzas(interfaces)
    needed = _needed_links(stanzas)
    created = {link for link, options in stanzas.options.items() if _is_created_at_start(options)}
    no_nics = {"lo", "none", "all"} | stanzas.made_by_hooks | created
    return {card: iface for card, iface in needed.items() if card not in no_nics and _NAME.fullmatch(card)}


def _stanzas(interfaces: str) -> _Stanzas:
    """Parse a text of interfaces(5)."""
    options: dict[str, dict[str, list[str]]] = {}
    started: list[str] = []
    made_by_hooks = set()
    name = ""
    for keyword, *rest in _lines(interfaces):
        if keyword == "iface" and rest:
            name = rest[0]
            options.setdefault(name, {}).setdefault("iface", []).extend(rest[1:])
        elif keyword == "auto" or keyword.startswith("allow-"):
            started += rest
        elif _COMMAND.search(" ".join(rest)):
            # a hook such as `pre-up ip link add` creates this interface, or the link that it names last
            if any("IFACE" in word or word == name for word in rest):
                made_by_hooks.add(name)
            if "IFACE" not in rest[-1]:
                made_by_hooks.add(rest[-1])
        elif name:
            options[name].setdefault(keyword.replace("_", "-"), []).extend(rest)
    return _Stanzas(options, started, made_by_hooks)


def _needed_links(stanzas: _Stanzas) -> dict[str, str]:
    """Return each link that the started interfaces need, with the bridge, bond or address that needs it."""
    needed: dict[str, str] = {}
    started = list(stanzas.started)
    for iface in started:  # the list grows: an interface's ports are started too, and may have ports
        # the base of eno1.30 is eno1
        options = stanzas.options.get(iface, {})
        base = _base_link(iface)
        if "address" in options or {"static", "dhcp"}.intersection(options.get("iface", ())):
            needed.setdefault(base, "its own address" if base == iface else iface)
        for option in _MASTERS:  # options that name the bond or bridge above this link
            if masters := options.get(option):
                needed.setdefault(base, masters[0])
        for option in sorted(_PORTS & options.keys()):  # options that list the links below it
            if _PATTERNS.intersection(options[option]):  # a pattern names no certain port
                continue
            links_below = []
            for port in options[option]:
                needed[_base_link(port)] = iface
                links_below += [port, _base_link(port)]
            started += [link for link in links_below if link not in started]
    return needed


def _lines(interfaces: str) -> Iterator[list[str]]:
    return filter(None, (line.partition("#")[0].split() for line in interfaces.replace("\\\n", " ").split("\n")))


def _base_link(link: str) -> str:
    """Return the link below a VLAN (``eno1.30``) or an alias (``eno1:0``)."""
    return re.split("[.:]", link)[0]


def _is_created_at_start(given: dict[str, list[str]]) -> bool:
    """Return whether a stanza of interfaces(5) with these options creates a virtual link, and so names no NIC."""
    return (
        not _MADE.isdisjoint(given)  # an option of a bridge, bond, VLAN or the like
        or given.get("ovs-type", ["OVSPort"]) != ["OVSPort"]  # only an OVSPort is a NIC
        or not {"ppp", "tunnel", "v4tunnel", "loopback"}.isdisjoint(given["iface"])
        or ("bond-mode" in given and "bond-master" not in given)  # a bond, not one of its members
    )
