"""Find the storages, other than Ceph, whose data is or may be on the cluster's own nodes."""

from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.network.used_servers import host_of, resolved
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage.multipath import groups_on_drbd
from pytest_pveha.handles.storage.storages import HOLDS_GUESTS, LVM, Defined, Mount, mounts

_KEEP_COPIES_ON_NODES = ("drbd", "linstor", "storpool", "vitastor", "moosefs")
_LOCALHOST = ("localhost", "127.0.0.1", "::1")


class OnNodes(NamedTuple):
    """Why a storage counts as one that the nodes serve."""

    reason: str
    is_certain: bool = True
    """False if we only can't rule it out."""


def storages_on_nodes(storages: Iterable[Defined], nodes: Nodes, addresses: Iterable[str]) -> dict[str, OnNodes]:
    """Return the storages for guests whose data the cluster's own nodes serve or may serve, other than Ceph.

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
        base = enabled.get(storage.base, storage)  # LVM has the type and the servers of its base storage
        servers = [server for server in (base.server, *base.further_servers) if server]
        if base.type in _KEEP_COPIES_ON_NODES:
            reasons[storage.name] = OnNodes(f"its type is {base.type}")
        elif own_servers := [server for server in servers if _is_node(server, nodes, hosts)]:
            reasons[storage.name] = OnNodes(f"its server {own_servers[0]} is a node")
        elif base.has_unknown_type:
            reasons[storage.name] = OnNodes(f"we don't know its type {base.type}", is_certain=False)
        # a folder or volume group that is only declared shared: ask the nodes what is below it
        elif not servers and storage.shared_by_word and (reason := _why_on_nodes(storage, nodes, hosts)):
            reasons[storage.name] = OnNodes(reason)
    return reasons


def _is_node(server: str, nodes: Nodes, hosts: Collection[str]) -> bool:
    """Return whether the server is a node's name or address, or another name for such an address."""
    host = host_of(server).lower()
    if host in hosts or host.partition(".")[0] in hosts:
        return True
    for node in nodes:
        with suppress(ProtocolError):  # this node doesn't know the name
            return any(address in hosts for address in resolved(node, host))
    return False


def _why_on_nodes(storage: Defined, nodes: Nodes, hosts: Collection[str]) -> str:
    """Ask the nodes what is below a shared volume group or folder. Return why it is on a node, or nothing."""
    with_storage = Nodes(node for node in nodes if storage.on(node.name))
    if storage.type == LVM:
        is_on_drbd = any(storage.group in groups for groups in with_storage.each(groups_on_drbd).values())
        return f"its volume group {storage.group} is on DRBD" if is_on_drbd else ""
    for mount in with_storage.each(lambda node: mount_at(node, storage.path)).values():
        if mount is None or mount.type == "ceph":  # CephFS has its own safeguards
            continue
        server = mount.option("addr") or mount.source.rpartition(":")[0]
        if mount.source.startswith("/dev/drbd") or (server and _is_node(server, with_storage, hosts)):
            return f"it is mounted from {mount.source}"
    return ""


def mount_at(node: Node, path: str) -> Mount | None:
    """Return the file system that holds the path."""
    table = mounts(node.command(None, "cat", "/proc/mounts"))
    above = [mount for mount in table if PurePosixPath(path).is_relative_to(mount.target)]
    return max(reversed(above), key=lambda mount: len(mount.target), default=None)
