"""Find the shared storages, other than Ceph, whose data is on the cluster's own nodes."""

from collections.abc import Collection, Iterable
from pathlib import PurePosixPath

from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.network.services import host_of
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage.multipath import groups_on_drbd
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS, LVM, Defined, mounts

_KEEP_COPIES_ON_NODES = ("drbd", "linstor", "storpool", "vitastor", "moosefs")
_LOCALHOST = ("localhost", "127.0.0.1", "::1")


def storages_on_nodes(storages: Iterable[Defined], nodes: Nodes, addresses: Iterable[str]) -> dict[str, str]:
    """Return the storages for guests whose data the cluster's own nodes serve, other than Ceph, each with the reason.

    Args:
        nodes: those that can be asked over SSH.
        addresses: the names and addresses of all nodes.

    Raises:
        SiteError: a node can't be asked.
    """
    hosts = {*_LOCALHOST, *(address.lower() for address in addresses)}
    enabled = {storage.name: storage for storage in storages if not storage.disabled}
    reasons = {}
    for storage in enabled.values():
        if not storage.content & HOLDS_GUESTS:
            continue
        server = enabled.get(storage.base, storage).server  # LVM has the server of its base storage
        if storage.type in _KEEP_COPIES_ON_NODES:
            reasons[storage.name] = f"its type is {storage.type}"
        elif server and _is_node(server, hosts):
            reasons[storage.name] = f"its server {server} is a node"
        # a folder or volume group that is only declared shared: ask the nodes what is below it
        elif not server and storage.shared_by_word and (reason := _why_on_nodes(storage, nodes, hosts)):
            reasons[storage.name] = reason
    return reasons


def _is_node(server: str, hosts: Collection[str]) -> bool:
    host = host_of(server).lower()
    return host in hosts or host.partition(".")[0] in hosts


def _why_on_nodes(storage: Defined, nodes: Nodes, hosts: Collection[str]) -> str:
    """Ask the nodes what is below a shared volume group or folder. Return why it is on a node, or nothing."""
    with_storage = Nodes(node for node in nodes if storage.on(node.name))
    if storage.type == LVM:
        is_on_drbd = any(storage.group in groups for groups in with_storage.each(groups_on_drbd).values())
        return f"its volume group {storage.group} is on DRBD" if is_on_drbd else ""
    for source in with_storage.each(lambda node: _mounted_from(node, storage.path)).values():
        server = source.rpartition(":")[0]
        if source.startswith("/dev/drbd") or (server and _is_node(server, hosts)):
            return f"it is mounted from {source}"
    return ""


def _mounted_from(node: Node, path: str) -> str:
    """Return the source of the file system that holds the path; empty for CephFS, which has its own safeguards."""
    table = mounts(node.command(None, "cat", "/proc/mounts"))
    above = [mount for mount in table if PurePosixPath(path).is_relative_to(mount.target)]
    innermost = max(reversed(above), key=lambda mount: len(mount.target), default=None)
    return "" if innermost is None or innermost.type == "ceph" else innermost.source
