"""The devices that nodes have of new guests' volumes on shared LVM.

Version 8 creates a volume with autoactivation, so each node that boots activates it. Deleting it removes only the
device of the deleting node. Another node then can't activate a new volume with that name until it reboots.

Sources: Proxmox bug 4997; pve-storage 8.3.8 and 9.1.7, LVMPlugin.pm, lvcreate.
"""

from collections import defaultdict

from pytest_pveha.sim.spec import StorageSpec
from pytest_pveha.sim.world.model import Node
lazy from pytest_pveha.sim.world.core import Core


class LvmDevices:
    """All volumes of one guest number count as one."""

    def __init__(self, world: Core) -> None:
        self._world = world
        self._autoactivated: set[int] = set()
        self._active: dict[str, set[int]] = defaultdict(set)
        """Node → the volumes that its boot has activated."""
        self._stale: dict[str, set[int]] = defaultdict(set)
        """Node → its devices of deleted volumes."""
        world.points.on("node_booted", self._boot)
        world.points.on("guest_migrated", lambda guest, source, target: self.deactivate(source.name, guest.vmid))

    def created(self, storage: StorageSpec, node: Node, vmid: int) -> None:
        if storage.kind == "san" and not storage.plugin and self._world.version_of(node).startswith("8."):
            self._autoactivated.add(vmid)

    def deactivate(self, node: str, vmid: int) -> None:
        self._active[node].discard(vmid)

    def deleted(self, node: str, vmid: int) -> None:
        """Delete the volumes on that node."""
        self._autoactivated.discard(vmid)
        self.deactivate(node, vmid)
        for other, active in self._active.items():
            if vmid in active and self._world.nodes[other].running:
                self._stale[other].add(vmid)
                self._world.truth("device_left", {"vmid": vmid, "node": other})
            active.discard(vmid)

    def stale(self, node: str) -> set[int]:
        """Return the node's devices of deleted volumes. Removing one from this set removes it from the node."""
        return self._stale[node]

    def refusal(self, storage: StorageSpec, node: Node, vmid: int) -> str | None:
        """Return why the node can't activate a volume of that number; None if it can."""
        if storage.kind != "san" or vmid not in self._stale[node.name]:
            return None
        return f"device-mapper: create ioctl on {storage.name}-vm--{vmid}--disk--0 failed: Device or resource busy"

    def _boot(self, node: Node) -> None:
        self._active[node.name] = set(self._autoactivated)
        self._stale[node.name].clear()
