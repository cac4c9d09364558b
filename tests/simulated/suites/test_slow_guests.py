"""A guest that takes its time for each answer, through a whole run: it lives, and its recovery is measured closely."""

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.measures.durations import response
from pytest_pveha.logbook.journal import read
from tests.support.whole_run import ROOT, place, run

pytestmark = pytest.mark.usefixtures("file_in_process")


@pytest.mark.slow
def test_a_slow_guest_is_not_silent_around_a_fault() -> None:
    """It takes longer for an answer than lies between two questions, and is accepted."""
    with place() as here:
        inventory = here.inventory(
            {"site": {"name": "slow", "probes_per_second": 10}}, guests=[{"id": "vm:101", "answer_seconds": 0.12}]
        )
        outcome = run(inventory, here, "-k", "test_killed and 101", suites=ROOT / "suites" / "guests")
        facts = gather(read(outcome.folder / "journal.jsonl"))
    test = outcome.test("vm:101")
    assert test["verdict"] == "accepted", outcome.output
    (recovery,) = [claim for claim in test["claims"] if claim["measure"] == "recovery_time"]
    responded = response(facts.tests[test["id"]], "vm:101")
    assert 0 < responded.high - responded.low < 0.5 * SECOND
    assert 0 < recovery["high"] - recovery["low"] < 2.5, "the look at its services follows within two turns"


@pytest.mark.slow
def test_a_guest_that_is_too_slow_for_its_probe_is_named_before_any_fault() -> None:
    """Every connection takes 1.5 s, and the probe waits 0.9 s. That is no failure of the site."""
    with place() as here:
        inventory = here.inventory(guests=[{"id": "vm:101", "answer_seconds": 1.5}])
        outcome = run(inventory, here, "-k", "test_power_loss_of_one_node and other-1")
        journal = (outcome.folder / "journal.jsonl").read_text()
    (gate,) = [test for test in outcome.verdict["tests"] if test["id"] == "gate"]
    assert [(one["code"], one["subject"]) for one in gate["findings"] if one["level"] != "warning"] == [
        ("answering", "vm:101")
    ]
    assert outcome.verdict["verdict"] == "inconclusive"
    assert '"fault.inject"' not in journal
