"""Which tests a run has. ``select`` decides that from its arguments alone, and changes none of them.

``preset.py`` and ``acceptance.py`` say which tests a preset takes. The rules here apply to every run.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

import pytest

from pytest_pveha.faults.crash import DaemonKilled
from pytest_pveha.inventory import grants
from pytest_pveha.inventory.responsibility import OPTIONAL_KINDS
from pytest_pveha.run.selection import acceptance, covering
from pytest_pveha.run.selection.consented_tests import grants_more_tests, proposal_grants_more_tests
from pytest_pveha.run.selection.result import Heading, Reasons, Selection
from pytest_pveha.run.selection.selection_inputs import Given
from pytest_pveha.run.selection.suite_test import NODE_OPTION, SuiteTest
from pytest_pveha.terms import left_out as why
from pytest_pveha.terms.production import empties_nodes
from pytest_pveha.terms.purposes import SMALL_SCOPES

Rule = Callable[[Sequence[SuiteTest], Given], Reasons]
"""Returns which of the remaining tests to leave out."""


def without_excused(selection: Selection) -> Selection:
    """Leave out the tests that don't apply to the site, or are waived. This comes before ``-k`` and ``-m``."""
    excuses = {test: excuse for test in selection.tests if not test.wrong_mark and (excuse := test.excuse)}
    selection = selection.without("not applicable", excuses)
    return selection.without("waived", {test: test.waived for test in selection.tests if test.waived})


def select(selection: Selection, given: Given) -> Selection:
    """Return the tests that the run is to have, among those that the command line has left."""
    for heading, rule in _RULES:
        selection = selection.without(heading, rule(selection.tests, given))
    selection = _only_the_rest(selection, given)
    selection = selection.without("not granted", _without_room(selection.tests, given))
    return _with_watchdog_tests(selection, given)


def of_other_nodes(tests: Sequence[SuiteTest], given: Given) -> Reasons:
    """Return the destructive tests that break more than the node of ``--pveha-node``, which plays ``other-1``."""
    node = given.request.node
    if not node:
        return {}
    nodes = given.inventory.model.nodes
    if node not in nodes:
        raise pytest.UsageError(f"{NODE_OPTION} {node}: the inventory has no such node, only {', '.join(nodes)}")
    others = [test for test in tests if test.declared is not None and not _breaks_only(test, node)]
    return dict.fromkeys(others, why.OTHER_NODE(node=node))


def _breaks_only(test: SuiteTest, node: str) -> bool:
    footprint = test.footprint
    if footprint.losses > 1 or footprint.combined or footprint.site_reset:
        return False
    return test.role == "other-1" or footprint.node == node


def _outside_preset(tests: Sequence[SuiteTest], given: Given) -> Reasons:
    preset = given.request.preset
    outside = [test for test in preset.outside(tests) if not (acceptance.is_reset(test) and given.resets_every_node)]
    return dict.fromkeys(outside, why.OUTSIDE_PRESET(preset=preset.name))


def _unlisted(tests: Sequence[SuiteTest], given: Given) -> Reasons:
    return {} if given.request.asks_for_consent else acceptance.unlisted(tests, given.inventory)


def _of_ungranted_kinds(tests: Sequence[SuiteTest], given: Given) -> Reasons:
    """Return the tests of optional kinds of fault that the consent lacks. The run is whole without them."""
    consent = given.inventory.model.consent
    if consent is None:
        return {}
    ungranted = OPTIONAL_KINDS.difference(consent.faults)
    reasons = {}
    for test in tests:
        if kinds := ungranted.intersection(test.footprint.families):
            reasons[test] = why.NOT_GRANTED(kind=min(kinds))
    return reasons


def _unprovable(tests: Sequence[SuiteTest], given: Given) -> Reasons:
    """Return the tests that the site can't pass for want of redundancy."""
    return {test: why.UNPROVABLE(why=test.unprovable) for test in tests if test.unprovable is not None}


