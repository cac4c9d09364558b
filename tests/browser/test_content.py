"""What report.html says: a row for each scenario, findings to work on, and figures that people can read."""

from typing import Any

import pytest

from pytest_pveha.judge.registry import MEASURES
from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.results.report import margins, scenarios
from pytest_pveha.results.report.findings import Problem, findings
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.verdict_values import read_test
from pytest_pveha.terms import durations, left_out
from pytest_pveha.terms.finding import Code
from tests.browser.made_runs import made_run
from tests.support import report_samples as samples
from tests.support.report_samples import report_html


def claim(value: float | None, objective: float | None, **more: Any) -> dict[str, Any]:
    known = {"value": value, "low": value, "high": value, "unit": "s", "censored": False, "op": "at_most"}
    return {"measure": "downtime", "subject": "vm:101", "objective": objective, "verdict": "accepted", **known, **more}


def found(**changes: Any) -> list[Problem]:
    """The findings of the made-up run, in which other keys of verdict.json are as given."""
    verdict, _, environment = made_run()
    return findings(StoredRun.read({**verdict, **changes}, environment))


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0.04, "0.0 s"),
        (119.94, "119.9 s"),
        (157.4, "2 min 37 s"),
        (3599.7, "1 h"),
        (21614.5, "6 h"),
        (-130, "-2 min 10 s"),
    ],
)
def test_durations_are_as_precise_as_people_read_them(seconds: float, text: str) -> None:
    """Tenths of a second up to two minutes, then seconds, and from an hour on minutes."""
    assert durations.duration(seconds) == text


def test_a_miss_is_not_rounded_to_its_objective() -> None:
    """A value just past its objective is shown in seconds."""
    assert Claim.from_json(claim(300.4, 300, verdict="rejected")).statement() == "300.4 s, objective at most 5 min"


def test_an_error_is_rounded_up() -> None:
    """The error that people read is never smaller than the measured one."""
    assert Claim.from_json(claim(30.5, 60, low=30.26, high=30.74)).error == "± 0.3 s"


@pytest.mark.slow
def test_every_part_of_the_page_names_guests() -> None:
    """Findings and a test's details all have the name beside the id."""
    verdict, timelines, environment = made_run(scenarios=4)
    reason = verdict["tests"][6]["reason"]
    page = report_html(verdict, timelines, environment)
    assert page.count(reason.replace("vm:101", "registry.internal.example.org (vm:101)")) == 2


def measured(*values: Any, **more: Any) -> Claim:
    return Claim.from_json(claim(*values, **more))


def test_the_tightest_margin_is_the_one_nearest_to_its_objective() -> None:
    """The greatest share of an objective counts; a count has no share, and what failed comes before all."""
    near = measured(290, 300)
    far = measured(1.1, 1.5, unit="times")
    moved = measured(1, 1, unit="count")
    assert margins.tightest([far, near, moved]) is near
    assert margins.tightest([moved]) is None
    failed = measured(301, 300, verdict="rejected")
    endless = measured(None, 300, low=600, verdict="rejected", censored=True)
    assert margins.tightest([near, failed]) is failed
    assert margins.tightest([failed, endless]) is endless


def test_a_margin_counts_what_the_error_bounds_allow() -> None:
    """The bound that is nearer to the objective counts, for a ceiling and for a floor."""
    assert margins.used(measured(100, 200, low=50, high=150)) == 0.75
    assert margins.used(measured(100, 40, low=80, high=120, op="at_least")) == 0.5


def test_the_runs_of_a_scenario_share_a_row() -> None:
    """Roles and guests of one test are one scenario, with the worst verdict and all places."""
    verdict, timelines, _ = made_run()
    ran = [test for test in verdict["tests"] if test["verdict"] != "not applicable"]
    table = scenarios.table([*map(read_test, ran)], {each.test: each for each in timelines}, {}, {})
    assert len(table.scenarios) == 24
    slow = table.scenarios[3]
    assert (slow.verdict.text, slow.what, slow.where, slow.counts) == (
        "failed",
        "maintenance",
        "pve1, pve2",
        "1 passed, 1 failed",
    )
    assert slow.margin is not None
    assert (slow.margin.figure, slow.margin.objective) == ("5 min 12 s", "at most 5 min")
    assert [option.text for option in table.nodes] == ["pve1", "pve2"]
    assert [len(scenario.runs) for scenario in table.scenarios] == [2] * 23 + [6]


