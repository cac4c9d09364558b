"""Storages: their configuration, their state on each node, and how long a node waits for a lost one.

The kernel itself tells what it does with a silent server (/proc/mounts, /sys/class/iscsi_session). A changed timeout in
an iSCSI record only applies from the next login on (iscsiadm(8), -o update).
"""

import re
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import Final

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError, SiteError, UnknownCertificate, Unreachable
from pytest_pveha.base.passes import once_per_pass
from pytest_pveha.handles.backup.backups import Backup, Backups
from pytest_pveha.handles.json_reply import JsonObject, once, some_rows
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.wire.pve_api import PveApi, api_path
from pytest_pveha.inventory.storage import Backup as BackupBlock

NFS = "nfs"
ISCSI = "iscsi"
NVME = "nvmeof"
LVM = "lvm"
PBS = "pbs"
SERVED: Final = {NFS: 2049, ISCSI: 3260}
"""Storage types whose data one machine provides to all nodes, with their default TCP ports."""

HOLDS_GUESTS: Final = frozenset({"images", "rootdir"})
"""Content types of storages for the disks of VMs and containers (pvesm(1), content)."""
_GENERIC: Final = {"vm-vol": "images", "ct-vol": "rootdir"}
"""The narrower content types of Proxmox VE 9.3, with those that include them (pve-storage, generic_vtype)."""

_BUILT_IN: Final = frozenset({
    NFS, ISCSI, NVME, LVM, PBS, "btrfs", "cephfs", "cifs", "dir", "esxi", "glusterfs", "iscsidirect", "lvmthin", "rbd",
    "zfs", "zfspool",
})  # fmt: skip
"""The storage types that come with Proxmox VE 8 or 9 (pve-storage, src/PVE/Storage)."""
_EXTERNAL_ARRAYS: Final = frozenset({"blockbridge", "purestorage"})
"""The types of plug-ins for arrays outside of the cluster (blockbridge/blockbridge-kb, guide/proxmox/index.md; README
of pve-purestorage-plugin). A plug-in for a NAS that often runs as a guest, such as TrueNAS, doesn't belong here."""

_VOLUME = re.compile(r"(\S.*?) +\S+ +[a-z][a-z-]* +(?:-|~?\d+)(?: +(\d+))? *$")
"""A line of ``pvesm list``: volume, format, type, size (approximate or missing in newer versions), and owner
(pve-storage, CLI/pvesm.pm). An image's name may contain blanks."""


@dataclass(frozen=True, slots=True)
class Defined:
    """A storage in /etc/pve/storage.cfg."""

    name: str
    type: str
    shared: bool
    content: frozenset[str]
    nodes: frozenset[str] = frozenset()
    """The only nodes that have it; empty means all."""
    disabled: bool = False
    path: str = ""
    """nfs, cifs, cephfs, dir: the mount point or folder."""
    target: str = ""
    """iscsi: the target's name; nvmeof: the subsystem's."""
    server: str = ""
    """nfs: the server; iscsi: the portal; both as configured."""
    base: str = ""
    """lvm: the storage of its volume group, if configured."""
    pool: str = ""
    """zfspool: the ZFS pool or file system; rbd: Ceph's pool."""
    external: bool = False
    """rbd, cephfs: whether it is on another Ceph cluster than the nodes' own."""
    group: str = ""
    """lvm: its volume group."""
    portals: int = 0
    """nvmeof: the number of its portals."""
    by_kernel: bool = False
    """rbd: whether the kernel maps its images (``krbd``)."""
    further_servers: tuple[str, ...] = ()
    """glusterfs: the second server; nvmeof: the portals; both as configured."""

    @property
    def in_qemu(self) -> bool:
        """Return whether QEMU opens its iSCSI sessions itself, over one portal and without multipath."""
        return not self.disabled and self.type in ("iscsidirect", "zfs")

    @property
    def may_be_on_san(self) -> bool:
        """Return whether it is iSCSI, NVMe over Fabrics, or shared LVM. Only the nodes know what is below that."""
        return not self.disabled and (self.type in (ISCSI, NVME) or (self.type == LVM and self.shared))

    @property
    def is_on_own_ceph(self) -> bool:
        return self.type in ("rbd", "cephfs") and not self.external

    @property
    def is_shared_plugin(self) -> bool:
        """Return whether a vendor's plug-in provides it, so that its type doesn't tell us where the data is."""
        return self.shared and self.type not in _BUILT_IN

    @property
    def has_unknown_type(self) -> bool:
        """Return whether its type is neither one of Proxmox VE's own nor that of a known external array."""
        return self.type not in _BUILT_IN | _EXTERNAL_ARRAYS

    @property
    def allocates(self) -> bool:
        """Return whether guests can get new disks there. Bare LUNs can't be made (pve-storage, ISCSIPlugin.pm)."""
        return not self.disabled and bool(self.content & HOLDS_GUESTS) and self.type not in (ISCSI, NVME, "iscsidirect")

    @property
    def takes_backups(self) -> bool:
        return not self.disabled and (self.type == PBS or "backup" in self.content)

    def on(self, node: str) -> bool:
        """Return whether that node has the storage."""
        return not self.disabled and (not self.nodes or node in self.nodes)

    @property
    def shared_by_word(self) -> bool:
        """Return whether only the configuration says that it is shared: PVE mounts nothing there (pvesm(1), shared)."""
        return self.shared and self.type in ("dir", "btrfs", "lvm")

    @property
    def replicable(self) -> bool:
        """Return whether pvesr can replicate its volumes (pve-storage: zfspool only)."""
        return self.type == "zfspool"


