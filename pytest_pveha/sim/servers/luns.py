"""The LUNs and iSCSI sessions that a node has, and the log of its timed reads."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.world.files import FileTrouble
from pytest_pveha.sim.world.sans import RECOVERY, SanPath, disk_name
from pytest_pveha.sim.world.storages import Storage

FABRICS = "/sys/class/nvme-fabrics/ctl"
NQN = "nqn.2014-08.org.example"
READS = "/run/pveha-reads"
"""The node's own file of this name has what the reading program was started with."""


@dataclass(frozen=True, slots=True)
class LunPath:
    """One path to a LUN. ``number`` counts the node's paths, and is that of its iSCSI session."""

    number: int
    storage: Storage
    portal: str
    """Empty for Fibre Channel."""
    source: str
    recovery: float
    logged_in: bool
    path: SanPath | None = None

    @property
    def name(self) -> str:
        return disk_name(self.number)

    @property
    def target(self) -> str:
        return f"iqn.2003-01.example:{self.storage.name}"


@dataclass(frozen=True, slots=True)
class Lun:
    storage: Storage
    wwid: str
    device: str
    """Its multipath device; empty if it has none."""
    disks: tuple[LunPath, ...]


def luns(facts: NodeFacts) -> list[Lun]:
    """Return the node's LUNs, one for each storage on iSCSI or Fibre Channel."""
    world = facts.world
    node = facts.node
    numbers = count(1)
    found = []
    for at, storage in enumerate(one for one in world.storages if one.kind in ("iscsi", "san") and not one.spec.nvme):
        wwid = f"36001405{at + 1:025x}"
        san = storage.san
        if san is None:
            reached = world.storages.reaches(node, storage)
            disk = LunPath(
                next(numbers), storage, storage.spec.server, facts.address(node), storage.gives_up or 0, reached
            )
            found.append(Lun(storage, wwid, "", (disk,)))
        elif world.points.ask("lun_mapped", True, node):
            disks = tuple(
                LunPath(
                    next(numbers),
                    storage,
                    "" if storage.spec.fibre else path.portal,
                    f"{path.portal.rpartition('.')[0]}.{10 + node.nodeid}",
                    RECOVERY,
                    path.by_hand or san.works(node, path),
                    path,
                )
                for path in san.paths(node)
            )
            disks = tuple(disk for disk in disks if world.points.ask("san_path_listed", True, node, disk.path))
            found.append(Lun(storage, wwid, f"dm-{at + 5}" * world.points.ask("multipathed", True, node), disks))
    return found


def fabrics(facts: NodeFacts) -> dict[str, str]:
    """Return the files of the node's NVMe controllers, one for each path, connected as Proxmox VE 9.3 does."""
    node = facts.node
    numbers = count()
    files = {}
    for at, storage in enumerate(facts.world.storages):
        if (san := storage.san) is None or not storage.spec.nvme:
            continue
        for path in (one for one in san.paths(node) if facts.world.points.ask("san_path_listed", True, node, one)):
            number = next(numbers)
            own = f"{path.portal.rpartition('.')[0]}.{10 + node.nodeid}"
            values = {
                "address": f"traddr={path.portal},trsvcid=4420,src_addr={own}",
                "state": "live" if san.works(node, path) else "connecting",
                "subsysnqn": f"{NQN}:{storage.name}",
                "fast_io_fail_tmo": "120",
                "ctrl_loss_tmo": "off",
                f"nvme{at}c{number}n1/wwid": f"eui.{at + 1:032x}",
            }
            files.update({f"{FABRICS}/nvme{number}/{name}": f"{text}\n" for name, text in values.items()})
    return files


def sessions(facts: NodeFacts) -> list[LunPath]:
    """Return the paths over iSCSI."""
    return [disk for lun in luns(facts) for disk in lun.disks if disk.portal]


def storage_at(facts: NodeFacts, file: str) -> Storage | None:
    """Return the storage that this device or image file is on."""
    for lun in luns(facts):
        if file.removeprefix("/dev/") in (lun.device, *(disk.name for disk in lun.disks)):
            return lun.storage
    return next((one for one in facts.world.storages if file.startswith(f"/mnt/pve/{one.name}/")), None)


def read_log(facts: NodeFacts) -> str | None:
    """Return what the reading program has logged by now; None if it doesn't run."""
    try:
        started = json.loads(facts.world.files[facts.node.name].read(READS))
    except FileTrouble:
        return None
    return "".join(
        f"{number} {kind} {began:.2f} {ended:.2f} {outcome}\n"
        for number, (kind, storage) in enumerate(started["devices"])
        for began, ended, outcome in _reads(facts, storage, started["at"], started["pause"], once=kind == "path")
    )


def _reads(
    facts: NodeFacts, storage: str, at: float, pause: float, *, once: bool
) -> Iterator[tuple[float, float, str]]:
    """Yield the reads of one device since that uptime. With ``once``, the first that fails is the last."""
    now = facts.uptime()

    def uptime(moment: int | None) -> float:
        return float("inf") if moment is None else now - (facts.world.timeline.now - moment) / SECOND

    waits = [
        tuple(map(uptime, (one.since, one.until, one.failed)))
        for one in facts.world.storages.waits(storage, facts.node)
    ]
    yield at, at, "begun"
    while True:
        _, until, failed = next((wait for wait in waits if wait[0] <= at < wait[1]), (at, at, float("inf")))
        if (ended := max(at, min(until, failed))) > now:
            return
        yield at, ended, "failed" if failed < until else "good"
        if once and failed < until:
            return
        at = ended + pause
