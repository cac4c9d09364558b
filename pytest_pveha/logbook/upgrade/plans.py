"""Upgrades plan.json."""

from collections.abc import Sequence
from typing import Final

from pytest_pveha.logbook.upgrade.steps import Json, Step, apply

_STEPS: Final[Sequence[Step]] = ()


def plan(stored: Json) -> Json:
    """Return the content of plan.json in today's format."""
    return apply(_STEPS, stored)