def test_a_finding_says_who_does_what_until_when() -> None:
    """Severity, observation, impact, remedy, and owner and day from the inventory."""
    (finding,) = found()
    assert finding.severity == "high"
    assert finding.observation.startswith("registry.internal.example.org (vm:101) ")
    assert finding.remedy == f"{MEASURES['recovery_time'].remedy}."
    assert finding.impact == "The cluster may do the same in a real failure."
    assert finding.command == "pveha run made-up.yml -m 'destructive or readiness' -k test_loss_of_kind_3"
    assert (finding.owner, finding.due) == ("platform team", "2026-02-01")


def test_a_waived_test_is_its_owners_finding() -> None:
    """A waiver has its own owner and end, which are those of the finding."""
    verdict, _, _ = made_run(scenarios=1)
    why = left_out.WAIVED(why="new BMCs (come soon)", owner="Jo Doe", until="2026-03-31")
    waived = {**verdict["tests"][0], **samples.ended(why)}
    (finding,) = found(tests=[waived])
    assert (finding.severity, finding.observation) == ("low", "new BMCs (come soon)")
    assert (finding.owner, finding.due) == ("Jo Doe", "2026-03-31")


def test_one_cause_is_one_finding() -> None:
    """Tests with the same reason but for its numbers share a finding, and what the site lacks comes first."""
    tests = [
        {**test, **samples.ended(samples.found(f"pve{number} did not answer", "not proven"))}
        for number, test in enumerate(made_run()[0]["tests"][:3])
    ]
    unready = Code("quorate", "the cluster has no quorum", "start corosync")("", "1 of 3 votes")
    tests.append({**tests[0], "id": "gate", **samples.ended(unready)})
    first, second = found(tests=tests, gate={"verdict": "rejected", "checks": []})
    assert (first.title, first.observation, first.remedy) == (
        "The cluster has no quorum",
        "1 of 3 votes",
        "Start corosync.",
    )
    assert second.title == "Not proven yet: 3 tests, for the same reason"
    (dirty,) = found(tests=[], left={"compared": True, "differences": ["pve1: off"], "surroundings": []})
    assert (dirty.severity, dirty.observation) == ("high", "pve1: off")


def test_a_cause_has_one_finding_and_one_open_test() -> None:
    """Tests that failed first for the same reason share a finding, whatever followed. One of them is open."""
    verdict, timelines, environment = made_run(scenarios=4)
    slow, other = verdict["tests"][6:8]
    other |= samples.ended(
        samples.missed({**slow["claims"][0], "subject": "vm:102", "value": 400.0}), samples.found("more")
    )
    (finding,) = findings(StoredRun.read(verdict, environment))
    assert (finding.title, finding.tests) == (f"Failed: {slow['title']}", (slow["id"], other["id"]))
    assert report_html(verdict, timelines, environment).count('<details class="test" open>') == 1


@pytest.mark.slow
def test_what_the_run_repaired_is_told() -> None:
    """What the run brought back itself is in the report, once with the number of tests."""
    assert "vm:101 was on pve2, so it was moved to pve1 (after 23 tests)" in report_html(*made_run())


@pytest.mark.slow
def test_what_does_not_apply_has_a_line_for_each_reason() -> None:
    """Thirty-four tests that don't apply for twelve reasons take twelve lines."""
    page = report_html(*made_run())
    assert page.count("rooms, and the inventory has none") == 12


@pytest.mark.slow
def test_of_many_guests_the_worst_are_shown_and_the_others_counted() -> None:
    """Of 1,000 guests, charts have 16, a table 40, and the page says how many more there are."""
    page = report_html(*made_run(scenarios=4, guests=1000))
    assert page.count(' data-th="Measured" class="n strong">5 min 12 s') == 40
    assert "984 more were watched, and none was without a response for longer" in page
    assert "and 900 more, none with a worse result" in page
    assert "900 more tests have details in verdict.json and journal.jsonl only" in page
