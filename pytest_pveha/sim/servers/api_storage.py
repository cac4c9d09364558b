"""Storages: their configuration, their state on each node, and their volumes.

Keys: the REST schema of PVE 9. What is active: pve-storage 9.1 (Storage.pm, storage_info: one that can't be activated
isn't, and its figures are 0). A node with a silent server answers after that server's timeout.
"""

from typing import Any

from pytest_pveha.sim.servers import api_backups
from pytest_pveha.sim.servers.api_registry import ApiError, Call, route
from pytest_pveha.sim.servers.facts import digest
from pytest_pveha.sim.servers.luns import NQN
from pytest_pveha.sim.servers.storage_facts import EXPORT, TYPES, called_shared, entry, mount_options, volumes
from pytest_pveha.sim.world.model import Node
from pytest_pveha.sim.world.sans import SanPath
from pytest_pveha.sim.world.storages import Storage
from pytest_pveha.sim.world.world import World

_AUDIT = ("Datastore.Audit", "Datastore.AllocateSpace")
_READABLE = frozenset({"iso", "vztmpl", "import"})
"""Content that belongs to no guest."""


def _hangs(world: World, target: Node) -> float:
    return world.storages.hangs(target)


@route("GET", "/storage")
def storages(call: Call) -> list[dict[str, Any]]:
    """Return the configured storages (/etc/pve/storage.cfg)."""
    wanted = call.params.get("type")
    storages = [*(_configured(call.world, storage) for storage in call.world.storages), *api_backups.configured(call)]
    return [configured for configured in storages if wanted in (None, configured["type"]) and _shown(call, configured)]


@route("GET", "/storage/{storage}", ("Datastore.Allocate",), "/storage/{storage}")
def storage(call: Call, storage: str) -> dict[str, Any]:
    """Return one storage's configuration."""
    return (
        api_backups.entry(call, storage)
        if api_backups.is_it(call, storage)
        else _configured(call.world, _named(call, storage))
    )


def _configured(world: World, storage: Storage) -> dict[str, Any]:
    known: dict[str, Any] = {
        "storage": storage.name,
        "type": TYPES[storage.kind].type,
        "content": TYPES[storage.kind].content,
        "digest": digest("storage.cfg"),
    }
    if called_shared(world, storage):
        known["shared"] = 1
    if storage.nodes:
        known["nodes"] = ",".join(storage.nodes)
    match storage.kind:
        case "nfs":
            where = {
                "server": storage.spec.host,
                "export": EXPORT.format(name=storage.name),
                "path": f"/mnt/pve/{storage.name}",
            }
            known |= {**where, "options": mount_options(storage)}
        case "iscsi":
            known |= {
                "portal": storage.spec.host,
                "target": f"iqn.2003-01.example:{storage.name}",
            }
        case "san" if storage.spec.plugin == "nvmeof":
            portals = ",".join(SanPath(number).portal for number in range(storage.spec.paths))
            known |= {"type": "nvmeof", "subsysnqn": f"{NQN}:{storage.name}", "portals": portals}
        case "san":
            known |= {"type": storage.spec.plugin} if storage.spec.plugin else {"vgname": storage.name}
            known |= {"snapshot-as-volume-chain": 1} if storage.spec.volume_chain else {}
        case "rbd":
            known |= {"pool": storage.name, "krbd": 0}
        case "cephfs":
            known |= {"path": f"/mnt/pve/{storage.name}", "fs-name": storage.name}
        case "zfs":
            known |= {"pool": "rpool/data", "sparse": 1}
        case "lvm":
            known |= {"vgname": "pve", "thinpool": "data"}
        case "dir":
            known |= {"path": "/var/lib/vz"}
    if storage.kind in ("rbd", "cephfs") and world.ceph is None:
        known["monhost"] = "10.99.8.7"
    return known


@route("GET", "/nodes/{node}/storage", slow=_hangs)
def node_storages(call: Call, node: str) -> list[dict[str, Any]]:
    """Return every storage's state on this node."""
    rows = [{**entry(call.facts, storage), "storage": storage.name} for storage in call.world.storages]
    rows += [
        {**row, "storage": backups["storage"]}
        for backups in api_backups.configured(call)
        for row in [api_backups.status(call, backups["storage"])]
    ]
    shown = [row for row in rows if _shown(call, row)]
    return [{**row, "used_fraction": row["used"] / row["total"]} if row["total"] else row for row in shown]


@route("GET", "/nodes/{node}/storage/{storage}/status", _AUDIT, "/storage/{storage}", slow=_hangs)
def node_storage(call: Call, node: str, storage: str) -> dict[str, Any]:
    """Return one storage's state on this node."""
    return (
        api_backups.status(call, storage)
        if api_backups.is_it(call, storage)
        else entry(call.facts, _named(call, storage))
    )


@route("GET", "/nodes/{node}/storage/{storage}/content", _AUDIT, "/storage/{storage}")
def content(call: Call, node: str, storage: str) -> list[dict[str, Any]]:
    """Return the storage's volumes that the token may see; ``vmid`` and ``content`` filter."""
    volumes = api_backups.content(call, storage) if api_backups.is_it(call, storage) else _volumes(call, storage)
    return [row for row in volumes if may_see(call, storage, row)]


def may_see(call: Call, storage: str, row: dict[str, Any]) -> bool:
    """Return whether the token sees the volume in a listing, which doesn't mention those it leaves out.

    pve-storage 8.3.8 and 9.1.7: Storage.pm, check_volume_access, as API2/Storage/Content.pm asks it.
    """
    here = f"/storage/{storage}"
    guest = f"/vms/{row.get('vmid')}"
    if call.may("Datastore.Allocate", here):
        return True
    if row["content"] in _READABLE:
        return call.may("|".join(_AUDIT), here)
    if row["content"] == "backup":
        return call.may("Datastore.AllocateSpace", here) and call.may("VM.Backup", guest)
    return call.may("Datastore.Audit", here) and call.may("VM.Config.Disk", guest)


def _shown(call: Call, row: dict[str, Any]) -> bool:
    return call.may("|".join(_AUDIT), f"/storage/{row['storage']}")


def _volumes(call: Call, storage: str) -> list[dict[str, Any]]:
    named = _named(call, storage)
    if not call.world.storages.active(call.node, named):
        raise ApiError(500, f"storage '{storage}' is not online")
    vmid = call.number("vmid")
    kind = call.params.get("content")
    return [
        volume
        for volume in volumes(call.facts, named)
        if vmid in (None, volume.get("vmid")) and kind in (None, volume["content"])
    ]


@route("GET", "/nodes/{node}/disks/zfs", ("Sys.Audit",))
def pools(call: Call, node: str) -> list[dict[str, Any]]:
    """Return the ZFS pools of that node."""
    if all(storage.kind != "zfs" for storage in call.world.storages):
        return []
    health = call.world.points.ask("pool_health", "ONLINE", call.world.nodes[node])
    size = {"size": 1 << 40, "alloc": 1 << 38, "free": (1 << 40) - (1 << 38), "frag": 3, "dedup": 1}
    return [{"name": "rpool", **size, "health": health}]


def _named(call: Call, name: str) -> Storage:
    storage = next((storage for storage in call.world.storages if storage.name == name), None)
    if storage is None:
        raise ApiError(500, f"storage '{name}' does not exist")
    return storage
