"""The files of a node: its own disk, what lives in memory, and the cluster file system.

After a power loss the disk has what was synced, renamed, or old enough to have been written back. /run and /tmp are
empty after a boot. /etc/pve is shared: nodes write it with quorum only, and without quorum read it as they last saw it.
Sources: ext4(5), commit; Linux Documentation/admin-guide/sysctl/vm.rst, dirty_expire_centisecs; a PVE 9.1.9 control
plane (``mkdir`` from two nodes at once, writes without quorum).
"""

import posixpath
from dataclasses import replace

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.world.model import FileEntry
lazy from pytest_pveha.sim.world.core import Core
lazy from pytest_pveha.sim.world.model import Node

_COMMIT = 5 * SECOND
"""Time until names, folders and links are on the disk without a sync."""
_WRITE_BACK = 30 * SECOND
"""Time until the content of a file is on the disk without a sync."""
_ON_DISK = (
    "/",
    "/etc",
    "/etc/systemd",
    "/etc/systemd/system",
    "/etc/systemd/system/timers.target.wants",
    "/root",
    "/var",
    "/var/lib",
    "/var/tmp",
)
_IN_MEMORY = ("/run", "/run/systemd", "/run/systemd/system", "/tmp")
_CLUSTER = ("/etc/pve", "/etc/pve/ha", "/etc/pve/local", "/etc/pve/nodes", "/etc/pve/priv", "/etc/pve/priv/lock")
NO_SUCH = "No such file or directory"
EXISTS = "File exists"
IS_FOLDER = "Is a directory"
NO_FOLDER = "Not a directory"
NOT_EMPTY = "Directory not empty"
DENIED = "Permission denied"
READ_ONLY = "Read-only file system"


class FileTrouble(Exception):
    """A file cannot be read or changed; the message is the kernel's, such as ``No such file or directory``."""


class Stalled(Exception):
    """The cluster file system waits for a new membership: try again a little later."""


class Tree:
    """Paths and their entries. ``entries`` is the store itself, changed in place."""

    def __init__(self, entries: dict[str, FileEntry]) -> None:
        self.entries = entries

    def find(self, path: str) -> FileEntry | None:
        """Return the entry at the path, following links; None if there is none, or a link leads nowhere."""
        for _ in range(8):
            entry = self.entries.get(path)
            if entry is None or not entry.link:
                return entry
            path = entry.link
        return None

    def names(self, path: str) -> list[str]:
        """Return the names in the folder, sorted."""
        within = path.rstrip("/") + "/"
        return sorted(p[len(within) :] for p in self.entries if p.startswith(within) and "/" not in p[len(within) :])

    def put(self, path: str, entry: FileEntry) -> None:
        """Put an entry at the path; its folder must exist."""
        parent = self.find(_parent(path))
        if parent is None:
            raise FileTrouble(NO_SUCH)
        if not parent.is_folder:
            raise FileTrouble(NO_FOLDER)
        self.entries[path] = entry

    def remove(self, path: str) -> None:
        """Remove the entry at the path; a folder must be empty."""
        if path not in self.entries:
            raise FileTrouble(NO_SUCH)
        if self.names(path):
            raise FileTrouble(NOT_EMPTY)
        del self.entries[path]

    def rename(self, old: str, new: str) -> None:
        """Move an entry, and all below it, to another path."""
        moved = {p: e for p, e in self.entries.items() if p == old or p.startswith(f"{old}/")}
        if not moved:
            raise FileTrouble(NO_SUCH)
        self.put(new, moved[old])
        for path, entry in moved.items():
            del self.entries[path]
            self.entries[new + path[len(old) :]] = entry


