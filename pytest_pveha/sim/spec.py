"""The description of a simulated site: plain frozen data, built from the JSON that the run hands over."""

from collections.abc import Mapping, Sequence
from dataclasses import MISSING, dataclass, field, fields
from typing import Any
from uuid import UUID

from pytest_pveha.sim import calendar_event
from pytest_pveha.sim.ceph_spec import CephSpec, PoolSpec

GIB = 1 << 30


MIGRATION_MIB = 1000.0
"""MiB/s of a migration that no ``bwlimit`` holds back."""
POLICIES = ("conditional", "freeze", "failover", "migrate")
"""What happens to a node's services when it shuts down in good order."""
SCHEDULERS = ("basic", "static")
AFFINITIES = ("node", "positive", "negative")
STATES = ("started", "stopped", "disabled", "ignored")
SERVED = ("nfs", "iscsi", "san")
"""Kinds of storage that one server offers to all nodes."""
STORAGE_KINDS = ("rbd", "cephfs", "drbd", *SERVED, "zfs", "lvm", "dir")


BMC_DRIVERS = ("ipmi", "redfish")
BMC_VENDORS = ("generic", "idrac", "ilo", "supermicro")
BMC_PRIVILEGES = ("USER", "OPERATOR", "ADMINISTRATOR")
BMC_STATES = ("answering", "hung", "unreachable", "absent")
BMC_IDENTITIES = ("own", "wrong", "blank")
WATCHDOGS = {"softdog": "Software Watchdog", "iTCO_wdt": "iTCO_wdt", "ipmi_watchdog": "IPMI"}
"""Watchdog drivers, and how each identifies itself (WDIOC_GETSUPPORT in the kernel's drivers of those names)."""


@dataclass(frozen=True, slots=True)
class BmcSpec:
    """How a node's management controller behaves."""

    driver: str = "ipmi"
    vendor: str = "generic"
    """The vendor whose Redfish service it has."""
    power_seconds: float = 3.0
    """The longest time from a power command to its effect; the answer comes before."""
    answer_seconds: float = 0.0
    """Seconds from a request until its answer."""
    late_seconds: float = 0.0
    """How late it reports a change of power."""
    busy_seconds: float = 0.0
    """For how long it refuses each power command, from the first try."""
    reached_by_nodes: bool = True
    privilege: str = "ADMINISTRATOR"
    """The highest privilege level of the only user."""
    sessions: int = 4
    """The number of sessions at one time."""
    cipher_zero: bool = False
    """Whether IPMI lets anyone in without a password."""
    state: str = "answering"
    """``hung``: it accepts requests and never answers."""
    identity: str = "own"
    """Whose MAC address and UUID it reports."""
    owns_watchdog: bool = False
    """Whether the watchdog that resets the node is the BMC's own, and so appears in its log."""
    boot_options: bool = True
    """Whether it reports the settings for the next boot."""

    def __post_init__(self) -> None:
        for key, known in (
            ("driver", BMC_DRIVERS),
            ("vendor", BMC_VENDORS),
            ("privilege", BMC_PRIVILEGES),
            ("state", BMC_STATES),
            ("identity", BMC_IDENTITIES),
        ):
            if getattr(self, key) not in known:
                raise ValueError(f"BMC: {key} {getattr(self, key)!r}; known: {', '.join(known)}")


