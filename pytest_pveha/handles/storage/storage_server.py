"""A storage that one server or SAN provides to all nodes, with everything that depends on it.

Only ``served`` works out what else a storage's fault takes away. Faults, interlock, plan and audits use its result.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.handles.guests.guest_devices import Drive
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage import multipath, storages
from pytest_pveha.handles.storage.multipath import Lun, Path, San, Server
from pytest_pveha.handles.storage.storages import ISCSI, LVM, NFS, NVME, SERVED, Defined, Mount
from pytest_pveha.inventory.values import joined


@dataclass(frozen=True, slots=True)
class StorageLink:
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
    """Running guests, with or without HA, that have a disk or medium there, or on another storage that goes with it."""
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
    neighbours: Mapping[str, tuple[Lun, ...]] = field(default_factory=dict)
    """Each node's other LUNs that lose a working path with it."""
    in_qemu: Mapping[str, Server] = field(default_factory=dict)
    """Other storages whose only portal is one of ``servers``, each with that portal."""

    @property
    def is_readable(self) -> bool:
        return bool(self.luns or self.images)

    @property
    def late(self) -> float:
        """Seconds that multipath may add to a cut of all paths."""
        return max((lun.late for luns in self.all_luns.values() for lun in luns), default=0.0)

    @property
    def all_luns(self) -> dict[str, tuple[Lun, ...]]:
        """Each node's LUNs of this storage, and their neighbours."""
        nodes = {**self.luns, **self.neighbours}
        return {node: (*self.luns.get(node, ()), *self.neighbours.get(node, ())) for node in nodes}

    def shared(self, nodes: Iterable[str], cut: Iterable[Server] | None = None) -> tuple[tuple[str, str], ...]:
        """Return (node, disk) of the working paths to other LUNs that fail together with this storage's.

        With ``cut``, return only the paths that a firewall against these portals takes.
        """
        portals = None if cut is None else set(cut)
        return tuple(
            (node, path.device)
            for node in nodes
            for lun in self.neighbours.get(node, ())
            for path in lun.working
            if portals is None or path.is_cut_with(portals)
        )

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
    if storage.type == NVME:
        return tuple(lun for lun in san.luns if lun.subsystem == storage.target)
    if storage.type == ISCSI:
        return san.of_target(storage.target)
    return san.of_group(storage.group) if storage.type == LVM else ()


def served(site: Site, name: str, deadline: Callable[[], Deadline], *, machine: bool = False) -> Served:
    """Return that storage's present state, with all that hangs when its TCP ports are cut off.

    Args:
        machine: with all that hangs when its server pauses, whatever the port or protocol.

    Raises:
        SiteError: the storage doesn't exist, has no server, or a node doesn't report how it reaches it.
    """
    defined = site.storages.defined(deadline())
    if name not in defined:
        raise SiteError(f"the cluster has no storage {name}, or our token may not see it (Datastore.Audit)")
    storage = defined[name]
    if storage.type != NFS and not storage.may_be_on_san:
        raise ProtocolError(f"storage {name} is of type {storage.type}; its server can't be cut off")

    # one machine may serve both LUNs and NFS
    sans: dict[str, San] = {}
    if machine or storage.type != NFS:
        sans = {node.name: multipath.read(node, deadline(), lvm=True) for node in site.nodes}
    mounted: dict[str, list[Mount]] = {}
    if machine or storage.type == NFS:
        mounted = {node.name: storages.mounts(node.command(deadline(), "cat", "/proc/mounts")) for node in site.nodes}

    # the storage's own LUNs and servers
    luns = _working_luns(storage, sans)
    servers = _nfs_servers(storage, mounted) | _portals(storage, sans, luns)
    hosts = {address for address, _ in servers}
    own_luns = _with_nodes(luns)

    # the other LUNs, mounts and storages that depend on these servers
    fails = _failing_paths(own_luns, servers, machine=machine)
    neighbours = _neighbours(sans, luns, fails)
    paused = own_luns + _with_nodes(neighbours)  # LUNs that lose any path
    # LUNs that lose every path
    lost = own_luns + [(node, lun) for node, lun in _with_nodes(neighbours) if _loses_every_path(lun, fails)]
    hung_mounts = _mounts_from(hosts, mounted, only_nfs=not machine)
    gives_up, gives_up_by = _first_to_give_up(hung_mounts, lost)  # seconds until requests fail, and where
    iscsi_portals = {(host, SERVED[ISCSI]) for host in hosts} if machine else set()
    in_qemu = _in_qemu(defined, servers | iscsi_portals)  # storages whose iSCSI sessions QEMU opens itself
    hung_storages = {name, *in_qemu, *_on_luns(defined, sans, paused)}

    # the guests' drives that are on any of those
    drives = []
    for sid, node, drive in _drives(site, deadline):
        path = defined[drive.storage].path if drive.storage in defined else drive.volume
        if drive.storage in hung_storages or (node, storages.mount_of(path, mounted.get(node, ()))) in hung_mounts:
            drives.append((sid, node, drive))

    return Served(
        name=name,
        type=storage.type,
        servers=tuple(sorted(servers)),
        guests=tuple(dict.fromkeys(sid for sid, _, _ in drives)),
        gives_up=gives_up,
        gives_up_by=gives_up_by,
        homes={sid: node for sid, node, _ in drives},
        luns=luns,
        images={node: image for _, node, drive in drives if (image := _image(storage, drive))},
        under_lvm=any(volume.lun == lun for node, lun in lost for volume in sans[node].volumes),
        boots=_nodes_with_root_on(lost, hung_mounts),
        neighbours=neighbours,
        in_qemu=in_qemu,
    )