def _site_resets(tests: Sequence[SuiteTest], given: Given) -> Reasons:
    """Return the tests that may reset the whole site, unless somebody asked for them. The run is whole without them."""
    request = given.request
    consent = given.inventory.model.consent
    breaking = [test for test in tests if test.declared is not None]
    resetting = [test for test in breaking if test.footprint.site_reset]
    # a new consent doesn't inherit that from an old one
    is_granted = not request.asks_for_consent and (consent is None or consent.site_reset)
    selects_nothing_else = len(resetting) == len(breaking)
    if request.asks_for_site_reset or is_granted or selects_nothing_else:
        return {}
    return dict.fromkeys(resetting, why.RESET_NOT_GRANTED())


def _covered(tests: Sequence[SuiteTest], given: Given) -> Reasons:
    """Return the tests that a small scope doesn't need, because others inject their faults."""
    if given.scope not in SMALL_SCOPES or given.request.campaign is not None:
        return {}
    covered = covering.repeated(tests)
    # a run that empties nodes gives several roles to one node, so that production moves seldom
    roles_share_a_node = empties_nodes(given.inventory.production)
    if given.scope == "covering" and not roles_share_a_node and not given.request.preset.loses_every_node:
        covered += covering.surplus(tests, len(given.inventory.model.nodes), lambda: len(given.look.busy_nodes))
    return dict.fromkeys(covered, why.COVERED())


_RULES: Final[tuple[tuple[Heading, Rule], ...]] = (
    ("not selected", of_other_nodes),
    ("not selected", _outside_preset),
    ("not granted", _unlisted),
    ("not granted", _of_ungranted_kinds),
    ("unprovable", _unprovable),
    ("not granted", _site_resets),
    ("covered", _covered),  # last, because only a test that stays can cover another
)
"""A test gets the reason of the first rule that leaves it out."""


def _only_the_rest(selection: Selection, given: Given) -> Selection:
    """Deselect the tests that the continued run hasn't left."""
    rest = given.request.continued
    if rest is None:
        return selection
    finished = [test for test in selection.tests if test.id not in rest]
    selection = selection.with_tests(test for test in selection.tests if test.id in rest)
    return replace(selection, deselected=(*selection.deselected, *finished))


def _without_room(tests: Sequence[SuiteTest], given: Given) -> Reasons:
    if not given.request.preset.ends_with_record:  # only a record names the gaps that this leaves
        return {}
    return acceptance.without_room(tests, given.inventory, given.look.without_room)


def _with_watchdog_tests(selection: Selection, given: Given) -> Selection:
    """Add the deselected watchdog tests that others rely on."""
    possible = [test for test in selection.deselected if not test.wrong_mark and test.unprovable is None]
    added = watchdog_tests_for(selection.tests, possible)
    if not added or not _tries_watchdogs(given):
        return selection
    note = "a selected test relies on an untried watchdog, so the watchdog's test comes first"
    return selection.with_tests([*selection.tests, *added]).with_note(note)


def watchdog_tests_for(selected: Sequence[SuiteTest], others: Sequence[SuiteTest]) -> list[SuiteTest]:
    """Return the watchdog tests among ``others`` that must run first, because selected tests rely on a watchdog."""
    roles = {test.role for test in selected if test.footprint.waits_for_watchdog}
    if not roles:
        return []
    trying = [test for test in others if test.footprint.tries_watchdog]
    # tests that hit only one node need only that node's watchdog
    if roles == {"other-1"}:
        return [test for test in trying if test.role == "other-1"]
    return trying


def _tries_watchdogs(given: Given) -> bool:
    """Return whether to add watchdog tests: production relies on an untried one, and the consent allows it."""
    request = given.request
    inventory = given.inventory
    chooses_its_tests = request.campaign is not None or request.preset.name or request.excludes_by_name
    # an emptied node has no production that relies on its watchdog
    if chooses_its_tests or request.only_lists or empties_nodes(inventory.production):
        return False
    if request.asks_for_consent:
        is_allowed = proposal_grants_more_tests(inventory, standing=request.asks_for_standing)
    else:
        is_allowed = grants_more_tests(inventory, DaemonKilled.family)
    if not is_allowed:
        return False
    tried = given.look.history.agenda.tried_watchdogs  # the nodes that their watchdog has reset in an earlier test
    if not tried:
        return True
    return any(request.asks_for_consent or grants(inventory, target=node) for node in given.look.busy_nodes - tried)
