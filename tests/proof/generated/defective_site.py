"""Draws a site with three to six ordinary defects, and repairs it as its owner would.

The owner types only the printed commands, each on the node that it names. For memory, the owner frees the printed
figure and no more.
"""

import re
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from pytest_pveha.sim.world.world import World
from tests.support.lasting_site import SITE, LastingSite, wait
from tests.support.one_run import small_site
from tests.support.servers_kit import PlayingGate, shell

GIB = 2**30
NODES = ("pve1", "pve2", "pve3")
OF_A_GUEST = {
    "local disk": ("vm", {"storage": "local-lvm"}),
    "local volume": ("ct", {"storage": "local-lvm"}),
    "local disk without HA": ("vm", {"storage": "local-lvm", "ha": False}),
    "local image": ("vm", {"settings": {"ide2": "local:iso/debian 13.iso,media=cdrom"}}),
    "local TPM state": ("vm", {"settings": {"tpmstate0": "local-lvm:vm-{vmid}-disk-1,size=4M,version=v2.0"}}),
    "missing replica": ("vm", {"storage": "local-zfs"}),
    "ignored by HA": ("vm", {"state": "ignored"}),
    "stale lock": ("vm", {}),
}
TYPED = {
    "disabled daemon": "systemctl disable pve-ha-lrm",
    "disarmed HA": "ha-manager crm-command disarm-ha freeze",
    "Ceph flag": "ceph osd set noout",
}
"""The defects that somebody has left behind with a command."""
DEFECTS = (*OF_A_GUEST, *TYPED, "shutdown policy", "memory")


@dataclass(frozen=True)
class DrawnSite:
    inventory: dict[str, Any]
    defects: dict[str, str]
    """Defect → its guest or node."""


def draw(seed: int) -> DrawnSite:
    lot = Random(seed)
    defects = {name: lot.choice(NODES) for name in lot.sample(DEFECTS, lot.randint(3, 6))}
    guests: list[dict[str, Any]] = [{"id": f"vm:{101 + at}", "node": node} for at, node in enumerate(NODES)]
    inventory = small_site(guests=guests, storages={"local-zfs": {"type": "zfs"}})
    simulator = inventory["simulator"]
    for vmid, name in enumerate(sorted(defects.keys() & OF_A_GUEST), start=110):
        (kind, keys), home, sid = OF_A_GUEST[name], defects[name], f"{OF_A_GUEST[name][0]}:{vmid}"
        settings = {key: value.format(vmid=vmid) for key, value in keys.get("settings", {}).items()}
        guests.append({"id": sid, "name": f"{kind}-{vmid}", "node": home, **keys, "settings": settings})
        defects[name] = sid
        if name == "missing replica":
            simulator["replication"] = [{"guest": sid, "target": NODES[NODES.index(home) - 1]}]
        if name == "ignored by HA":
            inventory["guests"] = [{"id": sid, "tier": "gold"}]
    if "memory" in defects:
        for vmid, node in enumerate(NODES * 4, start=200):
            guests.append({"id": f"vm:{vmid}", "node": node, "ha": False, "memory": f"{lot.randint(9, 14)} GiB"})
    if "shutdown policy" in defects:
        simulator["shutdown_policy"] = "conditional"
    if "Ceph flag" in defects:
        inventory["ceph"] = {}
        simulator["ceph"] = {}
    inventory["objectives"]["tiers"]["gold"] |= {"rto": "10 min", "rpo": "1 h"}
    return DrawnSite(inventory, defects)


def type_on(world: World, node: str, line: str) -> None:
    done = shell(PlayingGate(world), line, node)
    assert done.status == 0, (line, done)


def starts_and_ha(world: World) -> dict[str, tuple[list[str], bool]]:
    """Return for each guest how its services start, and whether it is under HA."""
    resources = world.pmxcfs.store.resources
    return {
        guest.sid: ([service.starts for service in guest.spec.services], guest.sid in resources)
        for guest in world.guests.values()
    }


def lock(world: World, sid: str) -> None:
    world.guest_of(sid).lock = "backup"


def free(world: World, node: str, size: int) -> None:
    """Shrink the node's large guests alike, so that they use that many bytes less."""
    large = [guest for guest in world.guests.values() if guest.vmid >= 200 and node in guest.processes]
    share = 1 - size / sum(guest.spec.uses for guest in large)
    for guest in large:
        guest.spec = replace(guest.spec, memory_bytes=round(guest.spec.memory_bytes * share) >> 20 << 20)


def repair(site: LastingSite, defects: dict[str, str]) -> None:
    """Plant the remaining defects, follow the list once, and require that it is then empty."""
    if "stale lock" in defects:
        site.call(lock, defects["stale lock"])
    for name in sorted(defects.keys() & TYPED):
        site.call(type_on, defects[name], TYPED[name])
    site.call(wait, 120)
    listed = site.type("check", SITE).out
    print(defects, listed)
    assert listed.count("GiB") == len(re.findall(r"(\d+) GiB on (pve\d)", listed)), "Memory has one answer."
    for size, node in re.findall(r"(\d+) GiB on (pve\d)", listed):
        site.call(free, node, int(size) * GIB)
    for line, node in re.findall(r"^ {6}(\S.*?(?:  # on (\S+))?)$", listed, re.MULTILINE):
        site.call(type_on, node or NODES[0], line)
    site.call(wait, 180)
    again = site.type("check", SITE)
    assert (again.returncode, "Repairs" in listed, "Repairs" in again.out) == (0, True, False), again.out
