"""The disks and devices that keep a guest from starting on another node, or only from migrating. Pure.

HA checks none of this before it moves a guest's configuration there (pve-ha-manager 5.2, Manager.pm,
next_state_recovery). The guest then ends in state ``error``.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from pytest_pveha.handles.guests.guest_devices import Drive, Hardware
from pytest_pveha.handles.guests.guest_paths import pci_addresses
from pytest_pveha.handles.guests.guest_volumes import ConfiguredVolume
from pytest_pveha.handles.storage.storages import Defined

EJECT = "eject the medium"
_SHARE = "move that disk to shared storage"
_REPLICATE = "replicate that disk"
_SHARE_FOLDER = (
    "move its data to a volume on shared storage, or mount one network share at that path on every node and only "
    "then set `shared=1`"
)


@dataclass(frozen=True, slots=True)
class MoveObstacle:
    """Why a guest can't move or stop, and what would change that. Both are clauses."""

    why: str
    remedy: str = ""
    hangs: bool = False
    """Whether a start without that disk waits for it, instead of failing at once."""

    def __str__(self) -> str:
        return f"{self.why} (to avoid that, {self.remedy})" if self.remedy else self.why


@dataclass(frozen=True, slots=True)
class ServedNeed:
    """Something of a guest that a single node serves to the others, and takes along when it fails."""

    node: str
    what: str
    """Such as ``scsi0`` or ``its hook script``."""
    where: str
    """The storage or the path."""
    use: Literal["disk", "medium", "start"]
    """The guest needs each to start. While it runs, it hangs without a ``disk``, and may hang without a ``medium``."""

    def __str__(self) -> str:
        return f"{self.what} is on {self.where}, which {self.node} serves"


def obstacles(
    hardware: Hardware,
    home: str,
    node: str,
    storages: Mapping[str, Defined],
    replicas: Callable[[], Collection[str] | None],
) -> Iterator[MoveObstacle]:
    """Yield the disks and devices that keep the guest from moving to that node: its ``ties`` and ``missing_disks``."""
    if node != home:
        yield from ties(hardware, home)
    yield from missing_disks(hardware, home, node, storages, replicas)


def ties(hardware: Hardware, home: str) -> Iterator[MoveObstacle]:
    """Yield the devices and paths of its node with which Proxmox doesn't migrate a guest. It may still start elsewhere.

    Sources: qemu-server 9.2.6, check_local_resources; pve-container 6.1.10, LXC/Migrate.pm, prepare.
    """
    yield from (MoveObstacle(f"it has a device of {home} ({device})", "detach it") for device in hardware.devices)
    for drive in hardware.node_drives:
        if drive.is_bind_mount:
            yield MoveObstacle(f"{drive.key} is the folder {drive.volume} of {home}", _SHARE_FOLDER)
        else:
            yield MoveObstacle(f"{drive.key} is {drive.volume} of {home}", EJECT if drive.medium else _SHARE)


def taken_by_address(hardware: Hardware, node: str) -> Iterator[str]:
    """Yield a clause for each PCI device and raw disk that may be another one on that node, or none."""
    for address, setting in pci_addresses(hardware.config).items():
        yield f"{setting} takes whichever PCI device {node} has at {address}, if any"
    for drive in hardware.node_drives:
        if not (drive.is_bind_mount or drive.medium):
            yield f"{drive.key} takes whichever disk {node} has at {drive.volume}, if any"


def missing_disks(
    hardware: Hardware,
    home: str,
    node: str,
    storages: Mapping[str, Defined],
    replicas: Callable[[], Collection[str] | None],
) -> Iterator[MoveObstacle]:
    """Yield the volumes without which the guest can't start on that node. A storage that isn't listed is no obstacle.

    Args:
        replicas: returns the nodes that have a replica of the guest; None if that is unknown.
    """
    if node == home:
        return
    for drive in hardware.drives:
        storage = storages.get(drive.storage)
        if drive.shared or storage is None:
            continue
        remedy = EJECT if drive.medium else _SHARE
        if storage.replicable and not (drive.medium or storage.shared):  # a medium is a CD
            if why := _without_replica(drive, storage, node, replicas()):
                # a start waits for a zvol, but not for a container's subvolume (pve-storage, ZFSPoolPlugin.pm)
                is_zvol = not drive.key.startswith(("rootfs", "mp"))
                yield MoveObstacle(why, _REPLICATE, hangs=is_zvol and storage.on(node))
        elif not (storage.shared or drive.made_anew):  # any node can recreate a cloud-init drive
            verb = "holds an image" if drive.medium else "is"
            yield MoveObstacle(f"{drive.key} {verb} on the local storage {storage.name}", remedy)
        elif not storage.disabled and not storage.on(node):
            yield MoveObstacle(f"{drive.key} is on {storage.name}, which {node} doesn't have", remedy)


def _without_replica(drive: Drive, storage: Defined, node: str, with_replica: Collection[str] | None) -> str | None:
    """Return why the node has no replica of that local disk. ``with_replica`` is None if those nodes are unknown."""
    if with_replica is not None and not with_replica:
        return f"{drive.key} is on the local storage {storage.name}, and has no replica"
    if not drive.replicated:
        return f"{drive.key} is left out of its replication (replicate=0)"
    if with_replica is not None and node not in with_replica:
        return f"{drive.key} has no replica on {node}"
    return None


def left_behind(
    named: Sequence[ConfiguredVolume], defined: Mapping[str, Defined], *, has_replicas: bool
) -> Iterator[MoveObstacle]:
    """Yield an obstacle for each of a guest's volumes that only its node has, such as an unused disk or a snapshot's.

    ``obstacles`` covers the attached volumes. With ``has_replicas``, disks on a storage that replicates don't count.
    """
    attached = {volume.id for volume in named if volume.attached}
    for volume in named:
        storage = defined.get(volume.storage)
        if volume.id == "cdrom":
            yield MoveObstacle(f"{volume} is the CD drive of its node", _remedy(volume))
        elif volume.id in attached:
            continue
        elif volume.id.startswith("/"):
            yield MoveObstacle(f"{volume} is {volume.id}, a path of its node", _remedy(volume))
        elif storage is None or storage.shared or (storage.replicable and has_replicas and not volume.medium):
            continue
        else:
            yield MoveObstacle(f"{volume} is on {storage.name}, which is local to each node", _remedy(volume))


def _remedy(volume: ConfiguredVolume) -> str:
    """Return what the user can do so that this volume no longer ties its guest to the node."""
    if volume.pending:
        return "revert that change"
    if volume.section:
        return "delete that snapshot"
    if volume.medium and not volume.cloud_init:
        return EJECT
    return _SHARE
