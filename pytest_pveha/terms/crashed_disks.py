"""How long a container's disk waits before it mounts, if its node has crashed. A clean restart never shows that.

Proxmox formats each container disk that isn't a subvolume with ext4's multi-mount protection (pve-container 6.1.10,
LXC.pm, mkfs). If such a disk wasn't unmounted, the kernel watches it twice for 21 s (Linux, fs/ext4/mmp.c), and its
timers may be 2 s late each time. A container mounts its disks one after the other (lxc-pve-prestart-hook).
"""

from typing import Final

SHORTEST_MOUNT: Final = 42.0
LONGEST_MOUNT: Final = 46.0


def mount_wait(disks: int) -> float:
    """Return the most seconds for which a crashed container waits for so many disks."""
    return disks * LONGEST_MOUNT


def without_mounts(seconds: float, disks: int) -> float:
    """Return a time that was measured after a crash, less what a forecast adds for these disks.

    A time that is too short to contain the waits stays as it is.
    """
    if seconds < disks * SHORTEST_MOUNT:
        return seconds
    return max(0.0, seconds - mount_wait(disks))
