"""A storage that one server or SAN provides to all nodes, with everything that depends on it."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from pytest_pveha.clock import Deadline
from pytest_pveha.errors import ProtocolError, SiteError
from pytest_pveha.handles import multipath, storages
from pytest_pveha.handles.guest_devices import Drive
from pytest_pveha.handles.multipath import Lun, Path, San, Server
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storages import ISCSI, LVM, NFS, Defined


@dataclass(frozen=True, slots=True)
class Link:
    """The paths to one port of a storage: all of them, or those from one NIC or HBA port."""

    port: str
    source: str | None = None

    def carries(self, path: Path) -> bool:
        return path.port == self.port and self.source in (None, path.source)


@dataclass(frozen=True, slots=True)
class Served:
    """A storage, its server as the nodes' kernels see it, and the guests whose disks depend on that server."""

    name: str
    type: str
    servers: tuple[Server, ...]
    """Addresses and ports. Fibre Channel has none."""
    guests: tuple[str, ...]
    """Running guests, with or without HA, that have a disk or medium there."""
    gives_up: float | None
    """Seconds after which the first node fails requests; None if none does."""
    gives_up_by: str
    homes: Mapping[str, str] = field(default_factory=dict)
    """The node of each of these guests."""
    luns: Mapping[str, tuple[Lun, ...]] = field(default_factory=dict)
    """Its LUNs on each node that has any."""
    images: Mapping[str, str] = field(default_factory=dict)
    """NFS: node → the image file of one VM that runs there."""
    under_lvm: bool = False
    """Whether LVM uses one of its LUNs. A node's list of storages then hangs as long as that LUN does."""
    boots: tuple[str, ...] = ()
    """The nodes whose own system would hang with it."""

    @property
    def is_readable(self) -> bool:
        return bool(self.luns or self.images)

    @property
    def late(self) -> float:
        """Seconds that multipath may add to a cut of all paths."""
        return max((lun.late for _, lun, _ in self.paths()), default=0.0)

    def guests_on(self, nodes: Iterable[str]) -> tuple[str, ...]:
        names = set(nodes)
        return tuple(sid for sid in self.guests if self.homes.get(sid) in names)

    def paths(self, nodes: Iterable[str] | None = None) -> Iterator[tuple[str, Lun, Path]]:
        """Yield each path of these nodes, or of all, with its node and LUN."""
        for node in self.luns if nodes is None else nodes:
            yield from ((node, lun, path) for lun in self.luns.get(node, ()) for path in lun.paths)


def luns_of(storage: Defined, san: San) -> tuple[Lun, ...]:
    """Return the storage's LUNs among those of a node.

    LVM is found by its volume group: ``base`` is optional, and names only the first LUN (pve-storage, LVMPlugin.pm).
    """
    if storage.type == ISCSI:
        return san.of_target(storage.target)
    return san.of_group(storage.group) if storage.type == LVM else ()


def served(site: Site, name: str, deadline: Callable[[], Deadline]) -> Served:
    """Return that storage's present state. Includes the guests on other storages of the same server, which hang with
    it.

    Raises:
        SiteError: the storage doesn't exist, has no server, or a node doesn't report how it reaches it.
    """
    defined = site.storages.defined(deadline())
    if name not in defined:
        raise SiteError(f"the cluster has no storage {name}, or our token may not see it (Datastore.Audit)")
    storage = defined[name]
    if storage.type != NFS and not storage.may_be_on_san:
        raise ProtocolError(f"storage {name} is of type {storage.type}; its server can't be cut off")
    sans = {
        node.name: multipath.read(node, deadline(), lvm=True)
        for node in site.nodes
        if any(other.on(node.name) and (other is storage or other.type == ISCSI) for other in _on_sans(defined))
    }
    mounted = {
        (other.name, node.name): storages.nfs_server(node, other, deadline())
        for other in defined.values()
        for node in site.nodes
        if other.type == NFS and other.on(node.name)
    }
    # a LUN that was removed from the SAN leaves a map without a working path
    own = {node: tuple(lun for lun in luns_of(storage, san) if lun.working) for node, san in sans.items()}
    luns = {node: found for node, found in own.items() if found and storage.on(node)}
    servers = {(way.server, way.port) for (of, _), way in mounted.items() if of == name} | _portals(storage, sans, luns)
    hosts = {address for address, _ in servers}
    lost = [
        (node, lun) for node, san in sans.items() for lun in san.luns if lun in luns.get(node, ()) or _at(lun, hosts)
    ]
    silent = {key: way for key, way in mounted.items() if way.server in hosts}
    limits = [(way.gives_up, node, way.why) for (_, node), way in silent.items() if way.gives_up is not None]
    limits += [(seconds, node, why) for node, lun in lost for seconds, why in _patience(lun)]
    first = min(limits, key=lambda limit: limit[0], default=None)
    behind = {
        name,
        *(of for of, _ in silent),
        *_on_luns(defined, sans, lost),
        *_folders(site, defined, hosts, deadline),
    }
    drives = _drives(site, behind, deadline)
    return Served(
        name,
        storage.type,
        tuple(sorted(servers)),
        tuple(dict.fromkeys(sid for sid, _, _ in drives)),
        first[0] if first else None,
        f"{first[1]} fails requests ({first[2]})" if first else "no node fails requests",
        {sid: node for sid, node, _ in drives},
        luns,
        {node: image for _, node, drive in drives if (image := _image(storage, drive))},
        any(volume.lun == lun for node, lun in lost for volume in sans[node].volumes),
        tuple(sorted({node for node, lun in lost if lun.holds_root})),
    )


