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