def _working_luns(storage: Defined, sans: Mapping[str, San]) -> dict[str, tuple[Lun, ...]]:
    """Return the storage's LUNs that have a working path, for each of its nodes that has any."""
    luns = {}
    for node, san in sans.items():
        # a LUN that was removed from the SAN leaves a map without a working path
        working = tuple(lun for lun in luns_of(storage, san) if lun.working)
        if working and storage.on(node):
            luns[node] = working
    return luns


def _failing_paths(own_luns: list[tuple[str, Lun]], servers: set[Server], *, machine: bool) -> Callable[[Path], bool]:
    """Return a test for whether a path fails when these servers' TCP ports are cut off, or their machine pauses.

    A path leads to that machine if it has one of its addresses, or ends at the same port as a path of ``own_luns``.
    """
    if not machine:
        return lambda path: path.is_cut_with(servers)
    hosts = {address for address, _ in servers}
    ports = {path.port for _, lun in own_luns for path in lun.paths if path.port}  # the array's portals or WWPNs
    return lambda path: path.port in ports or (path.session is not None and path.session.portal[0] in hosts)


def _nodes_with_root_on(luns: list[tuple[str, Lun]], mounts: list[tuple[str, Mount]]) -> tuple[str, ...]:
    nodes = {node for node, lun in luns if lun.holds_root}
    nodes |= {node for node, mount in mounts if mount.target == "/"}
    return tuple(sorted(nodes))


def _with_nodes(luns: Mapping[str, tuple[Lun, ...]]) -> list[tuple[str, Lun]]:
    pairs: list[tuple[str, Lun]] = []
    for node, node_luns in luns.items():
        pairs += [(node, lun) for lun in node_luns]
    return pairs


def _neighbours(
    sans: Mapping[str, San], own_luns: Mapping[str, tuple[Lun, ...]], fails: Callable[[Path], bool]
) -> dict[str, tuple[Lun, ...]]:
    """Return each node's other LUNs that lose a working path together with the storage's own."""
    neighbours = {}
    for node, san in sans.items():
        others = [lun for lun in san.luns if lun not in own_luns.get(node, ())]
        if hit := tuple(lun for lun in others if any(map(fails, lun.working))):
            neighbours[node] = hit
    return neighbours


def _loses_every_path(lun: Lun, fails: Callable[[Path], bool]) -> bool:
    """Return whether a LUN that loses a path has none left. Without multipath, it can't switch to another."""
    return not lun.device or all(map(fails, lun.working))


def _mounts_from(hosts: set[str], mounted: Mapping[str, list[Mount]], *, only_nfs: bool) -> list[tuple[str, Mount]]:
    """Return what the nodes have mounted from these hosts, each mount with its node."""
    mounts = []
    for node, table in mounted.items():
        for mount in table:
            if mount.option("addr") in hosts and (mount.is_nfs or not only_nfs):
                mounts.append((node, mount))
    return mounts


