"""A test that met a dirty site before its fault hasn't failed."""

import pytest

from pytest_pveha.judge.verdict import judge
from pytest_pveha.results.report import result_texts
from pytest_pveha.results.report.findings import findings
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from pytest_pveha.terms.completeness import State
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, changed
from tests.support.report_samples import with_record

POWER = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"


@pytest.mark.parametrize(("injects", "word"), [(True, result_texts.FAILED), (False, result_texts.UNCLEAR)])
def test_only_a_fault_that_was_injected_can_have_failed(injects: bool, word: str) -> None:
    entries = changed(accepted_run(), "test.close", outcome="error", error="HealFailed", reason="vm:102 isn't back")
    entries = changed(changed(entries, "test.open", id=POWER), "run.open", selected=[{"id": POWER, "title": ""}])
    kept = [entry for entry in entries if injects or entry.test != TEST or entry.kind.startswith("test.")]
    verdict = judge(chained(Entry(entry.kind, entry.data, entry.test and POWER) for entry in kept)).to_json()
    run = StoredRun.read(verdict, with_record({"power-cut": State.MISSING}))
    assert verdict["verdict"] == "dirty"
    assert [(row.name, row.word) for row in summarise(run).results] == [("Power cut", word)]
    assert [result_texts.word_of_test(test) for test in run.verdict.tests if test.id == POWER] == [word]
    assert [problem.badge.text for problem in findings(run) if POWER in problem.tests] == [word]