@dataclass(frozen=True, slots=True)
class NodeSpec:
    """A hypervisor. ``boot_seconds``: firmware and kernel, from power-on until the userland runs and SSH answers.

    ``missing_tools``: commands that aren't installed there.
    """

    name: str
    nodeid: int
    room: str = ""
    feeds: tuple[str, ...] = ()
    """Its power feeds, one of which is enough."""
    boot_seconds: float = 210.0
    memory_bytes: int = 64 * GIB
    missing_tools: tuple[str, ...] = ()
    version: str = ""
    """Of pve-manager, if it isn't the site's."""
    bmc: BmcSpec = BmcSpec()
    watchdog: str = "softdog"
    """The driver behind /dev/watchdog, unless that is the BMC's own watchdog."""
    kernel_panic: int = 0
    """sysctl kernel.panic: seconds from a panic to a restart, 0 for never."""
    clock: float = 0.0
    """Seconds by which its clock is ahead."""

    def __post_init__(self) -> None:
        _known(f"node {self.name}: watchdog", self.watchdog, list(WATCHDOGS))

    @property
    def watchdog_driver(self) -> str:
        """The driver that is in use."""
        return "ipmi_watchdog" if self.bmc.owns_watchdog else self.watchdog

    @property
    def watchdog_identity(self) -> str:
        """How that driver identifies itself."""
        return WATCHDOGS[self.watchdog_driver]

    @property
    def system_uuid(self) -> UUID:
        """The board's UUID: the BMC's GUID, and the DMI product UUID that its system reads."""
        return UUID(int=(0x4000_8000 << 64) + self.nodeid)

    @property
    def serial(self) -> str:
        """The serial number on the machine and in its board."""
        return f"SIM{self.nodeid:05d}"

    @property
    def bmc_mac(self) -> str:
        """The MAC address of the BMC's own port."""
        return f"02:00:00:00:00:{self.nodeid:02x}"


@dataclass(frozen=True, slots=True)
class GuestServiceSpec:
    """A service in a guest. It runs when the site begins; ``starts`` says what becomes of it at a boot."""

    port: int
    """0 for a worker."""
    late: float = 0.0
    """Seconds from the end of the system's boot until its port opens."""
    starts: str = "yes"
    """One of the inventory's words, such as ``fails``, ``by hand`` or ``on demand``."""
    needs: tuple[str, ...] = ()
    """The guests and outside addresses without which it doesn't open its port. It asks for them in this order."""
    gives_up: bool = False
    """Whether it fails for good if a need isn't there at its first try."""
    retry: float = 2.0
    """Otherwise, the seconds between its tries."""
    protocol: str = "tcp"
    held_by: str = ""
    """``docker`` or ``systemd``, which then listens on its port from the end of the boot."""
    random_port: bool = False
    name_servers: tuple[str, ...] = ()
    """The guests of which one must answer, before it can ask for its needs."""


@dataclass(frozen=True, slots=True)
class GuestSpec:
    """A VM or container. ``boot_seconds``: from its process's start until its application answers."""

    vmid: int
    name: str
    node: str
    kind: str = "vm"
    ha: bool = True
    boot_seconds: float = 20.0
    start_seconds: float = 0.0
    """From the request until its process runs; 0 as an empty VM (0.2 to 0.35 s)."""
    answer_seconds: float = 0.0
    """Seconds that its application takes to answer."""
    memory_bytes: int = 2 * GIB
    used_bytes: int | None = field(default=None, kw_only=True)
    template: bool = field(default=False, kw_only=True)
    tags: str = field(default="", kw_only=True)
    pool: str = field(default="", kw_only=True)
    cpus: int = 1
    probes: int = 1
    tls: tuple[int, ...] = ()
    """Those of its ports that speak TLS, counted from 0."""
    texts: tuple[str, ...] = ()
    """What its page contains besides its name."""
    onboot: bool = True
    """Whether its node starts it at boot; HA guests are started by HA."""
    state: str = "started"
    """The state requested from the HA manager: started, stopped, disabled or ignored."""
    max_restart: int | None = None
    max_relocate: int | None = None
    failback: bool | None = None
    """Since PVE 9; None: not configured, which means yes."""
    group: str = ""
    """Its HA group, on PVE 8."""
    acpi: bool = True
    """Whether it shuts down on request; otherwise it is stopped after the timeout."""
    settings: tuple[tuple[str, str], ...] = field(default=(), kw_only=True)
    """Further lines of its configuration."""
    vlan: int = field(default=0, kw_only=True)
    shutdown_seconds: float = 3.0
    agent: bool = True
    guest_exec: bool = field(default=True, kw_only=True)
    """Whether its agent may run programs."""
    programs: bool = field(default=True, kw_only=True)
    """Whether it has ordinary programs. Talos and distroless containers have none."""
    services: tuple[GuestServiceSpec, ...] = field(default=(), kw_only=True)
    also_asks: tuple[str, ...] = field(default=(), kw_only=True)
    """The guests and outside addresses that it asks for without needing them."""
    dhcp_server: str = field(default="", kw_only=True)
    """The guest or outside address that its lease names; empty if its address is static."""
    first_dynamic_port: int = field(default=0, kw_only=True)
    """From here on its system hands out ports; 0 for the system's default."""
    firewall: bool = field(default=False, kw_only=True)
    """Whether its own firewall hides every port from a stranger."""
    freeze_seconds: float = field(default=0.0, kw_only=True)
    """How long its agent needs to freeze the file systems, and takes no other command."""
    storage: str = ""
    """The storage with its disk; empty: the site's shared one. With a local one it can only start where its disk is,
    and a migration copies the disk.
    """
    disk_bytes: int = 8 * GIB
    """The size of its disk; 0: an empty guest, without disk and network card."""
    start_failures: int = 0
    """How many of its first starts fail."""
    shown: bool = True
    """Whether the API token sees it; otherwise a role on its own path takes away the rights given on ``/``."""

    @property
    def sid(self) -> str:
        """Its service id in the HA manager, such as ``vm:101``."""
        return f"{self.kind}:{self.vmid}"

    @property
    def uses(self) -> int:
        """The bytes that it uses on its node. A VM with Windows, a PCI device or huge pages uses its full size."""
        for key, value in self.settings:
            if key.startswith(("hostpci", "hugepages")) or (key == "ostype" and value.startswith("w")):
                return self.memory_bytes
        return self.own_count

    @property
    def own_count(self) -> int:
        """The bytes in use, as it counts them. A VM's cache fills its memory; a container's is only a limit."""
        usual = self.memory_bytes * (90 if self.kind == "vm" else 25) // 100
        return min(self.memory_bytes, self.used_bytes or usual)