@dataclass(frozen=True, slots=True)
class StorageOnNode:
    """A storage's state on one node."""

    active: bool
    enabled: bool
    total: int
    used: int
    content: frozenset[str] = frozenset()
    """The content types that it may hold."""


@dataclass(frozen=True, slots=True)
class ServerPath:
    """How a node reaches the server of a storage, and what it does if the server is silent."""

    server: str
    port: int
    gives_up: float | None
    """Seconds after which requests fail; None means never."""
    why: str
    """Where the kernel says that."""


MOUNTED_AT = "/mnt/pve/"
"""The folder below which Proxmox VE mounts its storages."""


@dataclass(frozen=True, slots=True)
class Mount:
    """A line of /proc/mounts (proc_pid_mounts(5))."""

    source: str
    target: str
    type: str
    options: tuple[str, ...]

    @property
    def is_nfs(self) -> bool:
        return self.type in ("nfs", "nfs4")

    def option(self, name: str) -> str | None:
        """Return an option's value; empty if it has none, None if the option is absent."""
        for option in self.options:
            key, _, value = option.partition("=")
            if key == name:
                return value
        return None


class Storages:
    """The storages through the API. Keeps no state."""

    def __init__(self, api: PveApi) -> None:
        self._api = api

    def defined(self, deadline: Deadline | None = None) -> dict[str, Defined]:
        """Return every configured storage by name: GET /storage. Without Datastore.Audit, PVE lists none."""
        return dict(once_per_pass((self._api, Defined), lambda: self._read_defined(deadline)))

    def _read_defined(self, deadline: Deadline | None) -> dict[str, Defined]:
        rows = some_rows(self._api.get("/storage", deadline=deadline).value, "GET /storage")
        return once(((row.word("storage"), _defined(row)) for row in rows), "GET /storage")

    def found(self, node: str, deadline: Deadline | None = None) -> dict[str, StorageOnNode]:
        """Return the present state of every storage on that node: GET /nodes/{node}/storage.

        If an NFS server is silent, the node takes ten seconds or more to answer (pve-storage NFSPlugin.pm). Asks the
        node's own endpoint if it has one, because other endpoints don't wait that long.
        """
        path = api_path("nodes", node, "storage")
        own_endpoint = node if any(endpoint.name == node for endpoint in self._api.endpoints) else None
        try:
            reply = self._api.get(path, deadline=deadline, at=own_endpoint)
        except UnknownCertificate:
            reply = self._api.get(path, deadline=deadline)
        rows = some_rows(reply.value, f"GET {path}")
        return once(((row.word("storage"), _found(row)) for row in rows), f"GET {path}")

    def backups(self, storage: str) -> Backups:
        """Return the handle of the backups on that storage."""
        return Backups(self._api, BackupBlock.model_construct(storage=storage))

    def backups_on(self, storage: Defined, nodes: Iterable[str], sids: Collection[str]) -> list[Backup]:
        """Return the backups that these nodes list there, newest first. Of a shared storage, one answer is enough.

        Args:
            sids: the guests that matter. Backups of others may be missing.
        """
        backups = self.backups(storage.name)
        with_storage = [node for node in nodes if storage.on(node)]

        def listed(node: str) -> Sequence[Backup]:
            """Ask the node for all backups there, or for each guest's if that is faster or the only way."""
            if storage.type != PBS or not sids:
                return backups.every(node)
            if len(sids) > 1:
                with suppress(Unreachable):  # pveproxy gives up on a large datastore
                    return backups.every(node)
            # a backup server lists one guest's backups much faster than all
            return [backup for sid in sids for backup in backups.every(node, sid=sid) if backup.sid == sid]

        def on(*nodes: str) -> list[Backup]:
            """Return these nodes' cached lists as one, newest first."""
            lists = (
                once_per_pass((self, storage.name, node, frozenset(sids)), partial(listed, node)) for node in nodes
            )
            return sorted(chain.from_iterable(lists), key=lambda backup: -backup.taken)

        if not storage.shared:
            return on(*with_storage)
        for node in with_storage[:-1]:
            with suppress(SiteError):
                return on(node)
        return on(*with_storage[-1:])  # only the last node's error is raised

    def pools(self, node: str, deadline: Deadline | None = None) -> dict[str, str]:
        """Return the health of each ZFS pool of that node (zpoolprops(7)): GET /nodes/{node}/disks/zfs."""
        path = api_path("nodes", node, "disks", "zfs")
        rows = some_rows(self._api.get(path, deadline=deadline).value, f"GET {path}")
        return once(((row.word("name"), row.word("health")) for row in rows), f"GET {path}")


