"""The whole site: all handles, built once from an inventory."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from pytest_pveha.base.clock import READ, Clock, Deadline
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.backup.backups import Backups
from pytest_pveha.handles.backup.pbs import Pbs
from pytest_pveha.handles.backup.restored_guests import RestoredGuests
from pytest_pveha.handles.ceph import Ceph
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.cluster.cluster_lease import FOLDER, ON_ONE_NODE
from pytest_pveha.handles.guests.agent import Inside
from pytest_pveha.handles.guests.guest import ClusteredService, Guest, Guests, Nodes
from pytest_pveha.handles.layout import Layout
from pytest_pveha.handles.monitoring import Monitoring
from pytest_pveha.handles.nodes.zfs_cache import without_cache
from pytest_pveha.handles.rack_operator import RackOperator
from pytest_pveha.handles.site_parts import SiteParts
from pytest_pveha.handles.storage.replication import Replication
from pytest_pveha.handles.storage.storage_failover import Failover
from pytest_pveha.handles.storage.storage_health import HealthCommand
from pytest_pveha.handles.storage.storages import Storages
from pytest_pveha.inventory.own_guests import OwnGuests
from pytest_pveha.inventory.standby import Standby


@dataclass(slots=True)
class Site:
    """Everything that a run can talk to, and the run's clock."""

    name: str
    simulated: bool
    clock: Clock
    cluster: Cluster
    ceph: Ceph
    storages: Storages
    replication: Replication
    nodes: Nodes
    guests: Guests
    """The inventory's guests under HA. A run adds its test guests once they exist."""
    inside: Callable[[str, str], Inside]
    """Returns how to run programs in a guest on that node, HA or not: ``site.inside("vm:101", "pve1")``."""
    copies: RestoredGuests
    """Guests that are restored from backups."""
    backups: Backups | None = None
    """None if the inventory has no block ``backup``."""
    pbs: Pbs | None = None
    """The backup server itself, if the inventory says how to reach it."""
    monitoring: Monitoring | None = None
    """None if the inventory has no block ``alerts``."""
    served: Mapping[str, bool] = field(default_factory=dict)
    """Shared storages in the inventory → whether it declares them redundant."""
    replica_age: float | None = None
    """Maximum age of a replica in seconds; infinite if the inventory sets none, and None without its block."""
    replicated: frozenset[str] = frozenset()
    """Guests that must be replicated; if empty, all guests with replication jobs."""
    replica_rpo: Mapping[str, float] = field(default_factory=dict)
    """Guest → the seconds of writes that a failover to a replica may lose."""
    probes_per_second: int = 10
    """How often each guest is probed around a fault. One such period is the accuracy of all measured times."""
    declares_ceph: bool = False
    """Whether the inventory has the block ``ceph``."""
    layout: Layout = field(default_factory=Layout)
    """The site's layout according to the inventory."""
    switch_operators: Mapping[str, RackOperator] = field(default_factory=dict)
    """Switch → the operator who disconnects it, if the inventory names one."""
    ceph_networks: Mapping[str, str] = field(default_factory=dict)
    """``public`` and ``cluster`` → that network's addresses, such as 192.0.2.0/24, if the inventory declares them."""
    without_ha: tuple[Guest, ...] = ()
    """The inventory's other guests. They are only probed."""
    services: tuple[ClusteredService, ...] = ()
    storage_health: Mapping[str, HealthCommand] = field(default_factory=dict)
    """Storage → the command that says whether its copies are in sync."""
    failovers: Mapping[str, Failover] = field(default_factory=dict)
    """Storage → who fails its controller or server over."""
    test_guests: OwnGuests | None = None
    """The inventory's block of that name."""
    expected_version: str = ""
    """The inventory's ``site.version``."""
    without_dead_men: bool = False
    """Whether the consent allows faults that no other node would undo at a BMC."""
    may_connect_copies: bool = False
    """Whether the consent allows a closed network for restored copies."""
    kept_out: str = ""
    """The node that our own update has put into maintenance. That is no fault of the site."""
    found_free: dict[int, Deadline] = field(default_factory=dict)
    """Guest numbers that owned nothing on any storage, each with the end of the time for which that is trusted."""
    standby: Standby | None = None
    """The inventory's block of that name."""
    parts: SiteParts | None = None
    """What the cluster itself says that it has; None without Proxmox VE."""

    def guest(self, key: str | int) -> Guest:
        """Return the guest with that name, id or VMID, also if the inventory lacks it, or raise UsageError."""
        known = {guest.sid: guest for guest in (*self.guests, *self.without_ha)}
        if key in known:
            return known[str(key)]
        for sid, row in self.cluster.guests().items():
            guest = known.get(sid) or Guest(sid, "", None, (), cluster=self.cluster)
            known[sid] = guest if guest.known_as else replace(guest, known_as=row.name)
        by_number = {str(guest.vmid): sid for sid, guest in known.items()}
        return Guests(known.values())[by_number.get(str(key), str(key))]

    def runs_ceph(self) -> bool:
        """Return whether the nodes run Ceph, with or without its block. Raises SiteError if that is unknown."""
        return self.declares_ceph or (self.parts is not None and self.parts.ceph)

    @property
    def has_ceph(self) -> bool:
        """Whether the nodes are known to run Ceph. The interlock allows no fault while that is unknown."""
        try:
            return self.runs_ceph()
        except SiteError:
            return False

    @property
    def has_san(self) -> bool:
        """Whether the cluster is known to have a storage that may be on a SAN."""
        try:
            return self.parts is not None and self.parts.san
        except SiteError:
            return False

    @property
    def lease_on(self) -> Nodes:
        """Return the nodes that keep the cluster's lease. Any that answers will do."""
        return self.nodes if self.cluster.proxmox else Nodes(list(self.nodes)[:1])

    @property
    def lease_folder(self) -> str:
        """Return the lease's folder on those nodes."""
        return FOLDER if self.cluster.proxmox else ON_ONE_NODE

    def close(self) -> None:
        """Close every connection and end every child process."""
        self.cluster.close()
        if self.pbs is not None:
            self.pbs.close()
        for node in self.nodes:
            node.close()

    def memory(self, deadline: Deadline | None = None) -> dict[str, tuple[int, int]]:
        """Return the total bytes of each online node, and those that it can't give to guests."""
        memory = self.cluster.memory(deadline)
        guests = self.cluster.guests(deadline)
        return without_cache(memory, guests.values(), self.nodes, self.cluster, self.clock)

    def versions(self) -> dict[str, str]:
        """Return the version of pve-manager on each node that tells it."""
        return self.nodes.answering(lambda node: self.cluster.versions(self.clock.deadline(READ), node.name))
