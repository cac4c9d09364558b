"""Ask a node which programs it has."""

from __future__ import annotations

from collections.abc import Collection

from pytest_pveha.clock import Deadline
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell_reading import succeeds
from pytest_pveha.terms.packages import Program


def missing_programs(node: Node, programs: Collection[Program], deadline: Deadline | None = None) -> list[Program]:
    """Return those of the programs that the node lacks. That takes one request. Raises SiteError."""
    readings = {name: succeeds("command", "-v", name) for program in programs for name in program.names}
    answers = node.ask_all(deadline, *readings.values())
    return [program for program in programs if not any(answers.of(readings[name]) for name in program.names)]
