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
    """Return a finding if the nodes differ, or if one doesn't tell its versions."""
    goal, end, rows = facts.update_baseline, facts.updated_software, facts.updated_nodes
    if goal is None or not all(node in rows and rows[node].state in FINISHED for node in goal.nodes):
        return []
    versions = {node: _versions(mapping(mapping(end.software if end else None).get(node))) for node in goal.nodes}
    differences = [f"{node} doesn't tell them" for node, parts in versions.items() if not parts]
    for part in sorted({part for parts in versions.values() for part in parts}):
        having = {parts[part]: node for node, parts in reversed(versions.items()) if part in parts}
        if len(having) > 1:
            places = (f"{version} on {node}" for version, node in sorted(having.items()))
            differences.append(f"{part} is {' and '.join(places)}")
    return [UNEQUAL("", some(differences), differences=some(differences))] if differences else []


def _versions(software: dict[str, object]) -> dict[str, str]:
    """A package that only some nodes have, such as Ceph's monitor, is no difference."""
    parts = {**mapping(software.get("packages")), "kernel": software.get("kernel")}
    return {part: text(version) for part, version in parts.items() if text(version)}
