"""Whether an update has had time for all its nodes, and has left them with the same versions."""

from typing import Final

from pytest_pveha.judge.endings import out_of_scope
from pytest_pveha.judge.records import RunFacts, mapping, text
from pytest_pveha.terms.finding import Finding, define, some
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.pytest_ids import target_of
from pytest_pveha.terms.updates import FINISHED, STEPS

UNEQUAL: Final = define(
    "update-versions-differ",
    "every node has had its turn, but their versions differ",
    "Compare the nodes' package repositories and pinned kernels, then run “pveha update --if-due”",
    "unknown",
    verdict="not proven",
)
NODES_LEFT: Final = define(
    "update-nodes-left",
    "the update isn't finished, because the window had no time for {nodes}",
    "Repeat its command with --continue in the next window",
    "unknown",
    verdict="not proven",
)


def findings(facts: RunFacts) -> list[Finding]:
    """Return a finding if the run has skipped nodes, or if all are finished and their versions may differ."""
    if facts.update_baseline is None:
        return []
    if skipped := _skipped_nodes(facts):
        return [NODES_LEFT(nodes=listed(skipped))]
    nodes = facts.update_baseline.nodes
    finished = {node for node, update in facts.updated_nodes.items() if update.state in FINISHED}
    if not finished.issuperset(nodes):
        return []
    software = mapping(facts.updated_software.software) if facts.updated_software else {}
    differences = _differences({node: _versions(mapping(software.get(node))) for node in nodes})
    return [UNEQUAL("", some(differences), differences=some(differences))] if differences else []


def _skipped_nodes(facts: RunFacts) -> list[str]:
    """Return the nodes that the run was to update, and has skipped. Only the end of the window makes it skip one."""
    steps = {name: test for name, test in facts.tests.items() if f"{STEPS}::" in name}
    return [target_of(name) for name, test in steps.items() if out_of_scope(test)]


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
