"""What a node reports about its storages, read from the world for both the API and the shell."""

from dataclasses import dataclass
from typing import Any

from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.world.configs import DISK, config_of
from pytest_pveha.sim.world.model import Guest
from pytest_pveha.sim.world.storages import Storage
from pytest_pveha.sim.world.world import World

EXPORT = "/export/{name}"
_TOTAL = 1 << 40
_USED = 1 << 38


@dataclass(frozen=True, slots=True)
class Type:
    """PVE's name for a kind of storage, and its possible content."""

    type: str
    content: str


TYPES = {
    "rbd": Type("rbd", "images,rootdir"),
    "cephfs": Type("cephfs", "vztmpl,iso,backup"),
    "drbd": Type("drbd", "images,rootdir"),
    "nfs": Type("nfs", "images,rootdir,iso"),
    "iscsi": Type("iscsi", "images"),
    "san": Type("lvm", "images,rootdir"),
    "zfs": Type("zfspool", "images,rootdir"),
    "lvm": Type("lvmthin", "images,rootdir"),
    "dir": Type("dir", "images,vztmpl,snippets,backup,rootdir,iso"),
}


def configured(facts: NodeFacts, guest: Guest) -> dict[str, str]:
    """Return the guest's configuration, its drives as they are."""
    config = config_of(facts.world, guest)
    return config if guest.content or guest.created or not guest.spec.disk_bytes else config | drives(facts, guest)


def entry(facts: NodeFacts, storage: Storage) -> dict[str, Any]:
    """Return the storage's state on the node. An iSCSI storage has no figures (ISCSIPlugin.pm, status)."""
    given = not storage.nodes or facts.node.name in storage.nodes
    active = given and facts.world.storages.active(facts.node, storage)
    figures = active and storage.kind != "iscsi"
    total = _TOTAL
    used = _USED
    if (backup := facts.world.spec.backup) is not None:
        total = backup.space_bytes
        used = sum(row["size"] for row in volumes(facts, storage))
    used = facts.world.points.ask("storage_used", used, storage, facts.node, total)
    return {
        "active": int(active),
        "avail": total - used if figures else 0,
        "content": TYPES[storage.kind].content,
        "enabled": int(given),  # listed all the same (seen on PVE 9.2)
        "shared": int(called_shared(facts.world, storage)),
        "total": total if figures else 0,
        "type": TYPES[storage.kind].type,
        "used": used if figures else 0,
    }


def called_shared(world: World, storage: Storage) -> bool:
    """Return whether the storage's configuration calls it shared."""
    return world.points.ask("called_shared", storage.shared, storage)


def mount_options(storage: Storage) -> str:
    """Return the options that the storage's configuration passes to mount(8)."""
    options = [word for word in ("soft",) if storage.spec.soft]
    if (storage.spec.timeo, storage.spec.retrans) != (600, 2):
        options += [f"timeo={storage.spec.timeo}", f"retrans={storage.spec.retrans}"]
    return ",".join(["vers=4.2", *options])


def volume(storage: Storage, guest: Guest, number: int = 0) -> str:
    """Return the id of a guest's disk."""
    disk = f"{'subvol' if storage.kind == 'zfs' and guest.kind == 'ct' else 'vm'}-{guest.vmid}-disk-{number}"
    if storage.kind == "nfs":
        return f"{storage.name}:{guest.vmid}/{disk}.{'qcow2' if guest.kind == 'vm' else 'raw'}"
    return f"{storage.name}:0.0.{guest.vmid % 100}.lun-{disk}" if storage.kind == "iscsi" else f"{storage.name}:{disk}"


def drives(facts: NodeFacts, guest: Guest) -> dict[str, str]:
    """Return the drives and devices of a guest's configuration."""
    world = facts.world
    storage = world.storages.of(guest)
    size = f"size={guest.spec.disk_bytes >> 30}G"
    if guest.kind == "ct":
        return {"rootfs": f"{volume(storage, guest)},{size}"}
    drives = {"scsi0": f"{volume(storage, guest)},{size}"}
    drives = world.points.ask("guest_drives", drives, guest)
    if world.replication.leaves_out_a_disk(guest):
        drives["scsi1"] = f"{volume(storage, guest, 1)},replicate=0,size=4G"
    return drives


def _further_volumes(storage: Storage, guest: Guest) -> list[dict[str, Any]]:
    """Return the volumes that the guest's settings put on this storage, which needn't be that of its boot disk."""
    rows = []
    for key, value in guest.spec.settings:
        name = value.partition(",")[0]
        if DISK.fullmatch(key) and name.startswith(f"{storage.name}:"):
            row = _listed(storage, guest, name)
            if key in ("efidisk0", "tpmstate0") or name.endswith("-cloudinit"):
                row["size"] = 4 * 2**20
            rows.append(row)
    return rows


def _listed(storage: Storage, guest: Guest, volid: str) -> dict[str, Any]:
    plain = storage.kind != "nfs" or guest.kind == "ct"
    subvol = storage.kind == "zfs" and guest.kind == "ct"
    return {
        "content": "rootdir" if guest.kind == "ct" else "images",
        "format": "subvol" if subvol else "raw" if plain else "qcow2",
        "size": guest.spec.disk_bytes,
        "vmid": guest.vmid,
        "volid": volid,
    }


def volumes(facts: NodeFacts, storage: Storage) -> list[dict[str, Any]]:
    """Return the volumes on the storage as the node lists them: of a local storage only its own."""
    world = facts.world
    node = facts.node
    volumes: list[dict[str, Any]] = []
    restored = world.restores.made
    for guest in world.guests.values():
        here = storage.shared or guest.disk_node == node.name or (guest.vmid, node.name) in world.replication.copies
        has_disk = guest.spec.disk_bytes > 0 if guest.created else guest.vmid not in restored
        if has_disk and world.storages.of(guest) is storage and here:
            volumes.append(_listed(storage, guest, volume(storage, guest)))
        if has_disk and here:
            volumes += _further_volumes(storage, guest)
    volumes += [
        {"content": "images", "format": "raw", "size": size, "vmid": vmid, "volid": name}
        for name, (on, vmid, size) in world.restores.seen_by(node).items()
        if on == storage.name
    ]
    return world.points.ask("storage_volumes", volumes, storage, node)