@dataclass(frozen=True, slots=True)
class ServiceSpec:
    """A service that these guests provide at one address, while ``needs`` of them answer."""

    name: str
    members: tuple[int, ...]
    needs: int = 1
    probes: int = 1
    texts: tuple[str, ...] = ()
    """What its page contains."""


@dataclass(frozen=True, slots=True)
class RuleSpec:
    """A rule of PVE 9. ``affinity``: ``node`` (with ``nodes``, ``strict``), ``positive`` or ``negative``."""

    name: str
    affinity: str
    guests: tuple[str, ...]
    nodes: tuple[str, ...] = ()
    """Names, or name:priority."""
    strict: bool = False
    avoid: bool = False
    """Whether a node affinity is negative."""


@dataclass(frozen=True, slots=True)
class GroupSpec:
    """An HA group of PVE 8."""

    name: str
    nodes: tuple[str, ...]
    """Names, or name:priority."""
    restricted: bool = False
    nofailback: bool = False


@dataclass(frozen=True, slots=True)
class StorageSpec:
    """A storage of the cluster, as ``/etc/pve/storage.cfg`` defines it."""

    name: str
    kind: str
    server: str = ""
    """The address of its server (nfs, iscsi)."""
    server_name: str = field(default="", kw_only=True)
    """The server's name in storage.cfg and /etc/hosts; empty if it is known by its address."""
    soft: bool = False
    """nfs: whether the mount gives up after its retries, instead of trying for ever."""
    timeo: int = 600
    """nfs: tenths of a second until a request is sent again."""
    retrans: int = 2
    """nfs: the number of retries until a major timeout."""
    path_timeout: float = 120.0
    """iscsi: node.session.timeo.replacement_timeout, seconds until a lost path's requests fail."""
    paths: int = 2
    """san: the paths from each node."""
    fibre: bool = False
    """san: whether they are Fibre Channel, not iSCSI."""
    no_path_retry: int | None = 24
    """san: the checks for which multipath queues without a path; None: for ever."""
    standby: bool = False
    """san: whether the paths with odd numbers lead to a standby controller."""
    nvme: bool = False
    """san: whether it is one NVMe namespace, without SCSI disks and multipathd."""
    plugin: str = ""
    """san: its type in storage.cfg, if that isn't LVM."""
    volume_chain: bool = False
    """san: whether it has ``snapshot-as-volume-chain``, so that new disks are qcow2 by default."""

    def __post_init__(self) -> None:
        _known(f"storage {self.name}: kind", self.kind, STORAGE_KINDS)
        if self.kind in SERVED and self.kind != "san" and not self.server:
            raise ValueError(f"storage {self.name}: {self.kind} needs the address of its server")

    @property
    def host(self) -> str:
        """The server as storage.cfg names it."""
        return self.server_name or self.server

    @property
    def shared(self) -> bool:
        """Whether every node sees the same data."""
        return self.kind in ("rbd", "cephfs", "drbd", *SERVED)


