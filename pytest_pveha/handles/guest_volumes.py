"""Every volume that a guest's configuration file names: also in snapshots, pending changes and as detached disks.

Sources: qm.conf(5), pct.conf(5); qemu-server 9.2.6, QemuServer.pm (foreach_volid): these are what a migration moves.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from pytest_pveha.clock import Deadline
from pytest_pveha.handles.node import Node
from pytest_pveha.terms.guest_id import GuestId

_SECTION = re.compile(r"\[(?:special:)?(.+)\]")
_DRIVE = re.compile(r"((?:scsi|virtio|sata|ide|mp|unused)\d+|efidisk0|tpmstate0|rootfs|vmstate): *([^,\s]+)(.*)")
_CLOUD_INIT = re.compile(r"[^:]+:(?:\d+/)?vm-\d+-cloudinit(?:\.\w+)?")


@dataclass(frozen=True, slots=True)
class Volume:
    """A volume, path or physical drive in a guest's configuration file."""

    key: str
    id: str
    """``STORAGE:NAME``, a path, or ``cdrom``: the node's own drive."""
    section: str
    """The snapshot, or ``PENDING``; empty for the present configuration."""
    medium: bool

    @property
    def attached(self) -> bool:
        """Whether the guest has it now, as a disk or medium that PVE doesn't make by itself."""
        return not self.section and not self.key.startswith(("unused", "vmstate")) and not self.cloud_init

    @property
    def cloud_init(self) -> bool:
        return self.medium and _CLOUD_INIT.fullmatch(self.id) is not None

    def __str__(self) -> str:
        where = " of the pending changes" if self.section == "PENDING" else f" of snapshot {self.section}"
        return self.key + (where if self.section else "")


def volumes(node: Node, sid: str, deadline: Deadline | None = None) -> list[Volume]:
    """Return every volume of a guest whose configuration is on that node. Empty CD drives are left out."""
    kind, number = GuestId.of(sid)
    folder = "qemu-server" if kind == "vm" else "lxc"
    return parse(node.command(deadline, "cat", f"/etc/pve/nodes/{node.name}/{folder}/{number}.conf"))


def parse(text: str) -> list[Volume]:
    """Return every volume in the text of a configuration file."""
    section, named = "", []
    for line in text.splitlines():
        if header := _SECTION.fullmatch(line.strip()):
            section = header[1]
        elif (drive := _DRIVE.fullmatch(line.strip())) and drive[2] != "none":
            volume = re.sub("^(?:file|volume)=", "", drive[2])
            named.append(Volume(drive[1], volume, section, "media=cdrom" in drive[3]))
    return named
