"""The servers that the nodes use, and by which addresses guests can be recognised as such a server.

Sources: resolv.conf(5); chronyc(1) (``-c``: mode, state, address, …); timedatectl(1); ip-neighbour(8); pct.conf(5);
qm.conf(5); the REST schema of PVE 9 (``…/agent/network-get-interfaces``, ``…/lxc/{vmid}/interfaces``).
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.handles.json_reply import some_rows
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage.storages import MOUNTED_AT, mounts

_MAC = re.compile(r"(?:[0-9a-f]{2}:){5}[0-9a-f]{2}")
_CONFIGURED = re.compile(r"\bip6?=([0-9a-fA-F.:]+)")
_REPORTED = frozenset({"ip-address", "inet", "inet6"})
_NO_MAC = "00:00:00:00:00:00"

Cards = Mapping[tuple[str, str], frozenset[IPv4Interface | IPv6Interface]]
"""Name and MAC address of each of a guest's network cards → its IP addresses with their networks."""


def name_servers(node: Node, deadline: Deadline | None = None) -> tuple[str, ...]:
    """Return the addresses of the node's name servers, without its own."""
    return _usable_addresses(resolvers(node, deadline))


def resolvers(node: Node, deadline: Deadline | None = None) -> list[str]:
    """Return the node's name servers as they are configured, also its own."""
    lines = (line.split() for line in node.command(deadline, "cat", "/etc/resolv.conf").splitlines())
    return [words[1] for words in lines if words[:1] == ["nameserver"] and len(words) > 1]


def names_in_hosts(node: Node, deadline: Deadline | None = None) -> set[str]:
    """Return the names that the node finds without a name server, in lower case (hosts(5))."""
    names: set[str] = set()
    for line in node.command(deadline, "cat", "/etc/hosts").lower().splitlines():
        names.update(line.partition("#")[0].split()[1:])
    return names


def is_address(host: str) -> bool:
    """Return whether the host is given by its IP address."""
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


def is_ipv4(host: str) -> bool:
    return is_address(host) and ip_address(host).version == 4


def gateways(node: Node, deadline: Deadline | None = None) -> tuple[str, ...]:
    """Return the routers in the node's routes, for IPv4 and IPv6 (ip-route(8))."""
    routes = node.command(deadline, "ip", "route", "show", "table", "all")
    return tuple(dict.fromkeys(re.findall(r"\bvia (?:inet6? )?([0-9a-f.:]+)", routes)))


def time_servers(node: Node, deadline: Deadline | None = None) -> tuple[str, ...]:
    """Return the addresses of the servers that the node gets its time from. ProtocolError if neither chrony nor
    systemd-timesyncd tells."""
    try:
        rows = [line.split(",") for line in node.command(deadline, "chronyc", "-n", "-c", "sources").splitlines()]
    except ProtocolError:
        words = ("timedatectl", "show-timesync", "--property=ServerAddress", "--value")
        return _usable_addresses(node.command(deadline, *words).split())
    # chrony's columns are mode, state and address; the modes ^ and = are servers and peers, but no local clocks
    return _usable_addresses(row[2] for row in rows if len(row) > 2 and row[0] in ("^", "="))


def file_servers(node: Node, deadline: Deadline | None = None) -> dict[str, str]:
    """Return the server's address for each network file system that the node has mounted, except its storages."""
    servers = {}
    for mount in mounts(node.command(deadline, "cat", "/proc/mounts")):
        if not mount.target.startswith(MOUNTED_AT) and (addresses := _usable_addresses([mount.option("addr") or ""])):
            servers[mount.target] = addresses[0]
    return servers


def resolved(node: Node, host: str, deadline: Deadline | None = None) -> tuple[str, ...]:
    """Return the addresses at which that node finds a host. ProtocolError if it finds none."""
    if plain := _usable_addresses([host]):
        return plain
    lines = node.command(deadline, "getent", "ahosts", host).splitlines()
    return _usable_addresses(line.split()[0] for line in lines if line.split())


def one_address(nodes: Iterable[Node], host: str, deadline: Deadline | None = None) -> str:
    """Resolve the host on one node after another. Return the name itself if none finds exactly one address."""
    if is_address(host):
        return host
    for node in nodes:
        with suppress(SiteError):
            if len(addresses := resolved(node, host, deadline)) == 1:
                return addresses[0]
    return host


def neighbours(node: Node, address: str, deadline: Deadline | None = None) -> frozenset[str]:
    """Return the MAC addresses for this IP address in the node's neighbour table. Behind a router there are none."""
    words = node.command(deadline, "ip", "neigh", "show", "to", address).lower().split()
    return frozenset(word for word in words if _MAC.fullmatch(word))


def configured(config: Mapping[str, str]) -> frozenset[str]:
    """Return the MAC and IP addresses that a guest's configuration gives to its network cards."""
    lines = [value for key, value in config.items() if re.fullmatch(r"(?:net|ipconfig)\d+", key)]
    macs = {mac for card in lines for mac in _MAC.findall(card.lower())}
    return frozenset(macs | set(_usable_addresses(text for card in lines for text in _CONFIGURED.findall(card))))


def reported(reply: object) -> frozenset[str]:
    """Return every IP address in a guest's own list of its network cards."""
    return frozenset(_usable_addresses(_address_texts(reply)))


def cards(reply: object, where: str) -> Cards:
    """Parse a guest's own list of its NICs into (name, MAC address) → IP addresses. Leave out those without a MAC.

    A container's NIC may have only ``hwaddr``, ``inet`` and ``inet6``.
    """
    by_card = {}
    for card in some_rows(reply.get("result") if isinstance(reply, dict) else reply, where):
        texts = [f"{row.word('ip-address', '')}/{row.word('prefix', '')}" for row in card.rows("ip-addresses")]
        addresses = set[IPv4Interface | IPv6Interface]()
        for text in (*texts, card.word("inet", ""), card.word("inet6", "")):
            with suppress(ValueError):
                addresses.add(ip_interface(text))
        if (mac := card.word("hardware-address", "") or card.word("hwaddr", "")) not in ("", _NO_MAC):
            by_card[card.word("name", ""), mac.lower()] = frozenset(addresses)
    return by_card


def is_mac(address: str) -> bool:
    """Return whether this one of the ``configured`` addresses is a MAC address."""
    return _MAC.fullmatch(address) is not None


def _address_texts(part: object) -> Iterator[str]:
    """Yield the text under each key for an IP address, at any depth of a reply."""
    if isinstance(part, dict):
        for key, value in part.items():
            if key in _REPORTED and isinstance(value, str):
                yield value
            else:
                yield from _address_texts(value)
    elif isinstance(part, list):
        for entry in part:
            yield from _address_texts(entry)


def _usable_addresses(texts: Iterator[str] | list[str]) -> tuple[str, ...]:
    """Return the usual form of each address among these texts, without those that every machine has."""
    addresses = dict[str, None]()
    for text in texts:
        try:
            address = ip_interface(text.partition("%")[0]).ip
        except ValueError:
            continue
        if not (address.is_loopback or address.is_link_local or address.is_unspecified):
            addresses[str(address)] = None
    return tuple(addresses)


def is_public(address: str) -> bool:
    """Return whether the address belongs to the public internet."""
    return ip_address(address).is_global


def host_of(server: str) -> str:
    """Return a storage's server without brackets and port."""
    if server.startswith("["):
        return server[1:].partition("]")[0]
    return server.partition(":")[0] if server.count(":") == 1 else server
