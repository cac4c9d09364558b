"""Guests, nodes, and sets of them."""

from collections.abc import Iterable, Mapping
from dataclasses import KW_ONLY, dataclass, field
from functools import cached_property
from types import MappingProxyType
from typing import SupportsIndex, overload

lazy from testinfra.host import Host as TestinfraHost

from pytest_pveha.base.errors import SiteError, UsageError
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.cluster.resources import GuestRow
from pytest_pveha.handles.guests.application import Client, Host, Page
from pytest_pveha.handles.guests.guest_shell import run_line
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.node_set import Nodes as Nodes
from pytest_pveha.terms.guest_id import GuestId
lazy from pytest_pveha.handles.wire.testinfra_host import host_with

_LOWEST_VMID = 100


@dataclass(frozen=True, slots=True)
class TcpProbe:
    """A TCP port of a guest that accepts connections while its application works."""

    host: str
    port: int
    moved: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    """Its guest's ``moved``."""
    timeout: float | None = None
    """Seconds that a connection may take, if the inventory says so."""

    @property
    def target(self) -> str:
        """The host to ask now."""
        return self.moved.get(self.host, self.host)

    @property
    def is_forwarded(self) -> bool:
        """Whether it asks the test machine itself, as with an SSH tunnel. The guest's own port may be another."""
        return self.host in ("localhost", "::1") or self.host.startswith("127.")


@dataclass(frozen=True, slots=True)
class Guest:
    """A guest by its HA service id, as the inventory names it."""

    sid: str
    tier: str
    preferred_node: str | None
    probes: tuple[TcpProbe, ...]
    """Ports that the run connects to, including those of the guest's pages."""
    _: KW_ONLY
    known_as: str | None = field(default=None, compare=False)
    """Its name when the run began. Unlike ``name``, it asks nobody."""
    slow_ports: tuple[TcpProbe, ...] = ()
    """Ports with a timeout of their own. They aren't among ``probes``."""
    pages: tuple[Page, ...] = ()
    clients: tuple[Client, ...] = ()
    hosts: tuple[Host, ...] = ()
    """Addresses of the guest that answer pings."""
    canary: bool = False
    """Whether the run may write in the guest."""
    canary_folder: str = "/var/tmp"
    """The folder in the guest for those writes."""
    test_guest: bool = False
    """Whether the run created it to stand in for production guests."""
    content_file: str = ""
    """The file by which a test guest's restore is checked, instead of the inventory's ``checksum_file``."""
    agent: bool = False
    """Whether the guest agent is probed, too."""
    process: bool = False
    """Whether its node is asked if its process runs."""
    moved: dict[str, str] = field(default_factory=dict, compare=False, repr=False)
    """Host in the inventory → the address that the guest got instead during the run. Its probes share this."""
    cluster: Cluster | None = field(default=None, compare=False, repr=False)

    def __repr__(self) -> str:
        return f"<guest {self.sid}>"

    @property
    def is_running(self) -> bool:
        """Return whether the guest runs now. Raises SiteError if its node doesn't respond."""
        # the cluster's list calls the guests of a dead node "running" for minutes
        return self._cluster.guest_status(self.sid, self._listed.node) == "running"

    @property
    def node(self) -> Node:
        """Return the node to which the guest belongs now. It also equals that node's name."""
        return self._cluster.nodes[self._listed.node]

    @property
    def name(self) -> str:
        """Return the guest's name in Proxmox VE."""
        return self._listed.name

    @property
    def host(self) -> TestinfraHost:
        """Return a new testinfra host in the guest, for reading. Its commands raise SiteError without a way in."""
        cluster = self._cluster

        def run(line: str) -> tuple[int, str, str]:
            return run_line(cluster.inside(self.sid, self._listed.node), line, cluster.clock)

        return host_with(run, "guest", self.sid, simulated=cluster.clock.simulated)

    @property
    def vmid(self) -> int:
        return GuestId.of(self.sid).vmid

    @property
    def _cluster(self) -> Cluster:
        if self.cluster is None:
            raise UsageError(f"{self.sid} is no guest of the inventory, so it can't be asked")
        return self.cluster

    @property
    def _listed(self) -> GuestRow:
        listed = self._cluster.guests().get(self.sid)
        if listed is None:
            raise SiteError(f"the cluster lists no {self.sid}: it is gone, or our API token may not see it")
        return listed

    @property
    def asked_slowly(self) -> bool:
        """Return whether the guest has probes that take longer than a connection attempt."""
        return self.agent or self.process or bool(self.hosts) or self.served_slowly

    @property
    def on_network(self) -> bool:
        """Return whether a probe reaches the guest over its network."""
        return bool(self.probes or self.hosts) or self.served_slowly

    @property
    def shows_only_its_process(self) -> bool:
        return self.process and not (self.agent or self.on_network)

    @property
    def served_slowly(self) -> bool:
        """Return whether a slow probe asks its port or its application."""
        return bool(self.slow_ports or self.pages or self.clients)

    @property
    def blur(self) -> float:
        """Return by how many seconds slow probes may underrate an outage: two periods. With a fast port it is 0."""
        periods = [max(probe.every, probe.timeout or 0) for probe in self.pages]
        periods += [max(probe.every, probe.timeout) for probe in self.clients]
        periods += [max(1, port.timeout or 0) for port in self.slow_ports]
        return 0 if self.probes else 2 * min(periods, default=0)


