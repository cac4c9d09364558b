"""A node's paths to namespaces of NVMe over Fabrics, under the kernel's own multipath.

Each controller has a folder in sysfs. Its folder ``nvme0c1n2`` is a path of the disk ``nvme0n2``. Source: pve-storage
of Proxmox VE 9.3, NVMeOF.pm and its tests.
"""

import math
import re
from collections.abc import Iterator
from dataclasses import dataclass

from pytest_pveha.handles.shell_reading import whatever_printed

_FOLDER = "/sys/class/nvme-fabrics/ctl"
_TIMEOUTS = ("fast_io_fail_tmo", "ctrl_loss_tmo")
_NAMES = ("address", "state", "subsysnqn", "wwid", *_TIMEOUTS)
_LINE = re.compile(rf"^{_FOLDER}/(nvme\d+)/([\w/]+):(.*)$", re.MULTILINE)
_PATH = re.compile(r"(nvme\d+)c\d+(n\d+)/wwid")

FILES = whatever_printed("grep", "-rs", *(f"--include={name}" for name in _NAMES), "", _FOLDER)


@dataclass(frozen=True, slots=True)
class Controller:
    """A connection to one portal of a subsystem."""

    name: str
    subsystem: str
    live: bool
    portal: str
    source: str
    """The node's NIC or address; empty if neither is shown."""
    patience: tuple[float, str]
    """Seconds after its loss at which it fails requests, and the setting that says so."""
    disks: tuple[tuple[str, str], ...]
    """Device and WWID of each namespace."""


def controllers(listed: str) -> Iterator[Controller]:
    """Yield the NVMe-oF controllers in grep's listing of their sysfs files. Skip any whose files are incomplete."""
    folders: dict[str, dict[str, str]] = {}
    for name, file, text in _LINE.findall(listed):
        folders.setdefault(name, {})[file] = text.strip()
    for name, files in sorted(folders.items()):
        if not files.keys() >= {"address", "state", "subsysnqn", *_TIMEOUTS}:
            continue
        address = dict(part.partition("=")[::2] for part in files["address"].split(","))
        limits = [(float(files[key]), f"{key} {files[key]}") for key in _TIMEOUTS if files[key].isdecimal()]
        yield Controller(
            name,
            subsystem=files["subsysnqn"],
            live=files["state"] == "live",
            portal=address.get("traddr", ""),
            source=address.get("host_iface") or address.get("src_addr") or address.get("host_traddr", ""),
            # the seconds after a lost connection at which requests fail, and the setting that says so
            patience=min(limits, default=(math.inf, "fast_io_fail_tmo off")),
            # (device, WWID) of each namespace; the folder nvme0c1n2 is a path of the device nvme0n2
            disks=tuple((path[1] + path[2], wwid) for file, wwid in files.items() if (path := _PATH.fullmatch(file))),
        )
