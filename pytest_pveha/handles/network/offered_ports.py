"""Start and ask the program that tries a production guest's TCP ports (``programs/offered_ports.py``)."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles import programs
from pytest_pveha.handles.backup.closed_network import links, own_networks
from pytest_pveha.handles.network.used_servers import is_ipv4
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.waiting_program import WaitingProgram

PROGRAM: Final = WaitingProgram("the program that tries a guest's ports", programs.joined("offered_ports.py"))
ALL_PORTS: Final = range(1, 65536)
LISTENS: Final = 60.0
"""Seconds within which a guest that talks to anybody renews a neighbour's entry (arp(7), base_reachable_time)."""
LONGEST: Final = 900.0
"""Seconds after which the program sends nothing more. It needs 66 s for each of at most four addresses."""
NOTICES_WITHIN: Final = 16.0
"""Seconds after which a report has a port that has opened. The program tries it every 7 s, and a packet may be lost."""
_KEEPS_RESULT: Final = 3600.0
_WATCHES_ALONE: Final = 60.0
"""Seconds after the last report for which the program goes on trying a restarted guest's ports."""


@dataclass(frozen=True, slots=True)
class Reached:
    """What a guest or its copy answers from outside."""

    addresses: tuple[str, ...] = ()
    sockets: frozenset[tuple[str, int]] = frozenset()
    """Each address with each TCP port that accepts on it."""

    @property
    def ports(self) -> frozenset[int]:
        return frozenset(port for _, port in self.sockets)


@dataclass(frozen=True, slots=True)
class Report(Reached):
    is_done: bool = False
    """Whether a search has tried all ports."""
    untagged: Mapping[str, str] = field(default_factory=dict)
    """The node's name for a NIC → the first address that the guest has on it outside any VLAN of its own."""


@dataclass(frozen=True, slots=True)
class PortTries:
    """One process of the program. Its methods raise SiteError, also if it has ended."""

    node: Node
    name: str

    def search(self, nics: Collection[str], hosts: Iterable[str], deadline: Deadline) -> None:
        """Try all ports of the guest once. ``hosts`` are the names or addresses that it is said to have."""
        job = {"ports": [], "swept": as_pairs([ALL_PORTS]), "listens": LISTENS, "waits": _KEEPS_RESULT}
        self._start(nics, hosts, deadline, job)

    def watch(
        self,
        nics: Collection[str],
        hosts: Iterable[str],
        ports: Collection[int],
        swept: Iterable[range],
        deadline: Deadline,
    ) -> None:
        """Keep trying these ports. While one in ``swept`` is closed, also look for others there."""
        self._start(nics, hosts, deadline, {"ports": sorted(ports), "swept": as_pairs(swept), "waits": _WATCHES_ALONE})

    def report(self, deadline: Deadline) -> Report:
        reply = PROGRAM.report(self.node, deadline, name=self.name)
        addresses = dict(reply.part("addresses", needed=True).parts())
        sockets: set[tuple[str, int]] = set()
        untagged: dict[str, str] = {}
        for address, found in addresses.items():
            if not is_ipv4(address):
                raise ProtocolError(f"{reply.where} printed no report")
            sockets.update((address, port) for port in found.ids("ports"))
            if not found.truth("tagged"):
                untagged.setdefault(found.word("nic"), address)
        return Report(tuple(addresses), frozenset(sockets), reply.truth("done"), untagged)

    def stop(self, deadline: Deadline) -> None:
        PROGRAM.tell(self.node, "stop", deadline, name=self.name)

    def _start(self, nics: Iterable[str], hosts: Iterable[str], deadline: Deadline, job: Mapping[str, object]) -> None:
        known = {"addresses": sorted(set(filter(is_ipv4, hosts))), "nearby": sorted(own_networks(links(self.node)))}
        PROGRAM.start(self.node, deadline, name=self.name, nics=sorted(nics), **known, **job, seconds=LONGEST)


def as_pairs(ranges: Iterable[range]) -> list[tuple[int, int]]:
    """Return the first and the last port of each range, as our programs take them."""
    return [(ports[0], ports[-1]) for ports in ranges]
