"""The NICs that a node's network configuration needs.

Sources: interfaces(5) and ifupdown/networkinterfaces.py of ifupdown2 3.0; PVE Administration Guide, "Network
Configuration" and "Open vSwitch".
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase

from pytest_pveha.clock import Deadline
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
    files, to_scan = {NETWORK: interfaces}, [NETWORK]
    for path in to_scan:
        for directory, named in _SOURCE.findall(files[path]):
            pattern = posixpath.normpath(posixpath.join(posixpath.dirname(path), named, "*" if directory else ""))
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


def cards(interfaces: str) -> dict[str, str]:
    """Return each NIC that this text of interfaces(5) needs, with the bridge, bond or address that needs it.

    Links that the network's start creates itself, such as bridges and tunnels, aren't NICs.
    """
    options: dict[str, dict[str, list[str]]] = {}
    started: list[str] = []
    created = {"lo", "none", "all"}
    name = ""
    for keyword, *rest in _lines(interfaces):
        if keyword == "iface" and rest:
            name = rest[0]
            options.setdefault(name, {}).setdefault("iface", []).extend(rest[1:])
        elif keyword == "auto" or keyword.startswith("allow-"):
            started += rest
        elif _COMMAND.search(" ".join(rest)):
            # a hook such as `pre-up ip link add` creates this interface, or the link that it names last
            created |= {
                name if "IFACE" in word else word for word in rest if "IFACE" in word or word in (name, rest[-1])
            }
        elif name:
            options[name].setdefault(keyword.replace("_", "-"), []).extend(rest)
    needed: dict[str, str] = {}
    for iface in started:  # the list grows: an interface's ports are started too, and may have ports
        its_options = options.get(iface, {})
        if "address" in its_options or {"static", "dhcp"} & {*its_options.get("iface", ())}:
            needed.setdefault(_base_link(iface), "its own address" if _base_link(iface) == iface else iface)
        for master in (its_options[option][0] for option in _MASTERS if its_options.get(option)):
            needed.setdefault(_base_link(iface), master)
        for option in sorted(_PORTS & its_options.keys()):
            ports = [] if _PATTERNS & set(its_options[option]) else its_options[option]
            needed |= {_base_link(port): iface for port in ports}
            started += [link for port in ports for link in (port, _base_link(port)) if link not in started]
    created |= {link for link, its_options in options.items() if _is_created_at_start(its_options)}
    return {card: iface for card, iface in needed.items() if card not in created and _NAME.fullmatch(card)}


def _lines(interfaces: str) -> Iterator[list[str]]:
    return filter(None, (line.partition("#")[0].split() for line in interfaces.replace("\\\n", " ").split("\n")))


def _base_link(link: str) -> str:
    """Return the link below a VLAN (``eno1.30``) or an alias (``eno1:0``)."""
    return re.split("[.:]", link)[0]


def _is_created_at_start(given: dict[str, list[str]]) -> bool:
    """Return whether the network's start makes the link with these options. An ``OVSPort`` is a NIC."""
    return (
        not _MADE.isdisjoint(given)
        or given.get("ovs-type", ["OVSPort"]) != ["OVSPort"]
        or not {"ppp", "tunnel", "v4tunnel", "loopback"}.isdisjoint(given["iface"])
        or ("bond-mode" in given and "bond-master" not in given)
    )
