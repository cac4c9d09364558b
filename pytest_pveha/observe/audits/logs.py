"""The nodes' journals have no bad news."""

from typing import Final

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.audits import invariant
from pytest_pveha.observe.audits.audited_test import Scene
from pytest_pveha.observe.logs.bad_log_lines import HEADLINES, UNREAD, Expected, scan
from pytest_pveha.terms.finding import define

RING_NEWS = ("token-late", "retransmits", "link-down", "member-lost", "held-up")

GAP: Final = define(
    "log-has-gap",
    "the journal of {subject} lacks corosync's line about the lost node, so it may lack errors too",
    "Check “systemctl status systemd-journald” on {subject}, and `to_syslog` in corosync.conf",
    "unknown",
)


@invariant("bad_news", "No node's journal has bad news that was not declared", UNREAD, rank=8)
def _news(scene: Scene) -> Answer:
    """Say whether the nodes' journals are free of unexpected errors during the test, and have no gaps."""
    answer = scan(scene.observer.site.nodes, scene.journal, scene.news())
    if any(finding.code == UNREAD.name for finding in answer.findings):
        return answer
    try:
        gaps = [GAP(node) for node in _gaps(scene)]
    except SiteError as error:
        gaps = [UNREAD.unknown("we can't tell whether the nodes' journals are complete", "", str(error))]
    return unless([*answer.findings, *gaps], yes(answer.saw))


def _gaps(scene: Scene) -> list[str]:
    """Return the nodes whose journal has a gap: another node was reset, but their corosync logged no member leaving."""
    site = scene.observer.site
    earlier_boot_ids = scene.before.boot_ids
    rebooted = {
        node.name for node in site.nodes if earlier_boot_ids.get(node.name) not in (None, scene.processes(node).boot_id)
    }
    if not rebooted or not site.cluster.proxmox:
        return []

    def saw_a_member_leave(node: Node) -> bool:
        return any(line.unit == "corosync" and " left: " in line.text for line in scene.journal(node))

    return [node.name for node in site.nodes if node.name not in rebooted and not saw_a_member_leave(node)]


@invariant("ring_quiet", "No node's corosync complains of its network", UNREAD, always=False)
def _ring(scene: Scene) -> Answer:
    """No journal has lines that corosync writes when its network is not good enough."""
    others = [Expected(name) for name in HEADLINES if name not in RING_NEWS]
    return scan(scene.observer.site.nodes, scene.journal, others)
