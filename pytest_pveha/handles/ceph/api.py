"""Hyper-converged Ceph through PVE's REST API."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError, UnknownCertificate, Unreachable
from pytest_pveha.handles.ceph.status import CephStatus, status_of
from pytest_pveha.handles.json_reply import JsonObject, an_object, once, some_rows
from pytest_pveha.handles.wire.pve_api import TRY_SECONDS, PveApi, api_path

_HAS_NONE: Final = ("binary not installed", "pveceph configuration not initialized")
"""Messages, with status 500, of a node without Ceph (pve-manager, Ceph/Tools.pm)."""


@dataclass(frozen=True, slots=True)
class CephDaemons:
    """The OSDs and mons of each node."""

    osds: Mapping[str, tuple[int, ...]]
    mons: Mapping[str, tuple[str, ...]]


@dataclass(frozen=True, slots=True)
class Mds:
    """A metadata server of CephFS."""

    name: str
    host: str
    """Empty if it isn't reported."""
    state: str
    """Such as ``up:active``, ``up:standby``, ``up:standby-replay`` or ``stopped``."""
    serves: tuple[str, int] | None = None
    """The file system and the rank that it serves or follows."""


@dataclass(frozen=True, slots=True)
class PoolSize:
    """The copies that a pool keeps, and those that it needs to serve."""

    size: int
    min_size: int


