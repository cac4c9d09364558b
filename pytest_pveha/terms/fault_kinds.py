"""Each kind of fault: its name for people, what it takes away, and what its proof depends on.

The judge and the record read this table, because stored runs name only the kind. ``faults/`` injects and heals them.
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

from pytest_pveha.terms.configuration import Topic
from pytest_pveha.terms.watched_packages import Proofs


class Takes(Enum):
    """What a fault takes away."""

    NODE = auto()
    """A node, without warning, and at a known moment. That times a failover."""
    MAYBE_NODES = auto()
    """One or several nodes may go down without warning, but in a way that times no usual failover."""
    NODE_CLEANLY = auto()
    """A node, which shuts its guests down."""
    NODE_FOR_UPDATE = auto()
    """The same, after a command has changed the node's software."""
    GUESTS = auto()
    """Only guests, which move or start again."""
    OSDS = auto()
    CABLES = auto()
    """A NIC or a switch, and so perhaps networks of guests that keep running."""
    NODE_TRAFFIC = auto()
    """All packets between the nodes' own addresses in some networks, and so perhaps the tunnel of a guests' network."""
    OTHER = auto()
    """Something else, such as a corosync link or a storage, or nothing."""


class FaultKind(NamedTuple):
    """One kind of fault. No field has a default, so that a new kind needs a decision about each."""

    title: str
    takes: Takes
    settings: tuple[Topic, ...]
    """A change of one of these ends its proof."""
    packages: Proofs
    """So does an update that reopens one of these groups."""
    side_effect: str | None
    """What it does to guests that keep running. A plan's price doesn't count that."""

    @property
    def loses_node(self) -> bool:
        """Whether it can take a node down without warning."""
        return self.takes in (Takes.NODE, Takes.MAYBE_NODES)

    @property
    def shuts_node_down(self) -> bool:
        return self.takes in (Takes.NODE_CLEANLY, Takes.NODE_FOR_UPDATE)

    @property
    def may_cut_guests_off(self) -> bool:
        """Whether guests may lose a network while their agents respond. Their downtime then needs more evidence."""
        return self.takes in (Takes.CABLES, Takes.NODE_TRAFFIC)

    @property
    def times_boots(self) -> bool:
        """Whether a guest that boots meanwhile has its usual storage, network and software."""
        return self.takes in (Takes.NODE, Takes.NODE_CLEANLY, Takes.GUESTS)


OF_A_FAILOVER: Final = (Topic.COROSYNC, Topic.FENCING, Topic.WATCHDOG)
_OF_A_SHUTDOWN: Final = (Topic.SHUTDOWN_POLICY, Topic.MIGRATION)
_OF_CEPH: Final = (Topic.CEPH, Topic.CEPH_POOL)
_OF_A_ROOM: Final = (*OF_A_FAILOVER, *_OF_CEPH)
_OF_A_SWITCH: Final = (*_OF_A_ROOM, Topic.NETWORK)
_SLOW: Final = "Guests may be slow while a test loads or slows down their network or storage."

