"""Ceph's data: pools, placement groups, OSDs and mons."""

from dataclasses import dataclass, field

from pytest_pveha.sim.timeline import ScheduledEvent
from pytest_pveha.sim.world.ceph.crush import CrushRule

FLAGS = (
    "nobackfill", "nodeep-scrub", "nodown", "noin", "noout", "norebalance", "norecover", "noscrub", "notieragent",
    "noup", "pause",
)  # fmt: skip
"""The flags that can be set on the whole cluster, in PVE's order."""

DESCRIPTIONS = {
    "ceph-mon": "Ceph cluster monitor daemon",
    "ceph-mgr": "Ceph cluster manager daemon",
    "ceph-osd": "Ceph object storage daemon",
}
"""What each kind of daemon is, as systemd prints it."""


def kind_of(name: str) -> str:
    """Return the kind of a Ceph unit: ceph-osd for ceph-osd@3; empty for other units."""
    kind = name.partition("@")[0]
    return kind if kind in DESCRIPTIONS and "@" in name else ""


def description(name: str) -> str:
    """Return the unit's description in systemd's messages."""
    return f"{DESCRIPTIONS[kind_of(name)]} {name}" if kind_of(name) else f"{name}"


@dataclass(eq=False, slots=True)
class Pool:
    """A pool of replicated objects."""

    number: int
    name: str
    size: int
    min_size: int
    rule: CrushRule
    application: str = "rbd"
    busy: bool = True
    """Whether clients write to it all the time."""
    groups: list[Group] = field(default_factory=list)
    unserved: set[Group] = field(default_factory=set)
    """Its placement groups that are not active."""

    @property
    def bytes(self) -> int:
        """The bytes that clients have stored in it."""
        return sum(group.bytes for group in self.groups)

    @property
    def objects(self) -> int:
        """The number of its objects."""
        return sum(group.objects for group in self.groups)


@dataclass(eq=False, slots=True)
class RecoveryJob:
    """The recovery of one placement group: by its log to OSDs that were away, or as a backfill to new ones."""

    targets: tuple[int, ...]
    backfill: bool
    begun: int
    """0 while it waits."""
    source: int = -1
    seconds: float = 0.0
    lacking: dict[int, int] = field(default_factory=dict)
    """Objects that each target lacked when it began."""
    event: ScheduledEvent | None = None
    too_full: bool = False


@dataclass(eq=False, slots=True)
class Group:
    """A placement group. Moments are ns of the world's time."""

    pool: Pool
    number: int
    objects: int
    bytes: int
    up: tuple[int, ...] = ()
    acting: tuple[int, ...] = ()
    held: dict[int, int] = field(default_factory=dict)
    """The OSDs with a copy, and how many objects each copy lacks."""
    left: dict[int, int] = field(default_factory=dict)
    """Since when an OSD with a copy has taken no part in writes."""
    partial: set[int] = field(default_factory=set)
    """OSDs with an unfinished backfill, which no log can repair."""
    fresh: frozenset[int] = frozenset()
    """OSDs that took part in the last writes: one of them has everything that was acknowledged."""
    peering: bool = False
    stuck: bool = False
    """Whether it is down: no OSD that took part in the last writes is there."""
    unserved_since: int = 0
    """Since when it has not been active; 0 while it is."""
    undersized_since: int = 0
    changed: int = 0
    """Since when it is in its present state."""
    state: str = "active+clean"
    job: RecoveryJob | None = None

    @property
    def name(self) -> str:
        """Its name in Ceph: the pool's number, and its own in hexadecimal."""
        return f"{self.pool.number}.{self.number:x}"

    @property
    def active(self) -> bool:
        """Whether it serves clients."""
        return not self.peering and not self.stuck and len(self.acting) >= self.pool.min_size

    @property
    def undersized(self) -> bool:
        """Whether fewer OSDs act than there should be copies."""
        return len(self.acting) < self.pool.size

    def degraded_objects(self) -> int:
        """Return the number of missing copies of its objects."""
        lacking = sum(self.held.get(osd, 0) for osd in self.acting)
        holes = max(0, self.pool.size - len(self.acting))
        begun = [self.objects - self.held.get(osd, self.objects) for osd in self.up if osd not in self.acting]
        return holes * self.objects + lacking - sum(begun[:holes])

    def misplaced_objects(self) -> int:
        """Return the number of copies that are on the wrong OSD."""
        return 0 if self.undersized else sum(self.held.get(osd, self.objects) for osd in set(self.up) - {*self.acting})


@dataclass(eq=False, slots=True)
class Osd:
    """An OSD as the map describes it. Whether its daemon runs is in its unit."""

    number: int
    host: str
    bytes: int
    uuid: str
    up: bool = True
    weight: float = 1.0
    """0 while it is out."""
    auto_out: bool = False
    """Whether the mons took it out by themselves, and so will take it in again."""
    flags: set[str] = field(default_factory=set)
    """Flags such as noout that are set for this OSD alone."""
    up_from: int = 1
    down_at: int = 0
    """The map's epoch when it was last called down."""
    changed: int = 0
    """When it was last called up or down, ns."""
    used: int = 0
    """Bytes of copies on it."""
    groups: set[Group] = field(default_factory=set)
    """The groups for which it is up or acts."""
    fault: str = ""
    """Why it doesn't answer although the map calls it up: refused or silent."""
    fault_since: int = 0
    """Since when (ns)."""
    watching: str = ""
    """How the mons will notice: by reports or by missing beacons."""
    noticed: ScheduledEvent | None = None
    """The event at which enough others have reported it."""
    returning: ScheduledEvent | None = None
    starting: bool = False
    """Whether its daemon still reads its store and doesn't listen yet."""
    rejoins: bool = False
    """Whether it was called down while it ran."""
    slow_until: int = 0
    """Until when its daemon still complains of slow requests."""
    sources: int = 0
    sinks: int = 0
    """Copies under way from it, and to it."""

    @property
    def is_in(self) -> bool:
        """Whether data belongs on it."""
        return self.weight > 0

    @property
    def name(self) -> str:
        """osd.N."""
        return f"osd.{self.number}"

    @property
    def unit(self) -> str:
        """The systemd unit of its daemon."""
        return f"ceph-osd@{self.number}"

    @property
    def fullness(self) -> float:
        """The used part of it, from 0 to 1."""
        return self.used / self.bytes


@dataclass(eq=False, slots=True)
class Mon:
    """A mon. ``node`` is empty if it runs on a machine outside, which never dies."""

    name: str
    rank: int
    node: str
    address: str
    room: str = ""

    @property
    def unit(self) -> str:
        """The systemd unit of its daemon."""
        return f"ceph-mon@{self.name}"
