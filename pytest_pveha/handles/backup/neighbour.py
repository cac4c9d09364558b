"""Start and ask the program that talks to a copy in its closed network (``programs/neighbour.py``)."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import Final

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles import programs
from pytest_pveha.handles.backup.closed_network import ClosedBridges, links, own_networks
from pytest_pveha.handles.json_reply import JsonObject
from pytest_pveha.handles.network.offered_ports import Reached, as_pairs
from pytest_pveha.handles.network.used_servers import is_ipv4
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.waiting_program import WaitingProgram

PROGRAM: Final = WaitingProgram("the program in the closed network", programs.joined("neighbour.py"))


@dataclass(frozen=True, slots=True)
class Request:
    """What a copy has asked of one address since its program started."""

    tries: int
    """Retransmissions of one SYN count too."""
    pause: float
    """The longest seconds between two tries, up to and including the first that was handed on."""
    via: str
    """The next hop that it used, if that isn't the address itself; otherwise empty."""


@dataclass(frozen=True, slots=True)
class Heard(Reached):
    """What a copy answers in its closed network."""

    asked: Mapping[str, Request] = field(default_factory=dict)
    """By address: TCP SYNs and unicast UDP, without NTP, syslog, SNMP traps and replies. ARP alone doesn't count."""
    gave_way: bool = False
    """Whether the program has stopped its copy, because the node ran short of memory."""
    asked_ports: Mapping[str, Collection[tuple[str, int]]] = field(default_factory=dict)
    """By address: the protocols and ports of those requests, such as ``("udp", 53)``."""
    leased: Collection[str] = ()
    """The node's names for those of its NICs that the program has given an address by DHCP."""

    @property
    def shows_system(self) -> bool:
        """Whether an operating system answers. Firmware has an IPv6 address of its own, but gets no lease from us."""
        return bool(self.ports) or any(map(is_ipv4, self.addresses))


def start(
    node: Node,
    network: ClosedBridges,
    leases: Mapping[str, str],
    hosts: Iterable[str],
    deadline: Deadline,
    node_links: Mapping[str, JsonObject] | None = None,
) -> None:
    """Start the program. It ends by itself when the bridges are gone.

    It stops the network's one copy when less than a reserve of the node's memory is available, counting what guests
    that have arrived will still take. The reserve is 1 GiB, or a 32nd of a smaller node's memory.

    Args:
        leases: the node's name for each of the copy's NICs → its original's IPv4 address, or empty if that is unknown.
        hosts: the names or addresses at which the original is probed.
        node_links: if you have just read them.
    """
    known = {port: address for port, address in leases.items() if address}
    addresses = sorted(set(filter(is_ipv4, [*hosts, *known.values()])))
    bridges = sorted(network.names.values())
    nearby = sorted(own_networks(node_links or links(node)))
    (copy,) = network.copies
    job = {"copy": copy, "nics": list(leases), "addresses": addresses, "leases": known, "nearby": nearby}
    PROGRAM.start(node, deadline, bridges=bridges, **job)


def expect(
    node: Node, network: ClosedBridges, addresses: Iterable[str], leases: Mapping[str, str], deadline: Deadline
) -> None:
    """Tell the program the IPv4 addresses that the original was seen to have. ``leases`` are as in ``start``."""
    bridges = sorted(network.names.values())
    PROGRAM.tell(node, "expect", deadline, bridges=bridges, addresses=sorted(addresses), leases=dict(leases))


def connect(node: Node, network: ClosedBridges, peers: Mapping[str, ClosedBridges], deadline: Deadline) -> None:
    """Let the copy open connections to these addresses, each of which the copy on that other closed network has.

    Replies come back, but a peer can open connections to this copy only if it is connected too. A call replaces the
    earlier one, and lasts through a restart of either copy.
    """
    first_bridges = {str(ip_address(address)): min(peer.names.values()) for address, peer in peers.items()}
    PROGRAM.tell(node, "connect", deadline, bridges=sorted(network.names.values()), peers=first_bridges)


def heard(
    node: Node,
    network: ClosedBridges,
    wanted: Collection[int],
    deadline: Deadline,
    spoken_to: Collection[int] = (),
    swept: Iterable[range] = (),
) -> Heard:
    """Return what the copy answers now. From now on, ``wanted`` TCP ports are tried each second, ``swept`` in turn.

    A port that is ``spoken_to`` counts only if its application replies to a request.
    """
    tried = {"ports": sorted(wanted), "spoken_to": sorted(spoken_to), "swept": as_pairs(swept)}
    reply = PROGRAM.report(node, deadline, bridges=sorted(network.names.values()), **tried)
    try:
        asked = {}
        for address, (tries, pause, via) in reply.values["asked"].items():
            asked[address] = Request(int(tries), float(pause), str(via))
        sockets = frozenset((str(address), int(port)) for address, port in reply.values["sockets"])
        ports = {}
        for address, pairs in reply.values["asked_ports"].items():
            ports[address] = {(str(protocol), int(port)) for protocol, port in pairs}
        gave_way = reply.values["gave_way"] is True
        return Heard(tuple(reply.words("addresses")), sockets, asked, gave_way, ports, tuple(reply.words("leased")))
    except ValueError, TypeError, KeyError, AttributeError:
        raise ProtocolError(f"{reply.where} printed no report") from None
