"""The cluster is whole, and no node was reset without a cause."""

from __future__ import annotations

from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.audits import invariant
from pytest_pveha.observe.audits.scene import Scene
from pytest_pveha.observe.ha import quorum_whole


@invariant("quorate", "Quorate from every node's view", rank=1)
def _quorate(scene: Scene) -> Answer:
    return quorum_whole().ask(scene.observer)


@invariant("boot_ids", "No other node was reset", rank=2)
def _boot_ids(scene: Scene) -> Answer:
    """A node that was not meant to die must have the boot id that it had before the test."""
    reset = []
    for node in scene.observer.site.nodes:
        now = scene.processes(node).boot_id
        if node.name not in scene.victims and scene.before.boot_ids.get(node.name) not in (None, now):
            reset.append(node.name)
    return no(f"reset although not meant to be: {', '.join(reset)}") if reset else yes("no other node was reset")