@dataclass(frozen=True, slots=True)
class ReplicationSpec:
    """A replication job: a guest's zfs disks go to another node by a schedule."""

    guest: str
    target: str
    minutes: int = 15
    """Minutes from one run to the next, counted from the full hour."""
    seconds: float = 4.0
    """Seconds that a run takes."""
    disable: bool = False
    schedule: str | None = None
    """A calendar event, in place of ``minutes``."""


@dataclass(frozen=True, slots=True)
class BackupSpec:
    """A Proxmox Backup Server beside the cluster, and the guests' backups on it."""

    storage: str
    """The name of its storage in the cluster."""
    datastore: str = "main"
    namespace: str = ""
    others: Mapping[str, Sequence[int]] = field(default_factory=dict, kw_only=True)
    """Further storages, each a namespace of its name, with the guests whose backups are there."""
    nas: str = field(default="", kw_only=True)
    """The one of ``others`` that is an NFS share with vzdump files instead."""
    files: bool = False
    """Whether the backups are vzdump files in a shared folder instead."""
    encrypted: bool = False
    age_hours: float = 6.0
    """The age of each guest's newest backup when the site begins; there are two older ones, a day apart."""
    job_seconds: float | None = field(default=None, kw_only=True)
    """Seconds until the daily backup job first runs; None: there is no job."""
    speed_mib: float = 200.0
    """The speed of a restore, MiB a second."""
    space_bytes: int = 500 * GIB
    """The size of each storage for disks."""
    token_lacks: tuple[str, ...] = ()
    """Privileges that the token on the backup server lacks."""
    guest: int = 0
    """The number of the guest on this cluster that is the backup server; 0: a machine of its own."""
    extra_config: Mapping[str, str] = field(default_factory=dict)
    """Further keys in the VMs' backed-up configurations, such as ``hostpci0``."""
    synced: tuple[GuestSpec, ...] = field(default=(), kw_only=True)
    """Guests of another site, whose backups a sync job has brought."""


@dataclass(frozen=True, slots=True)
class OperatorSpec:
    """The person at the rack: seconds from the message to the act, and from there to the answer."""

    reaction_seconds: float = 60.0
    answer_seconds: float = 20.0


@dataclass(frozen=True, slots=True)
class PathSpec:
    """The network path from one room to another, in that direction."""

    source: str
    target: str
    delay_ms: float = 0.0
    jitter_ms: float = 0.0
    """Standard deviation of the additional delay."""
    loss_percent: float = 0.0


@dataclass(frozen=True, slots=True)
class BondSpec:
    """A bond that every node has."""

    name: str
    members: tuple[str, ...]
    mode: str = "802.3ad"
    lacp_rate: str = "fast"
    carries: tuple[str, ...] = ()
    """Networks that use it, such as guest or corosync1."""


