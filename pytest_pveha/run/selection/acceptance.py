"""The preset ``acceptance``: all that a complete record needs, in one run. This file says which tests that are.

* The six classic tests, once each, as in the preset ``quick``.
* The loss of each node's power. The last of these nodes is CRM master then.
* If a node has a hardware watchdog, the reset of each node by its watchdog, in the same turn as its power loss.
* A restore of each guest, unless a permitted restart times its boot, or a budget limits the restores.
* The site's own tests. One that adds a fault must be listed in the consent.
* One readiness test, that of the BMCs.
* In an update, also each node's update, and its reset by the watchdog.

A restore whose copy doesn't fit is left out. So are the tests that ``rules.py`` leaves out of any run.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.faults.crash import MUX
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.run.selection import preset
from pytest_pveha.run.selection.cancellations import restore_required
from pytest_pveha.run.selection.covering import EVENT, HOME_EVENT, WATCHDOG
from pytest_pveha.run.selection.preset import Preset, Restores
from pytest_pveha.run.selection.result import Reasons
from pytest_pveha.run.selection.suite_files import is_built_in
from pytest_pveha.run.selection.suite_test import Pin, SuiteTest, event_of
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.scenario.roles import place_of
from pytest_pveha.terms import scenarios
from pytest_pveha.terms.left_out import OWN_TEST_NOT_GRANTED
from pytest_pveha.terms.purposes import ACCEPTANCE, OF_ACCEPTANCES
from pytest_pveha.terms.updates import STEPS


def outside(tests: Sequence[SuiteTest]) -> list[SuiteTest]:
    """Return the destructive tests that the preset leaves out, among the selected ones that apply.

    Beyond the tests of ``quick``, it keeps all power losses, all restores, and the site's own tests without a scenario.
    """
    shipped = [test for test in tests if not _is_extra(test)]
    power_losses = {test.event for test in shipped if EVENT in test.fixtures}
    return [test for test in preset.outside(shipped, restore_all=True) if test.event not in power_losses]


def _is_extra(test: SuiteTest) -> bool:
    """Return whether it is a site's own test without a scenario. With one, the preset chooses it like one of ours."""
    return is_own(test) and not test.scenario


def _outside_of_an_update(tests: Sequence[SuiteTest]) -> list[SuiteTest]:
    return [test for test in outside(tests) if not is_added_by_update(test)]


def _needs_readiness_test(test: SuiteTest) -> bool:
    """The gate and the record ask the checks of our other readiness tests themselves."""
    return _is_extra(test) or test.scenario == scenarios.FENCE_PATHS


WHOLE: Final = Preset(
    ACCEPTANCE,
    outside,
    scope="covering",
    needs_readiness_test=_needs_readiness_test,
    restores=Restores.EVERY_GUEST,
    restores_last=True,
    loses_every_node=True,
    follows_record=True,
    ends_with_record=True,
)
IN_AN_UPDATE: Final = replace(WHOLE, outside=_outside_of_an_update)


def is_update(test: SuiteTest) -> bool:
    """Return whether it is the step that updates a node."""
    return test.place.startswith(STEPS)


def is_reset(test: SuiteTest) -> bool:
    """Return whether it is the test in which a node's watchdog resets it."""
    is_ours = test.place.endswith(f"::{WATCHDOG}") and not is_own(test)
    return is_ours and test.params.get("daemon") == MUX


def is_added_by_update(test: SuiteTest) -> bool:
    return is_update(test) or (is_reset(test) and place_of(test.role) > 0)


def unlisted(tests: Sequence[SuiteTest], inventory: InventoryFile) -> Reasons:
    """Return the site's own tests that the approver of an acceptance hasn't seen."""
    consent = inventory.model.consent
    if consent is None or consent.purpose not in OF_ACCEPTANCES:
        return {}
    unseen = [test for test in with_own_faults(tests) if own_name(test) not in consent.own_tests]
    return {test: OWN_TEST_NOT_GRANTED(test=own_name(test)) for test in unseen}


def without_room(
    tests: Sequence[SuiteTest], inventory: InventoryFile, lacking_room: Callable[[Sequence[SuiteTest]], Reasons]
) -> Reasons:
    """Return the restores to leave out because their copies don't fit. ``lacking_room`` asks the site."""
    restores = [test for test in tests if test.footprint.risk is Risk.RESTORE and test.footprint.guest]
    if not restores or inventory.model.standby is not None:
        return {}
    reasons = lacking_room(restores)
    # if a restore is required and none fits, they all stay, so that they refuse the run
    return {} if len(reasons) == len(restores) and restore_required(inventory) else reasons


def has_consent(inventory: InventoryFile) -> bool:
    """Return whether the inventory's consent was written for this preset."""
    consent = inventory.model.consent
    return consent is not None and consent.purpose in OF_ACCEPTANCES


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
    own = [test for test in tests if test.declared is not None and is_own(test)]
    # whether such a test can share one of our power losses depends on the run
    return [test for test in own if test.event not in built_in_events or HOME_EVENT in test.fixtures]


def only_due(tests: Sequence[SuiteTest], due: Collection[str], nodes: Collection[str]) -> list[SuiteTest]:
    """Return the tests with the ids ``due``, plus power losses and resets until each of ``nodes`` has one.

    Readiness tests stay too, and so do tests that judge a kept event. Sets ``due_nodes`` of the kept tests, so that
    only ``nodes`` get their roles.
    """
    # these share a power loss only by the present choice of nodes, which is made again
    of_homes = {test for test in tests if HOME_EVENT in test.fixtures}
    kept_events = {event_of(test) for test in tests if (test.id in due or test.only_looks) and test not in of_homes}
    power_losses = _power_losses(tests)
    for power_loss in power_losses:  # the CRM master's comes first
        if len(kept_events.intersection(power_losses)) < len(nodes):
            kept_events.add(power_loss)
    # a reset takes the role of a power loss, so that both share the node's turn
    lost_roles = {test.role for test in tests if EVENT in test.fixtures and event_of(test) in kept_events}
    resets = sorted(filter(is_reset, tests), key=lambda test: (test.role not in lost_roles, place_of(test.role)))
    for reset in resets:
        if len(kept_events.intersection(map(event_of, resets))) < len(nodes):
            kept_events.add(event_of(reset))
    kept = [test for test in tests if (test.id in due if test in of_homes else event_of(test) in kept_events)]
    for test in kept:
        if test.role and test.footprint.hits_a_node:
            test.due_nodes = frozenset(nodes)
    return kept


def _power_losses(tests: Sequence[SuiteTest]) -> list[str]:
    """Return the ids of the ``power_loss`` events: first the CRM master's, then by the number of their role."""
    places = {event_of(test): place_of(test.role) for test in tests if EVENT in test.fixtures}
    return sorted(places, key=lambda step: places[step])


def restores_last(
    tests: Sequence[SuiteTest], takes: Callable[[SuiteTest], float], inventory: InventoryFile
) -> list[SuiteTest]:
    """Move the restores to the end, the longest last, and pin them so that production is at home by then.

    The shortest keeps its place if no node may be lost before a restore has passed.
    """
    one_first = restore_required(inventory) and not inventory.updating  # there it would try the old software
    restores = sorted((test for test in tests if test.footprint.risk is Risk.RESTORE), key=takes)
    late = restores[1:] if one_first else restores
    for test in late:
        test.pin = Pin(all_at_home=True)
    postponed = set(late)
    return [test for test in tests if test not in postponed] + late
