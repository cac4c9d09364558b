"""Draw a cluster that has been in use for years, and that nobody has tidied up for an acceptance.

It has 10 to 40 guests, a third of them without HA, and 45 to 75 % of its memory in use. Cluster, BMCs, storages,
networks, rules and backups are those of ``healthy_site``. HA guests use no local disk or device.

The share of memory is drawn first. Then guests are drawn until HA has room for a failover at that share, except in the
one cluster of twenty that has outgrown its nodes. ``healthy_site`` draws the size of a rule that keeps guests apart
whatever the number of nodes. If it spans all nodes, its guests have no failover, and three of four owners have noticed
that and shortened it. Guests have services that start late, don't survive a restart or need the database, and some
have a firewall that hides every port. Nothing else is arranged.
"""

import json
import math
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random

from pytest_pveha.base.clock import SECOND
from pytest_pveha.inventory import load, simulator_spec
from pytest_pveha.sim.spec import SiteSpec
from pytest_pveha.sim.timeline import Timeline
from pytest_pveha.sim.world.world import World
from tests.proof.generated.healthy_site import Block, Site, draw_with, weighted

GIB = 2**30
DATABASE = "database"
_DEVICES = ({"usb0": "host=046d:0825"}, {"hostpci0": "0000:3b:00.0"}, {"serial0": "/dev/ttyS0"})
_FOR_THE_HOST = 2
"""GiB that the system of each node uses."""
_LEFT_FREE = 2
"""GiB of the fullest node."""
_SHARES = (0.45, 0.55, 0.66, 0.7, 0.75, 0.75)
_DRAWS = 100
_MOST_PLAYED = 8


@dataclass(frozen=True)
class LivedInSite:
    site: Site
    disks: dict[str, int]
    """The GiB of each guest's disk, and of its backups."""

    @property
    def memory_in_use(self) -> float:
        return _used_per_node(self.site) / _node_memory(self.site)

    @property
    def overflows(self) -> bool:
        """Whether HA would put more on a node than it has. Linux then kills a guest, but the simulator only refuses a
        start, and its HA finds another node."""
        return _fullest_node(self.site) > _node_memory(self.site)

    def __str__(self) -> str:
        site = self.site
        bmcs = len(site.nodes) - sum(bmc.get("state") == "absent" for bmc in site.simulator["bmcs"])
        backups = "backups" if "backup" in site.blocks else "no backups"
        policy = site.simulator["shutdown_policy"]
        return f"{site}, {self.memory_in_use:.0%} of the memory in use, {bmcs} BMCs, {backups}, policy {policy}"


def draw(seed: int, counts: tuple[int, int] = (10, 40)) -> LivedInSite:
    """Return the seed's site. ``counts`` are the fewest and the most guests."""
    chance = Random(f"lived in {seed}")
    site = _filled(seed, counts, chance.choice(_SHARES), is_outgrown=chance.random() < 0.05)
    for guest in site.guests:
        _windows(guest, chance)
        if not guest["ha"] and guest["id"].startswith("vm:") and chance.random() < 0.15:
            guest["settings"] |= chance.choice(_DEVICES)
    _mount_points(site, Random(f"mount points {seed}"))
    _image_on_a_node(site, Random(f"image on a node {seed}"))
    _services(site, Random(f"services {seed}"))
    _firewalls(site, Random(f"firewalls {seed}"))
    disks = {}
    for guest in site.guests:
        sizes = (250, 500, 1000, 2000) if guest["name"] == DATABASE else (8, 16, 16, 32, 32, 64, 100)
        disks[guest["id"]] = chance.choice(sizes)
    if "backup" in site.simulator:
        site.simulator["backup"]["space"] = f"{round(sum(disks.values()) / chance.uniform(0.3, 0.8))} GiB"
    return LivedInSite(site, disks)


def grow_disks(world: World, disks: dict[str, int]) -> None:
    """Give the guests and their backups those GiB. The simulator's inventory has no key for that."""
    for guest in world.guests.values():
        guest.spec = replace(guest.spec, disk_bytes=disks[guest.sid] * GIB)
    world.pbs.snapshots.clear()
    world.pbs.begin()


def _filled(seed: int, counts: tuple[int, int], share: float, *, is_outgrown: bool) -> Site:
    """Return the first draw on which HA has room at that share. If none has, enlarge the nodes of the closest one."""
    if is_outgrown:
        site = _with_guests(seed, counts, 0, max(_SHARES))
        fullest = max(_used([guest for guest in site.running if guest["node"] == node]) for node in site.nodes)
        return _with_at_least(site, fullest)
    sites = [_with_guests(seed, counts, attempt, share) for attempt in range(_DRAWS)]
    shortages = []
    for site in sorted(sites, key=_overload)[:_MOST_PLAYED]:
        fullest = _fullest_node(site)
        if fullest + _FOR_THE_HOST + _LEFT_FREE <= _node_memory(site):
            return site
        shortages.append((fullest / _node_memory(site), fullest, site))
    _, fullest, site = min(shortages, key=lambda shortage: shortage[0])
    while fullest + _FOR_THE_HOST + _LEFT_FREE > _node_memory(site):
        fullest = _fullest_node(_with_at_least(site, fullest))  # on larger nodes, the static scheduler chooses anew
    return site


