"""Where the data of a node's folder really lies, by what is mounted there.

Sources: findmnt(8); the forms of a mount's source in nfs(5), mount.cifs(8), mount.ceph(8) and mount.glusterfs(8).
"""

import json
import posixpath
import re
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.json_reply import JsonObject, an_object
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.terms.property_strings import options_of

_COLUMNS: Final = "TARGET,SOURCE,FSTYPE,FSROOT,UUID,OPTIONS"
_ON_ONE_DISK: Final = frozenset(
    {"ext2", "ext3", "ext4", "xfs", "zfs", "btrfs", "bcachefs", "f2fs", "vfat", "exfat", "ntfs3", "fuseblk", "overlay"}
)
_ON_A_SHARED_DISK: Final = frozenset({"ocfs2", "gfs2"})
_NAMED_BY_SOURCE: Final = frozenset({"fuse.glusterfs", "fuse.sshfs", "fuse.mfs", "fuse.juicefs", "lustre"})
"""Network file systems whose source says which data they show."""
_NFS_SOURCE: Final = re.compile(r"\[?(?P<host>[^/]+?)\]?:(?P<path>/.*)")
_SMB_SOURCE: Final = re.compile(r"//(?P<host>[^/]+)/(?P<share>[^/]+)(?P<path>.*)")
_CEPH_SOURCE: Final = re.compile(r"(?:[^@]*@(?P<fsid>[^.]*)\.(?P<name>[^=]*)=|(?P<monitors>[^/]*):)(?P<path>/.*)")
_MONITOR_PORT: Final = re.compile(r"(?<=[\d\]]):(?:6789|3300)$")
_LOOPBACK: Final = re.compile(r"localhost|127\..*|::1")


class Backing(Enum):
    """What holds a folder's data."""

    OWN_DISK = auto()
    MEMORY = auto()
    SHARE = auto()
    NOTHING = auto()
    """An automount that has failed."""
    UNKNOWN = auto()


@dataclass(frozen=True, slots=True)
class Folder:
    """A folder, as one node sees it."""

    backing: Backing
    mounted: str
    """The mount that has it, for people."""
    protocol: str = ""
    servers: frozenset[str] = frozenset()
    """All names and addresses of the share's server or cluster that the mount shows."""
    path: str = ""
    """Where it lies on that server, or on the node's own disk."""

    def is_same_share(self, other: Folder) -> bool:
        """Return whether both are known to be one folder. If not, they may still be: a NAS has several addresses."""
        is_same_place = (self.protocol, self.path) == (other.protocol, other.path)
        return is_same_place and not self.servers.isdisjoint(other.servers)


def real_path(node: Node, path: str, deadline: Deadline | None = None) -> str:
    """Return the path without symbolic links. It need not exist."""
    return node.command(deadline, "realpath", "-m", "--", path).removesuffix("\n")


def folder_at(node: Node, path: str, deadline: Deadline | None = None) -> Folder:
    """Return what that node has at a path that exists."""
    path = real_path(node, path, deadline)
    # an automount appears only when somebody enters its folder; ``ls`` fails for a file, which is no harm
    node.ssh.run(quote("ls", "-d", "--", f"{path}/."), deadline=deadline, reads=True)
    output = node.command(deadline, "findmnt", "--json", "--nofsroot", "--output", _COLUMNS, "--target", path)
    return parse_folder(output, path, f"node {node.name}: `findmnt`")


def parse_folder(output: str, path: str, where: str) -> Folder:
    """Parse the output of ``findmnt`` for a path without symbolic links."""
    try:
        rows = an_object(json.loads(output), where).rows("filesystems")
    except ValueError:
        rows = []
    if not rows:
        raise ProtocolError(f"{where} printed {output[:60]!r}, expected a mount")
    mount = rows[-1]  # of several at one place, the last hides the others
    kind = mount.word("fstype")
    source = _text(mount, "source")
    mounted = f"{source} ({kind})"
    if kind in _ON_ONE_DISK:
        return Folder(Backing.OWN_DISK, mounted, path=path)
    if kind in ("tmpfs", "ramfs"):
        return Folder(Backing.MEMORY, mounted)
    if kind == "autofs":
        return Folder(Backing.NOTHING, mounted)
    protocol, servers, exported = _share(kind, source, mount)
    if not servers:
        return Folder(Backing.UNKNOWN, mounted)
    below = posixpath.relpath(path, mount.word("target"))
    on_server = posixpath.normpath(f"/./{exported}/{_text(mount, 'fsroot')}/{below}")
    return Folder(Backing.SHARE, mounted, protocol, frozenset(servers), on_server)


def _share(kind: str, source: str, mount: JsonObject) -> tuple[str, set[str], str]:
    """Return the protocol, the servers and the mounted folder of a share; no servers if the mount doesn't tell."""
    options = options_of(_text(mount, "options"))
    if kind in ("nfs", "nfs4") and (nfs := _NFS_SOURCE.fullmatch(source)):
        return "nfs", _remote(nfs["host"], options.get("addr", "")), nfs["path"]
    if kind in ("cifs", "smb3") and (smb := _SMB_SOURCE.fullmatch(source)):
        return "smb", _remote(smb["host"], options.get("addr", "")), smb["share"].lower() + smb["path"]
    if kind == "ceph" and (ceph := _CEPH_SOURCE.fullmatch(source)):
        monitors = re.split("[,/]", ceph["monitors"] or options.get("mon_addr", ""))
        servers = _remote(ceph["fsid"] or "", *(_MONITOR_PORT.sub("", monitor) for monitor in monitors))
        name = ceph["name"] or options.get("mds_namespace") or options.get("fs", "")
        return f"ceph {name}", servers, ceph["path"]
    if kind in _ON_A_SHARED_DISK:
        return kind, {_text(mount, "uuid")} - {""}, "/"
    if kind in _NAMED_BY_SOURCE:
        return kind, {source}, "/"
    return kind, set(), "/"


def _remote(*hosts: str) -> set[str]:
    """Return these names and addresses, unless they mean another machine on each node."""
    if any(map(_LOOPBACK.fullmatch, hosts)):
        return set()
    return {host.lower() for host in hosts if host}


def _text(mount: JsonObject, column: str) -> str:
    """Return a column's text. ``findmnt`` prints null for an empty one."""
    return "" if mount.values.get(column) is None else mount.word(column)