def volumes(node: Node, storage: str, deadline: Deadline | None = None, content: str = "") -> frozenset[str]:
    """Return the volumes on that storage that this node sees. A directory that isn't mounted has none.

    With ``content``, returns only that type, which is much faster with many disks and backups.
    """
    only = ("--content", content) if content else ()
    output = node.command(deadline, "pvesm", "list", storage, *only)
    lines = (_VOLUME.match(line) for line in output.split("\n")[1:])
    return frozenset(volume[1] for volume in lines if volume is not None)


def owners(node: Node, storage: str, deadline: Deadline | None = None) -> dict[str, int]:
    """Return the guests' disks and backups that this node sees on that storage, each with its guest's number."""
    lines = map(_VOLUME.match, node.command(deadline, "pvesm", "list", storage).split("\n")[1:])
    return {volume[1]: int(volume[2]) for volume in lines if volume and volume[2]}


def nfs_server(node: str, mount: Mount) -> ServerPath:
    """Return how the node's kernel reaches the server of that NFS mount. ProtocolError if it names no address."""
    server = mount.option("addr")
    port = mount.option("port") or ""
    if not server:
        raise ProtocolError(f"node {node}: /proc/mounts doesn't list the server's address of {mount.target}")
    seconds, words = nfs_patience(mount)
    return ServerPath(server, (port.isdigit() and int(port)) or SERVED[NFS], seconds, words)  # 0: ask rpcbind


def nfs_patience(mount: Mount) -> tuple[float | None, str]:
    """Return after how many seconds without an answer requests fail (None: never), and the reason.

    Requests of a soft mount fail with a major timeout: timeo tenths of a second times (retrans + 1) over TCP (nfs(5);
    the kernel's net/sunrpc/xprt.c, xprt_calc_majortimeo). Mounts are hard by default.
    """
    soft = next((name for name in ("soft", "softerr") if mount.option(name) is not None), None)
    if soft is None:
        return None, "hard"
    timeo = mount.option("timeo") or ""
    retrans = mount.option("retrans") or ""
    if not (timeo.isdigit() and retrans.isdigit()):
        options = ",".join(mount.options)
        raise ProtocolError(f"the mount {mount.target} is {soft}, but has no timeo and retrans: {options}")
    return int(timeo) / 10 * (int(retrans) + 1), f"{soft}, timeo={timeo} × (retrans={retrans} + 1) / 10"


