"""The nodes' journals have no bad news."""

from __future__ import annotations

from pytest_pveha.observe.answer import Answer, cant_tell
from pytest_pveha.observe.audits import invariant
from pytest_pveha.observe.audits.scene import Scene
from pytest_pveha.observe.news import HEADLINES, Expected, scan

RING_NEWS = ("token-late", "retransmits", "link-down", "member-lost", "held-up")


@invariant("bad_news", "No node's journal has bad news that was not declared", rank=8)
def _news(scene: Scene) -> Answer:
    answer = scan(scene.observer.site.nodes, scene.journal, scene.news)
    if answer.verdict == "yes" and (gaps := _gaps(scene)):
        return cant_tell(
            f"the journal of {', '.join(gaps)} has a gap: it lacks corosync's line about the node that was lost. "
            f"`systemctl status systemd-journald` there, and `to_syslog` in corosync.conf, may say why"
        )
    return answer


def _gaps(scene: Scene) -> list[str]:
    """Return the nodes that ran on while another one was reset, and whose journal doesn't say that a member left."""
    site, before = scene.observer.site, scene.before.boot_ids
    booted = {node.name for node in site.nodes if before.get(node.name) not in (None, scene.processes(node).boot_id)}
    return [
        node.name
        for node in (site.nodes if booted and site.cluster.proxmox else ())
        if node.name not in booted
        and not any(line.unit == "corosync" and " left: " in line.text for line in scene.journal(node))
    ]


@invariant("ring_quiet", "No node's corosync complains of its network", always=False)
def _ring(scene: Scene) -> Answer:
    """No journal has lines that corosync writes when its network is not good enough."""
    others = [Expected(name) for name in HEADLINES if name not in RING_NEWS]
    return scan(scene.observer.site.nodes, scene.journal, others)
