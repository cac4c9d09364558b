"""What a run is for, which the consent's ``purpose`` must allow."""

from collections.abc import Iterable, Sequence

from pytest_pveha.run.selection import acceptance, preset
from pytest_pveha.run.selection.rules import of_other_nodes
from pytest_pveha.run.selection.selection_inputs import Given
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.terms.purposes import ACCEPTANCE, NIGHT, QUICK, SMALL_SCOPES, UPDATE, UPDATE_AND_ACCEPTANCE, Purpose


def purpose_of(asked: Sequence[SuiteTest], others: Iterable[SuiteTest], given: Given) -> Purpose:
    """Return an update's purpose, or else a preset that includes all asked tests. NIGHT stands for any other choice.

    Args:
        others: all tests of the suites, whatever the command line selects.
    """
    request = given.request
    inventory = given.inventory
    if inventory.updating:
        return UPDATE_AND_ACCEPTANCE if inventory.renewing else UPDATE
    if request.campaign is not None:  # it may draw a test again and again
        return NIGHT
    every = {test.id: test for test in (*others, *asked)}.values()
    applying = [test for test in every if test.not_applicable is None and test.waived is None]
    elsewhere = of_other_nodes(applying, given)
    applying = [test for test in applying if test not in elsewhere]
    fits_acceptance = given.scope in SMALL_SCOPES and _is_in_acceptance(asked, applying, given)
    if fits_acceptance and request.preset.name == ACCEPTANCE:
        return ACCEPTANCE
    if preset.covers(asked, applying):
        return QUICK
    if fits_acceptance and acceptance.has_consent(inventory) and not request.asks_for_consent:
        return ACCEPTANCE
    return NIGHT


def _is_in_acceptance(asked: Sequence[SuiteTest], applying: Sequence[SuiteTest], given: Given) -> bool:
    """Return whether that preset has all asked tests. It has the resets only where a watchdog is hardware."""
    others = [test for test in asked if not acceptance.is_reset(test)]
    if not acceptance.covers(others, applying):
        return False
    return len(others) == len(asked) or given.look.has_hardware_watchdog
