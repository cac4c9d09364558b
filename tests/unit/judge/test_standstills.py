"""A test during which our clock stood still neither passes nor rejects, and none of its times is kept."""

import pytest

from pytest_pveha.judge import recovery_times
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.journal import Line
from pytest_pveha.results.history.entry import entry
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, changed, claim, ns


def asleep(run: list[Entry], tests: tuple[str, ...] = (TEST,)) -> list[Line]:
    line = Entry(
        "standstill", {"low": ns(-40), "high": ns(600), "seconds": 55.0, "error": 0.5, "tests": list(tests)}, None
    )
    end = max(index for index, one in enumerate(run) if one.kind == "test.close")
    return chained([*run[:end], line, *run[end:]])


@pytest.mark.parametrize(("rto", "awake"), [(300, "accepted"), (100, "rejected")])
def test_it_neither_passes_nor_rejects(rto: int, awake: str) -> None:
    run = accepted_run()
    run.insert(
        max(index for index, one in enumerate(run) if one.kind == "claim"), claim("downtime", "vm:101", "at_most", rto)
    )
    assert judge(chained(run)).verdict.startswith(awake)
    verdict = judge(asleep(run))
    (test,) = [test for test in verdict.tests if test.id == TEST]
    assert verdict.verdict == "inconclusive"
    assert [(finding.code, finding.fields["seconds"]) for finding in test.findings] == [("clock-stood-still", 55)]


def test_a_site_that_was_left_broken_is_still_dirty() -> None:
    run = changed(accepted_run(), "test.close", outcome="error", error="HealFailed")
    assert judge(asleep(run)).verdict == "dirty"


def test_a_standstill_outside_of_the_test_leaves_it_alone() -> None:
    assert judge(asleep(accepted_run(), tests=())).verdict.startswith("accepted")


def test_later_runs_get_none_of_its_times() -> None:
    assert recovery_times.measured(gather(chained(accepted_run()))).failovers
    lines = asleep(accepted_run())
    kept = entry("folder", lines, judge(lines))
    assert (kept.times.failovers, kept.times.boots, kept.samples, kept.proofs) == ({}, {}, (), ())


def test_an_outage_may_have_been_longer_by_the_lost_time() -> None:
    (awake,) = judge(chained(accepted_run())).downtime
    verdict = judge(asleep(accepted_run()))
    (outage,) = verdict.downtime
    assert (outage.low, outage.high) == (awake.low, pytest.approx(awake.high + 55.5))
    assert not any(row.complete for row in verdict.stops)