def _with_at_least(site: Site, gib: float) -> Site:
    """Return the site with nodes on which guests can use so much memory."""
    site.simulator["node_memory"] = f"{max(_node_memory(site), math.ceil(gib + _FOR_THE_HOST + _LEFT_FREE))} GiB"
    return site


def _with_guests(seed: int, counts: tuple[int, int], attempt: int, share: float) -> Site:
    """Return the seed's site. Only its guests, and what is drawn for them, differ between attempts."""

    def guests(site: Site, chance: Random) -> None:
        _lived_in_guests(site, chance.randint(*counts), Random(f"guests {seed} {attempt}"))

    def memory(site: Site, _: Random) -> None:
        site.simulator["node_memory"] = f"{math.ceil(_used_per_node(site) / share)} GiB"

    site = draw_with(seed, {2: 3, 3: 11, 4: 3, 5: 3}, guests=guests, memory=memory)
    if Random(f"noticed {seed}").random() < 0.75:
        _leave_a_node_free(site)
    return site


def _leave_a_node_free(site: Site) -> None:
    """Take one guest out of each rule that keeps as many guests apart as there are nodes."""
    rules = site.simulator.get("rules", {})
    for name, rule in list(rules.items()):
        if rule["affinity"] == "negative" and len(rule["guests"]) == len(site.nodes):
            rule["guests"].pop()
            if len(rule["guests"]) == 1:
                del rules[name]


def _overload(site: Site) -> float:
    """Return how many times too full a node gets in the best failover, but at least 1. It costs less than playing."""
    fullest = 0.0
    for lost in site.nodes:
        others = [node for node in site.nodes if node != lost]
        loads = [_used([guest for guest in site.running if guest["node"] == node]) for node in others]
        for size in sorted((_used([guest]) for guest in site.kept_running if guest["node"] == lost), reverse=True):
            loads[loads.index(min(loads))] += size
        fullest = max(fullest, *loads)
    return max(1.0, (fullest + _FOR_THE_HOST + _LEFT_FREE) / _node_memory(site))


def _lived_in_guests(site: Site, count: int, chance: Random) -> None:
    """One of them is the large database."""
    containers = chance.choice((0.0, 0.2, 0.4))
    with_agent = chance.choice((0.6, 0.8, 0.95))
    on_local_disks = chance.choice((0.0, 0.2, 0.5))
    reachable = chance.choice((0.7, 1.0, 1.0))
    guests: list[Block] = []
    for number in chance.sample(range(100, 400), count):
        is_database = not guests
        ha = len(guests) % 3 != 1
        states = {"started": 17, "stopped": 2, "template": 0 if ha else 2}
        state = "started" if is_database else weighted(chance, states)
        is_local = not ha and chance.random() < on_local_disks
        storage = "local-lvm" if is_local else chance.choice(list(site.simulator["storages"]))
        is_container = not is_database and storage != "lun" and chance.random() < containers
        sizes = (16, 32, 32, 64) if is_database else (2, 2, 4, 4, 4, 8, 8, 8, 16, 16, 32)
        guest = {
            "id": f"{'ct' if is_container else 'vm'}:{number}",
            "name": DATABASE if is_database else f"{chance.choice(('web', 'app', 'dns', 'files', 'mail'))}{number}",
            "ha": ha,
            "state": "started" if state == "started" else "stopped",
            "template": state == "template",
            "onboot": chance.random() < (0.8 if state == "started" else 0.1),
            "memory": f"{chance.choice(sizes)} GiB",
            "storage": storage,
            "agent": is_container or chance.random() < with_agent,
            "boot_seconds": chance.choice((45, 60, 90) if is_database else (8, 20, 20, 20, 45)),
        }
        guests.append(guest)
        if ha and state == "started" and chance.random() >= reachable:
            site.unreachable.add(guest["id"])
    site.simulator["guests"] = sorted(guests, key=lambda guest: guest["id"].partition(":")[2])
    _spread(site)


def _spread(site: Site) -> None:
    """The owner keeps the nodes about equally full."""
    loads = dict.fromkeys(site.nodes, 0.0)
    for guest in sorted(site.guests, key=lambda guest: -_used([guest])):
        guest["node"] = min(loads, key=loads.__getitem__)
        if guest["state"] == "started":
            loads[guest["node"]] += _used([guest])


