"""The check that CephFS outlasts the host of its metadata server."""

from __future__ import annotations

from pytest_pveha.observe.answer import Answer, cant_tell, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check

_STANDBY, _FOLLOWING = "up:standby", "up:standby-replay"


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
    findings = []
    for host in sorted({mds.host for mds in active}):
        # A standby can take over any rank; one in standby-replay only the rank that it follows (Ceph's documentation,
        # "CephFS: Terminology" and "Configuring standby-replay").
        elsewhere = [mds for mds in up if mds.host != host]
        followed_ranks = {mds.serves for mds in elsewhere if mds.state == _FOLLOWING}
        standbys = sum(mds.state == _STANDBY for mds in elsewhere)
        need_a_standby = [mds.name for mds in active if mds.host == host and mds.serves not in followed_ranks]
        if len(need_a_standby) > standbys:
            findings.append(
                standby_mds.code(host, f"active there: {', '.join(need_a_standby)}; standby elsewhere: {standbys}")
            )
    return unless(findings, yes(f"{len(active)} active, {len(up) - len(active)} standby"))
