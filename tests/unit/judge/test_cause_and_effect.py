"""The first line of a rejection is its cause, and its effects follow."""

from itertools import permutations

import pytest

from pytest_pveha.judge.cause_and_effect import CHAINS, causes_first, code_of_failure
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.verdict import judge
from pytest_pveha.results.report import junit, last_screen, markdown
from pytest_pveha.results.report.causes import GuestNames, causes
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from pytest_pveha.run.planning.codes import every_code
from pytest_pveha.terms.finding import Finding
from tests.corpus.journals import journal

DEAD_WATCHDOG = "defects/watchdog-never-bites-in-test_minority_stops_before_majority_starts-other-1"


def failure(code: str, subject: str = "") -> Finding:
    return Finding(code, "fail", "rejected", f"{code} of {subject}", "Correct it", subject)


def test_the_chains_name_only_codes_that_can_fail_a_test() -> None:
    named = set[str]().union(*(link for chain in CHAINS for link in chain))
    assert named - {code.name for code in every_code().values() if code.level == "fail"} == set()


@pytest.mark.parametrize("found", [*permutations(["failed_watchdogs", "half_alive", "overlaps", "lost_writes"])])
def test_a_cause_precedes_its_effects_in_whatever_order_they_were_found(found: tuple[str, ...]) -> None:
    assert causes_first(found, str) == ["failed_watchdogs", "half_alive", "overlaps", "lost_writes"]


def test_unrelated_findings_keep_their_order_and_a_warning_explains_nothing() -> None:
    found = [failure("downtime"), failure("overlaps"), failure("reset_after").at("warning"), failure("moves")]
    assert causes_first(found, code_of_failure) == found


def test_the_cause_that_one_test_has_found_precedes_the_effect_that_more_have_found() -> None:
    codes = {"a": "overlaps", "b": "overlaps", "c": "node-stays-up"}
    tests = [JudgedTest(name, verdict="rejected", findings=[failure(code)]) for name, code in codes.items()]
    assert [cause.code for cause in causes(tests, GuestNames({}))] == ["node-stays-up", "overlaps"]


@pytest.mark.parametrize(("test_guests", "is_named"), [(["vm:9100"], True), (["vm:9100", "vm:101"], False)])
def test_the_remedy_names_production_that_ran_twice(test_guests: list[str], *, is_named: bool) -> None:
    findings = [failure("node-stays-up", "pve1"), failure("overlaps", "vm:9100"), failure("overlaps", "vm:101")]
    names = GuestNames({"vm:101": "db"}, test_guests)
    (cause,) = causes([JudgedTest("a", verdict="rejected", findings=findings)], names)
    assert ("of db" in cause.sentence, "of db" in cause.remedy) == (is_named, is_named)


def test_every_report_names_a_dead_watchdog_before_the_second_instance() -> None:
    run = StoredRun.read(judge(journal(DEAD_WATCHDOG)).to_json())
    summary = summarise(run)
    (rejected,) = (test for test in run.verdict.tests if test.verdict == "rejected")
    screen = last_screen.verdict(summary, summary).text
    for text in (screen, markdown.page(summary), summary.sentence, junit.message(rejected)):
        assert text.index("watchdog did not reset") < text.index("two instances")
        assert "Find out what started" not in text
