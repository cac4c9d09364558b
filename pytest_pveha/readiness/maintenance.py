"""What votes and Ceph's pools already say about the loss of a node, alone or while another is down for maintenance.

No fault is needed to know that, and tests that would try it don't apply.
"""

from collections import Counter
from collections.abc import Sequence

from pytest_pveha.handles.ceph.maps import Pool
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.observe.answer import Answer, cant_tell, wrong, yes
from pytest_pveha.observe.ceph_facts import ceph_map
from pytest_pveha.observe.ceph_facts.ceph_prediction import CephMap
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check
from pytest_pveha.terms.finding import define

NO_FAILOVER = define(
    "no-spare-vote",
    "the cluster loses quorum if {subject} fails, so HA restarts no guest",
    "Add a node or a quorum device (`pvecm qdevice setup ADDRESS`), and give each node one vote",
)


@check(
    "spare-votes",
    "The cluster keeps quorum if a node fails while another is down for maintenance",
    "Keep maintenance short and announce the risk. Five nodes, or four and a quorum device, survive both",
    short="Quorum during maintenance",
    headline="on {nodes} nodes, a failure during another node's maintenance stops the cluster",
    level="warning",
    code="maintenance-quorum",
    needs_every_node=True,
)
def spare_votes(observer: Observer) -> Answer:
    """The cluster keeps its quorum if a node fails while another one is in maintenance.

    A node whose loss alone costs the quorum gets its own finding. We use corosync's own figures, which include the
    votes of a quorum device, and the rule of ``two_node``.
    """
    site = observer.site
    votes = site.cluster.votes()
    counted = corosync.quorum(next(iter(site.nodes)))  # by the first node's corosync
    if counted.expected < sum(votes.values()):
        return cant_tell(f"corosync expects {counted.expected} votes, and {sum(votes.values())} are configured")

    def left(lost: int) -> str:
        return f"{counted.expected - lost} of {counted.expected} votes would be left, and quorum takes {counted.quorum}"

    votes_to_spare = counted.expected - counted.quorum
    if vital := [
        NO_FAILOVER(node, left(node_votes)) for node, node_votes in sorted(votes.items()) if node_votes > votes_to_spare
    ]:
        return wrong(*vital)
    if len(votes) <= 2:
        return wrong(spare_votes.code("", "no node would be left", nodes=len(votes)))
    of_largest_two = sum(sorted(votes.values())[-2:])
    if of_largest_two > votes_to_spare:
        return wrong(spare_votes.code("", left(of_largest_two), nodes=len(votes)))
    return yes(f"without any two nodes, {left(of_largest_two)}")


@check(
    "ceph-maintenance",
    "Ceph serves all data if a host fails while another is down for maintenance",
    "Keep maintenance short and announce the risk. Surviving both takes five hosts with five mons, and pools with "
    "`size 4` and `min_size 2`. Don't lower `min_size` to 1",
    short="Ceph during maintenance",
    headline="a host failure during another host's maintenance stops Ceph's I/O",
    level="warning",
    about="ceph",
    needs_every_node=True,
)
def ceph_maintenance(observer: Observer) -> Answer:
    """Ceph keeps serving if a host fails while another one is in maintenance.

    Maintenance means ``noout``, so Ceph has made no new copies when the second host fails.
    """
    site = observer.site
    maps = ceph_map.read(observer)
    if not maps.domains("host") or not maps.pgs:
        return cant_tell("Ceph lists no host with OSDs, or no placement group")
    stopped = _pools_stopped_by_two_hosts(maps)
    mon_hosts = []
    for host, mons in site.ceph.daemons(site.nodes.names).mons.items():
        mon_hosts += [host for _ in mons]
    if not mon_hosts:
        return cant_tell("Ceph lists no mon")

    reasons = [f"pool {pool.name} has size {pool.size} and min_size {pool.min_size}" for pool in stopped.values()]
    mons_left = _left_without_two(mon_hosts)
    if mons_left <= len(mon_hosts) // 2:
        reasons.append(f"{mons_left} of {len(mon_hosts)} mons would be left")
    if reasons:
        return wrong(ceph_maintenance.code("", "; ".join(reasons), pools=sorted(stopped), mons=len(mon_hosts)))
    return yes("without any two hosts, every pool keeps its min_size and the mons their quorum")


def _pools_stopped_by_two_hosts(maps: CephMap) -> dict[str, Pool]:
    """Return by name the pools in which the loss of two hosts can take a placement group below ``min_size``."""
    host_of: dict[int, str] = {}
    for host, osds in maps.domains("host").items():
        host_of |= dict.fromkeys(osds, host)
    stopped = {}
    for pg in maps.pgs:
        pool = maps.osd_map.pools.get(pg.pool)
        hosts_of_copies = [host_of.get(osd) for osd in pg.acting if osd in maps.places]
        if pool is not None and _left_without_two(hosts_of_copies) < pool.min_size:
            stopped[pool.name] = pool
    return stopped


def _left_without_two(hosts: Sequence[object]) -> int:
    """Return how many things are left without the two hosts that have the most. ``hosts`` has each thing's host."""
    return len(hosts) - sum(count for _, count in Counter(hosts).most_common(2))
