"""How the simulator plays the backup server of a site whose inventory has a block `backup`."""

from typing import Any

from pydantic import Field

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.values import GuestIdText, Label, PositiveDuration, Size, StorageId, Word
from pytest_pveha.terms.guest_id import GuestId
lazy from pytest_pveha.inventory.model import Inventory


class SimulatedBackup(Block):
    """The simulated Proxmox Backup Server, and the backups it keeps."""

    datastore: StorageId = "main"
    """Its datastore."""
    namespace: Label | None = None
    """The namespace of the cluster's backups. Default: the root namespace."""
    others: dict[StorageId, tuple[GuestIdText, ...]] = Field(default_factory=dict)
    """Further storages, on other namespaces of the server, each with the guests whose backups are there instead."""
    nas: StorageId | None = None
    """The one of `others` that is an NFS share with vzdump files instead."""
    files: bool = False
    """The backups are vzdump files in a shared folder instead."""
    encrypted: bool = False
    """The backups are encrypted, and the cluster has the key."""
    age: PositiveDuration = 6 * 3600.0
    """Age of each guest's newest backup at the start."""
    job_after: PositiveDuration | None = None
    """Time from the start until a daily job backs up all guests. Default: there is no job."""
    speed: Size = 200 * 2**20
    """Restore speed per second."""
    space: Size = 500 * 2**30
    """Size of each storage for disks."""
    guest: GuestIdText | None = None
    """The guest of this cluster that is the backup server. Default: a separate machine."""
    token_lacks: tuple[Word, ...] = ()
    """Privileges that the token lacks on the backup server."""
    config: dict[Word, Label] = Field(default_factory=dict)
    """Additional configuration of the backed-up VMs, such as `hostpci0`."""


def backup_spec(inventory: Inventory, play: SimulatedBackup, synced: list[dict[str, Any]]) -> dict[str, Any] | None:
    """Return the backup server for the simulator; None without backups. ``synced`` are another site's guests."""
    if inventory.backup is None:
        return None
    return {
        "storage": inventory.backup.storage,
        "datastore": play.datastore,
        "namespace": play.namespace or "",
        "others": {name: [GuestId.of(sid).vmid for sid in sids] for name, sids in play.others.items()},
        "nas": play.nas or "",
        "files": play.files,
        "encrypted": play.encrypted,
        "age_hours": play.age / 3600,
        "job_seconds": play.job_after,
        "speed_mib": play.speed / 2**20,
        "space_bytes": play.space,
        "token_lacks": list(play.token_lacks),
        "guest": GuestId.of(play.guest).vmid if play.guest else 0,
        "extra_config": dict(play.config),
        "synced": synced,
    }
