"""Let the nodes time their reads of a storage during a fault, and write how long requests hung and how many failed."""

import math
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress

from pytest_pveha.base.clock import READ, Deadline
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage import multipath, timed_reads
from pytest_pveha.handles.storage.storage_server import Served
from pytest_pveha.logbook.kinds import Seen
from pytest_pveha.observe.observer import Observer

LONGEST = 3600.0
"""Seconds after which a node stops reading by itself, in case we died."""
LUNS = 8
"""How many LUNs of a storage are read. They share their paths."""
ENDS = 60.0
"""Seconds to wait after the fault for reads that still hang."""


@contextmanager
def timed(observer: Observer, storage: Served, nodes: Iterable[Node]) -> Iterator[None]:
    """Let these nodes read from the storage during the block. Then record each one's longest stall and failed reads."""
    clock = observer.site.clock
    trouble = dict[str, str]()
    readers = [node for node in nodes if node.name in storage.luns or node.name in storage.images]
    try:
        for node in readers:
            try:
                timed_reads.start(node, *_files(node, storage), LONGEST, clock.deadline(READ))
            except SiteError as error:
                trouble[node.name] = str(error)
        yield
        patience = clock.deadline(ENDS)
        for node in readers:
            try:
                if node.name in trouble:
                    raise SiteError(trouble[node.name])
                stall = _longest_stall(observer, node, patience)
                seconds, failed = f"{stall.low:.2f} to {stall.high:.2f}", str(stall.failed)
                span = stall.span
                source = f"{stall.reads} direct reads"
            except SiteError as error:
                now = clock.now().mono
                seconds = "unknown"
                failed = "unknown"
                span = (now, now)
                source = str(error)
            Seen(f"storage_stall/{storage.name}@{node.name}", None, seconds, *span, source).write_to(observer.write)
            Seen(f"failed_reads/{storage.name}@{node.name}", None, failed, *span, source).write_to(observer.write)
    finally:
        with clock.shielded():
            for node in readers:
                with suppress(SiteError):
                    timed_reads.stop(node, clock.deadline(READ))


def _longest_stall(observer: Observer, node: Node, patience: Deadline) -> timed_reads.ReadStall:
    """Return the node's longest stall since the fault. If a read still hangs, wait for it to end."""
    while True:
        stall = timed_reads.stall(node, observer.incident.broken_at)
        if not math.isinf(stall.high) or patience.expired():
            return stall
        observer.look()
        observer.site.clock.sleep(2)


def _files(node: Node, storage: Served) -> tuple[list[str], list[str]]:
    """Return two lists of files to read: the devices that guests use, and one disk for each multipath path in use.

    Standby paths are left out, because they may refuse reads.
    """
    if node.name in storage.images:
        return [storage.images[node.name]], []
    wwids = {lun.wwid for lun in storage.luns[node.name]}
    luns = [lun for lun in multipath.read(node).luns if lun.wwid in wwids and lun.working]
    if not luns:
        raise SiteError(f"{node.name} has no working path to {storage.name}")
    paths_in_use = []
    for lun in luns:
        if lun.device:
            paths_in_use += [path for path in lun.working if path.in_use]
    # LUNs share paths, so keep one disk for each
    disk_by_route = {(path.source, path.port or path.device): f"/dev/{path.device}" for path in paths_in_use}
    return [f"/dev/{lun.device or lun.paths[0].device}" for lun in luns[:LUNS]], list(disk_by_route.values())
