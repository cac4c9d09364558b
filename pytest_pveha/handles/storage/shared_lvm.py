"""Keeps a deleted volume on shared LVM from leaving its device on other nodes.

Before version 9, Proxmox VE creates volumes with autoactivation, so a node that boots activates all of them. Deleting
one elsewhere leaves that device, and a new volume with the same name can't be activated there until the next boot
(Proxmox bug 4997; pve-storage 8.3.8, LVMPlugin.pm, lvcreate and free_image). Switching autoactivation off would write
the group's metadata without Proxmox's cluster lock. Deactivating changes only the node, and fails for a volume in use.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from pytest_pveha.base.clock import Clock
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage.storages import LVM, Defined
from pytest_pveha.handles.wire.ssh import quote

DEACTIVATES: Final = 30.0
"""Seconds allowed for ``lvchange``, which scans the node's disks."""


def deactivate(
    clock: Clock, nodes: Iterable[Node], defined: Mapping[str, Defined], volumes: Iterable[str]
) -> list[str]:
    """Deactivate those of the volumes that are on shared LVM on these nodes. Return a sentence for each failure."""
    volumes = sorted(volumes)
    failures = []
    for node in nodes:
        paths = _paths_on(node.name, defined, volumes)
        if not paths:
            continue
        try:
            node.act(clock.deadline(DEACTIVATES), "lvchange", "-an", *paths)
        except SiteError as error:
            failures.append(_may_keep(node, ", ".join(paths), error))
    return failures


def remove_devices(clock: Clock, nodes: Iterable[Node], storage: Defined, vmid: str) -> list[str]:
    """Remove the devices that these nodes have kept of a guest's deleted volumes. Return a sentence for each failure.

    A device has the name of its group and volume, each with doubled hyphens (lvm(8)). One in use can't be removed.
    """
    prefix = f"{storage.group.replace('-', '--')}-vm--{vmid}--"
    failures = []
    for node in nodes:
        if not _is_shared_with(node.name, storage):
            continue
        try:
            listed = node.ssh.run(quote("dmsetup", "ls"), deadline=clock.deadline(DEACTIVATES))
            words = listed.stdout.decode(errors="replace").split()
            if devices := [word for word in words if word.startswith(prefix)]:
                node.act(clock.deadline(DEACTIVATES), "dmsetup", "remove", *devices)
        except SiteError as error:
            failures.append(_may_keep(node, f"the disks of guest {vmid}", error))
    return failures


def _may_keep(node: Node, volumes: str, error: SiteError) -> str:
    return (
        f"Node {node.name} may keep the device of {volumes}. If `dmsetup ls` lists it there, remove it with "
        f"`dmsetup remove`. Our attempt failed: {error}"
    )


def _is_shared_with(node: str, storage: Defined) -> bool:
    return storage.type == LVM and storage.shared and storage.on(node)


def _paths_on(node: str, defined: Mapping[str, Defined], volumes: Iterable[str]) -> list[str]:
    """Return ``GROUP/NAME`` of each volume that is on a shared LVM of that node."""
    paths = []
    for volume in volumes:
        name, _, logical_volume = volume.partition(":")
        storage = defined.get(name)
        if storage is not None and _is_shared_with(node, storage):
            paths.append(f"{storage.group}/{logical_volume}")
    return paths
