"""What the loss of one host costs Ceph: by its maps over SSH, or else by the pools' sizes in the API."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.handles.ceph.api import PoolSize, has_none
from pytest_pveha.observe.ceph_facts import ceph_map
from pytest_pveha.observe.ceph_facts.ceph_prediction import CephMap, without
from pytest_pveha.observe.ceph_facts.ceph_routes import CephRoutes, NodePair, read_routes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.cluster_state import ClusterState

CEPH_TYPES = ("rbd", "cephfs")
"""Types of storage on Ceph."""


@dataclass(frozen=True, slots=True)
class HostLoss:
    """Ceph without one host."""

    osds: int
    """How many OSDs go with the host."""
    mons_left: int
    mons: int
    blocked: frozenset[str]
    """Pools that stop serving some or all of their data."""
    lost: frozenset[str]
    """Pools that have the only copy of some data on the host."""
    rebuilds: bool | None
    """Whether Ceph restores all copies on the other hosts; None if that can't be told."""
    cuts: tuple[NodePair, ...] = ()
    """The other nodes that reach each other only through this one."""

    @property
    def has_quorum(self) -> bool:
        return 2 * self.mons_left > self.mons

    def stops(self, pool: str) -> bool:
        """Return whether that pool stops serving."""
        return not self.has_quorum or bool(self.cuts) or pool in self.blocked


def host_losses(state: ClusterState) -> dict[str, HostLoss]:
    """Predict for each host with an OSD or a mon what its loss does to Ceph; nothing if the nodes don't run Ceph."""
    site = state.site
    if not site.has_ceph and not any(storage.type in CEPH_TYPES for storage in state.storages.values()):
        return {}
    try:
        daemons = site.ceph.daemons(state.online)
        status = site.ceph.status()
        pools = site.ceph.pools(state.online)
    except SiteError as error:
        # "no Ceph here" is an answer; any other error becomes a caveat (``unknown`` is an ordered set of sentences)
        if not (isinstance(error, ProtocolError) and has_none(error)):
            state.unknown["Ceph couldn't be read, so we can't tell what the loss of a host does to it."] = None
        return {}
    maps = state.optional(
        lambda: ceph_map.read(Observer(site, lambda kind, data: None)),
        "Only SSH shows Ceph's CRUSH rules; the forecast assumes that each copy is on another host.",
    )
    routes = read_routes(site.nodes.named(state.online), maps.osd_map, site.clock) if maps else CephRoutes()
    osd_hosts = {host for host, osds in daemons.osds.items() if osds}
    online_hosts = {host for host in osd_hosts if state.membership.online.get(host, True)}
    losses = {}
    for host in sorted((osd_hosts | daemons.mons.keys()) - {""}):
        osds = daemons.osds.get(host, ())
        effect = _by_sizes(pools, online_hosts, host) if maps is None else _by_maps(maps, osds)
        mons_left = len(set(status.quorum).difference(daemons.mons.get(host, ())))
        # the pairs of hosts that reach each other only through this one
        cuts = tuple(routes.cut_by([host]))
        losses[host] = HostLoss(len(osds), mons_left, status.mons, effect.blocked, effect.lost, effect.rebuilds, cuts)
    return losses


class _Effect(NamedTuple):
    """What the loss of a host's OSDs does to the pools; see ``HostLoss``."""

    blocked: frozenset[str]
    lost: frozenset[str]
    rebuilds: bool | None


def _by_maps(maps: CephMap, osds: tuple[int, ...]) -> _Effect:
    """Predict from Ceph's maps which pools block or lose data without these OSDs, and whether Ceph rebuilds."""
    prediction = without(maps, osds, noout="noout" in maps.osd_map.flags)
    pools = maps.osd_map.pools
    pool_of_pg = {pg.id: pools[pg.pool].name for pg in maps.pgs if pg.pool in pools}
    return _Effect(
        blocked=frozenset(pool_of_pg[pg] for pg in prediction.inactive),
        lost=frozenset(pool_of_pg[pg] for pg in prediction.unreadable),
        rebuilds=None if prediction.unsure else prediction.clean_again,
    )


def _by_sizes(pools: Mapping[str, PoolSize], hosts: set[str], host: str) -> _Effect:
    """Estimate the effect of losing ``host`` from the pools' sizes, with at most one copy on each of ``hosts``."""
    if host not in hosts:
        return _Effect(blocked=frozenset(), lost=frozenset(), rebuilds=True)
    copies_left = {name: min(pool.size, len(hosts)) - 1 for name, pool in pools.items()}
    return _Effect(
        blocked=frozenset(name for name, pool in pools.items() if copies_left[name] < pool.min_size),
        lost=frozenset(name for name in pools if not copies_left[name]),
        rebuilds=all(len(hosts) > pool.size for pool in pools.values()),
    )
