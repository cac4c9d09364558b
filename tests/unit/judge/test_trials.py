"""What the results of trials do to a verdict."""

import pytest

from pytest_pveha.judge.trials import BROKE_OFF
from pytest_pveha.judge.verdict import EMPTY, judge
from pytest_pveha.logbook.kinds import TestClose, TestOpen, Trial
from pytest_pveha.terms import left_out
from tests.support.journal_builder import Entry, chained, run_open

STEP = "hardware_trial[all]"


def judged(*outcomes):
    results = [Trial("hardware", "VM", "pve1", outcome, ["vm:101"], "") for outcome in outcomes]
    lines = [TestOpen(STEP, "", {}, 1.0, trial=True), *results, TestClose("passed", None, "")]
    return judge(chained([run_open(selected=[]), *(Entry(line.KIND, line.to_json(), STEP) for line in lines)]))


@pytest.mark.parametrize(
    ("outcomes", "verdict", "codes"),
    [
        (["passed"], "accepted", []),
        (["passed", "failed"], "rejected", ["hardware-trial-failed"]),
        (["passed", "unknown"], "accepted", ["trial-not-shown"]),
        (["unknown"], "not applicable", ["trial-not-shown"]),
        (["passed", "garbled"], "inconclusive", ["journal-damaged"]),
    ],
)
def test_only_a_failure_counts_against_the_site(outcomes, verdict, codes):
    (test,) = judged(*outcomes).tests
    assert (test.verdict, [finding.code for finding in test.findings]) == (verdict, codes)


def test_trials_alone_prove_no_run():
    assert EMPTY.name in [part.code for part in judged("passed").not_proven]


def test_trial_without_consent_is_named():
    row = left_out.row(STEP, "", left_out.NOT_GRANTED(kind="guest-trials"))
    codes = {part.id: part.code for part in judge(chained([run_open(not_asked=[row])])).not_proven}
    assert codes[STEP] == left_out.NOT_GRANTED.name


def attempt(step, subject, outcome, node="pve1"):
    lines = [TestOpen(step, "", {}, 1.0, trial=True), Trial("backup", subject, node, outcome, [], "")]
    return [Entry(line.KIND, line.to_json(), step) for line in (*lines, TestClose("passed", None, ""))]


@pytest.mark.parametrize(
    ("first", "second", "codes"),
    [
        (("VM", "unknown"), ("backup_trial[all-2]", "VM", "passed"), []),
        ((BROKE_OFF, "unknown", ""), ("backup_trial[all-2]", "VM", "passed"), []),
        ((BROKE_OFF, "unknown", ""), ("backup_trial[pve1]", "VM", "passed"), ["trial-not-shown"]),
        (("VM", "unknown"), ("backup_trial[all-2]", "container", "passed"), ["trial-not-shown"]),
        (("VM", "unknown"), ("backup_trial[all-2]", "VM", "unknown"), ["trial-not-shown"]),
        (("VM", "failed"), ("backup_trial[all-2]", "VM", "passed"), ["backup-trial-failed"]),
    ],
)
def test_a_later_pass_ends_a_doubt_but_no_failure(first, second, codes):
    lines = [run_open(selected=[]), *attempt("backup_trial[all]", *first), *attempt(*second)]
    assert [finding.code for finding in judge(chained(lines)).tests[0].findings] == codes
