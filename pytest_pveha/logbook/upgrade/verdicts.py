"""Upgrades verdict.json."""

from collections.abc import Sequence
from typing import Final

from pytest_pveha.logbook.upgrade.scenarios import with_scenarios_of_tests
from pytest_pveha.logbook.upgrade.steps import Json, Step, apply

_STEPS: Final[Sequence[Step]] = (with_scenarios_of_tests,)


def verdict(stored: Json) -> Json:
    """Return the content of verdict.json in today's format."""
    return apply(_STEPS, stored)
