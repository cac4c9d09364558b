"""An owner installs on a stock site exactly what ``pveha check`` names. Then no test may lack a prerequisite."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from tests.proof.generated.healthy_site import PACKAGES

PREREQUISITES = {
    "program-missing",
    "power-control-out-of-reach",
    "power-control-read-only",
    "test-guests-no-tool",
    "test-guests-no-ids",
    "restore-no-id",
}
"""The codes of the refusals that ``check`` must foresee."""
_ADVICE = re.compile(r"Run this as root on (.+):\n  apt-get install (.+)")


def after_advice(lacks: Mapping[str, list[str]], output: str) -> dict[str, list[str]]:
    """Return what each node still lacks once the command in that output has been run."""
    if (advice := _ADVICE.search(output)) is None:
        return dict(lacks)
    nodes = advice[1].split(", ")
    packages = advice[2].split()
    return {
        node: [program for program in programs if node not in nodes or PACKAGES[program] not in packages]
        for node, programs in lacks.items()
    }


def lacking(simulator: Mapping[str, Any], lacks: Mapping[str, list[str]]) -> dict[str, Any]:
    """Return the inventory's block ``simulator`` for nodes without these programs."""
    given = {node["name"]: node for node in simulator.get("nodes", ())}
    changed = {name: {**given.get(name, {"name": name}), "missing_tools": tools} for name, tools in lacks.items()}
    return {**simulator, "nodes": list((given | changed).values())}


def unforeseen(verdict: Mapping[str, Any]) -> Iterator[str]:
    """Yield a sentence for each test of that run that lacked a prerequisite."""
    for test in verdict["tests"]:
        for finding in test["findings"]:
            if finding["code"] in PREREQUISITES:
                yield f"`pveha check` didn't foresee that {test['id']} is refused: {finding['headline']}"
