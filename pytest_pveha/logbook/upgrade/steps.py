"""What the upgrades share."""

from collections.abc import Callable, Iterable
from typing import Any

type Json = dict[str, Any]
type Step = Callable[[Json], Json]
"""Returns a changed copy of the data, or the data itself if it has nothing to do. It never raises."""


def apply(steps: Iterable[Step], data: Json) -> Json:
    for step in steps:
        data = step(data)
    return data


def in_rows(data: Json, key: str, step: Step) -> Json:
    """Apply the step to each object in the list under that key."""
    rows = data.get(key)
    if not isinstance(rows, list):
        return data
    upgraded = [step(row) if isinstance(row, dict) else row for row in rows]
    return data if upgraded == rows else data | {key: upgraded}


def in_object(data: Json, key: str, step: Step) -> Json:
    """Apply the step to the object under that key."""
    stored = data.get(key)
    if not isinstance(stored, dict):
        return data
    upgraded = step(stored)
    return data if upgraded is stored else data | {key: upgraded}
