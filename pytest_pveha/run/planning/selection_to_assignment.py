"""Turn a selection into what a run is asked to do, with a reason for every test of the suites that it lacks."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from pytest_pveha.inventory import grants
from pytest_pveha.run.assignment import Plan, Staging
from pytest_pveha.run.planning.planned_tests import to_prove
from pytest_pveha.run.planning.trials import ungranted_rows
from pytest_pveha.run.selection.consented_tests import granted
from pytest_pveha.run.selection.purpose import purpose_of
from pytest_pveha.run.selection.result import Selection
from pytest_pveha.run.selection.selection_inputs import Given
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.run.selection.targets import left_out
from pytest_pveha.scenario.roles import place_of
from pytest_pveha.terms import left_out as why
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.purposes import SCOPES
from pytest_pveha.terms.pytest_ids import plain, without_target


class Collected(NamedTuple):
    """The tests from which a run's own were chosen."""

    every: Sequence[SuiteTest]
    """All tests of the suites, whatever the command line selects."""
    asked: Sequence[SuiteTest]
    """The selected ones, before they were drawn, distributed over nights, or fitted to the site."""
    steps: Mapping[str, int]
    """Each test that a campaign has drawn → its step."""


def assignment_of(selection: Selection, collected: Collected, given: Given, staging: Staging) -> Plan:
    """Return the run's plan. A test that applies, isn't selected, and has no reason yet gets one here."""
    selected = selection.tests
    campaign = given.request.campaign
    destructive = any(not test.only_looks for test in selected)
    if not destructive:
        staging = Staging()
    # a wrong mark refuses only the run that selects it, but other runs report that test as lacking
    wrongly_marked = {test.id: test for test in (*selection.deselected, *collected.every) if test.wrong_mark}
    every = [test for test in collected.every if not test.wrong_mark]
    deselected = [test for test in selection.deselected if not test.wrong_mark]
    by_id = {test.id: test for test in (*deselected, *every)}

    explained = {plain(test.id) for test in selected} | {row["id"] for _, row in selection.left_out}
    omitted = [test for test in by_id.values() if test.id not in explained and test.not_applicable is None]
    # the gate asks what the readiness tests ask, so a destructive run may do without them
    left_to_the_gate = [test for test in omitted if destructive and test.only_looks and not test.is_unmarked]
    not_selected = [test.row(_why_omitted(test, collected, given)) for test in omitted if test not in left_to_the_gate]
    not_selected += [test.row(why.DESELECTED()) for test in wrongly_marked.values()]
    not_selected += selection.rows("not collected") + selection.rows("not selected")
    not_selected += _targets_left_out(selected, given)

    not_granted = {row["id"] for row in selection.rows("not granted")}
    by_id.update((test.id, test) for test in selected)
    wanted = [test for test in by_id.values() if test.id not in not_granted and test.not_applicable is None]
    return Plan(
        scope=given.scope,
        selected=[test.row() for test in selected],
        not_selected=not_selected,
        not_applicable=selection.rows("not applicable"),
        waived=selection.rows("waived"),
        unprovable=selection.rows("unprovable"),
        not_asked=[*(test.row(why.ONLY_LOOKS()) for test in left_to_the_gate), *selection.rows("covered")],
        not_granted=[*selection.rows("not granted"), *ungranted_rows(staging)],
        scenarios={without_target(test.id): test.scenario for test in by_id.values() if test.scenario},
        wanted=to_prove(wanted, given.inventory),
        history=given.look.history,
        destructive=destructive,
        draw=None if campaign is None else campaign.to_json([(step, name) for name, step in collected.steps.items()]),
        staging=staging,
        purpose=purpose_of(collected.asked, [*every, *deselected], given),
    )


def _why_omitted(test: SuiteTest, collected: Collected, given: Given) -> Finding:
    request = given.request
    if request.campaign is not None:
        is_refused = any(asked.id == test.id and not granted(asked, given.inventory) for asked in collected.asked)
        return why.NOT_DRAWN("", "the consent doesn't grant it" if is_refused else "")
    if request.continued is not None and test.id not in request.continued:
        return why.NOT_CONTINUED()
    return why.DESELECTED()


def _targets_left_out(selected: Sequence[SuiteTest], given: Given) -> Iterator[dict[str, Any]]:
    """Yield a row for each target that the usual scope has and this one lacks, or that the consent keeps out."""
    inventory = given.inventory
    if SCOPES.index(given.scope) < SCOPES.index(given.usual_scope):  # they go from the narrowest to the widest
        for target in left_out(inventory, given.scope):
            yield why.row(f"scope: {target}", target, why.OUTSIDE_SCOPE(scope=given.scope))
    if any(place_of(test.role) for test in selected):  # roles such as other-2, which any node could play
        for name in inventory.model.nodes:
            if not grants(inventory, target=name):
                yield why.row(f"consent: node {name}", f"node {name}", why.NODE_NOT_GRANTED(node=name))
