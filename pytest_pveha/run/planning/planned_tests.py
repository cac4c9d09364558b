"""Which of the selected tests have work to do on a site, and how a plan lists them."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.handles.cluster.cluster import MAX_WORKERS
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.proofs import plain_role
from pytest_pveha.run.plan import PlannedTest, PlanScene, proves
from pytest_pveha.run.planning.decision import Decision, DecisionFacts
from pytest_pveha.run.selection.due import has_only_first_role
from pytest_pveha.run.selection.suite_test import SuiteTest, event_of
from pytest_pveha.run.selection.targets import switches
from pytest_pveha.scenario.roles import NO_TURNS, Fits, Turns, any_node
from pytest_pveha.scenario.target_needs import ha_guests, no_ha_guests
from pytest_pveha.terms.run_plan import RunPlan


def to_prove(tests: Iterable[SuiteTest], inventory: InventoryFile) -> list[dict[str, Any]]:
    """Return a row for each fault and role that the tests could prove, with the nodes, guests or other subjects.

    The record compares these rows with the results to say what is untested. Background faults don't count. A test with
    several kinds of fault counts for no particular role.
    """
    subjects = {
        "nodes": list(inventory.model.nodes),
        "guests": [guest.id for guest in inventory.model.ha_guests],
        "storages": list(inventory.model.served),
        "switches": switches(inventory),
    }
    rows: dict[tuple[str, str], dict[str, Any]] = {}
    for test in tests:
        proofs = {proves(kind) for kind in test.footprint.kinds if not by_kind()[kind].is_background}
        role = plain_role(test.footprint.side) if len(proofs) == 1 else ""
        for fault, subject_type in sorted(proofs):
            rows[fault, role] = {"fault": fault, "role": role, "of": subject_type, "subjects": subjects[subject_type]}
    return [rows[key] for key in sorted(rows)]


def any_destructive(tests: Iterable[SuiteTest]) -> bool:
    """Return whether any of the tests declares a fault."""
    return any(test.declared is not None for test in tests)


def suits_scene(test: SuiteTest, scene: PlanScene) -> bool:
    """Return whether the site has the Ceph redundancy and the placement of HA guests that the test needs."""
    if test.footprint.losses > 1 and not scene.spares_two:
        return False
    if not ({ha_guests, no_ha_guests}.intersection(test.needs) or "max_workers" in test.fixtures):
        return True  # it needs no placement; counting the guests for each of many restore tests would be slow
    ha_guests_on = Counter(guest.node for guest in scene.guests if guest.ha)
    if no_ha_guests in test.needs:
        if ha_guests_on[None]:  # a guest whose node is unknown could be anywhere
            return False
        nodes = [test.footprint.node] if test.footprint.node else scene.nodes
        return any(ha_guests_on[node] == 0 for node in nodes)
    if "max_workers" in test.fixtures:  # one node must have more guests than the others can start at once
        parallel_starts = MAX_WORKERS * (len(scene.nodes) - 1)
        return max(ha_guests_on.values(), default=0) > parallel_starts
    return bool(ha_guests_on)


def has_work(test: SuiteTest, scene: PlanScene) -> bool:
    """Return whether the test is destructive, and the site has what the test needs."""
    return test.declared is not None and suits_scene(test, scene)


def injecting_tests(tests: Iterable[SuiteTest], scene: PlanScene) -> list[SuiteTest]:
    """Return the tests that will inject a fault. Of the tests that share an event, only the first one does."""
    first_of_event: dict[str, SuiteTest] = {}
    for test in tests:
        if has_work(test, scene):
            first_of_event.setdefault(event_of(test), test)
    return list(first_of_event.values())


def running_tests(tests: Iterable[SuiteTest], decisions: Mapping[str, Decision]) -> list[SuiteTest]:
    """Return the tests that are neither refused nor skipped."""
    return [test for test in tests if decisions.get(test.id, Decision()).runs]


def decide_all(facts: DecisionFacts, document: RunPlan, tests: Sequence[SuiteTest]) -> dict[str, Decision]:
    """Decide about each destructive test that has something to do on the site as it is now."""
    targets = document.targets_by_test
    return facts.foresee([(test, targets[test.id]) for test in tests if has_work(test, facts.scene)])


def judging_with(test: SuiteTest, tests: Iterable[SuiteTest]) -> list[SuiteTest]:
    """Return the test, followed by the other tests that judge its event. They all get the same nodes."""
    if not test.event:
        return [test]
    return [test, *(other for other in tests if other is not test and other.event == test.event)]


def turns_for(tests: Sequence[SuiteTest], facts: DecisionFacts) -> Turns:
    """Return how the nodes take turns, from run to run, as the target of tests without a fixed node.

    The node that the record needs most comes first. Turns apply only if every test that has a role just asks
    for one node other than the CRM master (``other-1``).
    """
    return facts.node_turns if has_only_first_role(tests) else NO_TURNS


def subjects_of(tests: Sequence[SuiteTest], facts: DecisionFacts) -> list[PlannedTest]:
    """Return the tests as a plan lists them, each with a function that says which nodes suit it."""
    turns = turns_for(tests, facts)
    subjects = []
    for test in tests:
        fit = facts.fits(judging_with(test, tests)) if test.role else any_node
        subjects.append(subject_of(test, fit, turns))
    return subjects


def subject_of(test: SuiteTest, fit: Fits = any_node, turns: Turns = NO_TURNS) -> PlannedTest:
    """Return the test as a plan lists it."""
    return PlannedTest(
        test.id,
        test.title,
        test.declared,
        test.footprint,
        role=test.role or None,
        event=test.event,
        of_all_roles=test.of_all_roles,
        fit=fit,
        turns=turns,
        pinned=test.pin.node,
        emptied=test.pin.emptied,
    )
