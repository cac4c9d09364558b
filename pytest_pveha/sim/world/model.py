"""The world's data: nodes, guests, tasks, journal lines and the content of the cluster file system."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.spec import GuestServiceSpec, GuestSpec, NodeSpec

if TYPE_CHECKING:
    from pytest_pveha.sim.world.daemon import Daemon
    from pytest_pveha.sim.world.watchdog import Watchdog

Facts = dict[str, Any]
"""JSON as the API shows it."""
SYSTEM_BYTES = 2 << 30
"""The memory that a node's own system uses."""


class Refused(Exception):
    """The cluster refuses a request; the message is PVE's own, such as ``cluster not ready - no quorum?``."""


@dataclass(slots=True)
class UnitState:
    """A daemon's unit on a node: whether it is active, its main pid (0 when it is not), and since when (ns)."""

    name: str
    active: bool = False
    pid: int = 0
    since: int = 0
    failed: bool = False
    """Whether its main process ended without a stop."""


@dataclass(frozen=True, slots=True)
class JournalLine:
    """One line of a node's journal. ``unit`` is the systemd unit, ``ident`` what journalctl prints before the pid."""

    t_ns: int
    unit: str
    pid: int
    text: str
    ident: str
    boot_id: str
    priority: int = 6
    """Of syslog's; 3 is an error."""
    command: str = ""
    """The writer's command line, where it matters."""


@dataclass(slots=True)
class PveTask:
    """A PVE task. Times: epoch seconds of its node's clock; ``endtime`` and ``exitstatus`` are None while it runs."""

    upid: str
    node: str
    pid: int
    pstart: int
    starttime: int
    type: str
    id: str
    user: str
    endtime: int | None = None
    exitstatus: str | None = None
    log: list[str] = field(default_factory=list)


@dataclass(slots=True)
class ServiceStarts:
    """What has become of the services that need another machine, in one boot of their guest."""

    have_begun: bool = False
    ready: set[GuestServiceSpec] = field(default_factory=set)
    given_up: set[GuestServiceSpec] = field(default_factory=set)


@dataclass(slots=True)
class GuestProcess:
    """A guest's process on one node: QEMU of a VM, or the init of a container."""

    pid: int
    started_at: int
    answering: bool = False
    agent_up: bool = False
    link_up: bool = True
    """Whether the node's end of its network card is up."""
    recovered: bool = False
    """Whether HA started it after its node had been fenced."""
    booted_at: int = -1
    """When the guest's system booted (ns); a migration doesn't change it."""
    booted_on: str = field(default="", kw_only=True)
    """The node that started it, once it has migrated."""
    boot_seconds: float = field(default=0.0, kw_only=True)
    """How long its application takes to answer, from ``booted_at``."""
    is_from_before: bool = field(default=False, kw_only=True)
    """Whether its system booted before the site began, so that all its services run."""
    had_network: bool = field(default=False, kw_only=True)
    """Whether its network was up when the pace of its boot last changed."""
    services: ServiceStarts = field(default_factory=ServiceStarts, kw_only=True)
    freezing_until: int = field(default=0, kw_only=True)
    """Until then (ns) its agent is busy with a freeze."""
    frozen_until: int = field(default=0, kw_only=True)

    def __post_init__(self) -> None:
        if self.booted_at < 0:
            self.booted_at = self.started_at

    failed: int = 0
    """How many requests to its disk failed."""
    waiting: bool = False
    """Whether it was started paused, as for the backup of a stopped VM."""


