"""The Ceph of one world: makes its parts and connects them."""

from pytest_pveha.sim.ceph_spec import RELEASES, CephSpec, PoolSpec
from pytest_pveha.sim.world.ceph.cluster_map import CephMap
from pytest_pveha.sim.world.ceph.crush import CrushRule
from pytest_pveha.sim.world.ceph.digest import MgrDigest
from pytest_pveha.sim.world.ceph.groups import Groups
from pytest_pveha.sim.world.ceph.io import Io
from pytest_pveha.sim.world.ceph.load import Images
from pytest_pveha.sim.world.ceph.model import FLAGS, Group, Mon, Pool
from pytest_pveha.sim.world.ceph.mons import Managers, Mons
from pytest_pveha.sim.world.ceph.osds import Osds
from pytest_pveha.sim.world.ceph.progress import ProgressEvents
from pytest_pveha.sim.world.ceph.recovery import Recovery
from pytest_pveha.sim.world.ceph.stretch import Stretch
from pytest_pveha.sim.world.ceph.units import CephDaemonUnits
from pytest_pveha.sim.world.ceph.wires import OSD_PORT, OUTSIDE_MON, PUBLIC, Wires
from pytest_pveha.sim.world.model import Node
lazy from pytest_pveha.sim.world.hosting import Hosting

_OBJECT = 4 << 20
_MGR_POOL = {"pacific": "device_health_metrics"}
"""The name of the managers' own pool; since Quincy it is ``.mgr``."""
_RULE_NAMES = {"host": "replicated_rule", "osd": "replicated_osd", "room": "replicated_room"}
_ALWAYS = ("sortbitwise", "recovery_deletes", "purged_snapdirs", "pglog_hardlimit")