@dataclass(frozen=True, slots=True)
class SiteSpec:
    """A whole site. The same spec, including its seed, plays the same history."""

    name: str
    cluster: str
    nodes: tuple[NodeSpec, ...]
    guests: tuple[GuestSpec, ...] = ()
    version: str = "9.1.9"
    seed: int = 1
    epoch_utc: int = 1767340800
    defects: tuple[str, ...] = ()
    token_coefficient: int = 125
    merge_rounds: int = 0
    links: int = 1
    qdevice: str = ""
    """The quorum device's algorithm, ``ffsplit`` or ``lms``; empty for none."""
    qdevice_host: str = "10.99.9.9"
    """The address of the machine that runs qnetd."""
    qdevice_name: str = ""
    """Its name in corosync.conf and /etc/hosts; empty if it is known by its address."""
    qdevice_room: str = ""
    """The room of that machine."""
    qdevice_switch: str = ""
    """That machine's switch."""
    paths: tuple[PathSpec, ...] = ()
    """The paths between rooms; within a room, and between rooms without a path here, a packet takes 0.08 ms."""
    switches: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """The switches of each network (corosync0, guest, bmc, …), one of which is enough."""
    bonds: tuple[BondSpec, ...] = ()
    """The bonds of each node's network cards."""
    two_node: bool = False
    """corosync's mode in which each of two nodes is quorate alone."""
    way_through: str = ""
    """The node through which clients come; empty: they come from outside."""
    firewall: bool = field(default=False, kw_only=True)
    """Whether Proxmox's firewall is on. Its default rules accept corosync, SSH and the API, but no ping."""
    fail2ban: bool = field(default=False, kw_only=True)
    """Whether the nodes ban clients that connect to SSH without logging in."""
    umask: int = field(default=0o022, kw_only=True)
    """The umask with which an SSH login begins."""
    ssh_forwarding: bool = field(default=True, kw_only=True)
    """sshd's AllowTcpForwarding."""
    ceph: CephSpec | None = None
    shutdown_policy: str = "conditional"
    crs: str = "basic"
    """How HA chooses nodes: ``basic`` or ``static``."""
    rules: tuple[RuleSpec, ...] = ()
    groups: tuple[GroupSpec, ...] = ()
    storages: tuple[StorageSpec, ...] = ()
    """Storages besides those of every site: ``local``, ``local-lvm``, and a shared one if none is listed."""
    replication: tuple[ReplicationSpec, ...] = ()
    migration_mib: float = MIGRATION_MIB
    """The speed of each migration, MiB a second."""
    link_mbit: int | None = field(default=None, kw_only=True)
    """The speed of every NIC, which a node's migrations share; None: the NICs slow no migration."""
    token_lacks: tuple[str, ...] = ()
    """Privileges that the API token lacks."""
    token_acl: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """Path → roles of the API token and its user there and below; a deeper path replaces them. None: all rights."""
    backup: BackupSpec | None = None
    """The backup server; None: there is none."""
    operator: OperatorSpec | None = None
    """The person who pulls cords; None: there is none."""
    monitoring: bool = False
    """Whether a Prometheus with its Alertmanager watches the site."""
    services: tuple[ServiceSpec, ...] = ()
    removed_nodes: tuple[str, ...] = ()
    """Nodes that were removed from the cluster just before the site begins."""
    vxlan_vnets: tuple[str, ...] = ()
    """Bridges of SDN on VXLAN tunnels."""
    vlan_vnets: Mapping[str, int] = field(default_factory=dict)
    """Bridges of an SDN VLAN zone on vmbr0, each with its tag."""
    vlan_aware: bool = False
    nat_bridges: tuple[str, ...] = ()
    """Bridges without a port, on which each node is its guests' gateway."""
    boots_slow_down: float = field(default=0.0, kw_only=True)
    """The share by which a guest's boot is slower for each other guest that boots on its node meanwhile."""
    arc_max_bytes: int = 0
    """The most that ZFS's cache takes of the memory that guests leave; 0 without ZFS."""

    def __post_init__(self) -> None:
        names = [node.name for node in self.nodes]
        _unique("node name", names)
        _unique("nodeid", [node.nodeid for node in self.nodes])
        _unique("vmid", [guest.vmid for guest in self.guests])
        if not names:
            raise ValueError("a site needs at least one node")
        for guest in self.guests:
            if guest.node not in names:
                raise ValueError(f"guest {guest.vmid}: node {guest.node!r} does not exist; known: {', '.join(names)}")
            if guest.kind not in ("vm", "ct"):
                raise ValueError(f"guest {guest.vmid}: kind {guest.kind!r} is neither 'vm' nor 'ct'")
        if not 1 <= self.links <= 8:
            raise ValueError(f"{self.links} corosync links; expected 1 to 8")
        if self.two_node and (len(names) != 2 or self.qdevice):
            raise ValueError("two_node is for two nodes without a quorum device")
        if self.way_through:
            _known("way_through", self.way_through, names)
        _known("shutdown_policy", self.shutdown_policy, POLICIES)
        _known("crs", self.crs, SCHEDULERS)
        _known("qdevice", self.qdevice, ("", "ffsplit", "lms"))
        self._check_replication(names)
        self._check_ceph(names)
        self._check_affinities({guest.sid for guest in self.guests if guest.ha}, set(names))

    @property
    def every_storage(self) -> dict[str, StorageSpec]:
        """All storages by name: those that every site has, those listed, and a shared one if none is."""
        own = [StorageSpec("local", "dir"), StorageSpec("local-lvm", "lvm"), *self.storages]
        shared = [storage for storage in self.storages if storage.shared]
        if self.ceph is not None and not any(storage.kind == "rbd" for storage in shared):
            own.append(StorageSpec("ceph-vm", "rbd"))
        elif not shared:
            own.append(StorageSpec("shared", "nfs", server="10.99.8.8"))
        return {storage.name: storage for storage in own}

    @property
    def default_storage(self) -> str:
        """The storage of guests that name none: the site's last shared one."""
        return [name for name, storage in self.every_storage.items() if storage.shared][-1]

    def _check_ceph(self, names: list[str]) -> None:
        ceph = self.ceph
        if ceph is None:
            return
        if ceph.osds_per_node < 1 or not set(names) - {ceph.tiebreaker}:
            raise ValueError("ceph: no OSD stands anywhere")
        if ceph.stretch:
            rooms = {node.room for node in self.nodes if node.name != ceph.tiebreaker}
            if len(rooms) != 2:
                raise ValueError(f"ceph: stretch mode needs two rooms beside the tiebreaker; there are {len(rooms)}")

    def _check_replication(self, nodes: list[str]) -> None:
        _unique("storage", [storage.name for storage in self.storages])
        guests = {guest.sid: guest for guest in self.guests}
        for job in self.replication:
            _known("replication: guest", job.guest, sorted(guests))
            _known(f"replication of {job.guest}: target", job.target, nodes)
            if job.schedule is not None:
                calendar_event.parsed(job.schedule)
            storage = guests[job.guest].storage or self.default_storage
            if storage not in self.every_storage or self.every_storage[storage].kind != "zfs":
                raise ValueError(f"replication of {job.guest}: storage {storage!r} is not of kind zfs")

    def _check_affinities(self, services: set[str], nodes: set[str]) -> None:
        _unique("rule", [rule.name for rule in self.rules])
        _unique("group", [group.name for group in self.groups])
        for rule in self.rules:
            _known(f"rule {rule.name}: affinity", rule.affinity, AFFINITIES)
            for sid in rule.guests:
                _known(f"rule {rule.name}: HA guest", sid, sorted(services))
            if (rule.affinity == "node") != bool(rule.nodes):
                raise ValueError(f"rule {rule.name}: only a node affinity has nodes, and it needs them")
        members_of = {rule.name: rule.nodes for rule in self.rules} | {group.name: group.nodes for group in self.groups}
        for name, members in members_of.items():
            for member in members:
                _known(f"{name}: node", member.partition(":")[0], sorted(nodes))
        for guest in self.guests:
            _known(f"guest {guest.vmid}: state", guest.state, STATES)
            if guest.storage:
                _known(f"guest {guest.vmid}: storage", guest.storage, list(self.every_storage))
            if guest.group:
                _known(f"guest {guest.vmid}: group", guest.group, [group.name for group in self.groups])

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> SiteSpec:
        """Return the spec in that JSON object. Raises ValueError for unknown or missing keys."""
        plain = dict(data)
        plain["nodes"] = tuple(
            _build(
                NodeSpec,
                {
                    **node,
                    "missing_tools": tuple(node.get("missing_tools", ())),
                    "feeds": tuple(node.get("feeds", ())),
                    "bmc": _build(BmcSpec, node.get("bmc", {})),
                },
            )
            for node in plain.get("nodes", ())
        )
        plain["guests"] = _guests(plain.get("guests", ()))
        plain["services"] = tuple(
            _build(ServiceSpec, _tuples(one, "members", "texts")) for one in plain.get("services", ())
        )
        plain["rules"] = tuple(_build(RuleSpec, _tuples(rule, "guests", "nodes")) for rule in plain.get("rules", ()))
        plain["groups"] = tuple(_build(GroupSpec, _tuples(group, "nodes")) for group in plain.get("groups", ()))
        plain["paths"] = tuple(_build(PathSpec, path) for path in plain.get("paths", ()))
        plain["switches"] = tuple((network, tuple(switches)) for network, switches in plain.get("switches", ()))
        plain["bonds"] = tuple(_build(BondSpec, _tuples(bond, "members", "carries")) for bond in plain.get("bonds", ()))
        plain["storages"] = tuple(_build(StorageSpec, storage) for storage in plain.get("storages", ()))
        plain["replication"] = tuple(_build(ReplicationSpec, job) for job in plain.get("replication", ()))
        if plain.get("backup") is not None:
            synced = _guests(plain["backup"].get("synced", ()))
            plain["backup"] = _build(BackupSpec, _tuples(plain["backup"], "token_lacks") | {"synced": synced})
        if plain.get("ceph") is not None:
            ceph = {} if plain["ceph"] is True else dict(plain["ceph"])
            pools = tuple(_build(PoolSpec, pool) for pool in ceph.get("pools", ()))
            plain["ceph"] = _build(CephSpec, ceph | {"pools": pools, "complaints": tuple(ceph.get("complaints", ()))})
        if plain.get("operator") is not None:
            plain["operator"] = _build(OperatorSpec, plain["operator"])
        for key in ("defects", "token_lacks", "removed_nodes", "vxlan_vnets", "nat_bridges"):
            plain[key] = tuple(plain.get(key, ()))
        plain["token_acl"] = tuple((path, tuple(held)) for path, held in plain.get("token_acl", ()))
        return _build(cls, plain)


