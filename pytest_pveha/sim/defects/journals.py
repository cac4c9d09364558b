"""Planted defects of the nodes' journals: lines that are lost, and lines that a fault explains no longer."""

from dataclasses import replace
from functools import partial

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Node

_POWER_LOSS = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"


def _link_down(to: Node, link: int = 0) -> str:
    return f"  [KNET  ] link: host: {to.nodeid} link: {link} is down"


@defect(
    "every node keeps its journal in memory only, so a node that loses power has none of its lines from before",
    "/var/log/journal was removed to spare the system disk, or Storage=volatile is set",
    caught_by=_POWER_LOSS,
    verdict="inconclusive",
    finds="log-incomplete",
)
def journal_in_memory(site: Site) -> None:
    site.replace("journal_on_disk", lambda on_disk, node: False)


@defect(
    "a node that loses power finds its newest journal file damaged, and journalctl skips it",
    "the disk's cache lied about what it had written when the power failed",
    caught_by=_POWER_LOSS,
    verdict="inconclusive",
    finds="log-incomplete",
)
def journal_damaged_by_crash(site: Site) -> None:
    def damage(node: Node) -> None:
        first = node.journal[0]
        node.journal[:] = [replace(first, t_ns=first.t_ns - 3600 * SECOND)]

    site.on("node_lost", damage)


@defect(
    "a few minutes after a loss the other nodes have deleted the older part of their journals",
    "SystemMaxUse is small, and what a loss brings about fills it",
    caught_by=_POWER_LOSS,
    verdict="inconclusive",
    finds="log-incomplete",
)
def journal_rotated_away(site: Site) -> None:
    def rotate(node: Node) -> None:
        kept = round((site.now - 60.0) * SECOND)
        node.journal[:] = [line for line in node.journal if line.t_ns >= kept]

    def lost(nodes: list[Node]) -> None:
        for node in nodes:
            site.after(300.0, partial(rotate, node), on=node)

    site.on("members_lost", lost)


@defect(
    "some minutes after a node was lost, journald on the others stops storing lines",
    "their root disk is nearly full, and journald keeps its distance (SystemKeepFree)",
    caught_by=_POWER_LOSS,
    verdict="inconclusive",
    finds="log-incomplete",
)
def journal_stops(site: Site) -> None:
    full: set[str] = set()
    site.on("members_lost", lambda nodes: site.after(200.0, partial(full.update, [node.name for node in nodes])))
    site.replace("journal_stores", lambda stores, node: stores and node.name not in full)


@defect(
    "when a node is lost, corosync on another one writes so much that journald drops most of it",
    "it retries without a pause, and RateLimitBurst allows 10000 lines in 30 s",
    caught_by=_POWER_LOSS,
    verdict="inconclusive",
    finds="log-incomplete",
    naming=("corosync.service",),
)
def journal_drops_lines(site: Site) -> None:
    def lost(nodes: list[Node]) -> None:
        site.log(nodes[0], "systemd-journald", "Suppressed 48213 messages from corosync.service")

    site.on("members_lost", lost)


@defect(
    "after a lost node is back, a corosync link to it goes down every forty seconds",
    "a cable was touched when the node was repaired",
    caught_by=_POWER_LOSS,
    verdict="accepted",
    finds="log-link-down",
)
def link_flaps_after_recovery(site: Site) -> None:
    def flap(node: Node, to: Node) -> None:
        site.log(node, "corosync", _link_down(to))
        site.after(40.0, partial(flap, node, to), on=node)

    site.on("node_joined", lambda node: site.after(100.0, partial(flap, site.after_node(node), node)))


@defect(
    "a node that was lost and is back loses quorum again and again, for a moment each",
    "its network card renegotiates the link's speed",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="log-quorum-lost",
)
def returned_node_loses_quorum(site: Site) -> None:
    def lose(node: Node) -> None:
        site.log(node, "pmxcfs", "[status] notice: node lost quorum")
        site.after(1.0, partial(site.log, node, "pmxcfs", "[status] notice: node has quorum"), on=node)
        site.after(90.0, partial(lose, node), on=node)

    site.on("node_joined", lambda node: site.after(120.0, partial(lose, node), on=node))


@defect(
    "when a node is lost, a corosync link to it goes up and down a thousand times within a minute",
    "a switch recalculates its spanning tree, and blocks the port in between",
    caught_by=_POWER_LOSS,
    verdict="accepted",
    finds="log-link-down",
)
def link_flaps_a_thousand_times(site: Site) -> None:
    def lost(victim: Node) -> None:
        node = site.after_node(victim)
        for number in range(1000):
            site.after(number * 0.06, partial(site.log, node, "corosync", _link_down(victim)), on=node)

    site.on("power_lost", lost)


@defect(
    "when a node is lost, a corosync link between two others goes down for a moment",
    "a switch recalculates its spanning tree, and blocks more than the port of the lost node",
    caught_by=_POWER_LOSS,
    verdict="accepted",
    finds="log-link-down",
    long=True,
)
def link_between_others_flaps(site: Site) -> None:
    def lost(victim: Node) -> None:
        node = site.after_node(victim)
        site.after(5.0, partial(site.log, node, "corosync", _link_down(site.after_node(node))), on=node)

    site.on("power_lost", lost)


@defect(
    "when corosync's link 0 is lost, link 1 goes down for a moment, too",
    "link 1 shares its cable with a backup, and is overloaded once it carries the cluster",
    caught_by="suites/quorum/test_link_loss.py::test_loss_of_a_link_everywhere[0]",
    verdict="accepted",
    finds="log-link-down",
    site="two links",
    long=True,
)
def other_link_flaps(site: Site) -> None:
    def look() -> None:
        node, other = site.nodes[:2]
        if not site.world.network.link_up(node, other, 0):
            site.log(node, "corosync", _link_down(other, link=1))

    site.every(60.0, look)


@defect(
    "while a node has no power, the journals of the others store nothing",
    "journald forwards to a log server on that node, and blocks",
    caught_by=_POWER_LOSS,
    verdict="inconclusive",
    finds="log-has-gap",
    long=True,
)
def journals_have_a_gap(site: Site) -> None:
    away: set[str] = set()
    site.on("power_lost", lambda node: away.add(node.name))
    site.on("power_on", lambda node: away.discard(node.name))
    site.replace("journal_stores", lambda stores, node: stores and not away)


@defect(
    "the CRM master's journal stores nothing more once a lost node waits for its fence",
    "the burst of lines fills /var",
    caught_by=_POWER_LOSS,
    verdict="inconclusive",
    finds="not-fenced",
    long=True,
)
def journal_ends_before_the_fence(site: Site) -> None:
    def stores(usually: bool, node: Node) -> bool:
        waiting = any("=> 'fence'" in line.text for line in node.journal)
        return usually and not (waiting and any(not other.running for other in site.nodes))

    site.replace("journal_stores", stores)


@defect(
    "while a node has no power, the journal of one that isn't CRM master stores nothing",
    "journald forwards to a log server on the lost node, and blocks",
    caught_by=_POWER_LOSS,
    verdict="inconclusive",
    finds="log-has-gap",
    long=True,
)
def one_journal_has_a_gap(site: Site) -> None:
    deaf: set[str] = set()

    def lost(victim: Node) -> None:
        deaf.update(node.name for node in site.nodes if node.crm_state != "master")

    site.on("power_lost", lost)
    site.on("power_on", lambda node: deaf.clear())
    site.replace("journal_stores", lambda stores, node: stores and node.name not in deaf)