class Ceph(CephMap):
    """A cluster that has been clean for days."""

    def __init__(self, world: Hosting, spec: CephSpec) -> None:
        super().__init__(world, spec)
        self.network = Wires(self)
        self.mons = Mons(self, self.network, self._mons())
        self.managers = Managers(self, self.mons, [mon.node for mon in self.mons.all.values() if mon.node])
        self.pools |= {pool.name: pool for pool in self._pools()}
        self.io = Io(self)
        self.images = Images(self, self.io)
        self.groups = Groups(self, self.io)
        self.recovery = Recovery(self)
        self.progress = ProgressEvents(self)
        self.digest = MgrDigest(self, self.recovery, self.progress)
        self.osd_map = Osds(self, self.progress)
        self.units = world.systemd.daemons.ceph = CephDaemonUnits(self, self.osd_map)
        self.stretch = Stretch(self)

    def begin(self) -> None:
        """Start everything, as if it had run for days."""
        for node in self.world.nodes.values():
            self.units.begin(node)
            for number in self.crush.hosts().get(node.name, ()):
                self.osds[number].changed = node.booted_at or 0
        self.groups.begin()
        self.world.points.tell("ceph_starts", self)
        self.digest.begin()

    # mons and pools

    def _mons(self) -> list[Mon]:
        nodes = {node.name: node for node in self.world.spec.nodes}
        most = self.world.points.ask("mons", self.spec.mons)
        names = [name for name in sorted(nodes) if name != self.spec.tiebreaker][:most]
        mons = [Mon(name, rank, name, self.network.address(name, PUBLIC), nodes[name].room)
                for rank, name in enumerate(names)]  # fmt: skip
        if (extra := self.spec.tiebreaker) and extra in nodes:
            mons.append(Mon(extra, len(mons), extra, self.network.address(extra, PUBLIC), nodes[extra].room))
        elif extra:
            mons.append(Mon(extra, len(mons), "", OUTSIDE_MON))
        return mons

    def _pools(self) -> list[Pool]:
        storages = [storage.name for storage in self.storages()]
        own = PoolSpec(_MGR_POOL.get(self.release, ".mgr"), pgs=1)
        specs = [own, *(self.spec.pools or [PoolSpec(name) for name in storages])]
        room = sum(osd.bytes for osd in self.osds.values()) * self.spec.fill
        pools = []
        for number, spec in enumerate(specs, 1):
            size = spec.size or self.spec.size
            least = self.world.points.ask("pool_min_size", spec.min_size or self.spec.min_size, spec.name)
            pool = Pool(number, spec.name, size, min(least, size), self._rule(spec))
            count = spec.pgs or self.spec.pgs
            if spec is own:
                pool.application = "mgr" if own.name == ".mgr" else "mgr_devicehealth"
                pool.busy = False
                pool.groups = [Group(pool, 0, 2, 2 * _OBJECT // 8)]
            else:
                share = round(room / size / (len(specs) - 1) / count)
                pool.groups = [Group(pool, group, max(1, share // _OBJECT), share) for group in range(count)]
            pools.append(pool)
        return pools

    def _rule(self, pool: PoolSpec) -> CrushRule:
        domain = pool.failure_domain or self.spec.failure_domain
        if self.spec.stretch:
            return self.rules.setdefault("stretch_rule", CrushRule(1, "stretch_rule", "host", 2))
        domain = self.world.points.ask("failure_domain", domain, pool.name)
        name = _RULE_NAMES[domain]
        return self.rules.setdefault(name, CrushRule(len(self.rules), name, domain))

    @property
    def room_type(self) -> str:
        """The type of the rooms' buckets in the CRUSH map."""
        return "datacenter" if self.spec.stretch else "room"

    @property
    def version(self) -> str:
        """The version of all daemons."""
        return RELEASES[self.release]

    # reachability

    def hears(self, one: str, other: str) -> bool:
        """Return whether the OSDs on two hosts hear each other."""
        return self.network.hears(one, other)

    def reaches_mons(self, host: str) -> bool:
        """Return whether the OSDs on that host reach a mon that is in quorum."""
        return self.mons.reached_from(host, in_its_room=self.spec.stretch)

    def answers(self, node: Node) -> bool:
        """Return whether commands on the node get an answer."""
        return node.running and self.mons.reached_from(node.name)

    def serves(self, host: str, client: str) -> bool:
        """Return whether clients on the second node reach the OSDs on the first."""
        return self.hears(host, client) or self.network.connects(client, host, PUBLIC, OSD_PORT)

    def network_parted(self) -> bool:
        """Return whether some running hosts don't hear each other."""
        hosts = [host for host in self.crush.hosts() if self.world.nodes[host].running]
        return self.network.filtered() and any(
            not self.hears(one, other) for one in hosts for other in hosts if one < other
        )

    # changes

    def disturbed(self) -> None:
        """Find out which daemons are there and hear each other."""
        self.network.forget()
        self.mons.follow()
        self.managers.follow()
        self.osd_map.follow()
        self.io.follow()

    def changed_mons(self) -> None:
        """Follow an election of the mons."""
        self.managers.follow()
        self.osd_map.follow()
        self.osd_map.take_out()
        self.io.follow()

    def changed_map(self) -> None:
        """Follow a change of the OSD map."""
        self.stretch.follow()
        self.recovery.pump()
        self.digest.note()
        self.io.follow()

    def recovered(self) -> None:
        """Let stretch mode look whether everything is recovered."""
        self.stretch.follow()

    def note(self) -> None:
        """Have the manager's next report say what has changed."""
        self.digest.note()

    def set_flag(self, flag: str, on: bool) -> None:
        """Set or clear a flag of the whole cluster."""
        if flag not in FLAGS:
            raise ValueError(f"flag {flag!r} is unknown")
        if (flag in self.flags) is on:
            return
        (self.flags.add if on else self.flags.discard)(flag)
        self.new_epoch()
        self.world.truth("ceph_flag", {"flag": flag, "set": on})
        self.recovery.held_up()
        self.osd_map.follow()
        self.osd_map.take_out()
        self.changed_map()

    def flag_words(self) -> list[str]:
        """Return the flags as the map lists them: those set, and those that every cluster has."""
        shown = [*(("pauserd", "pausewr") if "pause" in self.flags else ()), *sorted(self.flags - {"pause"})]
        return [*shown, *_ALWAYS]

    def fail(self, osd: int) -> None:
        """Break the OSD's disk."""
        self.failed.add(osd)
        self.units.crash(osd)

    def repair(self, osd: int) -> None:
        """Repair the OSD's disk and start its daemon."""
        self.failed.discard(osd)
        self.units.revive(osd)