def mounts(table: str) -> list[Mount]:
    """Parse /proc/mounts, which writes blanks in names as octal numbers."""
    mounted = []
    for line in table.split("\n"):
        fields = line.split(" ")
        if len(fields) >= 4:
            source, target = (re.sub(r"\\([0-7]{3})", lambda octal: chr(int(octal[1], 8)), text) for text in fields[:2])
            mounted.append(Mount(source, target, fields[2], tuple(fields[3].split(","))))
    return mounted


def iscsi_patience(text: str, where: str) -> tuple[float | None, str]:
    """Return after how many seconds without a path requests fail (None: never), by a session's recovery_tmo.

    That is node.session.timeo.replacement_timeout at the login: 0 fails requests at once, a negative value waits for
    ever (iscsid.conf; drivers/scsi/scsi_transport_iscsi.c).
    """
    if text == "off" or text.startswith("-"):
        return None, f"{where} is {text}"
    if not text.isdigit():
        raise ProtocolError(f"{where} is {text[:40]!r}, expected a number of seconds")
    return float(text), f"replacement_timeout = {text} s ({where})"


def reaches(node: Node, server: str, port: int, deadline: Deadline | None = None) -> bool:
    """Return whether that node can open a TCP connection to that port within two seconds.

    Uses curl's connect time, whatever happens after that (curl(1), --write-out: time_connect is 0 without a
    connection).
    """
    host = f"[{server}]" if ":" in server else server
    words = ("curl", "--silent", "--connect-timeout", "2", "--max-time", "2", "--write-out", "%{time_connect}")
    result = node.ssh.run(quote(*words, f"telnet://{host}:{port}"), deadline=deadline, input=b"")
    connect_time = result.stdout.decode(errors="replace").strip()
    try:
        return float(connect_time) > 0
    except ValueError:
        errors = result.stderr.decode(errors="replace").strip()[:200]
        raise ProtocolError(
            f"node {node.name}: curl could not try {host}:{port} (status {result.exit_status}): "
            f"{errors or connect_time[:100]}"
        ) from None


def _defined(row: JsonObject) -> Defined:
    portals = re.findall(r"[^,;\s]+", row.word("portals", "")) if row.word("type") == NVME else []
    return Defined(
        name=row.word("storage"),
        type=row.word("type"),
        shared=row.truth("shared", False) or row.word("type") in (PBS, NVME),
        content=_content(row),
        nodes=frozenset(row.word("nodes", "").split(",")) - {""},
        disabled=row.truth("disable", False),
        path=row.word("path", ""),
        target=row.word("target", "") or row.word("subsysnqn", ""),
        server=row.word("server", "") or row.word("portal", ""),
        base=row.word("base", "").partition(":")[0],
        pool=row.word("pool", ""),
        external=bool(row.values.get("monhost")),
        group=row.word("vgname", ""),
        by_kernel=row.truth("krbd", False),
        portals=len(portals),
        further_servers=tuple(portals or row.word("server2", "").split()),
    )


def _found(row: JsonObject) -> StorageOnNode:
    return StorageOnNode(
        active=row.truth("active", False),
        enabled=row.truth("enabled", True),
        total=row.count("total", 0),
        used=row.count("used", 0),
        content=_content(row),
    )


def _content(row: JsonObject) -> frozenset[str]:
    return frozenset(_GENERIC.get(name, name) for name in row.word("content", "").split(",")) - {""}


def mount_of(path: str, table: Iterable[Mount]) -> Mount | None:
    """Return the mount that has this path. Of two at the same place, the later one hides the other."""
    above = [mount for mount in table if path and f"{path}/".startswith(f"{mount.target.rstrip('/')}/")]
    return max(reversed(above), key=lambda mount: len(mount.target), default=None)