@dataclass(slots=True)
class Guest:
    """A guest. ``config_node`` is where its configuration lies in the cluster file system."""

    vmid: int
    name: str
    kind: str
    spec: GuestSpec
    config_node: str
    processes: dict[str, GuestProcess] = field(default_factory=dict)
    wanted: bool = True
    """Whether it runs when the simulation begins."""
    recovered: bool = False
    """Whether its next start follows a recovery."""
    left_mounted: bool = field(default=False, kw_only=True)
    """Whether it is a container whose node died under it."""
    disk_node: str = ""
    """The node that has its disk, if the storage is local."""
    identity: str = field(default="", kw_only=True)
    """``rtime`` and ``uid``, as in its ``meta``."""
    start_failures: int = 0
    """How many of its next starts fail."""
    config: dict[str, str] | None = None
    """Its configuration once someone wrote it; None: as its spec has it."""
    content: str = ""
    """The sid of the guest whose backup is on its disk, if it was restored from another's."""
    lock: str = ""
    """Its lock, such as ``backup`` or ``create``."""
    created: bool = field(default=False, kw_only=True)
    """Whether it was created or cloned after the site began. Its ``config`` then names its disk."""
    paused: bool = False
    """Whether its processors are paused."""
    taken_for_running: bool = False
    """Whether its node's LRM overlooks its death; only planted defects set it."""
    address: str | None = "127.0.0.1"
    """The address at which this machine reaches it, in a network of 24 bits; None: it has none."""

    @property
    def sid(self) -> str:
        """Its service id in the HA manager."""
        return self.spec.sid

    @property
    def here(self) -> str | None:
        """Its address if that is on this machine's loopback: it can't answer at any other."""
        return self.address if self.address is not None and self.address.startswith("127.") else None

    @property
    def came_back(self) -> bool:
        """Whether it has run without a stop since HA recovered it from a lost node."""
        return any(process.recovered for process in self.processes.values())

    @property
    def answering(self) -> bool:
        """Whether its application answers on its ports, wherever it runs."""
        return any(process.answering for process in self.processes.values())

    @property
    def agent_up(self) -> bool:
        """Whether its guest agent answers."""
        return any(process.agent_up for process in self.processes.values())

    def freeze(self, now: int) -> float:
        """Let a VM's agent freeze the file systems, and thaw them a second later. Return the seconds until then.

        The agent takes one command at a time (qemu-server 9.2.6, QemuServer/Agent.pm).
        """
        if self.kind != "vm" or not self.agent_up or not self.spec.freeze_seconds:
            return 0.0
        for process in self.processes.values():
            process.freezing_until = now + round(self.spec.freeze_seconds * SECOND)
            process.frozen_until = process.freezing_until + SECOND
        return self.spec.freeze_seconds + 1


@dataclass(frozen=True, slots=True)
class Certificate:
    """What the TLS certificate of a guest's application says."""

    name: str
    issuer: str = "Simulated Trust"
    """The organisation that signed it; empty if it is self-signed."""
    expires: float = 10 * 365 * 86400.0
    """Seconds after the site began."""


@dataclass(frozen=True, slots=True)
class Report:
    """What a node's pvestatd last reported about one guest."""

    node: str
    running: bool
    at: int
    started_at: int | None


@dataclass(frozen=True, slots=True)
class FileEntry:
    """A file, a folder (``content`` is None) or a symbolic link (``link`` is where it leads)."""

    content: str | None = None
    mode: int = 0o755
    link: str = ""

    @property
    def is_folder(self) -> bool:
        """Whether it is a folder."""
        return self.content is None and not self.link


@dataclass(slots=True)
class Lock:
    """A lock: who made it (and in which of its lives), and when it last changed (ns)."""

    name: str
    holder: str
    life: int
    changed: int


@dataclass(slots=True)
class Store:
    """The content that the quorate nodes share. It survives on disk when every node is off."""

    manager: Facts = field(default_factory=dict)
    lrm: dict[str, Facts] = field(default_factory=dict)
    resources: dict[str, Facts] = field(default_factory=dict)
    rules: dict[str, Facts] = field(default_factory=dict)
    groups: dict[str, Facts] = field(default_factory=dict)
    """PVE 8's HA groups, until a master of PVE 9 turns them into rules."""
    options: Facts = field(default_factory=dict)
    """Datacenter options such as ``ha``, ``crs`` and ``max_workers``; a missing one has its default."""
    reports: dict[int, Report] = field(default_factory=dict)
    commands: list[str] = field(default_factory=list)
    """Commands that wait for the CRM, such as ``migrate vm:101 pve2``."""
    locks: dict[str, Lock] = field(default_factory=dict)
    files: dict[str, FileEntry] = field(default_factory=dict)
    """Files that someone wrote below /etc/pve, by their full path."""
    places: dict[int, str] = field(default_factory=dict)
    """Where each guest's configuration was; only in snapshots."""


