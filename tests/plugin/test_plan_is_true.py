"""On simulated sites, the tests that a plan grants are the tests that run."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import whole_run
from warm_start import run_pytest
from whole_run import ROOT, Outcome, Place

from tests.mutants.sites import SITES, guests_on
from tests.proof import in_turn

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

Decisions = dict[str, dict[str, list[str]]]


def planned(inventory: Path, here: Place, *words: str, suites: Path = ROOT / "suites") -> tuple[int, Decisions]:
    """Return the plan's exit code, and the codes of its decisions."""
    kept = here.folder / "decisions.json"
    typed = whole_run.typed(inventory, here, *words, "--pveha-plan", "-p", "tests.plugin.kept_decisions", suites=suites)
    done = run_pytest(typed, env={**here.environment, "DECISIONS": str(kept)}, cwd=ROOT)
    assert kept.is_file(), done.output
    return done.returncode, json.loads(kept.read_text())


def assert_as_planned(decisions: Decisions, outcome: Outcome) -> None:
    """What the plan refuses is refused before its first fault, what it grants isn't, and what it predicts fails."""
    tests = {test["id"]: test for test in outcome.verdict["tests"]}
    events = {line.test: line.data["event"] for line in outcome.journal if line.kind == "event"}
    trials = {
        (line.test, line.data["fault"]) for line in outcome.journal if line.kind == "fault.plan" and line.data["trial"]
    }
    broke = {
        line.test
        for line in outcome.journal
        if line.kind == "fault.inject" and (line.test, line.data["fault"]) not in trials
    }
    for name, decision in decisions.items():
        refusals = {finding["code"] for finding in tests[name]["findings"] if finding["level"] == "unsafe"}
        assert refusals <= {*decision["refused"], *decision["doubts"]}, (name, tests[name]["reason"])
        if decision["refused"]:
            assert refusals, name
            assert events.get(name, name) not in broke, name
        elif decision["skipped"]:
            assert tests[name]["verdict"] in ("not proven", "not applicable"), name
        elif decision["predicted"] and not refusals:
            assert tests[name]["verdict"] == "rejected", name


def result(outcome: Outcome, name: str) -> dict[str, Any]:
    """Return the verdict on the only selected test with that in its id."""
    (test,) = (test for test in outcome.verdict["tests"] if name in test["id"] and test["verdict"] != "not applicable")
    return dict(test)


def codes(outcome: Outcome, name: str) -> set[str]:
    return {finding["code"] for finding in result(outcome, name)["findings"]}


def test_a_stale_lock_refuses_only_the_tests_of_its_node() -> None:
    words = "-k", "test_killed and 101 or test_bond_member and other or test_rolling_reboot"
    with whole_run.place() as here:
        inventory = here.inventory({"guests": GUESTS}, defects=["lock-left-behind"])
        exit_code, decisions = planned(inventory, here, *words)
        outcome = whole_run.run(inventory, here, *words)
    assert exit_code == 1
    assert [decision["refused"] for decision in decisions.values()] == [[], [], ["stale-lock"]]
    assert [bool(decision["skipped"]) for decision in decisions.values()] == [False, True, False]
    assert_as_planned(decisions, outcome)
    assert result(outcome, "test_killed[vm:101]")["verdict"] == "accepted"


@pytest.mark.slow
def test_a_predicted_failure_stops_no_riskier_test() -> None:
    words = "-k", "guests_move or (short_cut_resets_nobody and other)"
    with whole_run.place() as here:
        inventory = here.inventory({"guests": GUESTS, "objectives": MUST_MIGRATE}, boot_seconds=40)
        exit_code, decisions = planned(inventory, here, *words)
        outcome = whole_run.run(inventory, here, *words)
    assert exit_code == 1
    assert [decision["predicted"] for decision in decisions.values()] == [["migration-required"], []]
    assert_as_planned(decisions, outcome)
    assert "not_moved" in codes(outcome, "guests_move")


@pytest.mark.slow
def test_a_rehearsal_stops_after_a_failure_that_nothing_predicted() -> None:
    words = "-k", "test_killed and 101 or (short_cut_resets_nobody and other)"
    with whole_run.place() as here:
        inventory = here.inventory({"guests": GUESTS, "objectives": {"tiers": {"gold": {"rto": "1 s"}}}})
        outcome = whole_run.run(inventory, here, *words)
    assert result(outcome, "test_killed[vm:101]")["verdict"] == "rejected"
    assert codes(outcome, "short_cut") == {"safer-test-failed"}


@pytest.mark.parametrize("site", in_turn([*UNFIT, *SITES], lambda site: False))
def test_the_plan_is_true(site: str) -> None:
    blocks, simulator = {**SITES, **UNFIT}[site]
    with whole_run.place() as here:
        inventory = here.inventory(blocks, **simulator)
        _, decisions = planned(inventory, here)
        ended = whole_run.ended(inventory, here, limit=3600)
        assert_as_planned(decisions, whole_run.outcome_of(ended, here))
