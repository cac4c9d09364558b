"""Requests that change the configuration, and which settings each of them may have written.

The paths are those of Proxmox VE's REST schema. The names of parts and settings are those that snapshots store.
"""

import re
from dataclasses import dataclass
from typing import Final

from pytest_pveha.terms.guest_id import GuestId

NODE = "node "
POOL = "pool "
RESOURCES = "HA resources"
GUESTS: Final = ("vm:", "ct:")
"""Parts of the configuration, or how their names begin. Any other part is a file below /etc/pve."""

OPTION = "datacenter option "
RULE = "HA rule "
GROUP = "HA group "
RESOURCE = "HA resource "
CEPH_FLAGS = "Ceph flags"
"""Settings of HA and Ceph, or how their names begin."""

NODE_FILES: Final = {
    "/etc/network/interfaces": "network",
    "/etc/hosts": "hosts",
    "/etc/resolv.conf": "dns",
    "/etc/fstab": "disks",
    "/etc/default/pve-ha-manager": "",
}
"""Files of each node that HA depends on → the part of the node's API that writes them, if any."""

DISK: Final = re.compile(r"(?:scsi|virtio|sata|ide|efidisk|tpmstate|mp|unused)\d+|rootfs")
"""Keys of a guest's disks."""
OPTIONS: Final = " (options)"
"""Suffix of the items that hold the options of a disk or mount, such as the cache mode."""

_GUEST = r"/nodes/[^/]+/(?:qemu|lxc)(?:/{vmid}(?:/(?!status/|agent/|vncproxy|termproxy|spiceproxy|migrate).*|)|)"
"""Paths that change or remove a guest. Without a number a guest is created or restored."""
_RESOURCE = r"/cluster/ha/resources/(?:\w+(?::|%3[Aa])|){vmid}|/nodes/[^/]+/(?:qemu|lxc)/{vmid}(?:/status/.*|)"
"""Paths that change or remove a guest's HA resource. Starting or stopping the guest sets its state."""
_POOLS = r"/nodes/[^/]+/ceph/(?:pools?|fs)(?:/.*|)"
_FILES: Final = {
    "storage.cfg": r"/storage.*|/nodes/[^/]+/(?:disks|ceph)/.*",
    "datacenter.cfg": r"/cluster/options",
    "corosync.conf": r"/cluster/config.*",
    "jobs.cfg": r"/cluster/(?:backup|jobs).*",
    "vzdump.cron": r"/cluster/backup.*",
    "replication.cfg": r"/cluster/replication.*|/nodes/[^/]+/(?:qemu|lxc)/(?![0-9]+/(?:agent|status)/).*",
    "ceph.conf": r"/nodes/[^/]+/ceph/.*",
    "firewall/cluster.fw": r"/cluster/firewall/.*",
}
"""File → the paths that write it. No request explains a change in any other file."""
_SETTINGS: Final = {
    OPTION: _FILES["datacenter.cfg"],
    RULE: r"/cluster/ha/rules{name}",
    GROUP: r"/cluster/ha/groups{name}",
    CEPH_FLAGS: r"/cluster/ceph/flags(?:/.*|)",
}
"""The beginning of a setting's name → the paths that change it. A request that creates one has no name."""

PEOPLES_SETTINGS: Final = tuple(_SETTINGS)
"""How the names of the settings begin that people may change during a run. We change none of them through the API."""


@dataclass(frozen=True, slots=True)
class ChangeRequest:
    """A request that changed something, by the API or by `qm set`."""

    who: str
    at: float
    """Epoch seconds by the node's clock."""
    path: str
    """Of the API; of `qm set` the one that does the same."""
    items: frozenset[str] = frozenset()
    """The settings that were changed, as far as they are logged; none: any on that path."""

    def may_have_written(self, part: str, item: str, *, new: bool) -> bool:
        """Return whether it may have changed that item of a part or setting, or have added a ``new`` one."""
        paths = _paths(part, item, new=new)
        return paths is not None and re.fullmatch(paths, self.path) is not None and self._names(item)

    def _names(self, item: str) -> bool:
        """Return whether the request may have changed the item. A disk that is detached changes ``unused0`` too."""
        item = item.removesuffix(OPTIONS)
        return (
            not self.items or item in self.items or bool(DISK.fullmatch(item) and any(map(DISK.fullmatch, self.items)))
        )


def _paths(part: str, item: str, *, new: bool) -> str | None:
    """Return a pattern for the API paths that can change this setting; None if the API can't change it.

    ``part`` is a guest, a node, a pool, the HA resources, or another section of the configuration. ``item`` is its
    entry, such as a resource or a node's file.
    """
    if part.startswith(GUESTS):
        return _GUEST.format(vmid=GuestId.of(part).number)
    if part == RESOURCES:
        return _RESOURCE.format(vmid=GuestId.of(item).number)
    if part.startswith(POOL):
        return _POOLS
    if part.startswith(NODE):
        api_part = NODE_FILES.get(item)
        return rf"/nodes/(?:{re.escape(part.removeprefix(NODE))}|localhost)/{api_part}(?:/.*|)" if api_part else None
    for prefix, paths in _SETTINGS.items():
        if part.startswith(prefix):
            # the setting's own name follows the prefix; the path that creates a ``new`` one lacks it
            return paths.format(name=f"(?:/{re.escape(part.removeprefix(prefix))}){'?' if new else ''}")
    return _FILES.get(part)
