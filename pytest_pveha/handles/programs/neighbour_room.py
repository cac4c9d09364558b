"""A part of ``neighbour.py``: stop the copy when production needs its memory, also if the test machine is dead.

HA moves a guest's configuration to a node before it starts the guest there (pve-ha-manager 5.2, Manager.pm,
next_state_recovery). The guests' control groups are those of QemuServer/CGroup.pm (qemu-server 9.2.6) and LXC.pm
(pve-container 6.1.10).
"""

import contextlib
import re
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path

MIB = 1 << 20
MOST_RESERVE = 1 << 30
RESERVE_SHARE = 32
"""The node keeps 1 GiB available, or that part of its memory if it is small."""
DEFAULT_MEMORY = 512
"""MiB of a VM or container whose configuration names none."""
LOOK_EVERY = 0.2
GROWS_FOR = 600.0
DIES_WITHIN = 3.0
"""Seconds between two looks; for which a guest that has arrived may still take its memory; until a kill has worked."""
MEMORY = "/proc/meminfo"
ZFS_CACHE = "/proc/spl/kstat/zfs/arcstats"
CONTROL_GROUPS = "/sys/fs/cgroup"
CONFIGURATIONS = {"vm": Path("/etc/pve/local/qemu-server"), "ct": Path("/etc/pve/local/lxc")}
NO_PRODUCTION = re.compile(r"^(#made by pytest-pveha|lock: create|template: 1)$", re.MULTILINE)
"""A line in the configuration of a copy of ours, of a guest that is being restored, or of a template."""


def figures(path: str) -> dict[str, int]:
    """Return the last number of each line of a kernel's table by the line's first word; nothing if it is missing."""
    try:
        text = Path(path).read_text()
    except OSError:
        return {}
    return {name: int(number) for name, number in re.findall(r"^(\w+):? .*?(\d+)(?: kB)?$", text, re.MULTILINE)}


def spare_bytes() -> int:
    """Return what is available beyond the reserve. ZFS's cache gives way, but the kernel doesn't count it."""
    memory = figures(MEMORY)
    cache = figures(ZFS_CACHE)
    available = memory["MemAvailable"] * 1024 + max(0, cache.get("size", 0) - cache.get("c_min", 0))
    return available - min(MOST_RESERVE, memory["MemTotal"] * 1024 // RESERVE_SHARE)


def control_group(sid: str) -> Path:
    kind, _, number = sid.partition(":")
    return Path(CONTROL_GROUPS, f"qemu.slice/{number}.scope" if kind == "vm" else f"lxc/{number}")


def guests_here() -> dict[str, Path]:
    """Return the configuration of each guest of this node. Raises OSError while the cluster file system is away."""
    found: dict[str, Path] = {}
    for kind, folder in CONFIGURATIONS.items():
        found |= {f"{kind}:{path.stem}": path for path in folder.iterdir() if path.suffix == ".conf"}
    return found


def still_wanted(sid: str, configuration: Path) -> int:
    """Return the bytes that a production guest may take beyond what it has. One that has migrated live has them."""
    settings = configuration.read_text(errors="replace").partition("\n[")[0]  # snapshots follow
    if not settings or NO_PRODUCTION.search(settings):
        return 0
    memory = re.search(r"^memory: *(?:.*current=)?(\d+)", settings, re.MULTILINE)
    wanted = int(memory[1] if memory else DEFAULT_MEMORY) * MIB
    with contextlib.suppress(OSError, ValueError):  # it doesn't run yet
        wanted -= int((control_group(sid) / "memory.current").read_text())
    return max(0, wanted)


def repeat(look: Callable[[], None]) -> None:
    while True:
        with contextlib.suppress(OSError, KeyError, subprocess.TimeoutExpired):  # the next look tries again
            look()
        time.sleep(LOOK_EVERY)


class Room:
    """Watches the node's memory. ``is_plugged`` says whether a guest with the copy's number runs on our bridges."""

    def __init__(self, copy: str, is_plugged: Callable[[], bool]) -> None:
        self._copy = copy
        self._is_plugged = is_plugged
        self.gave_way = False
        self._wanted = 0
        """The bytes that the guests which have arrived may still take."""
        self._grows_until: dict[str, float] | None = None

    def watch(self) -> None:
        """Begin to watch. Arrivals have a thread of their own, because the cluster file system may hang."""
        for look in (self.count_arrivals, self.give_way):
            threading.Thread(target=repeat, args=(look,), daemon=True).start()

    def count_arrivals(self) -> None:
        here = guests_here()
        now = time.monotonic()
        known = dict.fromkeys(here, now) if self._grows_until is None else self._grows_until
        self._grows_until = {sid: known.get(sid, now + GROWS_FOR) for sid in here}
        arrived = [sid for sid, until in self._grows_until.items() if now < until and sid != self._copy]
        self._wanted = sum(still_wanted(sid, here[sid]) for sid in arrived)

    def give_way(self) -> None:
        if spare_bytes() < self._wanted and self._is_plugged():
            self.gave_way = True
            self._stop_copy()

    def _stop_copy(self) -> None:
        """Kill the copy's processes. Proxmox's tools come second: they need seconds, memory and the guest's lock."""
        with contextlib.suppress(OSError):
            (control_group(self._copy) / "cgroup.kill").write_text("1")
            time.sleep(DIES_WITHIN)
        if self._is_plugged():
            kind, _, number = self._copy.partition(":")
            subprocess.run(["qm" if kind == "vm" else "pct", "stop", number], timeout=60, check=False)
