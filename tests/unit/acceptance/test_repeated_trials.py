"""A failed trial is repeated by the run that does the least harm."""

import pytest

from pytest_pveha.acceptance.repetition import due_steps
from pytest_pveha.run.read_present_site import HaGuest
from tests.unit.acceptance.conftest import OTHERS, POWER, Lab, restore_test
from tests.unit.acceptance.test_completeness import (
    BACKUP,
    QUICK,
    commands,
    restore_of,
    restored,
    spared,
    turn,
    turns,
)

__all__ = ["spared"]


def fail_trial(lab: Lab, trial: str = "backup_trial[all]") -> None:
    step = {"id": trial, "title": "", "verdict": "rejected", "reason": "", "findings": [], "claims": []}
    others = [row for row in OTHERS if "restore" not in row["id"]]
    lab.run(test=None, judged={"verdict": "rejected", "tests": [step]}, not_applicable=others)


def test_a_restore_repeats_it_without_the_loss_of_a_proven_node(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    turns(lab)
    restored(lab, "vm:101")
    fail_trial(lab)
    assert commands(lab) == [restore_of("vm:101")]
    lab.blocks["guests"].append({"id": "vm:103", "tier": "gold"})
    guests = {"vm:101": HaGuest("db", "pve1"), "vm:103": HaGuest("new", "pve1")}
    assert commands(lab, guests=guests) == [restore_of("vm:103")]


def test_a_quick_run_that_is_due_anyway_repeats_it(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    turn(lab, "pve1")
    restored(lab, "vm:101")
    fail_trial(lab)
    assert commands(lab) == [QUICK]


def test_the_quick_preset_repeats_it_if_the_site_restores_nothing(lab: Lab) -> None:
    lab.blocks["backup"] = {"storage": "pbs"}
    turns(lab)
    fail_trial(lab)
    assert commands(lab) == [QUICK]


@pytest.mark.parametrize(
    ("trial", "repeated"), [("hardware_trial[all]", POWER), ("backup_trial[all]", restore_test("vm:101"))]
)
def test_the_job_repeats_a_trial_that_stopped_a_run_before_its_fault_and_then_gives_up(lab, trial, repeated):
    lab.blocks["backup"] = BACKUP
    turns(lab)
    restored(lab, "vm:101")
    for expected in ([repeated], []):
        fail_trial(lab, trial)
        due = due_steps(lab.status(), [POWER, restore_test("vm:101")], [POWER], ["pve1", "pve2", "pve3"])
        assert (due.only, due.nodes, bool(due.given_up)) == (expected, [], not expected)


@pytest.mark.parametrize("reached", [["pve1", "pve2"], ["pve2"]])
def test_a_failed_evacuation_costs_no_other_node_its_power(lab, reached):
    turns(lab)
    fail_trial(lab, "evacuation[pve1]")
    due = due_steps(lab.status(), [POWER], [POWER], reached)
    assert (due.only, due.nodes) == ([], ["pve1"])
