"""The lowest layer of a simulated Ceph: its daemons, pools and flags, and what all its parts ask of them."""

from abc import ABC, abstractmethod
from collections.abc import Iterable
from uuid import NAMESPACE_OID, uuid5

from pytest_pveha.sim.ceph_spec import CephSpec
from pytest_pveha.sim.world.ceph.crush import Crush, CrushRule, OsdLocation
from pytest_pveha.sim.world.ceph.model import Group, Osd, Pool
from pytest_pveha.sim.world.model import Node
from pytest_pveha.sim.world.storages import Storage
lazy from pytest_pveha.sim.world.hosting import Hosting


class CephCore(ABC):
    """What every part of a Ceph uses. ``Ceph`` implements the abstract methods."""

    def __init__(self, world: Hosting, spec: CephSpec) -> None:
        self.world = world
        self.spec = spec
        self.rng = world.rng("ceph")
        self.release = spec.release or ("squid" if world.spec.version.startswith("9") else "reef")
        self.fsid = str(uuid5(NAMESPACE_OID, f"ceph/{world.spec.seed}/{world.spec.cluster}"))
        self.epoch = self.rng.randint(400, 900)
        self.flags: set[str] = set()
        self.muted: dict[str, bool] = {}
        """Health codes that someone muted, and whether for ever (sticky)."""
        self.failed: set[int] = set()
        """OSDs with a broken disk."""
        self.ratios = {"nearfull": 0.85, "backfillfull": 0.9, "full": 0.95}
        self.crush = Crush(world.spec.seed, self._places())
        self.osds = {
            number: Osd(number, place.host, spec.osd_bytes, str(uuid5(NAMESPACE_OID, f"{self.fsid}/{number}")))
            for number, place in self.crush.places.items()
        }
        self.rules: dict[str, CrushRule] = {}
        self.pools: dict[str, Pool] = {}

    @abstractmethod
    def hears(self, one: str, other: str) -> bool:
        """Return whether the OSDs on two hosts hear each other."""

    @abstractmethod
    def serves(self, host: str, client: str) -> bool:
        """Return whether clients on the second node reach the OSDs on the first."""

    @abstractmethod
    def network_parted(self) -> bool:
        """Return whether some running hosts don't hear each other."""

    @abstractmethod
    def reaches_mons(self, host: str) -> bool:
        """Return whether the OSDs on that host reach a mon that is in quorum."""

    @abstractmethod
    def disturbed(self) -> None:
        """Find out which daemons are there and hear each other."""

    @abstractmethod
    def changed_mons(self) -> None:
        """Follow an election of the mons."""

    @abstractmethod
    def changed_map(self) -> None:
        """Follow a change of the OSD map."""

    @abstractmethod
    def recovered(self) -> None:
        """Follow the end of a placement group's recovery."""

    @abstractmethod
    def note(self) -> None:
        """Have the manager's next report say what has changed."""

    def _places(self) -> dict[int, OsdLocation]:
        rooms = self.world.spec.nodes
        count = self.spec.osds_per_node
        ordered = sorted(rooms, key=lambda node: node.name)
        holders = [node for node in ordered if node.name != self.spec.tiebreaker]
        return {
            first * count + number: OsdLocation(node.name, node.room)
            for first, node in enumerate(holders)
            for number in range(count)
        }

    def storages(self) -> list[Storage]:
        """Return the world's storages that use this Ceph."""
        return [storage for storage in self.world.storages if storage.kind in ("rbd", "cephfs")]

    def pool_of(self, storage: Storage) -> Pool:
        """Return the storage's pool: the one with its name, else the first for data."""
        return self.pools.get(storage.name) or list(self.pools.values())[1]

    def node(self, osd: Osd) -> Node:
        """Return the OSD's node."""
        return self.world.nodes[osd.host]

    def runs(self, osd: Osd) -> bool:
        """Return whether the OSD's daemon has a process."""
        node = self.node(osd)
        return node.running and node.units[osd.unit].active and osd.number not in self.failed

    def alive(self, osd: Osd) -> bool:
        """Return whether the OSD's daemon works: it runs, has started, and isn't halted."""
        return self.runs(osd) and not osd.starting and not self.node(osd).stopped(osd.unit)

    def refuses(self, osd: Osd) -> bool:
        """Return whether the OSD's machine refuses connections because the daemon doesn't listen."""
        node = self.node(osd)
        return node.running and (osd.starting or not self.runs(osd))

    def can_run(self, unit: str) -> bool:
        """Return whether the unit's daemon would keep running."""
        return not (unit.startswith("ceph-osd@") and int(unit.partition("@")[2]) in self.failed)

    def speaks(self, host: str) -> bool:
        """Return whether an OSD on the host is up and can report others."""
        return any(self.osds[osd].up and self.alive(self.osds[osd]) for osd in self.crush.hosts()[host])

    def concerned(self, osd: Osd) -> Iterable[Group]:
        """Return the groups whose copies may move because the OSD has changed."""
        return [group for pool in self.pools.values() for group in pool.groups]

    def new_epoch(self) -> None:
        """Count a new epoch of the map."""
        self.epoch += 1
