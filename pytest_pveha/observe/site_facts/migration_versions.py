"""The rule that no guest migrates to older software. Whatever moves a guest, or lets HA move one, asks it.

Proxmox supports a migration only to the same or newer packages (pve-docs 9.1.3, qm.adoc). There is one
exception, because otherwise no guest could come home after a failover while one node lacks a patch. A run that updates
nothing may use two nodes of the same release whose versions differ, as long as both have what it found on them.
"""

from collections.abc import Mapping
from typing import Final

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.nodes.software import installed
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.kinds import RunOpen
from pytest_pveha.observe.condition import keep_trying
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.identity import one_way
from pytest_pveha.terms.versions import version_numbers

MANAGER: Final = "pve-manager"
PACKAGES: Final = (MANAGER, "pve-qemu-kvm", "qemu-server", "pve-container")
"""The packages that count. The kernel doesn't, because booting the previous one is the remedy for a bad update."""

RETRY = 60.0
"""Seconds for which a node that doesn't tell its versions is asked again."""

Software = Mapping[str, str]
"""Package → its version on one node."""


def software(site: Site, node: str) -> Software:
    """Return the node's versions of the packages that count. Raises SiteError."""
    manager = site.cluster.versions(site.clock.deadline(READ), node)
    if not version_numbers(manager) or node not in site.nodes:
        raise SiteError(f"we can't read the versions of {node}")
    return _counting(manager, installed(site.nodes[node]))


def software_at_opening(opening: RunOpen) -> dict[str, Software]:
    """Return the software that a run found on each node that told it."""
    read = {node: parts.get("packages", {}) for node, parts in (opening.software or {}).items()}
    return {node: _counting(manager, read[node]) for node, manager in opening.pve.items() if node in read}


def age(packages: Software) -> list[tuple[int, ...]]:
    """Return a key that sorts older software first."""
    return [version_numbers(packages.get(name, "")) for name in PACKAGES]


def objection(source: str, target: str, now: Mapping[str, Software], found: Mapping[str, Software]) -> str:
    """Return why no guest may migrate from one node to the other; empty if guests may.

    Args:
        now: the present software of both nodes.
        found: each node's software when the run began; empty in an update.

    Raises:
        SiteError: only one of the nodes names a package.
    """
    here = now[source]
    there = now[target]
    is_as_found = here == found.get(source) and there == found.get(target)
    # within a release and without an update, older patches are allowed, or no guest could come home after a failover
    if is_as_found and not one_way({source: here[MANAGER], target: there[MANAGER]}, source, target):
        return ""
    if unknown := sorted(here.keys() ^ there.keys()):
        raise SiteError(f"we can't compare the versions of {', '.join(unknown)} on {source} and {target}")
    for name in here:
        if version_numbers(there[name]) < version_numbers(here[name]):
            return f"{target} has older software than {source} ({name} {there[name]} instead of {here[name]})"
    return ""


def against(observer: Observer, source: str, target: str) -> str:
    """Read both nodes, and return the ``objection`` to that route. Raises SiteError, which is no permission."""
    now = {node: software(observer.site, node) for node in (source, target)}
    return objection(source, target, now, observer.found_software)


def read_patiently(observer: Observer, *nodes: str) -> dict[str, Software]:
    """Return the software of these nodes. Raises SiteError if one is offline, or doesn't tell for a minute."""
    software_by_node: dict[str, Software] = {}

    def read_unless_offline() -> set[str]:
        offline = {*nodes} - {*observer.site.cluster.online_nodes()}
        if not offline:
            for node in sorted({*nodes} - software_by_node.keys()):
                software_by_node[node] = software(observer.site, node)
        return offline

    if offline := keep_trying("the nodes tell their versions", read_unless_offline, RETRY, observer, every=5.0):
        raise SiteError(f"{min(offline)} is offline")
    return software_by_node


def _counting(manager: str, packages: Mapping[str, str]) -> Software:
    return {name: packages[name] for name in PACKAGES if name in packages} | {MANAGER: manager}