def _build[
    Spec: (
        "GuestServiceSpec",
        "BmcSpec",
        "NodeSpec",
        "GuestSpec",
        "ServiceSpec",
        "RuleSpec",
        "GroupSpec",
        "StorageSpec",
        "BondSpec",
        "ReplicationSpec",
        "BackupSpec",
        "OperatorSpec",
        "SiteSpec",
        "CephSpec",
        "PoolSpec",
        "PathSpec",
    )
](kind: type[Spec], data: Mapping[str, Any]) -> Spec:
    known = {known_field.name for known_field in fields(kind)}
    needed = {
        known_field.name
        for known_field in fields(kind)
        if known_field.default is MISSING and known_field.default_factory is MISSING
    }
    if unknown := sorted(set(data) - known):
        raise ValueError(f"{kind.__name__}: unknown key {', '.join(unknown)}; known: {', '.join(sorted(known))}")
    if missing := sorted(needed - set(data)):
        raise ValueError(f"{kind.__name__}: {', '.join(missing)} missing")
    return kind(**data)


def _guests(guests: Sequence[Mapping[str, Any]]) -> tuple[GuestSpec, ...]:
    specs = []
    for guest in guests:
        services = tuple(map(_guest_service, guest.get("services", ())))
        specs.append(
            _build(GuestSpec, _tuples(guest, "tls", "texts", "settings", "also_asks") | {"services": services})
        )
    return tuple(specs)


def _guest_service(service: Mapping[str, Any]) -> GuestServiceSpec:
    needs = service.get("needs", ())
    needs = (needs,) if isinstance(needs, str) else tuple(needs)
    return _build(GuestServiceSpec, _tuples(service, "name_servers") | {"needs": needs})


def _tuples(data: Mapping[str, Any], *keys: str) -> dict[str, Any]:
    return {**data, **{key: tuple(data[key]) for key in keys if key in data}}


def _known(what: str, value: str, known: Sequence[str]) -> None:
    if value not in known:
        raise ValueError(f"{what} {value!r} is unknown; known: {', '.join(known)}")


def _unique(what: str, values: list[Any]) -> None:
    twice = sorted({value for value in values if values.count(value) > 1})
    if twice:
        raise ValueError(f"{what} used twice: {', '.join(map(str, twice))}")
