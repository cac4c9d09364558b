"""Which nodes have something to install or to boot."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.handles.nodes import boot, software
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.site_facts import migration_versions


@dataclass(frozen=True, slots=True)
class NodeSoftware:
    """A node's software before its turn."""

    software: migration_versions.Software
    pending: int | None = None
    """How many packages apt would install; None if it doesn't say."""
    boots_another_kernel: bool = True


def read(site: Site) -> dict[str, NodeSoftware]:
    """Ask every node. One that doesn't respond counts as due, and the readiness checks say what is wrong with it."""

    def ask(name: str) -> NodeSoftware:
        node = site.nodes[name]
        # until they are read
        packages = {}
        pending = None
        with suppress(SiteError):
            packages = dict(migration_versions.software(site, name))
            pending = software.pending_packages(node)
            running, next_kernel = boot.kernels(node, site.clock.deadline(READ))
            return NodeSoftware(packages, pending, running != next_kernel)
        return NodeSoftware(packages, pending)

    return in_parallel(site.nodes.names, ask)


def is_due(node: str, nodes: Mapping[str, NodeSoftware]) -> bool:
    """Return whether the node may need an update. One that is behind another does, whatever its package lists say."""
    present = nodes[node]
    is_behind = any(
        migration_versions.age(other.software) > migration_versions.age(present.software) for other in nodes.values()
    )
    return present.pending != 0 or present.boots_another_kernel or is_behind