class Guests(tuple[Guest, ...]):
    """Guests in the order of the inventory; ``guests["vm:100"]`` is one of them.

    So are ``guests["web"]``, and ``guests[100]`` unless there are so many guests that the number is a position.
    """

    def __new__(cls, members: Iterable[Guest]) -> Guests:
        return super().__new__(cls, tuple(members))

    @overload
    def __getitem__(self, key: str | SupportsIndex) -> Guest: ...

    @overload
    def __getitem__(self, key: slice) -> tuple[Guest, ...]: ...

    def __getitem__(self, key: str | SupportsIndex | slice) -> Guest | tuple[Guest, ...]:
        """Return a guest by its service id, name, VMID or position, or a slice. UsageError for an unknown one."""
        if isinstance(key, int) and key >= max(len(self), _LOWEST_VMID):  # it is a VMID, not a position
            key = next((guest.sid for guest in self if guest.vmid == key), str(key))
        if not isinstance(key, str):
            return super().__getitem__(key)
        matches = self._called(key)
        if len(matches) > 1:
            raise UsageError(f"{', '.join(guest.sid for guest in matches)} have the same name {key}. Write the id")
        if not matches:
            raise UsageError(f"{key} is not among these guests: {', '.join(self.sids) or 'none'}")
        return matches[0]

    def __contains__(self, guest: object) -> bool:
        if isinstance(guest, str):
            return bool(self._called(guest))
        return super().__contains__(guest)

    def keys(self) -> tuple[str, ...]:
        return self.sids

    def values(self) -> Guests:
        return self

    def items(self) -> tuple[tuple[str, Guest], ...]:
        return tuple(zip(self.sids, self, strict=True))

    def _called(self, id_or_name: str) -> list[Guest]:
        if id_or_name in self._by_sid:
            return [self._by_sid[id_or_name]]
        return [guest for guest in self._by_sid.values() if guest.known_as == id_or_name]

    @cached_property
    def sids(self) -> tuple[str, ...]:
        return tuple(guest.sid for guest in self)

    @cached_property
    def _by_sid(self) -> dict[str, Guest]:
        return {guest.sid: guest for guest in reversed(tuple(self))}

    @property
    def canaries(self) -> Guests:
        """Return the guests that the run may write in."""
        return Guests(guest for guest in self if guest.canary)


class Stranded(Guests):
    """Guests on one side of a cut, with the nodes that they ran on before it."""

    homes: Mapping[str, str]
    """Service id → node."""
    guarding: frozenset[str]
    """The nodes of that side whose LRM was active, even without any of these guests."""

    def __new__(
        cls,
        members: Iterable[Guest],
        homes: Mapping[str, str] = MappingProxyType({}),
        guarding: Iterable[str] = (),
    ) -> Stranded:
        """Return the tuple of guests on one side of a network cut.

        ``homes`` maps each service id to its node before the cut. ``guarding`` are that side's nodes with an active
        LRM.
        """
        stranded = super().__new__(cls, members)
        assert isinstance(stranded, Stranded)
        stranded.homes = {sid: homes[sid] for sid in stranded.sids}
        stranded.guarding = frozenset(guarding)
        return stranded

    def nodes(self, every: Nodes) -> Nodes:
        """Return the nodes that ran these guests and are fenced when they are lost."""
        return Nodes(node for node in every if node.name in self.homes.values())

    def resetting(self, every: Nodes) -> Nodes:
        """Return the nodes that reset themselves without quorum, because their LRM holds a lock and so a watchdog."""
        return Nodes(node for node in every if node.name in self.guarding | {*self.homes.values()})


@dataclass(frozen=True, slots=True)
class ClusteredService:
    """An entry of the inventory's ``services``."""

    members: tuple[str, ...]
    needs: int
    """How many members must run."""
    rto: float
    address: Guest
    """Its probes, which are asked like those of a guest. The ``sid`` is ``service:NAME``."""

    @property
    def subject(self) -> str:
        """What the journal and findings call it."""
        return self.address.sid
