"""Firewall rules of ours on a node that drop traffic from and to some addresses.

They use nft if the node has it, otherwise iptables, which every PVE node has. All rules of a fault are in one table, or
one chain, of its own name, so removing them can't touch other rules. A reboot removes them, too.

nft gets the rules as text, not as JSON (``nft -j``): both are applied in one transaction, and the text is shorter and
is what operators see in ``nft list ruleset``.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from ipaddress import ip_address

from pytest_pveha.clock import Deadline
from pytest_pveha.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ShellLine, each_of, quote, whatever_comes

EARLY = -300
"""Before connection tracking and all other rules, so that no other rule accepts the traffic (nft(8), hooks)."""


@dataclass(frozen=True, slots=True)
class Traffic:
    """Traffic with these addresses: all of it, only these UDP ports, or only this TCP service."""

    addresses: tuple[str, ...]
    udp: tuple[int, int] | None = None
    incoming: bool = True
    outgoing: bool = True
    tcp: int | None = None
    """A port that the other side listens on."""

    def ports(self, *, leaving: bool) -> tuple[str, str, str] | None:
        """Return the protocol, the end (dport or sport), and the port or range; None for all packets."""
        if self.tcp is not None:
            return "tcp", "dport" if leaving else "sport", str(self.tcp)
        return None if self.udp is None else ("udp", "dport", f"{self.udp[0]}-{self.udp[1]}")


def add(node: Node, tag: str, *traffic: Traffic, deadline: Deadline) -> None:
    """Make the node drop all that traffic. ProtocolError if it has neither nft nor iptables."""
    match _tool(node, deadline):
        case "nft":
            node.act(deadline, "nft", "-f", "-", input=_ruleset(tag, traffic))
        case "iptables":
            for words in _chains(tag, traffic):
                node.act(deadline, *words)
        case _:
            raise ProtocolError(f"node {node.name} has neither nft nor iptables: its network cannot be cut by rules")


def add_script(node: Node, tag: str, path: str, *traffic: Traffic, deadline: Deadline) -> tuple[ShellLine, ...]:
    """Return shell lines that do what ``add`` does. Writes what they read to that path on the node."""
    if _tool(node, deadline) != "nft":
        return tuple(quote(*words) for words in _chains(tag, traffic))
    node.disk.write(path, _ruleset(tag, traffic), deadline)
    return (quote("nft", "-f", path),)


def exist(node: Node, tag: str, deadline: Deadline) -> bool:
    """Return whether the node has rules of that tag."""
    if _tool(node, deadline) == "nft":
        return f"table inet {_table(tag)}" in node.command(deadline, "nft", "list", "tables").splitlines()
    return any(
        f"-N {tag}" in node.command(deadline, tool, "-w", "-S").splitlines() for tool in ("iptables", "ip6tables")
    )


def remove(node: Node, tag: str, deadline: Deadline) -> None:
    """Remove the rules of that tag from the node."""
    if exist(node, tag, deadline):
        node.act(deadline, "sh", "-c", each_of(*undo_script(tag)))


def undo_script(tag: str) -> tuple[ShellLine, ...]:
    """Return shell lines that remove the rules of that tag, whichever tool created them. Missing rules are no error."""
    lines = [whatever_comes(quote("nft", "delete", "table", "inet", _table(tag)))]
    for tool in ("iptables", "ip6tables"):
        for words in (("-D", "INPUT", "-j", tag), ("-D", "OUTPUT", "-j", tag), ("-F", tag), ("-X", tag)):
            lines.append(whatever_comes(quote(tool, "-w", *words)))
    return tuple(lines)


def _tool(node: Node, deadline: Deadline) -> str:
    """Return ``nft`` or ``iptables``, whichever the node has; empty for neither."""
    for tool in ("nft", "iptables"):
        try:
            node.command(deadline, "sh", "-c", quote("command", "-v", tool))
        except ProtocolError:
            continue
        return tool
    return ""


def _table(tag: str) -> str:
    return tag.replace("-", "_")


def _families(addresses: Iterable[str]) -> dict[int, list[str]]:
    by_version: dict[int, list[str]] = {}
    for address in addresses:
        by_version.setdefault(ip_address(address).version, []).append(address)
    return by_version


def _ruleset(tag: str, traffic: Sequence[Traffic]) -> str:
    chains = []
    for name, hook, which in (("from", "input", "saddr"), ("to", "output", "daddr")):
        rules = [rule for part in traffic for rule in _rules(part, which, leaving=hook == "output")]
        if rules:
            head = f"        type filter hook {hook} priority {EARLY}; policy accept;"
            chains.append("\n".join((f"    chain {name} {{", head, *rules, "    }")))
    name = f"table inet {_table(tag)}"
    # one transaction: creates the table if needed, and deletes it first, because nft adds to existing rules (seen)
    return "\n".join((name, f"delete {name}", f"{name} {{", *chains, "}", ""))


def _rules(traffic: Traffic, which: str, *, leaving: bool) -> list[str]:
    if not (traffic.outgoing if leaving else traffic.incoming):
        return []
    ports = traffic.ports(leaving=leaving)
    match = f" {' '.join(ports)}" if ports else ""
    return [
        f"        {'ip' if version == 4 else 'ip6'} {which} {{ {', '.join(addresses)} }}{match} counter drop"
        for version, addresses in _families(traffic.addresses).items()
    ]


def _chains(tag: str, traffic: Sequence[Traffic]) -> list[tuple[str, ...]]:
    commands: list[tuple[str, ...]] = []
    for version, tool in ((4, "iptables"), (6, "ip6tables")):
        parts = [part for part in traffic if version in _families(part.addresses)]
        if not parts:
            continue
        commands.append((tool, "-w", "-N", tag))
        for part in parts:
            into, out = (_match(part.ports(leaving=leaving)) for leaving in (False, True))
            for address in _families(part.addresses)[version]:
                commands += [(tool, "-w", "-A", tag, "-s", address, *into, "-j", "DROP")] * part.incoming
                commands += [(tool, "-w", "-A", tag, "-d", address, *out, "-j", "DROP")] * part.outgoing
        commands += [(tool, "-w", "-I", "INPUT", "-j", tag)] * any(part.incoming for part in parts)
        commands += [(tool, "-w", "-I", "OUTPUT", "-j", tag)] * any(part.outgoing for part in parts)
    return commands


def _match(ports: tuple[str, str, str] | None) -> tuple[str, ...]:
    if ports is None:
        return ()
    protocol, end, numbers = ports
    return ("-p", protocol, f"--{end}", numbers.replace("-", ":"))
