"""Draw a cluster that has been in use for years, and that nobody has tidied up for an acceptance.

It has 10 to 40 guests, a third of them without HA, and up to 75 % of its memory in use. Cluster, BMCs, storages,
networks, rules and backups are those of ``healthy_site``. HA guests use no local disk or device. Most nodes
have just enough memory for a failover, and one cluster in twenty has outgrown that. Nothing else is arranged.
"""

from __future__ import annotations

import json
import math
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random

from pytest_pveha.clock import SECOND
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


@dataclass(frozen=True)
class LivedInSite:
    site: Site
    disks: dict[str, int]
    """The GiB of each guest's disk, and of its backups."""

    @property
    def memory_in_use(self) -> float:
        return _used_per_node(self.site) / int(self.site.simulator["node_memory"].split()[0])

    def __str__(self) -> str:
        site = self.site
        bmcs = len(site.nodes) - sum(bmc.get("state") == "absent" for bmc in site.simulator["bmcs"])
        backups = "backups" if "backup" in site.blocks else "no backups"
        policy = site.simulator["shutdown_policy"]
        return f"{site}, {self.memory_in_use:.0%} of the memory in use, {bmcs} BMCs, {backups}, policy {policy}"


def draw(seed: int) -> LivedInSite:
    site = draw_with(seed, {2: 3, 3: 11, 4: 3, 5: 3}, guests=_lived_in_guests, memory=_tight_memory)
    chance = Random(f"lived in {seed}")
    for guest in site.guests:
        _windows(guest, chance)
        if not guest["ha"] and guest["id"].startswith("vm:") and chance.random() < 0.15:
            guest["settings"] |= chance.choice(_DEVICES)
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


def _lived_in_guests(site: Site, chance: Random) -> None:
    """One of them is the large database."""
    containers, with_agent = chance.choice((0.0, 0.2, 0.4)), chance.choice((0.6, 0.8, 0.95))
    on_local_disks, reachable = chance.choice((0.0, 0.2, 0.5)), chance.choice((0.7, 1.0, 1.0))
    guests: list[Block] = []
    for number in chance.sample(range(100, 400), chance.randint(10, 40)):
        is_database = not guests
        state = "started" if is_database else weighted(chance, {"started": 17, "stopped": 2, "template": 1})
        ha = is_database or (state != "template" and chance.random() < 0.7)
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


def _windows(guest: Block, chance: Random) -> None:
    """Windows boots slowly, and its agent is a separate installation."""
    if guest.get("settings", {}).get("ostype", "").startswith("win"):
        guest["boot_seconds"] = chance.choice((45, 60, 90, 120))
        guest["agent"] = guest["agent"] and chance.random() < 0.85


def _tight_memory(site: Site, chance: Random) -> None:
    """Choose the smallest nodes that the guests fill at most to the drawn share, and on which HA has room."""
    needed = _used_per_node(site) / chance.choice((0.45, 0.6, 0.75, 0.75, 0.75))
    is_outgrown = chance.random() < 0.05
    for lost in [None] if is_outgrown else site.nodes:
        needed = max(needed, _fullest_node(site, lost) + _FOR_THE_HOST + _LEFT_FREE)
    site.simulator["node_memory"] = f"{4 * math.ceil(needed / 4)} GiB"


def _fullest_node(site: Site, lost: str | None) -> float:
    """Return the GiB that guests use there once the simulator's HA has recovered those of the lost node."""
    inventory = site.inventory() | {"simulator": site.simulator | {"node_memory": "512 GiB"}}
    spec = simulator_spec(load(Path("site.yml"), json.dumps(inventory).encode()).model)
    world = World(SiteSpec.from_json(json.loads(json.dumps(spec))), Timeline(), lambda kind, data: None)
    world.timeline.run_until(world.timeline.now + 60 * SECOND)
    if lost:
        world.mains(lost, False)
        world.timeline.run_until(world.timeline.now + 240 * SECOND)
    used = dict.fromkeys(site.nodes, 0)
    for guest in world.guests.values():
        for node in guest.processes:
            used[node] += guest.spec.uses
    return max(used.values()) / GIB


def _used_per_node(site: Site) -> float:
    return _used(site.running) / len(site.nodes) + _FOR_THE_HOST


def _used(guests: list[Block]) -> float:
    """Return the GiB that these guests use in the simulator. The memory of a container is only a limit."""
    return sum(int(guest["memory"].split()[0]) * (0.9 if guest["id"].startswith("vm:") else 0.25) for guest in guests)