class Ceph:
    """The Ceph cluster through the API. Only nodes with Ceph can answer; others may exist. Keeps no state."""

    def __init__(self, api: PveApi) -> None:
        self._api = api

    def __repr__(self) -> str:
        return "<ceph>"

    def health(self) -> str:
        """Return ``HEALTH_OK``, ``HEALTH_WARN`` or ``HEALTH_ERR``."""
        return self.status().health

    @property
    def is_clean(self) -> bool:
        """Whether Ceph reports every placement group as ``active+clean``."""
        return self.status().clean

    def status(self, deadline: Deadline | None = None) -> CephStatus:
        """Return ``ceph status``."""
        path = "/cluster/ceph/status"
        return status_of(an_object(self._get_from_any_node(path, deadline), f"GET {path}"))

    def flags(self, deadline: Deadline | None = None) -> frozenset[str]:
        """Return the flags of the whole cluster: GET /cluster/ceph/flags."""
        path = "/cluster/ceph/flags"
        rows = some_rows(self._get_from_any_node(path, deadline), f"GET {path}")
        flags = once(((row.word("name"), row.truth("value", False)) for row in rows), f"GET {path}")
        return frozenset(name for name, is_set in flags.items() if is_set)

    def running_versions(self, deadline: Deadline | None = None) -> dict[str, set[str]]:
        """Return node → the versions with which its mons and OSDs last started. An update doesn't restart them.

        Source: pve-manager, API2/Cluster/Ceph.pm, metadata.
        """
        path = "/cluster/ceph/metadata"
        reply = an_object(self._get_from_any_node(path, deadline), f"GET {path}")
        versions: dict[str, set[str]] = {}
        for daemon in (*dict(reply.part("mon").parts()).values(), *reply.rows("osd")):
            if version := daemon.word("ceph_version_short", ""):
                versions.setdefault(daemon.word("hostname", ""), set()).add(version)
        return versions

    def daemons(self, nodes: Iterable[str], deadline: Deadline | None = None) -> CephDaemons:
        """Return each node's daemons, according to the first of these nodes that has Ceph."""
        return _ask_first_with_ceph(nodes, lambda node: self._daemons(node, deadline))

    def pools(self, nodes: Iterable[str], deadline: Deadline | None = None) -> dict[str, PoolSize]:
        """Return the pools by name, according to the first of these nodes that has Ceph."""

        def ask(node: str) -> dict[str, PoolSize]:
            path = api_path("nodes", node, "ceph", "pool")
            rows = some_rows(self._api.get(path, deadline=deadline).value, f"GET {path}")
            return once(
                ((row.word("pool_name"), PoolSize(row.count("size"), row.count("min_size"))) for row in rows), path
            )

        return _ask_first_with_ceph(nodes, ask)

    def metadata_servers(self, nodes: Iterable[str], deadline: Deadline | None = None) -> tuple[Mds, ...]:
        """Return all metadata servers, according to the first of these nodes that has Ceph.

        Source: pve-manager 9.2.11, API2/Ceph/MDS.pm.
        """

        def ask(node: str) -> tuple[Mds, ...]:
            path = api_path("nodes", node, "ceph", "mds")
            return tuple(map(_mds, some_rows(self._api.get(path, deadline=deadline).value, f"GET {path}")))

        return _ask_first_with_ceph(nodes, ask)

    def _daemons(self, node: str, deadline: Deadline | None) -> CephDaemons:
        """Return the OSDs and mons of each node, as this node reports them.

        An OSD belongs to the host that it reports itself, or else to its CRUSH bucket. A bucket may have another name
        than its node: ``pve1-ssd`` and ``pve1-hdd`` if each class has a root of its own.
        """
        tree_path, mons_path = (api_path("nodes", node, "ceph", kind) for kind in ("osd", "mon"))
        root = an_object(self._api.get(tree_path, deadline=deadline).value, f"GET {tree_path}").part(
            "root", needed=True
        )
        mons_by_host: dict[str, tuple[str, ...]] = {}
        for row in some_rows(self._api.get(mons_path, deadline=deadline).value, f"GET {mons_path}"):
            name = row.word("name")
            host = row.word("host", "") or name
            mons_by_host[host] = (*mons_by_host.get(host, ()), name)
        metadata = "/cluster/ceph/metadata"
        metadata_rows = an_object(self._get_from_any_node(metadata, deadline), f"GET {metadata}").rows("osd")
        reported_hosts = {row.count("id"): row.word("hostname", "").partition(".")[0] for row in metadata_rows}
        osds: dict[str, tuple[int, ...]] = {}
        for bucket, members in _osds(root).items():
            for osd in members:
                host = reported_hosts.get(osd) or bucket
                osds[host] = (*osds.get(host, ()), osd)
        return CephDaemons(osds, mons_by_host)

    def _get_from_any_node(self, path: str, deadline: Deadline | None) -> Any:
        """Return the API's answer. If the asked node has no Ceph, ask the others until one has it."""
        try:
            return self._api.get(path, deadline=deadline).value
        except ProtocolError as error:
            if not has_none(error):
                raise
            no_ceph_error = error
        for endpoint in self._api.endpoints:
            if endpoint.name in self._api.shunned:
                continue
            try:
                return self._api.get(path, deadline=deadline and deadline.sooner(TRY_SECONDS), at=endpoint.name).value
            except Unreachable, UnknownCertificate:
                continue
            except ProtocolError as error:
                if not has_none(error):
                    raise
        raise no_ceph_error


def has_none(error: ProtocolError) -> bool:
    return error.status == 500 and any(words in str(error) for words in _HAS_NONE)


def _ask_first_with_ceph[T](nodes: Iterable[str], ask: Callable[[str], T]) -> T:
    """Return the answer of the first node that has Ceph."""
    first, *others = nodes
    try:
        return ask(first)
    except ProtocolError as error:
        if not (others and has_none(error)):
            raise
    return _ask_first_with_ceph(others, ask)


def _mds(row: JsonObject) -> Mds:
    serves = (row.word("fs_name"), row.id("rank")) if row.values.get("fs_name") else None
    return Mds(row.word("name"), row.word("host", ""), row.word("state", "unknown"), serves)


def _osds(root: JsonObject) -> dict[str, tuple[int, ...]]:
    """Return the OSDs below a bucket by host, at any depth."""
    osds: dict[str, tuple[int, ...]] = {}
    to_visit = [("", root)]
    while to_visit:
        host, bucket = to_visit.pop()
        if bucket.values.get("type") == "osd":
            osds[host] = (*osds.get(host, ()), bucket.count("id"))
            continue
        children_host = bucket.word("name") if bucket.values.get("type") == "host" else host
        to_visit += [(children_host, child) for child in reversed(bucket.rows("children"))]
    return osds
