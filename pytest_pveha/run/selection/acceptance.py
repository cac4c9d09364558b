"""The preset ``acceptance``: all that a complete record needs, in one run.

The first node gets the classic tests. Each further node only loses its power, and the last one is CRM master then.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Final

import pytest

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.run.selection import preset
from pytest_pveha.run.selection.covering import EVENT
from pytest_pveha.run.selection.suite_files import is_built_in
from pytest_pveha.run.selection.suite_test import Pin, SuiteTest, event_of
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.scenario.roles import place_of
from pytest_pveha.terms.purposes import ACCEPTANCE, OF_ACCEPTANCES

_FENCE_PATHS: Final = "fencing/test_fence_paths.py::test_every_node_reaches_every_bmc"
"""The only readiness test that the preset needs. The gate and the record ask the other checks themselves."""


def is_chosen(config: pytest.Config) -> bool:
    return bool(config.option.pveha_preset == ACCEPTANCE)


def is_whole(config: pytest.Config) -> bool:
    """Return whether the session has the preset without a further choice, and so ends with the record."""
    return is_chosen(config) and not _chooses_tests(config)


def is_bare(config: pytest.Config) -> bool:
    """Return whether the command line asks for the destructive tests, and doesn't choose among them."""
    return not config.option.pveha_preset and not _chooses_tests(config)


def _chooses_tests(config: pytest.Config) -> bool:
    option = config.option
    if option.markexpr != "destructive" or config.args_source is config.ArgsSource.ARGS:
        return True
    return any((option.keyword, option.pveha_scope, option.pveha_node, option.pveha_campaign))


def has_consent(inventory: InventoryFile) -> bool:
    """Return whether the inventory's consent was written for this preset."""
    consent = inventory.model.consent
    return consent is not None and consent.purpose in OF_ACCEPTANCES


def outside(tests: Sequence[SuiteTest]) -> list[SuiteTest]:
    """Return the destructive tests that the preset ``acceptance`` leaves out, among the selected ones that apply.

    Beyond the tests of ``quick``, it keeps all power losses, all restores, and the site's own tests.
    """
    shipped = [test for test in tests if not is_own(test)]
    power_losses = {test.event for test in shipped if EVENT in test.fixtures}
    return [test for test in preset.outside(shipped, restore_all=True) if test.event not in power_losses]


def asked_elsewhere(tests: Sequence[SuiteTest]) -> list[SuiteTest]:
    """Return the readiness tests that the preset can do without."""
    return [test for test in tests if test.only_looks and not is_own(test) and test.place != _FENCE_PATHS]


def covers(asked: Sequence[SuiteTest], every: Sequence[SuiteTest]) -> bool:
    """Return whether the preset has each of the asked tests. ``every`` is as for ``preset.covers``."""
    left_out = {test.id for test in outside(every)}
    return left_out.isdisjoint(test.id for test in asked)


def is_own(test: SuiteTest) -> bool:
    """Return whether the site wrote the test. A copy of one of our files counts as ours."""
    return not is_built_in(test.item.path)


def own_name(test: SuiteTest) -> str:
    """Return the test's entry in ``consent.own_tests``, which is the same from any working folder."""
    return test.place.partition("/")[2]


def with_own_faults(tests: Sequence[SuiteTest]) -> list[SuiteTest]:
    """Return the site's own tests that add a fault to the run."""
    built_in_events = {test.event for test in tests if test.event and not is_own(test)}
    return [test for test in tests if test.declared is not None and is_own(test) and test.event not in built_in_events]


def only_due(tests: Sequence[SuiteTest], due: Collection[str], nodes: Collection[str]) -> list[SuiteTest]:
    """Return the tests with the ids ``due``, plus power losses until there is one for each of ``nodes``.

    Readiness tests stay too, and so do tests that judge a kept event. Sets ``due_nodes`` of the kept tests, so that
    only ``nodes`` get their roles.
    """
    kept_events = {event_of(test) for test in tests if test.id in due or test.only_looks}
    power_losses = _power_losses(tests)
    for power_loss in power_losses:  # the CRM master's comes first
        if len(kept_events.intersection(power_losses)) < len(nodes):
            kept_events.add(power_loss)
    kept = [test for test in tests if event_of(test) in kept_events]
    for test in kept:
        if test.role and test.footprint.hits_a_node:
            test.due_nodes = frozenset(nodes)
    return kept


def _power_losses(tests: Sequence[SuiteTest]) -> list[str]:
    """Return the ids of the ``power_loss`` events: first the CRM master's, then by the number of their role."""
    places = {event_of(test): place_of(test.role) for test in tests if EVENT in test.fixtures}
    return sorted(places, key=lambda step: places[step])


def restores_last(
    tests: Sequence[SuiteTest], takes: Callable[[SuiteTest], float], *, one_first: bool
) -> list[SuiteTest]:
    """Move the restores to the end, the longest last, and pin them so that production is at home by then.

    Args:
        one_first: the shortest restore keeps its place, because no node may be lost before a restore has passed.
    """
    restores = sorted((test for test in tests if test.footprint.risk is Risk.RESTORE), key=takes)
    late = restores[1:] if one_first else restores
    for test in late:
        test.pin = Pin(all_at_home=True)
    postponed = set(late)
    return [test for test in tests if test not in postponed] + late
