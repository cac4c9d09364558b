"""Planted defects of the nodes' journals: lines that are lost, and lines that a fault explains no longer."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from pytest_pveha.clock import SECOND
from pytest_pveha.sim.defects.definition import defect

if TYPE_CHECKING:
    from pytest_pveha.sim.defects.site import Site
    from pytest_pveha.sim.world.model import Node

_POWER_LOSS = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"


@defect(
    "every node keeps its journal in memory only, so a node that loses power has none of its lines from before",
    "/var/log/journal was removed to spare the system disk, or Storage=volatile is set",
    caught_by=_POWER_LOSS,
    verdict="inconclusive",
    cause=r"the journal of pve\d lost what was written before the fault: it is kept in memory only",
)
def journal_in_memory(site: Site) -> None:
    site.replace("journal_on_disk", lambda on_disk, node: False)


@defect(
    "a node that loses power finds its newest journal file damaged, and journalctl skips it",
    "the disk's cache lied about what it had written when the power failed",
    caught_by=_POWER_LOSS,
    verdict="inconclusive",
    cause=r"pve\d lost what was written before the fault: it has older lines, so a file of it is damaged",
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
    cause=r"the journal of pve\d lost what was written before the fault: .*older lines were deleted",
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
    cause=r"the journal of pve\d no longer stores lines",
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
    cause=r"pve\d: journald dropped lines: Suppressed 48213 messages from corosync\.service",
)
def journal_drops_lines(site: Site) -> None:
    def lost(nodes: list[Node]) -> None:
        site.log(nodes[0], "systemd-journald", "Suppressed 48213 messages from corosync.service")

    site.on("members_lost", lost)


@defect(
    "after a lost node is back, a corosync link between the others goes down every forty seconds",
    "a cable was touched when the node was repaired",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    cause=r"audit bad_news found harm: pve\d: a corosync link went down, still after the recovery",
)
def link_flaps_after_recovery(site: Site) -> None:
    def flap(node: Node) -> None:
        site.log(node, "corosync", "  [KNET  ] link: host: 2 link: 0 is down")
        site.after(40.0, partial(flap, node), on=node)

    site.on("node_joined", lambda node: site.after(100.0, partial(flap, site.after_node(node))))


@defect(
    "a node that was lost and is back loses quorum again and again, for a moment each",
    "its network card renegotiates the link's speed",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    cause=r"audit bad_news found harm: pve\d: a node lost quorum, still after the recovery",
)
def returned_node_loses_quorum(site: Site) -> None:
    def lose(node: Node) -> None:
        site.log(node, "pmxcfs", "[status] notice: node lost quorum")
        site.after(1.0, partial(site.log, node, "pmxcfs", "[status] notice: node has quorum"), on=node)
        site.after(90.0, partial(lose, node), on=node)

    site.on("node_joined", lambda node: site.after(120.0, partial(lose, node), on=node))


@defect(
    "when a node is lost, a corosync link of another one goes up and down a thousand times within a minute",
    "a switch recalculates its spanning tree, and blocks the port in between",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    cause=r"audit bad_news found harm: pve\d: a corosync link went down, more often than the fault explains",
)
def link_flaps_a_thousand_times(site: Site) -> None:
    def lost(nodes: list[Node]) -> None:
        for number in range(1000):
            text = "  [KNET  ] link: host: 2 link: 0 is down"
            site.after(number * 0.06, partial(site.log, nodes[0], "corosync", text), on=nodes[0])

    site.on("members_lost", lost)


@defect(
    "while a node has no power, the journals of the others store nothing",
    "journald forwards to a log server on that node, and blocks",
    caught_by=_POWER_LOSS,
    verdict="inconclusive",
    cause=r"the master's journal has a gap",
    long=True,
)
def journals_have_a_gap(site: Site) -> None:
    away: set[str] = set()
    site.on("power_lost", lambda node: away.add(node.name))
    site.on("power_on", lambda node: away.discard(node.name))
    site.replace("journal_stores", lambda stores, node: stores and not away)


@defect(
    "while a node has no power, the journal of one that isn't CRM master stores nothing",
    "journald forwards to a log server on the lost node, and blocks",
    caught_by=_POWER_LOSS,
    verdict="inconclusive",
    cause=r"audit bad_news could not tell: the journal of pve\d has a gap",
    long=True,
)
def one_journal_has_a_gap(site: Site) -> None:
    deaf: set[str] = set()

    def lost(victim: Node) -> None:
        deaf.update(node.name for node in site.nodes if node.crm_state != "master")

    site.on("power_lost", lost)
    site.on("power_on", lambda node: deaf.clear())
    site.replace("journal_stores", lambda stores, node: stores and node.name not in deaf)
