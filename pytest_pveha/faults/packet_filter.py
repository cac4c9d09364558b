"""Firewall rules of ours on a node that drop traffic from and to some addresses.

They use nft if the node has it, otherwise iptables, which every PVE node has. All rules of a fault are in one table, or
one chain, of its own name, so removing them can't touch other rules. A reboot removes them, too.

nft gets the rules as text, not as JSON (``nft -j``): both are applied in one transaction, and the text is shorter and
is what operators see in ``nft list ruleset``.

corosync's packets are only dropped as they arrive, which takes a link down on both sides. A drop on the way out makes
their send fail with EPERM. If knet probes the MTU just then, it gives up all links to that node, and may take a minute
to use them again after the cut (kronosnet 1.31: transport_udp.c, threads_pmtud.c). That can reset a whole cluster.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from ipaddress import ip_address

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ShellLine, each_of, ignoring_errors, quote
from pytest_pveha.terms.grouping import grouped

KNET = (5405, 5412)
"""UDP ports of corosync's links 0 to 7: mcastport + link number, corosync.conf(5)."""

EARLY = -300
"""Before connection tracking and all other rules, so that no other rule accepts the traffic (nft(8), hooks)."""

Ports = tuple[str, str, str]
"""The protocol, the end (dport or sport), and the port or range."""


@dataclass(frozen=True, slots=True)
class TrafficFilter:
    """Traffic with these addresses: all of it, only these UDP ports, or only this TCP service."""

    addresses: tuple[str, ...]
    udp: tuple[int, int] | None = None
    incoming: bool = True
    outgoing: bool = True
    tcp: int | None = None
    """A port that the other side listens on."""

    @property
    def leaves(self) -> bool:
        """Whether any of it is dropped on its way out."""
        return self.outgoing and not (self.udp and KNET[0] <= self.udp[0] <= KNET[1])

    def ports(self, *, leaving: bool) -> Ports | None:
        """Return the ports to match; None for all packets."""
        if self.tcp is not None:
            return "tcp", "dport" if leaving else "sport", str(self.tcp)
        return None if self.udp is None else ("udp", "dport", f"{self.udp[0]}-{self.udp[1]}")


def add(node: Node, tag: str, *traffic: TrafficFilter, deadline: Deadline) -> None:
    """Make the node drop all that traffic. ProtocolError if it has neither nft nor iptables."""
    match _tool(node, deadline):
        case "nft":
            node.act(deadline, "nft", "-f", "-", input=_ruleset(tag, traffic))
        case "iptables":
            for words in _chains(tag, traffic):
                node.act(deadline, *words)
        case _:
            raise ProtocolError(f"node {node.name} has neither nft nor iptables: its network cannot be cut by rules")


def add_script(node: Node, tag: str, path: str, *traffic: TrafficFilter, deadline: Deadline) -> tuple[ShellLine, ...]:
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
    lines = [ignoring_errors(quote("nft", "delete", "table", "inet", _table(tag)))]
    for tool in ("iptables", "ip6tables"):
        for words in (("-D", "INPUT", "-j", tag), ("-D", "OUTPUT", "-j", tag), ("-F", tag), ("-X", tag)):
            lines.append(ignoring_errors(quote(tool, "-w", *words)))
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
    return grouped(addresses, lambda address: ip_address(address).version)


def _ruleset(tag: str, traffic: Sequence[TrafficFilter]) -> str:
    """Return the nft script that replaces the tag's table by one that drops this traffic."""
    chains = []
    for name, hook, address_field in (("from", "input", "saddr"), ("to", "output", "daddr")):
        rules = [rule for part in traffic for rule in _rules(part, address_field, leaving=hook == "output")]
        if rules:
            head = f"        type filter hook {hook} priority {EARLY}; policy accept;"
            chains.append("\n".join((f"    chain {name} {{", head, *rules, "    }")))
    name = f"table inet {_table(tag)}"
    # one transaction: creates the table if needed, and deletes it first, because nft adds to existing rules (seen)
    return "\n".join((name, f"delete {name}", f"{name} {{", *chains, "}", ""))


def _rules(traffic: TrafficFilter, address_field: str, *, leaving: bool) -> list[str]:
    """Return the nft rules for this traffic in one direction. ``address_field`` is ``saddr`` or ``daddr``."""
    # ``leaves`` and ``incoming`` say whether the filter applies in that direction
    if not (traffic.leaves if leaving else traffic.incoming):
        return []
    lines = []
    for version, addresses in _families(traffic.addresses).items():
        family = "ip" if version == 4 else "ip6"
        address_match = f"{family} {address_field} {{ {', '.join(addresses)} }}"
        # a rule that accepts lets corosync's packets leave: we only ever drop those as they arrive
        for ports, drops in _ports_and_drops(traffic, leaving=leaving):
            words = [address_match, *(ports or ()), "counter drop" if drops else "accept"]
            lines.append(f"        {' '.join(words)}")
    return lines


def _ports_and_drops(traffic: TrafficFilter, *, leaving: bool) -> list[tuple[Ports | None, bool]]:
    """Return the ports of each rule in order, and whether it drops them. corosync's packets may always leave."""
    ports = traffic.ports(leaving=leaving)
    if leaving and ports is None:
        return [(TrafficFilter((), KNET).ports(leaving=True), False), (None, True)]
    return [(ports, True)]


def _chains(tag: str, traffic: Sequence[TrafficFilter]) -> list[tuple[str, ...]]:
    """Return the iptables commands that create the tag's chain, fill it with drop rules, and hook it in."""
    commands: list[tuple[str, ...]] = []
    for version, tool in ((4, "iptables"), (6, "ip6tables")):
        filters = [one_filter for one_filter in traffic if version in _families(one_filter.addresses)]
        if not filters:
            continue
        commands.append((tool, "-w", "-N", tag))
        for one_filter in filters:
            for address in _families(one_filter.addresses)[version]:
                commands += [(tool, "-w", "-A", tag, *rule) for rule in _iptables_rules(one_filter, address)]
        if any(one_filter.incoming for one_filter in filters):
            commands.append((tool, "-w", "-I", "INPUT", "-j", tag))
        if any(one_filter.leaves for one_filter in filters):
            commands.append((tool, "-w", "-I", "OUTPUT", "-j", tag))
    return commands


def _iptables_rules(traffic: TrafficFilter, address: str) -> list[tuple[str, ...]]:
    """Return the iptables arguments of each rule for this traffic from and to one address."""
    rules = []
    if traffic.incoming:
        rules.append(("-s", address, *_match(traffic.ports(leaving=False)), "-j", "DROP"))
    if traffic.leaves:
        # a RETURN lets corosync's packets leave: we only ever drop those as they arrive
        for ports, drops in _ports_and_drops(traffic, leaving=True):
            rules.append(("-d", address, *_match(ports), "-j", "DROP" if drops else "RETURN"))
    return rules


def _match(ports: Ports | None) -> tuple[str, ...]:
    if ports is None:
        return ()
    protocol, end, numbers = ports
    return ("-p", protocol, f"--{end}", numbers.replace("-", ":"))