class Disk(Tree):
    """A tree that survives power losses, except for the changes of the last seconds."""

    def __init__(self, world: Core) -> None:
        super().__init__({path: FileEntry() for path in _ON_DISK})
        self._world = world
        self._safe = dict(self.entries)
        self._changed: dict[str, int] = {}

    def put(self, path: str, entry: FileEntry) -> None:
        """See Tree; the change isn't yet safe from a power loss."""
        super().put(path, entry)
        self._changed[path] = self._world.timeline.now

    def remove(self, path: str) -> None:
        """See Tree; the change isn't yet safe from a power loss."""
        super().remove(path)
        self._changed[path] = self._world.timeline.now

    def rename(self, old: str, new: str) -> None:
        """See Tree; a file that replaces another one is written to the disk first."""
        super().rename(old, new)
        for path in [
            p for p in {*self.entries, *self._safe} if p in (old, new) or p.startswith((f"{old}/", f"{new}/"))
        ]:
            self._keep(path)

    def sync(self, path: str) -> None:
        """Make the file's content, or the folder's names, survive a power loss."""
        entry = self.find(path)
        if entry is None:
            raise FileTrouble(NO_SUCH)
        for name in (path, *_above(path)):
            self._keep(name)
        if entry.is_folder:
            for child in {p for p in {*self.entries, *self._safe} if _parent(p) == path}:
                self._keep_name(child)

    def _keep_name(self, path: str) -> None:
        entry = self.entries.get(path)
        if entry is None or entry.content is None or path not in self._changed:
            self._keep(path)
        elif path not in self._safe:
            self._safe[path] = FileEntry("", entry.mode)  # the name is on the disk, the content isn't yet

    def sync_all(self) -> None:
        """Make everything survive a power loss."""
        self._safe = dict(self.entries)
        self._changed.clear()

    def lose_power(self) -> None:
        """Keep only what was safe from a power loss."""
        now = self._world.timeline.now
        for path, when in list(self._changed.items()):
            entry = self.entries.get(path)
            if now - when >= (_COMMIT if entry is None or entry.content is None else _WRITE_BACK):
                self._keep(path)
        self.entries.clear()
        self.entries.update(self._safe)
        self._changed.clear()

    def _keep(self, path: str) -> None:
        self._changed.pop(path, None)
        if path in self.entries:
            self._safe[path] = self.entries[path]
            return
        for gone in [name for name in self._safe if name == path or name.startswith(f"{path}/")]:
            del self._safe[gone]


def _parent(path: str) -> str:
    return path.rpartition("/")[0] or "/"


def _above(path: str) -> list[str]:
    """Return the folders above the path."""
    folders = []
    while path != "/":
        path = _parent(path)
        folders.append(path)
    return folders