KINDS: Final[Mapping[str, FaultKind]] = {
    "guest-restored": FaultKind("a restore from backup", Takes.OTHER, (Topic.STORAGE,), Proofs.RESTORE, _SLOW),
    "closed-network": FaultKind("a closed network for copies", Takes.OTHER, (), Proofs.RESTORE, None),
    "bridge-down": FaultKind("a guest's lost network", Takes.OTHER, (), Proofs.FAILOVER, None),
    "slow-network": FaultKind("a slow or lossy network", Takes.OTHER, (Topic.COROSYNC,), Proofs.FAILOVER, _SLOW),
    "saturation": FaultKind(
        "a saturated network",
        Takes.OTHER,
        (Topic.COROSYNC, Topic.MIGRATION, Topic.NETWORK, Topic.CEPH),
        Proofs.FAILOVER | Proofs.MIGRATION | Proofs.OSD,
        _SLOW,
    ),
    # storages
    "storage-path-loss": FaultKind(
        "a lost storage path",
        Takes.OTHER,
        (Topic.STORAGE, Topic.NETWORK),
        Proofs.FAILOVER,
        "Disk writes may pause when a path to their storage is cut.",
    ),
    "storage-failover": FaultKind(
        "a storage controller's failover",
        Takes.OTHER,
        (Topic.STORAGE, Topic.NETWORK),
        Proofs.FAILOVER,
        "A storage's failover pauses the writes of all its users, in any cluster.",
    ),
    "storage-cut": FaultKind(
        "a storage outage",
        Takes.OTHER,
        (Topic.STORAGE,),
        Proofs.FAILOVER,
        "Disk writes hang while their storage is cut off.",
    ),
    # networks
    "switch-pulled": FaultKind("a disconnected switch", Takes.CABLES, _OF_A_SWITCH, Proofs.FAILOVER | Proofs.OSD, None),
    "switch-loss": FaultKind("a failed switch", Takes.NODE_TRAFFIC, _OF_A_SWITCH, Proofs.FAILOVER | Proofs.OSD, None),
    "bond-member-loss": FaultKind(
        "a lost bond member", Takes.CABLES, (Topic.COROSYNC, Topic.NETWORK), Proofs.FAILOVER, None
    ),
    "bond-member-alone": FaultKind(
        "a bond member that carries alone", Takes.CABLES, (Topic.NETWORK,), Proofs.FAILOVER, None
    ),
    "ceph-network-cut": FaultKind("a lost Ceph network", Takes.OSDS, _OF_CEPH, Proofs.FAILOVER | Proofs.OSD, None),
    "link-loss": FaultKind("a lost corosync link", Takes.OTHER, (Topic.COROSYNC,), Proofs.FAILOVER, None),
    "qdevice-loss": FaultKind("a lost quorum device", Takes.OTHER, (Topic.COROSYNC,), Proofs.FAILOVER, None),
    "qdevice-cut": FaultKind(
        "a cut between a node and the quorum device", Takes.OTHER, (Topic.COROSYNC,), Proofs.FAILOVER, None
    ),
    "partition": FaultKind("a cut of all corosync links", Takes.NODE, OF_A_FAILOVER, Proofs.FAILOVER, None),
    "isolation": FaultKind("a node cut off from all networks", Takes.NODE, OF_A_FAILOVER, Proofs.FAILOVER, None),
    "room-cut": FaultKind("a cut between the rooms", Takes.MAYBE_NODES, _OF_A_ROOM, Proofs.FAILOVER | Proofs.OSD, None),
    # power
    "power-cut": FaultKind("a power cut", Takes.NODE, OF_A_FAILOVER, Proofs.FAILOVER, None),
    "power-cut-by-peer": FaultKind("fencing by another node", Takes.MAYBE_NODES, OF_A_FAILOVER, Proofs.FAILOVER, None),
    "clean-power-off": FaultKind("a clean power-off", Takes.NODE_CLEANLY, _OF_A_SHUTDOWN, Proofs.MIGRATION, None),
    "room-power-cut": FaultKind(
        "a room's power cut", Takes.MAYBE_NODES, _OF_A_ROOM, Proofs.FAILOVER | Proofs.OSD, None
    ),
    "feed-cut": FaultKind("a lost power feed", Takes.MAYBE_NODES, _OF_A_ROOM, Proofs.FAILOVER | Proofs.OSD, None),
    "mains-cut": FaultKind("a pulled power cable", Takes.NODE, OF_A_FAILOVER, Proofs.FAILOVER, None),
    "cord-pulled": FaultKind("a power cable pulled by hand", Takes.NODE, OF_A_FAILOVER, Proofs.FAILOVER, None),
    # the kernel and daemons
    "kernel-crash": FaultKind("a kernel crash", Takes.NODE, OF_A_FAILOVER, Proofs.FAILOVER, None),
    "daemons-frozen": FaultKind("a node that hangs", Takes.MAYBE_NODES, OF_A_FAILOVER, Proofs.FAILOVER, None),
    "daemon-killed": FaultKind("a killed HA daemon", Takes.MAYBE_NODES, OF_A_FAILOVER, Proofs.FAILOVER, None),
    "service-stopped": FaultKind("a stopped service", Takes.MAYBE_NODES, OF_A_FAILOVER, Proofs.FAILOVER, None),
    "service-restarted": FaultKind("a restart of HA's services", Takes.OTHER, OF_A_FAILOVER, Proofs.FAILOVER, None),
    # guests, and planned work
    "guest-killed": FaultKind("a guest's crash", Takes.GUESTS, (Topic.WORKERS,), Proofs.FAILOVER, None),
    "guest-moved": FaultKind(
        "a guest's move to each other node", Takes.GUESTS, (Topic.MIGRATION,), Proofs.MIGRATION, None
    ),
    "maintenance": FaultKind("the maintenance mode", Takes.GUESTS, (Topic.MIGRATION,), Proofs.MIGRATION, None),
    "clean-reboot": FaultKind("a clean reboot", Takes.NODE_CLEANLY, _OF_A_SHUTDOWN, Proofs.MIGRATION, None),
    "update": FaultKind("a rolling update", Takes.NODE_FOR_UPDATE, _OF_A_SHUTDOWN, Proofs.ALL, None),
    # Ceph
    "osd-killed": FaultKind("a killed OSD", Takes.OSDS, _OF_CEPH, Proofs.OSD, None),
    "osd-lost": FaultKind("a lost OSD", Takes.OSDS, _OF_CEPH, Proofs.OSD, None),
    "noout": FaultKind("a failure while Ceph has noout", Takes.OTHER, _OF_CEPH, Proofs.OSD, None),
    "osd-noout": FaultKind("an OSD that is down with noout", Takes.OTHER, _OF_CEPH, Proofs.OSD, None),
    "ceph-load": FaultKind("a load on Ceph", Takes.OTHER, _OF_CEPH, Proofs.OSD, _SLOW),
}
"""The order matters: of a test's faults, a plan makes a dry run of the first one here that has any."""


def fault_kind(name: str) -> FaultKind:
    """Return the kind with that name. A plugin's or a site's own kind depends on everything."""
    return KINDS.get(name) or FaultKind(name.replace("-", " "), Takes.OTHER, tuple(Topic), Proofs.ALL, None)
