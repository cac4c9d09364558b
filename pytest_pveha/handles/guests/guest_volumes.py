"""Every volume that a guest's configuration file names: also in snapshots, pending changes and as detached disks.

Sources: qm.conf(5), pct.conf(5); qemu-server 9.2.6, QemuServer.pm (foreach_volid): these are what a migration moves.
"""

import re
from dataclasses import dataclass

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.shell_reading import good

_LINE = re.compile(r"/(qemu-server|lxc)/([0-9]+)\.conf:(.*)")
_SECTION = re.compile(r"\[(?:special:)?(.+)\]")
_DRIVE = re.compile(r"((?:scsi|virtio|sata|ide|mp|unused)\d+|efidisk0|tpmstate0|rootfs|vmstate): *([^,\s]+)(.*)")
_CLOUD_INIT = re.compile(r"[^:]+:(?:\d+/)?vm-\d+-cloudinit(?:\.\w+)?")


@dataclass(frozen=True, slots=True)
class ConfiguredVolume:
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
    def storage(self) -> str:
        """Empty for a path or a drive of the node."""
        if self.id.startswith("/") or ":" not in self.id:
            return ""
        return self.id.partition(":")[0]

    @property
    def pending(self) -> bool:
        return self.section in ("PENDING", "pve:pending")

    @property
    def cloud_init(self) -> bool:
        return self.medium and _CLOUD_INIT.fullmatch(self.id) is not None

    def __str__(self) -> str:
        where = " of the pending changes" if self.pending else f" of snapshot {self.section}"
        return self.key + (where if self.section else "")


def files(node: Node, deadline: Deadline | None = None) -> dict[str, str]:
    """Return the text of the configuration file of each guest on that node, by service id."""
    folder = f"/etc/pve/nodes/{node.name}"
    line = quote("grep", "-ra", "--include=*.conf", "--exclude-dir=priv", "", folder)
    result = node.ssh.run(line, deadline=deadline, reads=True)
    if result.exit_status != 1:  # grep ends with 1 if the node has no guest
        good(node.name, line, result)
    lines: dict[str, list[str]] = {}
    for row in result.stdout.decode(errors="replace").split("\n"):
        if named := _LINE.match(row.removeprefix(folder)):  # groups: folder (lxc or qemu-server), VMID, line
            lines.setdefault(f"{'ct' if named[1] == 'lxc' else 'vm'}:{named[2]}", []).append(named[3])
    return {sid: "\n".join(text) for sid, text in lines.items()}


def has_pending(text: str) -> bool:
    """Return whether a configuration file has a section of pending changes, ``[PENDING]`` or ``[pve:pending]``."""
    return "pending]" in text.lower()


def parse(text: str) -> list[ConfiguredVolume]:
    """Return every volume in the text of a configuration file. Empty CD drives are left out."""
    section = ""
    volumes = []
    for line in text.splitlines():
        if header := _SECTION.fullmatch(line.strip()):
            section = header[1]
        elif (drive := _DRIVE.fullmatch(line.strip())) and drive[2] != "none":
            key, first_part, options = drive.group(1, 2, 3)
            volume = re.sub("^(?:file|volume)=", "", first_part)
            volumes.append(ConfiguredVolume(key, volume, section, "media=cdrom" in options))
    return volumes
