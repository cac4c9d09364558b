"""The disks and devices that keep a guest from starting on another node. Pure.

HA checks none of this before it moves a guest's configuration there (pve-ha-manager 5.2, Manager.pm,
next_state_recovery). The guest then ends in state ``error``.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping

from pytest_pveha.handles.guest_devices import Hardware
from pytest_pveha.handles.storages import Defined


def obstacles(
    hardware: Hardware,
    home: str,
    node: str,
    storages: Mapping[str, Defined],
    replicas: Callable[[], Collection[str] | None],
) -> Iterator[str]:
    """Yield each as a clause. A storage that isn't listed is no obstacle.

    Args:
        replicas: returns the nodes that have a replica of the guest; None if that is unknown.
    """
    if node == home:
        return
    yield from (f"it has a device of {home} ({device})" for device in hardware.devices)
    for drive in hardware.drives:
        storage = storages.get(drive.storage)
        if drive.shared:
            continue
        if not drive.storage:
            yield f"{drive.key} is {drive.volume}, only on {home}"
        elif storage is None:
            continue
        elif storage.replicable and not (drive.medium or storage.shared):
            there = replicas()
            if there is not None and not there:
                yield f"{drive.key} is on the local storage {storage.name}, and has no replica"
            elif not drive.replicated:
                yield f"{drive.key} is left out of its replication (replicate=0)"
            elif there is not None and node not in there:
                yield f"{drive.key} has no replica on {node}"
        elif not (storage.shared or drive.made_anew):
            yield f"{drive.key} {'holds an image' if drive.medium else 'is'} on the local storage {storage.name}"
        elif not storage.disabled and not storage.on(node):
            yield f"{drive.key} is on {storage.name}, which {node} doesn't have"
