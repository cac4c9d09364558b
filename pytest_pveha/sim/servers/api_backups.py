"""The backup storage in PVE's API, and the guests' configurations in it.

Shapes: official REST schema of 9.1 and 8.4; the volume ids and the extra keys of backups: pve-docs, vzdump.
"""

from datetime import UTC, datetime
from typing import Any

from pytest_pveha.sim.servers.api_registry import ApiError, Call, route
from pytest_pveha.sim.servers.facts import digest
from pytest_pveha.sim.world.pbs import KEY, OWNER, TOTAL, BackupSnapshot, Pbs, whole

_PACKED = 4
"""How many times smaller a vzdump file is than its disks."""


def is_it(call: Call, storage: str) -> bool:
    """Return whether the storage is the backup server's."""
    return storage in call.world.pbs.storages


def configured(call: Call) -> list[dict[str, Any]]:
    """Return the entries of the storages for backups in /etc/pve/storage.cfg."""
    return [entry(call, storage) for storage in call.world.pbs.storages]


def entry(call: Call, storage: str) -> dict[str, Any]:
    """Return one of these entries."""
    pbs = call.world.pbs
    assert pbs.spec is not None
    plain = {"storage": storage, "content": "backup", "shared": 1, "digest": digest("storage.cfg")}
    if pbs.type_of(storage) == "nfs":
        return {**plain, "type": "nfs", "server": pbs.address, "export": "/backups", "path": f"/mnt/pve/{storage}"}
    if pbs.files:
        return {**plain, "type": "dir", "path": f"/mnt/{storage}"}
    key = {"encryption-key": whole(KEY)} if pbs.key_there else {}
    namespace = pbs.spec.namespace if storage == pbs.spec.storage else storage
    space = {"namespace": namespace} if namespace else {}
    where = {"server": pbs.address, "datastore": pbs.spec.datastore, "username": OWNER, **space, **key}
    return {**plain, "type": "pbs", **where}


def status(call: Call, storage: str) -> dict[str, Any]:
    """Return how full the datastore is; the storage is inactive if the server doesn't answer."""
    pbs = call.world.pbs
    total, used = (TOTAL, pbs.used) if pbs.answering else (0, 0)
    figures = {"total": total, "used": used, "avail": total - used}
    kind = pbs.type_of(storage)
    return {"type": kind, "content": "backup", "shared": 1, "enabled": 1, "active": int(pbs.answering), **figures}


def content(call: Call, storage: str) -> list[dict[str, Any]]:
    """Return the backups; ``vmid`` and ``content`` filter."""
    if not call.world.pbs.answering:
        raise ApiError(500, f"{storage}: error fetching datastores - 500 Can't connect to the server:8007")
    vmid = call.number("vmid")
    kind = call.params.get("content")
    if kind not in (None, "backup"):
        return []
    return [_backup(call.world.pbs, storage, snapshot) for snapshot in call.world.pbs.on(storage, vmid)]


@route("GET", "/cluster/backup")
def jobs(call: Call) -> list[dict[str, Any]]:
    """Return the cluster's backup jobs (pve-manager 9.2, PVE/API2/Backup.pm)."""
    call.must("Sys.Audit", "/")
    now = call.world.utc()
    return [
        job(call, name) | ({"next-run": int(begins)} if begins > now else {})
        for name, begins in call.world.backup_jobs.items()
    ]


@route("GET", "/cluster/backup/{id}", ("Sys.Audit",))
def job(call: Call, id: str) -> dict[str, Any]:
    if id not in call.world.backup_jobs:
        raise ApiError(400, f"No such job '{id}'")
    excluded = call.world.excluded_from.get(id)
    daily_at = f"{datetime.fromtimestamp(call.world.backup_jobs[id], UTC):%H:%M}"
    config = {"id": id, "type": "vzdump", "enabled": 1, "all": 1, "schedule": daily_at}
    return config | ({"exclude": excluded} if excluded else {})


@route("PUT", "/cluster/backup/{id}", ("Sys.Modify",))
def change_job(call: Call, id: str) -> None:
    """Set or delete ``exclude``; no other key is played."""
    job(call, id)
    if call.params.get("delete") == "exclude":
        call.world.excluded_from.pop(id, None)
    else:
        call.world.excluded_from[id] = call.needed("exclude")


@route("GET", "/nodes/{node}/vzdump/extractconfig")
def backed_up_config(call: Call, node: str) -> str:
    """Return the guest's configuration from a backup."""
    volume = call.needed("volume")
    snapshot = _snapshot(call, volume)
    check_access(call, volume.partition(":")[0], snapshot.vmid)
    call.must("VM.Backup", f"/vms/{snapshot.vmid}")
    if why := call.world.pbs.cannot_open(snapshot):
        raise ApiError(500, why)
    hints = [f"#qmdump#map:{key}:drive-{key}::raw:\n" for key in snapshot.saved if snapshot.kind == "vm"]
    return "".join([*(f"{key}: {value}\n" for key, value in sorted(snapshot.config.items())), *hints])


def check_access(call: Call, storage: str, vmid: int) -> None:
    """Check that the token may read the guest's backups there (pve-storage 9.1.7, Storage.pm, check_volume_access)."""
    if not call.may("Datastore.Allocate", f"/storage/{storage}"):
        call.must("Datastore.AllocateSpace", f"/storage/{storage}")
        call.must("VM.Backup", f"/vms/{vmid}")


def _snapshot(call: Call, volume: str) -> BackupSnapshot:
    storage, _, rest = volume.partition(":")
    pbs = call.world.pbs
    if not is_it(call, storage):
        raise ApiError(500, f"storage '{storage}' does not exist")
    if not pbs.answering:
        raise ApiError(500, f"{storage}: error fetching datastores - 500 Can't connect to the server:8007")
    snapshot = pbs.find(rest)
    if snapshot is None:
        raise ApiError(500, f"volume '{volume}' does not exist")
    return snapshot


def _backup(pbs: Pbs, storage: str, snapshot: BackupSnapshot) -> dict[str, Any]:
    entry: dict[str, Any] = {
        "volid": f"{storage}:{pbs.volume(snapshot)}",
        "content": "backup",
        "ctime": snapshot.time,
        "format": f"pbs-{snapshot.kind}",
        "subtype": "qemu" if snapshot.kind == "vm" else "lxc",
        "size": snapshot.size if snapshot.finished else 1,
        "vmid": snapshot.vmid,
        "notes": snapshot.config.get("name") or snapshot.config.get("hostname", ""),
        **({"protected": 1} if snapshot.protected else {}),
    }
    if pbs.is_file(snapshot):
        return entry | {"format": "vma.zst" if snapshot.kind == "vm" else "tar.zst", "size": snapshot.size // _PACKED}
    if not snapshot.finished:
        return entry
    if snapshot.fingerprint:
        entry["encrypted"] = whole(snapshot.fingerprint)
    if snapshot.verification is not None:
        entry["verification"] = snapshot.verify_state
    return entry