def _on_sans(defined: Mapping[str, Defined]) -> Iterator[Defined]:
    return (storage for storage in defined.values() if storage.may_be_on_san)


def _portals(storage: Defined, sans: Mapping[str, San], luns: Mapping[str, tuple[Lun, ...]]) -> set[Server]:
    """Return the portals of the storage's target, and of other targets that lead to its LUNs."""
    sessions = [path.session for found in luns.values() for lun in found for path in lun.paths if path.session]
    for node, san in sans.items():
        if storage.type == ISCSI and storage.on(node):
            if not (own := [session for session in san.sessions if session.target == storage.target]):
                raise ProtocolError(
                    f"node {node} has no iSCSI session to {storage.target}, the target of {storage.name}"
                )
            sessions += own
    return {session.portal for session in sessions if session.filtered}


def _at(lun: Lun, hosts: set[str]) -> bool:
    """Return whether the LUN has no working path besides those to these addresses."""
    return bool(lun.working) and all(path.session and path.session.portal[0] in hosts for path in lun.working)


def _patience(lun: Lun) -> Iterator[tuple[float, str]]:
    """Yield after how many seconds without a path the LUN's requests fail at the earliest, and why; nothing for never.

    If multipath queues, a session's recovery_tmo only says when it gets the requests back.
    """
    if lun.queues:
        if not math.isinf(lun.queues):
            yield lun.outlasts, f"{lun} has {lun.queues_by}, and paths return late; raise no_path_retry"
        return
    unqueued = f"multipath doesn't queue for {lun}; set no_path_retry in multipath.conf"
    for path in lun.paths:
        if path.session is None:
            yield 0.0, unqueued if lun.device else f"{lun} has no multipath device that would queue"
            continue
        where = f"/sys/class/iscsi_session/session{path.session.number}/recovery_tmo"
        seconds, why = storages.iscsi_patience(path.session.recovery, where)
        if seconds is not None:
            yield seconds, unqueued if lun.device else why


def _on_luns(defined: Mapping[str, Defined], sans: Mapping[str, San], lost: list[tuple[str, Lun]]) -> set[str]:
    """Return the storages that have one of these LUNs, or may have: shared LVM can be on a layer that we don't know."""
    names = {one.name for one in defined.values() for node, lun in lost if lun in luns_of(one, sans[node])}
    unplaced = (one for one in _on_sans(defined) if not any(luns_of(one, san) for san in sans.values()))
    return names | {one.name for one in unplaced if lost and one.type == LVM}


def _folders(site: Site, defined: Mapping[str, Defined], hosts: set[str], deadline: Callable[[], Deadline]) -> set[str]:
    """Return the storages in a folder that is mounted from one of these servers."""
    names = set()
    first = next(iter(site.nodes))
    mounted = {mount.target: mount for mount in storages.mounts(first.command(deadline(), "cat", "/proc/mounts"))}
    for storage in defined.values():
        below = [at for at in mounted if storage.path == at or storage.path.startswith(f"{at.rstrip('/')}/")]
        if storage.path and below and mounted[max(below, key=len)].option("addr") in hosts:
            names.add(storage.name)
    return names


def _drives(site: Site, behind: set[str], deadline: Callable[[], Deadline]) -> list[tuple[str, str, Drive]]:
    """Return the drives of running guests on these storages, each with its guest and node."""
    return [
        (sid, row.node, drive)
        for sid, row in sorted(site.cluster.guests(deadline()).items())
        if row.status != "stopped" and not row.template
        for drive in site.cluster.hardware(sid, row.node, deadline()).drives
        if drive.storage in behind
    ]


def _image(storage: Defined, drive: Drive) -> str:
    """Return the file of a disk on that NFS storage (pve-storage, Plugin.pm); empty for anything else."""
    name = "/".join(drive.volume.partition(":")[2].split("/")[-2:])  # a linked clone names its base first
    is_file = storage.type == NFS and drive.storage == storage.name and name.endswith((".raw", ".qcow2", ".vmdk"))
    return f"{storage.path}/images/{name}" if is_file and not drive.medium else ""