def _first_to_give_up(mounts: list[tuple[str, Mount]], luns: list[tuple[str, Lun]]) -> tuple[float | None, str]:
    """Return the seconds after which the first of these NFS mounts or LUNs fails its hanging requests, and why.

    The seconds are None if all wait for ever. Each mount and LUN comes with its node's name.
    """
    limits: list[tuple[float, str]] = []
    for node, mount in mounts:
        if mount.is_nfs and (server := storages.nfs_server(node, mount)).gives_up is not None:
            limits.append((server.gives_up, f"{node} fails requests ({server.why})"))
    for node, lun in luns:
        limits += [(seconds, f"{node} fails requests ({why})") for seconds, why in _failure_times(lun)]
    if not limits:
        return None, "no node fails requests"
    return min(limits, key=lambda limit: limit[0])


def _nfs_servers(storage: Defined, mounted: Mapping[str, list[Mount]]) -> set[Server]:
    """Return the servers from which the nodes have mounted that storage, if it is NFS."""
    if storage.type != NFS:
        return set()
    servers = set()
    for node in filter(storage.on, mounted):
        mount = next((entry for entry in mounted[node] if entry.target == storage.path and entry.is_nfs), None)
        if mount is None:
            raise ProtocolError(f"node {node} has no NFS mounted at {storage.path}, the path of {storage.name}")
        server_path = storages.nfs_server(node, mount)
        servers.add((server_path.server, server_path.port))
    return servers


def _in_qemu(defined: Mapping[str, Defined], portals: set[Server]) -> dict[str, Server]:
    """Return the storages that QEMU reaches over one of these portals."""
    names = {joined(*portal): portal for portal in portals}
    names |= {address: (address, port) for address, port in portals if port == SERVED[ISCSI]}
    return {one.name: names[one.server] for one in defined.values() if one.in_qemu and one.server in names}


def _portals(storage: Defined, sans: Mapping[str, San], luns: Mapping[str, tuple[Lun, ...]]) -> set[Server]:
    """Return the portals of the storage's target, and of other targets that lead to its LUNs."""
    sessions = []
    for _, lun in _with_nodes(luns):
        sessions += [path.session for path in lun.paths if path.session]
    for node, san in sans.items():
        if storage.type == ISCSI and storage.on(node):
            if not (to_target := [session for session in san.sessions if session.target == storage.target]):
                raise ProtocolError(
                    f"node {node} has no iSCSI session to {storage.target}, the target of {storage.name}"
                )
            sessions += to_target
    return {session.portal for session in sessions if session.filtered}  # a firewall can't cut the others


def _failure_times(lun: Lun) -> Iterator[tuple[float, str]]:
    """Yield after how many seconds without a path the LUN's requests fail at the earliest, and why; nothing for never.

    If multipath queues, a session's recovery_tmo only says when it gets the requests back.
    """
    if lun.queues:  # the seconds for which multipath keeps requests
        if not math.isinf(lun.queues):  # ``outlasts`` is that minus the time that multipath takes to notice a return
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
    """Return the storages that have one of these LUNs, or may have: shared LVM can be on a layer that we don't know.

    ``sans`` has each node's view of its LUNs, and ``lost`` has pairs of a node and a LUN.
    """
    names = set()
    for storage in defined.values():
        if any(lun in luns_of(storage, sans[node]) for node, lun in lost):
            names.add(storage.name)
        has_known_luns = any(luns_of(storage, san) for san in sans.values())
        if lost and storage.may_be_on_san and storage.type == LVM and not has_known_luns:
            names.add(storage.name)
    return names


def _drives(site: Site, deadline: Callable[[], Deadline]) -> list[tuple[str, str, Drive]]:
    """Return the drives of all running guests, each with its guest and node."""
    drives = []
    for sid, row in sorted(site.cluster.guests(deadline()).items()):
        if row.status != "stopped" and not row.template:
            drives += [(sid, row.node, drive) for drive in site.cluster.hardware(sid, row.node, deadline()).drives]
    return drives


def _image(storage: Defined, drive: Drive) -> str:
    """Return the file of a disk on that NFS storage (pve-storage, Plugin.pm); empty for anything else."""
    name = "/".join(drive.volume.partition(":")[2].split("/")[-2:])  # a linked clone names its base first
    is_file = storage.type == NFS and drive.storage == storage.name and name.endswith((".raw", ".qcow2", ".vmdk"))
    return f"{storage.path}/images/{name}" if is_file and not drive.medium else ""