class NodeFiles:
    """All files that one node sees below ``/``, as far as someone wrote them."""

    def __init__(self, world: Core, shared: dict[str, FileEntry], name: str) -> None:
        self._world = world
        self._shared = shared
        self._name = name
        self.disk = Disk(world)
        self._memory = Tree({})
        self.boot()

    @property
    def _node(self) -> Node:
        return self._world.nodes[self._name]

    def boot(self) -> None:
        """Clear what lived in memory."""
        self._memory = Tree({path: FileEntry() for path in _IN_MEMORY})

    def find(self, path: str) -> FileEntry | None:
        """Return the entry at the path; None if there is none."""
        return self._tree(path).find(_plain(path))

    def is_link(self, path: str) -> bool:
        """Return whether the path is a symbolic link, wherever it leads."""
        entry = self._tree(path).entries.get(_plain(path))
        return entry is not None and bool(entry.link)

    def resolved(self, path: str) -> str:
        """Return the path to which symbolic links lead; the path itself if it is none."""
        path = _plain(path)
        for _ in range(8):
            entry = self._tree(path).entries.get(path)
            if entry is None or not entry.link:
                break
            path = _plain(entry.link)
        return path

    def names(self, path: str) -> list[str]:
        """Return the names in the folder, sorted."""
        return self._tree(path).names(_plain(path))

    def read(self, path: str) -> str:
        """Return the file's content."""
        entry = self.find(path)
        if entry is None:
            raise FileTrouble(NO_SUCH)
        if entry.content is None:
            raise FileTrouble(IS_FOLDER)
        return entry.content

    def write(self, path: str, text: str, mode: int = 0o644, *, append: bool = False) -> None:
        """Write the text to the file, or append it; an existing file keeps its mode."""
        old = self.find(path)
        if old is not None and old.is_folder:
            raise FileTrouble(IS_FOLDER)
        before = (old.content or "") if old else ""
        self._writable(path).put(_plain(path), FileEntry((before if append else "") + text, old.mode if old else mode))

    def change_mode(self, path: str, mode: int) -> None:
        """Set the permissions of the entry at the path."""
        entry = self.find(path)
        if entry is None:
            raise FileTrouble(NO_SUCH)
        self._writable(path).put(_plain(path), replace(entry, mode=mode))

    def link(self, path: str, target: str) -> None:
        """Make a symbolic link to ``target``."""
        self._writable(path).put(_plain(path), FileEntry(link=target))

    def make_folder(self, path: str, mode: int = 0o755, *, parents: bool = False) -> None:
        """Make the folder; with ``parents`` also those above it, and without an error if it exists."""
        path = _plain(path)
        if parents:
            for folder in reversed(_above(path)):
                if self.find(folder) is None:
                    self._writable(folder).put(folder, FileEntry())
        old = self.find(path)
        if old is None:
            self._writable(path).put(path, FileEntry(mode=mode))
        elif not (parents and old.is_folder):
            raise FileTrouble(EXISTS)

    def remove(self, path: str, *, recursive: bool = False) -> None:
        """Remove the entry at the path; a folder only if ``recursive``, with all below it."""
        path = _plain(path)
        tree = self._writable(path)
        entry = tree.entries.get(path)
        if entry is None:
            raise FileTrouble(NO_SUCH)
        if entry.is_folder and not recursive:
            raise FileTrouble(IS_FOLDER)
        for name in sorted((p for p in tree.entries if p.startswith(f"{path}/")), reverse=True):
            tree.remove(name)
        tree.remove(path)

    def remove_folder(self, path: str) -> None:
        """Remove the folder, which must be empty."""
        path = _plain(path)
        entry = self._writable(path).entries.get(path)
        if entry is not None and not entry.is_folder:
            raise FileTrouble(NO_FOLDER)
        self._writable(path).remove(path)

    def rename(self, old: str, new: str) -> None:
        """Move the entry; atomic if both paths are on one file system."""
        old = _plain(old)
        new = _plain(new)
        entry = self.find(new)
        if entry is not None and entry.is_folder:
            new = f"{new}/{old.rpartition('/')[2]}"
        if self._tree(old) is self._tree(new) or (_in_cluster(old) and _in_cluster(new)):
            self._writable(new).rename(old, new)
        else:
            self.write(new, self.read(old))
            self.remove(old)

    def leads_nowhere(self, path: str) -> bool:
        """Return whether the path is a link to /dev/null, which masks a unit."""
        entry = self._tree(path).entries.get(_plain(path))
        return entry is not None and entry.link == "/dev/null"

    def sync(self, path: str) -> None:
        """Make the entry at the path survive a power loss."""
        tree = self._tree(path)
        if isinstance(tree, Disk):
            tree.sync(_plain(path))
        elif tree.find(_plain(path)) is None:
            raise FileTrouble(NO_SUCH)

    def _tree(self, path: str) -> Tree:
        path = _plain(path)
        if _in_cluster(path):
            if self._node.cfs_started is None:
                return Tree({"/etc/pve": FileEntry()})  # not mounted
            seen = self._node.frozen
            shared = self._shared if seen is None else seen.files
            return Tree(shared | {folder: FileEntry() for folder in _CLUSTER})
        if any(path == top or path.startswith(f"{top}/") for top in ("/run", "/tmp")):
            return self._memory
        return self.disk

    def takes(self, path: str) -> bool:
        """Return whether the node can write to the path."""
        try:
            self._writable(path)
        except FileTrouble:
            return False
        return True

    def _writable(self, path: str) -> Tree:
        path = _plain(path)
        if _in_cluster(path):
            if self._node.cfs_started is None:
                raise FileTrouble(NO_SUCH)
            if self._node.syncing:
                raise Stalled
            if not self._world.points.ask("cluster_files_writable", self._world.quorate(self._node), self._node):
                raise FileTrouble(DENIED)
            for folder in _CLUSTER:
                self._shared.setdefault(folder, FileEntry())
            return Tree(self._shared)
        tree = self._tree(path)
        if tree is self.disk and not self._world.points.ask("disk_writable", True, self._node, path):
            raise FileTrouble(READ_ONLY)
        return tree


def _plain(path: str) -> str:
    """Return the path without double slashes, dots and a slash at the end."""
    return posixpath.normpath(f"/{path}").replace("//", "/")


def _in_cluster(path: str) -> bool:
    return path == "/etc/pve" or path.startswith("/etc/pve/")
