"""The description of a simulated site's Ceph."""

from dataclasses import dataclass

RELEASES = {"pacific": "16.2.15", "quincy": "17.2.8", "reef": "18.2.7", "squid": "19.2.3", "tentacle": "20.2.0"}
"""Ceph's releases, and the simulated version of each."""
COMPLAINTS = {
    "BLUESTORE_SLOW_OP_ALERT": ("HEALTH_WARN", "1 OSD(s) experiencing slow operations in BlueStore"),
    "OSD_UNREACHABLE": ("HEALTH_ERR", "6 osds(s) are not reachable"),
    "AUTH_INSECURE_SERVICE_KEY_TYPE": ("HEALTH_ERR", "9 auth service entities with insecure key types"),
    "AUTH_INSECURE_CLIENT_KEY_TYPE": ("HEALTH_WARN", "4 auth client entities with insecure key types"),
    "MGR_MODULE_ERROR": ("HEALTH_ERR", "Module 'devicehealth' has failed: disk I/O error"),
}
"""Health checks that may last for hours or for good although nothing is broken: severity and words, as users of 19.2
and 20.2 quote them.
"""
FAILURE_DOMAINS = ("osd", "host", "room")


@dataclass(frozen=True, slots=True)
class PoolSpec:
    """A pool. Values that are 0 or empty are the cluster's."""

    name: str
    pgs: int = 0
    size: int = 0
    min_size: int = 0
    failure_domain: str = ""

    def __post_init__(self) -> None:
        if self.failure_domain not in ("", *FAILURE_DOMAINS):
            known = ", ".join(FAILURE_DOMAINS)
            raise ValueError(f"pool {self.name}: failure_domain {self.failure_domain!r} is unknown; known: {known}")
        if self.size and self.min_size > self.size:
            raise ValueError(f"pool {self.name}: min_size {self.min_size} is greater than size {self.size}")


@dataclass(frozen=True, slots=True)
class CephSpec:
    """A hyper-converged Ceph: the same number of equal OSDs on every node, mons and managers on the first ones."""

    osds_per_node: int = 2
    osd_bytes: int = 960_000_000_000
    size: int = 3
    min_size: int = 2
    failure_domain: str = "host"
    mons: int = 5
    """How many of the first nodes have a mon and a manager."""
    pgs: int = 128
    """Placement groups of each pool that sets no number of its own."""
    pools: tuple[PoolSpec, ...] = ()
    """Empty: one for every rbd storage, with its name."""
    release: str = ""
    """Empty: the release that came with the Proxmox VE version."""
    fill: float = 0.3
    """How full the OSDs are at the beginning, on average."""
    recovery_mib: float = 100.0
    """The speed at which one placement group is copied, MiB a second."""
    down_out_seconds: float = 600.0
    """mon_osd_down_out_interval."""
    one_network: bool = False
    """Whether the cluster network is the public one."""
    mesh: bool = False
    """Whether the nodes have a cable to each other, and route around a dead one."""
    stretch: bool = False
    """Stretch mode: two rooms with half of the copies each."""
    tiebreaker: str = ""
    """The mon that decides between the rooms: a node's name, or that of a machine outside."""
    complaints: tuple[str, ...] = ()
    """Health checks that never clear."""

    def __post_init__(self) -> None:
        if self.failure_domain not in FAILURE_DOMAINS:
            known = ", ".join(FAILURE_DOMAINS)
            raise ValueError(f"ceph: failure_domain {self.failure_domain!r} is unknown; known: {known}")
        if self.release not in ("", *RELEASES):
            raise ValueError(f"ceph: release {self.release!r} is unknown; known: {', '.join(RELEASES)}")
        if unknown := sorted(set(self.complaints) - COMPLAINTS.keys()):
            raise ValueError(f"ceph: complaint {unknown[0]!r} is unknown; known: {', '.join(COMPLAINTS)}")
        if self.min_size > self.size:
            raise ValueError(f"ceph: min_size {self.min_size} is greater than size {self.size}")
        if not 0 <= self.fill < 1:
            raise ValueError(f"ceph: fill {self.fill}; expected a part of 1")
        names = [pool.name for pool in self.pools]
        if len(set(names)) < len(names):
            raise ValueError("ceph: a pool's name is used twice")
        if self.stretch and not self.tiebreaker:
            raise ValueError("ceph: stretch mode needs a tiebreaker")
