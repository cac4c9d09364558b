"""Settings that were changed from their defaults, and that slow a failover or hide its cause. They only warn."""

from collections import Counter

from pytest_pveha.handles.ceph import shell
from pytest_pveha.handles.cluster.cluster import MAX_WORKERS
from pytest_pveha.handles.nodes import logs
from pytest_pveha.observe.answer import Answer, unless, wrong, yes
from pytest_pveha.observe.ceph_facts.ceph_map import ASK, ask_any_node
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check, needs_proxmox

HEARTBEAT_GRACE = 20
"""Ceph's default of osd_heartbeat_grace, in seconds (its documentation, "Configuring Monitor/OSD Interaction")."""


@check(
    "max-workers",
    "No lowered max_workers makes recovered guests wait for each other",
    "Run `pvesh set /cluster/options --delete max_workers`, unless your storage needs the limit",
    short="Parallel starts",
    headline="if {subject} fails, some of its {guests} HA guests wait for others to start (max_workers: {workers})",
    level="warning",
)
@needs_proxmox
def max_workers(observer: Observer) -> Answer:
    """A lowered ``max_workers`` still lets the other nodes start all HA guests of a failed node at the same time."""
    site = observer.site
    workers = site.cluster.max_workers()
    if workers >= MAX_WORKERS:
        return yes(f"each node starts {workers} guests at a time")
    wanted = site.cluster.wanted()
    counts = Counter(row.node for sid, row in site.cluster.guests().items() if wanted.get(sid) == "started")
    at_once = workers * (len(site.nodes) - 1)
    details = f"the other nodes start {at_once} at a time"
    findings = []
    for node, count in sorted(counts.items()):
        if count > at_once:
            findings.append(max_workers.code(node, details, guests=count, workers=workers))
    return unless(findings, yes(f"{details}, and no node has more HA guests"))


@check(
    "journal-on-disk",
    "Every node keeps its journal on disk",
    "Set Storage=persistent in /etc/systemd/journald.conf there, then run `systemctl restart systemd-journald` and "
    "`journalctl --flush`. On Proxmox VE 8 this warning then stays until the node's next reboot",
    short="Persistent journal",
    headline="{nodes} would lose the journal in a reset, so nobody could tell its cause",
    level="warning",
)
@needs_proxmox
def journal_on_disk(observer: Observer) -> Answer:
    site = observer.site
    if volatile := [name for name, in_memory in site.nodes.each(logs.in_memory).items() if in_memory]:
        return wrong(journal_on_disk.code("", "journald writes to /run/log/journal", nodes=volatile))
    return yes("no node's journald writes to memory only")


@check(
    "ceph-heartbeat-grace",
    "Ceph gives up on a silent OSD as soon as it does by default",
    "Run `ceph config rm global osd_heartbeat_grace`, and remove the setting from /etc/pve/ceph.conf. If OSDs flap "
    "then, repair their network",
    short="Ceph heartbeat grace",
    headline="when a Ceph host fails, the writes of guests on all nodes hang for {grace} s or longer",
    level="warning",
    about="ceph",
)
def heartbeat_grace(observer: Observer) -> Answer:
    deadline = observer.site.clock.deadline
    grace = round(ask_any_node(observer, lambda node: shell.heartbeat_grace(node, deadline(ASK))))
    saw = f"osd_heartbeat_grace is {grace} s"
    if grace > HEARTBEAT_GRACE:
        return wrong(heartbeat_grace.code("", f"{saw} instead of {HEARTBEAT_GRACE} s", grace=grace))
    return yes(saw)
