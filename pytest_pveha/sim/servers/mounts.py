"""A node's NFS mounts and iSCSI sessions, as its kernel shows them.

Sources: nfs(5) and the kernel's fs/nfs/super.c (order of the options in /proc/mounts); /sys/class/iscsi_session.
"""

import re
from dataclasses import dataclass

from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.luns import READS, read_log, sessions
from pytest_pveha.sim.servers.storage_facts import EXPORT


@dataclass(frozen=True, slots=True)
class Mount:
    """A line of /proc/mounts."""

    source: str
    target: str
    kind: str
    options: str

    @property
    def line(self) -> str:
        return f"{self.source} {self.target} {self.kind} {self.options} 0 0\n"


def mounts(facts: NodeFacts) -> list[Mount]:
    """Return the mounts."""
    mounted = [Mount("/dev/mapper/pve-root", "/", "ext4", "rw,relatime,errors=remount-ro")]
    for storage in facts.world.storages:
        if storage.kind == "nfs":
            how = "soft" if storage.spec.soft else "hard"
            options = (
                f"rw,relatime,vers=4.2,rsize=1048576,wsize=1048576,namlen=255,{how},proto=tcp,"
                f"timeo={storage.spec.timeo},retrans={storage.spec.retrans},sec=sys,clientaddr={facts.address(facts.node)},"
                f"local_lock=none,addr={storage.spec.server}"
            )
            source = f"{storage.spec.host}:{EXPORT.format(name=storage.name)}"
            mounted.append(Mount(source, f"/mnt/pve/{storage.name}", "nfs4", options))
    return mounted


def content(facts: NodeFacts, path: str) -> str | None:
    """Return the content of a kernel file about mounts and sessions, or None."""
    if path in ("/proc/mounts", "/proc/self/mounts", "/etc/mtab"):
        return "".join(mount.line for mount in mounts(facts))
    if path == READS:
        return read_log(facts)
    if match := re.fullmatch(r"/sys/class/iscsi_session/session(\d+)/(recovery_tmo|state|targetname)", path):
        chosen = next((session for session in sessions(facts) if session.number == int(match[1])), None)
        if chosen is None:
            return None
        values = {
            "recovery_tmo": f"{chosen.recovery:g}",
            "state": "LOGGED_IN" if chosen.logged_in else "FAILED",
            "targetname": chosen.target,
        }
        return f"{values[match[2]]}\n"
    if re.fullmatch(r"/sys/block/sd[b-z]/device/timeout", path) and sessions(facts):
        return "30\n"
    return None
