"""The corners of a test's verdict: a dirty site, a fault that the design rules out, and a pause that nobody saw."""

from dataclasses import replace

import pytest

from pytest_pveha.judge.claims import ClaimVerdict
from pytest_pveha.judge.measured import Measured
from pytest_pveha.judge.one_test import VAGUE, _was_never_seen_down, _without_moot, verdict_on
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.verdict import EMPTY, dump, judge
from pytest_pveha.terms import left_out
from pytest_pveha.terms.finding import Finding
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, changed, gate, run_open

DIRTY = Finding("left-broken", "fail", "dirty", "pve1 is still off", "Switch it on", "pve1")
REJECTED = Finding("late", "fail", "rejected", "vm:101 was late", "Find out why", "vm:101")
WARNING = Finding("slow", "warning", "rejected", "vm:101 was slow", "Find out why", "vm:101")


def run_without_fault(*entries: Entry, **close: object) -> list[Entry]:
    return [
        run_open(),
        gate(),
        Entry("test.open", {"id": TEST, "title": "", "roles": {}, "expected_seconds": 600}, TEST),
        *entries,
        Entry("test.close", {"outcome": "passed", "error": None, "reason": ""} | close, TEST),
        Entry("run.close", {"exit_reason": "finished", "not_run": []}),
    ]


def audit(*findings: Finding) -> Entry:
    data = {"audit": "boot_ids", "answer": "no", "saw": "", "findings": [finding.to_json() for finding in findings]}
    return Entry("audit", data, TEST)


def the_test(entries: list[Entry]) -> JudgedTest:
    (found,) = (test for test in judge(chained(entries)).tests if test.id == TEST)
    return found


@pytest.mark.parametrize(
    ("findings", "verdict"), [([DIRTY], "dirty"), ([REJECTED], "rejected"), ([REJECTED, DIRTY], "dirty")]
)
def test_a_dirty_site_outranks_a_rejection_but_does_not_hide_it(findings: list[Finding], verdict: str) -> None:
    test = verdict_on(TEST, "", findings)
    assert test.verdict == verdict
    assert [test.reason.count(finding.headline) for finding in findings] == [1] * len(findings)
    assert ("also found" in test.reason) == (len(findings) == 2)


@pytest.mark.parametrize("is_dirty", [False, True])
@pytest.mark.parametrize("is_rejected", [False, True])
def test_only_mere_dirt_before_the_fault_says_nothing_about_the_fault(is_dirty: bool, is_rejected: bool) -> None:
    """After a heal, the record forgets such a result. It must not forget any other."""
    close = {"outcome": "failed", "error": "HealFailed"} if is_dirty else {}
    test = the_test(run_without_fault(audit(REJECTED if is_rejected else WARNING), **close))
    assert (test.verdict == "dirty", test.without_fault) == (is_dirty, is_dirty and not is_rejected)


@pytest.mark.parametrize("why", [left_out.RULED_OUT(why="one link"), left_out.NOT_APPLICABLE(why="no Ceph")])
def test_the_gate_is_a_result_only_if_the_sites_design_rules_a_test_out(why: Finding) -> None:
    """Such a test also keeps its warnings."""
    skipped = {"outcome": "skipped", "reason": "not applicable: it can't be tried", "findings": [why.to_json()]}
    entries = run_without_fault(audit(WARNING), **skipped)
    is_ruled_out = why.code == left_out.RULED_OUT.name
    test = the_test(entries)
    assert (test.verdict, WARNING.code in [found.code for found in test.findings]) == ("not applicable", is_ruled_out)
    assert (EMPTY.name in [part.code for part in judge(chained(entries)).not_proven]) is not is_ruled_out


PAUSE = ClaimVerdict("downtime", "vm:101", Measured(1, 0, VAGUE, "s"), "s", "at_most", 1, "inconclusive")


@pytest.mark.parametrize(
    ("claim", "is_excused"),
    [
        (PAUSE, True),
        (replace(PAUSE, verdict="rejected"), False),
        (replace(PAUSE, measured=None), False),
        (replace(PAUSE, measured=Measured(1, 0.5, VAGUE, "s")), False),
        (replace(PAUSE, measured=Measured(1, 0, VAGUE + 1, "s")), False),
        (replace(PAUSE, measured=Measured(None, 0, None, "s", censored=True)), False),
    ],
    ids=["unseen", "rejected", "not measured", "seen down", "long", "endless"],
)
def test_rare_probes_excuse_only_a_short_pause_that_may_not_have_happened(
    claim: ClaimVerdict, is_excused: bool
) -> None:
    assert _was_never_seen_down(claim) is is_excused


@pytest.mark.parametrize(
    ("measured", "failure", "is_kept"),
    [(None, REJECTED, False), (None, DIRTY, True), (PAUSE.measured, REJECTED, True)],
    ids=["its guest failed", "something else failed", "measured"],
)
def test_a_guests_failure_replaces_only_the_warning_that_it_was_not_measured(
    measured: Measured | None, failure: Finding, is_kept: bool
) -> None:
    claim = replace(PAUSE, measured=measured, findings=(WARNING,))
    assert _without_moot([failure, WARNING], [claim]) == [failure, *[WARNING] * is_kept]


@pytest.mark.parametrize(("scope", "answers"), [("all", True), ("watch", False)])
def test_a_run_that_only_watched_answers_for_no_restore(scope: str, answers: bool) -> None:
    opened, *rest = changed(accepted_run(), "run.open", scope=scope)
    verdict = judge(chained([opened, Entry("history", {"restores": [{"guest": "vm:101"}]}), *rest]))
    assert bool(verdict.restores) is answers


def test_a_verdicts_bytes_keep_other_alphabets() -> None:
    """Verifying a run compares these bytes with those that an earlier version has sealed."""
    assert '"site": "köln"'.encode() in dump(judge(chained([run_open(site="köln")])))
