"""A test's mark says what it shows, wherever its file is. The mark alone proves nothing."""

import pytest

from pytest_pveha.judge.registry import MEASURES
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook import upgrade
from pytest_pveha.run.planning import catalogue
from pytest_pveha.terms import scenarios
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.fault_kinds import KINDS
from pytest_pveha.terms.pytest_ids import without_target
from tests.support.journal_builder import TEST, accepted_run, chained, changed
from tests.unit.acceptance.conftest import OTHERS, POWER, Lab

MOVED = "checks/test_outage.py::test_node_goes_dark[other-1]"


def marked(test: str, scenario: str) -> dict[str, str]:
    """Return the marks of a run that has this test beside those that don't apply to the lab."""
    others = upgrade.verdict({"coverage": {}, "tests": OTHERS}, rules=12)["tests"]
    return {row["id"]: row["scenario"] for row in others} | {without_target(test): scenario}


def power_cut(lab: Lab) -> State:
    (requirement,) = (needed for needed in lab.status().of(Kind.TEST) if needed.id == "power-cut")
    return requirement.state


def test_each_test_of_the_suites_names_a_scenario_and_each_part_has_a_test() -> None:
    marks = {test.scenario for test in catalogue.tests()}
    assert scenarios.PARTS.keys() <= marks <= scenarios.NAMES


def test_each_part_needs_evidence_that_exists() -> None:
    for part in scenarios.PARTS.values():
        assert part.faults or part.measures or part.check
        assert set(part.faults) <= KINDS.keys()
        assert set(part.measures) <= MEASURES.keys()


def test_a_test_in_another_file_proves_what_its_mark_names(lab: Lab) -> None:
    lab.run(test=MOVED, scenarios=marked(MOVED, scenarios.POWER_LOSS))
    assert power_cut(lab) is State.PROVEN


def test_a_path_without_the_mark_proves_nothing(lab: Lab) -> None:
    lab.run(scenarios=marked(POWER, ""))
    assert power_cut(lab) is not State.PROVEN


def test_a_mark_without_its_fault_proves_nothing(lab: Lab) -> None:
    lab.run(test=MOVED, fault="kernel-crash", scenarios=marked(MOVED, scenarios.POWER_LOSS))
    assert power_cut(lab) is not State.PROVEN


def test_a_marked_test_that_does_not_apply_excuses_no_other(lab: Lab) -> None:
    marks = marked(MOVED, scenarios.POWER_LOSS) | {without_target(POWER): scenarios.POWER_LOSS}
    lab.run(test=None, not_applicable=[*OTHERS, {"id": MOVED, "reason": "not here"}], scenarios=marks)
    assert power_cut(lab) is not State.PROVEN


def test_a_renamed_test_answers_the_rejection_under_its_old_name(lab: Lab) -> None:
    lab.run("no")
    renamed = POWER.replace("suites/nodes/test_power_loss", "checks/test_outage")
    lab.run(test=renamed, scenarios=marked(renamed, scenarios.POWER_LOSS))
    assert power_cut(lab) is State.PROVEN


@pytest.mark.parametrize(("audit", "scenario"), [("runbook", "runbook/check"), ("something-else", "runbook")])
def test_a_pass_shows_a_check_only_if_it_asked_it(audit: str, scenario: str) -> None:
    entries = changed(accepted_run(), "run.open", scenarios={without_target(TEST): "runbook/check"})
    position = next(number for number, entry in enumerate(entries) if entry.kind == "audit")
    entries.insert(position, changed([entries[position]], "audit", audit=audit)[0])
    (test,) = (test for test in judge(chained(entries)).tests if test.id == TEST)
    assert (test.verdict, test.scenario) == ("accepted", scenario)


def test_an_old_verdict_gets_its_scenarios_by_the_paths_of_its_tests() -> None:
    tests = [{"id": f"pytest_pveha/{POWER}"}, {"id": "own/test_power_loss.py::test_power_loss_of_one_node"}, 7]
    upgraded = upgrade.verdict({"requirements": [], "coverage": {}, "tests": tests}, rules=12)
    assert upgraded == {"tests": [tests[0] | {"scenario": scenarios.POWER_LOSS}, *tests[1:]]}
