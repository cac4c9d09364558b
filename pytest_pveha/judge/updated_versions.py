"""Whether an update that has finished all its nodes has left them with the same versions."""

from __future__ import annotations

from typing import Final

from pytest_pveha.judge.records import RunFacts, mapping, text
from pytest_pveha.terms.finding import Finding, define, some
from pytest_pveha.terms.updates import FINISHED

UNEQUAL: Final = define(
    "update-versions-differ",
    "every node has had its turn, but their versions differ",
    "Compare the nodes' package repositories and pinned kernels, then run “pveha update --if-due”",
    "unknown",
    verdict="not proven",
)


def findings(facts: RunFacts) -> list[Finding]:
    """Return a finding if the nodes' versions differ or are unknown, once the update of every node has finished."""
    if facts.update_baseline is None:
        return []
    nodes = facts.update_baseline.nodes
    finished = {node for node, update in facts.updated_nodes.items() if update.state in FINISHED}
    if not finished.issuperset(nodes):
        return []
    software = mapping(facts.updated_software.software) if facts.updated_software else {}
    differences = _differences({node: _versions(mapping(software.get(node))) for node in nodes})
    return [UNEQUAL("", some(differences), differences=some(differences))] if differences else []


def _differences(versions: dict[str, dict[str, str]]) -> list[str]:
    """Return a sentence for each node without versions, and for each package that has several.

    A package that only some nodes have, such as Ceph's monitor, is no difference.
    """
    differences = []
    first_node_with: dict[str, dict[str, str]] = {}
    for node, packages in versions.items():
        if not packages:
            differences.append(f"{node} doesn't tell them")
        for package, version in packages.items():
            first_node_with.setdefault(package, {}).setdefault(version, node)
    for package, node_by_version in sorted(first_node_with.items()):
        if len(node_by_version) > 1:
            places = [f"{version} on {node}" for version, node in sorted(node_by_version.items())]
            differences.append(f"{package} is {' and '.join(places)}")
    return differences


def _versions(software: dict[str, object]) -> dict[str, str]:
    """Return the version of each of a node's packages, and of its kernel."""
    parts = {**mapping(software.get("packages")), "kernel": software.get("kernel")}
    return {part: text(version) for part, version in parts.items() if text(version)}
