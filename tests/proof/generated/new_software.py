"""What the command of an update does to a simulated node: it brings a higher version, and perhaps a regression."""

from functools import wraps
from pathlib import Path

from pytest_pveha.sim.defects import Site
from pytest_pveha.sim.world.model import Guest, Node
from tests.proof.mutants.regressions import REGRESSIONS

UPDATED = "updated-{node}"
"""The file that the command creates in the case's folder."""


class UpdatedNodes(Site):
    """A site on which a planted defect acts only on the nodes that have booted the new software."""

    def __init__(self, world, booted: set[str]) -> None:
        self._booted = booted
        super().__init__(world)

    def on(self, event, act) -> None:
        super().on(event, wraps(act)(lambda *given: self._is_updated(given) and act(*given)))

    def replace(self, answer, function) -> None:
        @wraps(function)
        def where_updated(own, *given):
            return function(own, *given) if self._is_updated(given) else own

        super().replace(answer, where_updated)

    def _is_updated(self, given) -> bool:
        """Return whether the last node among the arguments is updated; without one, the guest's node."""
        nodes = [one.config_node for one in given if isinstance(one, Guest)]
        nodes += [one.name for one in given if isinstance(one, Node)]
        return not nodes or nodes[-1] in self._booted


def plant(site: Site, regression: str, folder: Path) -> None:
    booted: set[str] = set()

    def is_installed(node: Node) -> bool:
        return (folder / UPDATED.format(node=node.name)).exists()

    def version(old: str, node: Node) -> str:
        release, _, patch = old.rpartition(".")
        return f"{release}.{int(patch) + 1}" if is_installed(node) else old

    def boots(node: Node) -> None:
        if is_installed(node) and node.name not in booted:
            booted.add(node.name)
            site.tell_truth("regression", name=regression, node=node.name)

    site.replace("node_version", version)
    site.replace("pending_packages", lambda none, node: none if is_installed(node) else ("pve-manager",))
    if regression:
        site.on("node_booted", boots)
        for node in site.nodes:  # a later command may start the site anew
            boots(node)
        REGRESSIONS[regression].plant(UpdatedNodes(site.world, booted))
