"""The cluster is whole, and no node was reset without a cause."""

from typing import Final

from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.audits import invariant
from pytest_pveha.observe.audits.audited_test import Scene
from pytest_pveha.observe.ha import quorum_whole
from pytest_pveha.terms.finding import define

SPLIT: Final = define(
    "cluster-not-whole",
    "after the test, the cluster was not quorate with all its nodes",
    "Run “pvecm status” and “corosync-cfgtool -s” on each node",
)
RESET: Final = define(
    "other-node-reset",
    "{subject} was reset, although no fault was aimed at it",
    "Run “journalctl -b -1 -u corosync -u watchdog-mux -u pve-ha-lrm” on {subject} to see why",
)


@invariant("quorate", "Quorate from every node's view", SPLIT, rank=1)
def _quorate(scene: Scene) -> Answer:
    return quorum_whole().ask(scene.observer)


@invariant("boot_ids", "No other node was reset", RESET, rank=2)
def _boot_ids(scene: Scene) -> Answer:
    """A node that was not meant to die must have the boot id that it had before the test."""
    reset = []
    for node in scene.observer.site.nodes:
        now = scene.processes(node).boot_id
        if node.name not in scene.victims and scene.before.boot_ids.get(node.name) not in (None, now):
            reset.append(RESET(node.name))
    return unless(reset, yes("no other node was reset"))
