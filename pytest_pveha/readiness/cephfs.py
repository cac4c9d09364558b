"""The check that CephFS outlasts the host of its metadata server."""

from collections.abc import Iterator

from pytest_pveha.handles.ceph.api import Mds
from pytest_pveha.observe.answer import Answer, cant_tell, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check
from pytest_pveha.terms.finding import Finding

_STANDBY = "up:standby"
_FOLLOWING = "up:standby-replay"


@check(
    "ceph-mds",
    "Each active MDS of CephFS has a standby on another host",
    "Run `pveceph mds create` on another node",
    short="Standby MDS",
    headline="CephFS stops if {subject} fails, because too few metadata servers (MDS) stand by on other hosts",
    level="warning",
    about="ceph",
    needs_every_node=True,
)
def standby_mds(observer: Observer) -> Answer:
    """If a host fails, each of its active metadata servers needs a standby on another host."""
    site = observer.site
    up = [mds for mds in site.ceph.metadata_servers(site.nodes.names) if mds.state.startswith("up:")]
    if without_host := [mds.name for mds in up if not mds.host]:
        return cant_tell(f"Ceph doesn't report the host of MDS {', '.join(without_host)}")
    active = [mds for mds in up if mds.state not in (_STANDBY, _FOLLOWING)]
    if not active:
        return yes("no MDS is active")
    findings: list[Finding] = []
    for host in sorted({mds.host for mds in active}):
        active_there = [mds for mds in active if mds.host == host]
        findings += _lack_of_standbys(host, active_there, [mds for mds in up if mds.host != host])
    return unless(findings, yes(f"{len(active)} active, {len(up) - len(active)} standby"))


def _lack_of_standbys(host: str, active_there: list[Mds], elsewhere: list[Mds]) -> Iterator[Finding]:
    """Yield a finding if the metadata servers on other hosts can't take over all ranks that this host serves.

    A standby can take over any rank; one in standby-replay only the rank that it follows (Ceph's documentation,
    "CephFS: Terminology" and "Configuring standby-replay").
    """
    followed_ranks = {mds.serves for mds in elsewhere if mds.state == _FOLLOWING}
    standbys = sum(mds.state == _STANDBY for mds in elsewhere)
    need_a_standby = [mds.name for mds in active_there if mds.serves not in followed_ranks]
    if len(need_a_standby) > standbys:
        yield standby_mds.code(host, f"active there: {', '.join(need_a_standby)}; standby elsewhere: {standbys}")
