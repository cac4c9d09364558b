"""The disks and devices that keep a guest from starting on another node, or from coming back. Pure.

HA checks none of this before it moves a guest's configuration there (pve-ha-manager 5.2, Manager.pm,
next_state_recovery). The guest then ends in state ``error``.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from pytest_pveha.handles.guests.guest_devices import Drive, Hardware
from pytest_pveha.handles.guests.guest_volumes import ConfiguredVolume
from pytest_pveha.handles.storage.storages import Defined

EJECT = "eject the medium"
_SHARE = "move that disk to shared storage"
_REPLICATE = "replicate that disk"


@dataclass(frozen=True, slots=True)
class MoveObstacle:
    """Why a guest can't move or stop, and what would change that. Both are clauses."""

    why: str
    remedy: str = ""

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
    """Yield what the guest wouldn't find on that node. A storage that isn't listed is no obstacle.

    Args:
        replicas: returns the nodes that have a replica of the guest; None if that is unknown.
    """
    if node == home:
        return
    yield from (MoveObstacle(f"it has a device of {home} ({device})", "detach it") for device in hardware.devices)
    for drive in hardware.drives:
        if drive.shared:
            continue
        storage = storages.get(drive.storage)
        remedy = EJECT if drive.medium else _SHARE
        if not drive.storage:
            yield MoveObstacle(f"{drive.key} is {drive.volume}, only on {home}", remedy)
        elif storage is None:
            continue
        elif storage.replicable and not (drive.medium or storage.shared):  # a medium is a CD
            yield from _without_replica(drive, storage, node, replicas())
        elif not (storage.shared or drive.made_anew):  # any node can recreate a cloud-init drive
            verb = "holds an image" if drive.medium else "is"
            yield MoveObstacle(f"{drive.key} {verb} on the local storage {storage.name}", remedy)
        elif not storage.disabled and not storage.on(node):
            yield MoveObstacle(f"{drive.key} is on {storage.name}, which {node} doesn't have", remedy)


def _without_replica(
    drive: Drive, storage: Defined, node: str, with_replica: Collection[str] | None
) -> Iterator[MoveObstacle]:
    """Yield why the node has no replica of that local disk. ``with_replica`` is None if those nodes are unknown."""
    if with_replica is not None and not with_replica:
        yield MoveObstacle(f"{drive.key} is on the local storage {storage.name}, and has no replica", _REPLICATE)
    elif not drive.replicated:
        yield MoveObstacle(f"{drive.key} is left out of its replication (replicate=0)", _REPLICATE)
    elif with_replica is not None and node not in with_replica:
        yield MoveObstacle(f"{drive.key} has no replica on {node}", _REPLICATE)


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
