"""Ask the consent about a test before it runs. ``run/permission.py`` asks again about each fault."""

from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.terms.purposes import NIGHT


def granted(test: SuiteTest, inventory: InventoryFile, *, on_any_target: bool = False) -> bool:
    """Return whether the consent grants the test's faults and the targets that it names, whatever the time.

    It returns True for a test that breaks nothing, and for every test if the inventory has no consent.
    """
    footprint = test.footprint
    consent = inventory.model.consent
    if consent is None or not footprint.risk:
        return True
    if (footprint.site_reset and not consent.site_reset) or (footprint.combined and not consent.combined):
        return False
    if not all(grants(inventory, fault=family) for family in footprint.families):
        return False
    only_names_its_node = footprint.guest and footprint.hits_a_node and test.cuts_home
    named = filter(None, (footprint.node, "" if only_names_its_node else footprint.guest, footprint.storage))
    return on_any_target or all(grants(inventory, target=name) for name in named)


def grants_more_tests(inventory: InventoryFile, family: str) -> bool:
    """Return whether a written consent lets a run add tests with these faults to those that were selected.

    It doesn't if it is for a narrower purpose, for a signed plan, or for a limited downtime.
    """
    consent = inventory.model.consent
    if consent is None or consent.purpose != NIGHT or consent.approval or consent.max_downtime:
        return False
    return grants(inventory, fault=family)


def proposal_grants_more_tests(inventory: InventoryFile, *, standing: bool) -> bool:
    """Return whether the consent that a plan proposes would let a run add tests to those that were selected.

    A standing one limits the downtime, and any other keeps the limits of the present consent.
    """
    consent = inventory.model.consent
    if consent is None:
        return not standing
    return not (standing or consent.window or consent.approval or consent.max_downtime)
