"""Upgrades the lines of a journal."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.logbook.kinds import RunOpen
from pytest_pveha.logbook.line import Line
from pytest_pveha.logbook.upgrade.scenarios import with_scenarios
from pytest_pveha.logbook.upgrade.steps import Json, Step, apply

_STEPS: Final[Mapping[str, Sequence[Step]]] = {RunOpen.KIND: [with_scenarios]}
"""A kind of line → the steps for its data, in order."""


def journal(lines: Iterable[Line]) -> list[Line]:
    """Return the lines with today's data. Each keeps its number and its time, and still encodes to its stored bytes."""
    upgraded = []
    for line in lines:
        data = line_data(line.kind, line.data)
        upgraded.append(line if data is line.data else replace(line, data=data, stored=line.stored_data))
    return upgraded


def line_data(kind: str, data: Json) -> Json:
    """Return the data of one line in today's format, for a reader that needs only the beginning of a long journal."""
    return apply(_STEPS.get(kind, ()), data)