def _mount_points(site: Site, chance: Random) -> None:
    """Some containers on Ceph keep their data on a second disk, which also waits after a crash."""
    on_ceph = [name for name, storage in site.simulator["storages"].items() if storage.get("type") == "rbd"]
    for guest in site.guests:
        kind, _, number = guest["id"].partition(":")
        if kind == "ct" and guest["storage"] in on_ceph and chance.random() < 0.3:
            mount_point = f"{guest['storage']}:vm-{number}-disk-1,mp=/srv,backup=1,size=8G"
            guest["settings"] = {**guest.get("settings", {}), "mp0": mount_point}


def _image_on_a_node(site: Site, chance: Random) -> None:
    """Leave an ISO image from the first node's own NFS share in the drive of a VM without HA."""
    vms = [guest for guest in site.running if guest["id"].startswith("vm:") and not guest["ha"]]
    if vms and chance.random() < 0.05:
        site.simulator["storages"]["node-share"] = {"type": "nfs", "server": "10.99.0.11"}
        chance.choice(vms)["settings"]["sata5"] = "node-share:iso/installer.iso,media=cdrom"


def _services(site: Site, chance: Random) -> None:
    """The database opens its port late, and so do some applications. A few need it, and a few don't start at boot."""
    (database,) = (guest for guest in site.guests if guest["name"] == DATABASE)
    database["services"] = [{"port": 5432, "late": chance.choice((5, 15, 40))}]
    applications: dict[str, Block] = {
        "prompt": {},
        "late": {"late": chance.choice((10, 30, 60, 150))},
        "needs the database": {"late": 5, "needs": database["id"]},
        "fails": {"starts": "fails"},
        "by hand": {"starts": "by hand"},
    }
    for guest in site.running:
        kind = weighted(
            chance, {"none": 40, "prompt": 30, "late": 20, "needs the database": 6, "fails": 2, "by hand": 2}
        )
        if guest is not database and kind in applications:
            guest["services"] = [{"port": chance.choice((443, 3000, 8080)), **applications[kind]}]


def _firewalls(site: Site, chance: Random) -> None:
    """Windows takes a strange network for a public one, and hides its ports there."""
    for guest in site.running:
        is_windows = guest.get("settings", {}).get("ostype", "").startswith("win")
        guest["firewall"] = chance.random() < (0.5 if is_windows else 0.1)


def _windows(guest: Block, chance: Random) -> None:
    """Windows boots slowly, and its agent is a separate installation."""
    if guest.get("settings", {}).get("ostype", "").startswith("win"):
        guest["boot_seconds"] = chance.choice((45, 60, 90, 120))
        guest["agent"] = guest["agent"] and chance.random() < 0.85


def _fullest_node(site: Site) -> float:
    """Return the most GiB that guests use on a node once the simulator's HA has recovered those of any other."""
    spec = json.dumps(simulator_spec(load(Path("site.yml"), json.dumps(site.inventory()).encode()).model))
    return max(_fullest_without(SiteSpec.from_json(json.loads(spec)), lost) for lost in site.nodes)


def _fullest_without(spec: SiteSpec, lost: str) -> float:
    world = World(spec, Timeline(), lambda kind, data: None)
    world.timeline.run_until(world.timeline.now + 60 * SECOND)
    return _fullest_after_cut(world, lost)


def has_room_without(world: World, lost: str) -> bool:
    """Cut that node, and return whether the others still have as much room as ``draw`` leaves. Call it in a fork."""
    memory = min(node.spec.memory_bytes for node in world.nodes.values()) / GIB
    return _fullest_after_cut(world, lost) + _FOR_THE_HOST + _LEFT_FREE <= memory


def _fullest_after_cut(world: World, lost: str) -> float:
    world.points.replace("node_memory", lambda size, node: 1024 * GIB)  # every start works; HA sees the real size
    world.mains(lost, False)
    world.timeline.run_until(world.timeline.now + 240 * SECOND)
    used = dict.fromkeys(world.nodes, 0)
    for guest in world.guests.values():
        for node in guest.processes:
            used[node] += guest.spec.uses
    return max(used.values()) / GIB


def _node_memory(site: Site) -> int:
    return int(site.simulator["node_memory"].split()[0])


def _used_per_node(site: Site) -> float:
    return _used(site.running) / len(site.nodes) + _FOR_THE_HOST


def _used(guests: list[Block]) -> float:
    """Return the GiB that these guests use in the simulator. The memory of a container is only a limit."""
    return sum(int(guest["memory"].split()[0]) * (0.9 if guest["id"].startswith("vm:") else 0.25) for guest in guests)
