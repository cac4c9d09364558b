"""Upgrades verdict.json. No step changes a result: the sealed verdict counts."""

from pytest_pveha.logbook.upgrade.blocking_checks import with_blocking_checks
from pytest_pveha.logbook.upgrade.scenarios import with_scenarios_of_tests
from pytest_pveha.logbook.upgrade.steps import Json, in_object


def verdict(stored: Json, rules: int) -> Json:
    """Return the content of verdict.json in today's format. ``rules`` are those that its journal names."""
    if rules < 11:
        stored = in_object(stored, "gate", with_blocking_checks)
    return with_scenarios_of_tests(stored)