@dataclass(frozen=True, slots=True)
class Shutdown:
    """An orderly shutdown of a node, in one of its lives."""

    life: int
    reboot: bool


@dataclass(frozen=True, slots=True)
class ArpListener:
    """Our program that waits for an ARP packet on these ports, since a moment (ns) in that life of its node."""

    nics: list[str]
    since: int
    life: int


@dataclass(slots=True)
class PortTries:
    """Our program that tries the ports of one process of a guest, in that life of its node. Moments are ns."""

    job: dict[str, Any]
    vmid: int
    booted_at: int
    life: int
    since: int
    asked_at: int
    tried_at: int = 0
    found: dict[str, Any] = field(default_factory=dict)
    """The addresses in its last report."""
    open_since: dict[int, int] = field(default_factory=dict)


@dataclass(slots=True)
class Node:
    """A hypervisor: its machine, its operating system, and its place in the cluster."""

    name: str
    nodeid: int
    spec: NodeSpec
    clock_offset: float
    watchdog: Watchdog
    chassis_on: bool = True
    mains: bool = True
    """Whether its outlets have power; without it, its BMC is off too."""
    bmc_up: bool = True
    boot_flags: bytes = bytes(5)
    """How its BMC changes the next boot (IPMI 2.0, table 28-14, parameter 5)."""
    running: bool = False
    api_up: bool = False
    reporting: bool = False
    """Whether its pvestatd has reported since boot; until then ``/nodes`` says ``unknown``."""
    boot_id: str = ""
    booted_at: int | None = None
    life: int = 0
    """How often it died; events planned in an earlier life don't happen."""
    units: dict[str, UnitState] = field(default_factory=dict)
    journal: list[JournalLine] = field(default_factory=list)
    tasks: list[PveTask] = field(default_factory=list)
    next_pid: int = 1000
    corosync_up: bool = False
    link_up: bool = True
    """Whether the corosync network's cable is plugged in."""
    halted: set[str] = field(default_factory=set)
    """Units whose processes are halted: they got SIGSTOP, and no SIGCONT since."""
    bridge_up: bool = True
    """Whether the guests' bridge has its uplink; without it guests run, and nobody reaches them."""
    members: frozenset[int] = frozenset()
    ring_id: str = ""
    syncing: bool = False
    stalled: list[Callable[[], None]] = field(default_factory=list)
    """What waits for the new membership, since nothing can write to the cluster file system until then."""
    cfs_started: int | None = None
    cfs_joined: bool = False
    frozen: Store | None = None
    """The cluster file system as the node last saw it with quorum; None while it has quorum."""
    starting: bool = False
    """Whether its boot has not started the guests yet."""
    crm: Daemon | None = None
    lrm: Daemon | None = None
    shutdown: Shutdown | None = None
    """The last orderly shutdown that began; see ``going_down``."""
    arp_listeners: dict[str, ArpListener] = field(default_factory=dict)
    port_tries: dict[str, PortTries] = field(default_factory=dict)

    @property
    def going_down(self) -> Shutdown | None:
        """The shutdown under way, None if the node isn't going down."""
        return self.shutdown if self.shutdown is not None and self.shutdown.life == self.life else None

    def stopped(self, unit: str) -> bool:
        """Return whether the unit's processes are halted."""
        return unit in self.halted

    @property
    def api_hung(self) -> bool:
        """Whether its pveproxy accepts connections and answers nothing."""
        return self.stopped("pveproxy")

    @property
    def crm_state(self) -> str:
        """The CRM's state, empty while the daemon doesn't run."""
        return self.crm.state if self.crm else ""

    @property
    def lrm_state(self) -> str:
        """The LRM's state, empty while the daemon doesn't run."""
        return self.lrm.state if self.lrm else ""

    @property
    def lrm_mode(self) -> str:
        """The LRM's mode, empty while the daemon doesn't run."""
        return self.lrm.mode if self.lrm else ""

    @property
    def watchdog_active(self) -> bool:
        """Whether the LRM has the watchdog open: only such a node resets itself without quorum."""
        return self.watchdog.active
