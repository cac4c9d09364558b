"""On simulated sites, the tests that a plan grants are the tests that run."""

import json
import shlex
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.logbook.kinds import Foreseen
from pytest_pveha.terms.left_out import NOT_CONTINUED
from tests.proof.mutants.sites import SITES, guests_on
from tests.support import whole_run
from tests.support.true_plan import disagreements, recorded
from tests.support.warm_start import run_pytest
from tests.support.whole_run import ROOT, Outcome, Place

pytestmark = pytest.mark.usefixtures("file_in_process")

GUESTS = guests_on("pve1", "pve2", "pve3")
MUST_MIGRATE = {"tiers": {"gold": {"rto": "5 min"}}, "migrate_before_reboot": True}
ONLY_PVE1 = {"licence": {"affinity": "node", "guests": ["vm:101"], "nodes": {"pve1": 1}, "strict": True}}

UNFIT: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "stale lock": ({}, {"defects": ["lock-left-behind"]}),
    "one node allowed": ({}, {"rules": ONLY_PVE1}),
    "missing bridge": ({}, {"defects": ["bridge-not-everywhere"]}),
    "disarmed": ({}, {"defects": ["ha-disarmed"]}),
    "migration required": ({"guests": GUESTS, "objectives": MUST_MIGRATE}, {}),
}

Decisions = list[Foreseen]


def planned(inventory: Path, here: Place, *words: str, suites: Path = ROOT / "suites") -> tuple[int, Decisions]:
    """Return the plan's exit code, and the codes of its decisions."""
    kept = here.folder / "decisions.json"
    typed = whole_run.typed(
        inventory, here, *words, "--pveha-plan", "-p", "tests.simulated.plugin.kept_decisions", suites=suites
    )
    done = run_pytest(typed, env={**here.environment, "DECISIONS": str(kept)}, cwd=ROOT)
    assert kept.is_file(), done.output
    return done.returncode, [Foreseen.from_json(row) for row in json.loads(kept.read_text())]


def assert_as_planned(decisions: Decisions, outcome: Outcome) -> None:
    """The run has decided as the plan did. That its tests went so is asserted for every whole run."""
    assert recorded(outcome.journal) == decisions


def result(outcome: Outcome, name: str) -> dict[str, Any]:
    """Return the verdict on the only selected test with that in its id."""
    (test,) = (test for test in outcome.verdict["tests"] if name in test["id"] and test["verdict"] != "not applicable")
    return dict(test)


def codes(outcome: Outcome, name: str) -> set[str]:
    return {finding["code"] for finding in result(outcome, name)["findings"]}


@pytest.mark.slow
def test_a_stale_lock_refuses_only_the_tests_of_its_node() -> None:
    words = "-k", "test_killed and 101 or test_bond_member and other or test_rolling_reboot"
    with whole_run.place() as here:
        inventory = here.inventory({"guests": GUESTS}, defects=["lock-left-behind"])
        exit_code, decisions = planned(inventory, here, *words)
        outcome = whole_run.run(inventory, here, *words)
    assert exit_code == 1
    assert [list(decision.refused) for decision in decisions] == [[], [], ["stale-lock"]]
    assert [bool(decision.skipped) for decision in decisions] == [False, True, False]
    assert_as_planned(decisions, outcome)
    assert result(outcome, "test_killed[vm:101]")["verdict"] == "accepted"
    assert "2 tests will be refused or skipped; new estimate: " in outcome.output
    granted = [replace(row, refused=(), skipped=()) for row in decisions]
    (untrue,) = disagreements(outcome.journal, outcome.verdict, granted)
    assert "test_rolling_reboot was granted, and refused" in untrue


@pytest.mark.slow
@pytest.mark.parametrize(
    ("site", "defect", "test", "code"),
    [
        pytest.param("backups", "restore-key-missing", "test_restored_beside_itself and 101", "restore-no-key"),
        pytest.param("", "bmc-cables-swapped", "test_power_loss_of_one_node and other-1", "power-control-unconfirmed"),
    ],
)
def test_the_plan_knows_what_a_fault_itself_refuses(site: str, defect: str, test: str, code: str) -> None:
    blocks, simulator = SITES[site]
    with whole_run.place() as here:
        exit_code, decisions = planned(here.inventory(blocks, **simulator, defects=[defect]), here, "-k", test)
    assert (exit_code, [list(decision.refused) for decision in decisions]) == (1, [[code]])


@pytest.mark.slow
def test_a_predicted_failure_stops_no_riskier_test() -> None:
    words = "-k", "guests_move or (short_cut_resets_nobody and other)"
    with whole_run.place() as here:
        inventory = here.inventory({"guests": GUESTS, "objectives": MUST_MIGRATE}, boot_seconds=40)
        exit_code, decisions = planned(inventory, here, *words)
        outcome = whole_run.run(inventory, here, *words)
    assert exit_code == 1
    assert [list(decision.predicted) for decision in decisions] == [["migration-required"], []]
    assert_as_planned(decisions, outcome)
    assert "not_moved" in codes(outcome, "guests_move")


@pytest.mark.slow
def test_a_missed_objective_stops_nothing_and_an_ended_run_is_continued() -> None:
    """The first run ends at its first failure. The command that it prints runs the rest, and not what was accepted."""
    words = "-k", "test_killed and (101 or 102) or (short_cut_resets_nobody and other)"
    guests = [GUESTS[0], {**GUESTS[1], "tier": "hasty"}, GUESTS[2]]
    objectives = {"tiers": {"gold": {"rto": "5 min"}, "hasty": {"rto": "1 s"}}}
    with whole_run.place() as here:
        inventory = here.inventory({"guests": guests, "objectives": objectives})
        first = whole_run.run(inventory, here, *words, "-x")
        (line,) = [line for line in first.output.splitlines() if line.startswith("  pytest ")]
        typed = [word for word in shlex.split(line)[1:] if word != "-x"]
        second = whole_run.run(inventory, here, *typed[typed.index("-k") :])
    assert result(first, "test_killed[vm:101]")["verdict"] == "accepted"
    assert NOT_CONTINUED().text in second.output
    ran = {test["id"].rpartition("::")[2]: test["verdict"] for test in second.verdict["tests"]}
    assert {name: verdict for name, verdict in ran.items() if verdict != "not applicable" and name != "gate"} == {
        "test_killed[vm:102]": "rejected",
        "test_short_cut_resets_nobody[other-1]": "accepted",
    }


@pytest.mark.night
@pytest.mark.parametrize("site", [*UNFIT, *SITES])
def test_the_plan_is_true(site: str) -> None:
    blocks, simulator = {**SITES, **UNFIT}[site]
    with whole_run.place() as here:
        inventory = here.inventory(blocks, **simulator)
        _, decisions = planned(inventory, here)
        ended = whole_run.ended(inventory, here, limit=3600)
        assert_as_planned(decisions, whole_run.outcome_of(ended, here))
