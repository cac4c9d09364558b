"""A storage that one server provides to all nodes, with everything that depends on that server."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from pytest_pveha.clock import Deadline
from pytest_pveha.errors import SiteError
from pytest_pveha.handles import storages
from pytest_pveha.handles.guest import Nodes
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storages import Defined, ServerPath


@dataclass(frozen=True, slots=True)
class Served:
    """A storage, its server as the nodes' kernels see it, and the guests whose disks depend on that server."""

    name: str
    type: str
    servers: tuple[tuple[str, int], ...]
    """Addresses and ports."""
    guests: tuple[str, ...]
    """Running guests, with or without HA, that have a disk or medium there."""
    gives_up: float | None
    """Seconds after which the first node fails requests; None if none does."""
    gives_up_by: str


def served(site: Site, name: str, deadline: Callable[[], Deadline]) -> Served:
    """Return that storage's present state. Includes the guests on other storages of the same server, which hang with
    it.

    Raises:
        SiteError: the storage doesn't exist, has no server, or a node doesn't report how it reaches it.
    """
    defined = site.storages.defined(deadline())
    if name not in defined:
        raise SiteError(f"the cluster has no storage {name}, or our token may not see it (Datastore.Audit)")
    having = [node for node in site.nodes if defined[name].on(node.name)]
    ways = {node.name: storages.paths(node, defined[name], deadline()) for node in having}
    servers = {(path.server, path.port) for paths in ways.values() for path in paths}
    behind = {name} | _behind(site.nodes, defined, {server for server, _ in servers}, ways, deadline)
    known = [(path, node) for node, paths in ways.items() for path in paths if path.gives_up is not None]
    first = min(known, key=lambda way: way[0].gives_up or 0.0, default=None)
    return Served(
        name,
        defined[name].type,
        tuple(sorted(servers)),
        _guests(site, behind, deadline),
        first[0].gives_up if first else None,
        f"{first[1]} fails requests ({first[0].why})" if first else "no node fails requests",
    )


def _behind(
    nodes: Nodes,
    defined: Mapping[str, Defined],
    servers: set[str],
    ways: dict[str, tuple[ServerPath, ...]],
    deadline: Callable[[], Deadline],
) -> set[str]:
    """Return the other storages that hang if those servers are silent, and add the nodes' paths to them to ``ways``."""
    names = set()
    first = next(iter(nodes))
    mounted = {mount.target: mount for mount in storages.mounts(first.command(deadline(), "cat", "/proc/mounts"))}
    for storage in defined.values():
        if storage.type in storages.SERVED:
            paths = {node.name: storages.paths(node, storage, deadline()) for node in nodes if storage.on(node.name)}
            if any(path.server in servers for node_paths in paths.values() for path in node_paths):
                names.add(storage.name)
                for name, node_paths in paths.items():
                    known = ways.get(name, ())
                    ways[name] = (*known, *(path for path in node_paths if path not in known))
        elif storage.path:
            below = [at for at in mounted if storage.path == at or storage.path.startswith(f"{at.rstrip('/')}/")]
            mount = mounted[max(below, key=len)] if below else None
            if mount is not None and mount.option("addr") in servers:
                names.add(storage.name)
    iscsi = any(defined[name].type == storages.ISCSI for name in names if name in defined)
    # manually created LVM on a LUN names no base, so it may be on this server
    lvm = [storage for storage in defined.values() if storage.type == "lvm"]
    return names | {storage.name for storage in lvm if storage.base in names or (iscsi and storage.shared)}


def _guests(site: Site, behind: Iterable[str], deadline: Callable[[], Deadline]) -> tuple[str, ...]:
    lying = []
    for sid, row in sorted(site.cluster.guests(deadline()).items()):
        if row.status != "stopped" and not row.template:
            drives = site.cluster.hardware(sid, row.node, deadline()).drives
            lying += [sid] * any(drive.storage in behind for drive in drives)
    return tuple(lying)
