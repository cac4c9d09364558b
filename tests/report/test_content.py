"""What report.html says: a row for each scenario, findings to work on, and figures that people can read."""

from __future__ import annotations

from typing import Any

import pytest
from made_runs import made_run

from pytest_pveha.report import margins, scenarios
from pytest_pveha.report.findings import Problem, findings
from pytest_pveha.report.html import render
from pytest_pveha.terms import durations, figures


def claim(value: float | None, objective: float | None, **more: Any) -> dict[str, Any]:
    known = {"value": value, "low": value, "high": value, "unit": "s", "censored": False, "op": "at_most"}
    return {"measure": "downtime", "subject": "vm:101", "objective": objective, "verdict": "accepted", **known, **more}


def found(**changes: Any) -> list[Problem]:
    """The findings of the made-up run, in which other keys of verdict.json are as given."""
    verdict, _, environment = made_run()
    return findings({**verdict, **changes}, environment)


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


@pytest.mark.parametrize(
    ("reason", "text"),
    [
        (
            "backup_age of vm:101 is 21614.5 s (21614 to 21615), objective at most 7200 s",
            "mail (vm:101): backup age 6 h (± 0.5 s), objective at most 2 h",
        ),
        ("collateral_resets of cluster is 1, objective none", "other nodes reset 1, none allowed"),
        ("late recoveries of vm:7 is 1, objective none", "vm:7 recovered too late"),
        ("relapses of vm:101 is 3, objective none: why", "mail (vm:101) relapsed: why"),
        ("forgotten writes of vm:7 is 12, objective none", "vm:7 lost 12 of its writes"),
        ("write_stall of vm:7 could not be measured: why", "vm:7: write stall could not be measured: why"),
        ("downtime of vm:7 is 100 to 200 s", "vm:7: downtime 100.0 s to 3 min 20 s"),
        (
            "fenced: not within 300 s; 300 services, token 3.125 s",
            "fenced: not within 5 min; 300 services, token 3.125 s",
        ),
        ("away for 3620 s, and its RTO is 3600 s", "away for 3620 s, and its RTO is 3600 s"),
        ("back after 746.9 s; away for 746.8 s", "back after 12 min 27 s; away for 12 min 27 s"),
    ],
)
def test_reasons_get_readable_units(reason: str, text: str) -> None:
    """Long durations and the names of measures change; short ones stay, and rounding hides no difference."""
    assert figures.readable(reason, {"vm:101": "mail"}) == text


def test_a_miss_is_not_rounded_to_its_objective() -> None:
    """A value just past its objective is shown in seconds."""
    assert figures.statement(claim(300.4, 300, verdict="rejected")) == "300.4 s, objective at most 5 min"


def test_an_error_is_rounded_up() -> None:
    """The error that people read is never smaller than the measured one."""
    assert figures.error(claim(30.5, 60, low=30.26, high=30.74)) == "± 0.3 s"


def test_no_part_of_the_page_has_the_judges_raw_reason() -> None:
    """Findings, the owner's questions and a test's details all show the readable form."""
    verdict, timelines, environment = made_run(scenarios=4)
    verdict["requirements"][0]["reason"] = verdict["tests"][6]["reason"]
    page = render(verdict, timelines, environment)
    assert "recovery_time" not in page
    assert page.count("(vm:101): recovery time 5 min 12 s (± 1.2 s)") == 3


def test_the_tightest_margin_is_the_one_nearest_to_its_objective() -> None:
    """The greatest share of an objective counts; a count has no share, and what failed comes before all."""
    near, far = claim(290, 300), claim(1.1, 1.5, unit="times")
    moved = claim(1, 1, unit="count")
    assert margins.tightest([far, near, moved]) is near
    assert margins.tightest([moved]) is None
    failed = claim(301, 300, verdict="rejected")
    endless = claim(None, 300, low=600, verdict="rejected", censored=True)
    assert margins.tightest([near, failed]) is failed
    assert margins.tightest([failed, endless]) is endless


def test_a_margin_counts_what_the_error_bounds_allow() -> None:
    """The bound that is nearer to the objective counts, for a ceiling and for a floor."""
    assert margins.used(claim(100, 200, low=50, high=150)) == 0.75
    assert margins.used(claim(100, 40, low=80, high=120, op="at_least")) == 0.5


def test_the_runs_of_a_scenario_share_a_row() -> None:
    """Roles and guests of one test are one scenario, with the worst verdict and all places."""
    verdict, timelines, _ = made_run()
    ran = [test for test in verdict["tests"] if test["verdict"] != "not applicable"]
    table = scenarios.table(ran, {each.test: each for each in timelines}, {}, {})
    assert len(table.scenarios) == 24
    slow = table.scenarios[3]
    assert (slow.verdict.text, slow.what, slow.where, slow.counts) == (
        "rejected",
        "maintenance",
        "pve1, pve2",
        "1 rejected, 1 accepted",
    )
    assert slow.margin is not None
    assert (slow.margin.figure, slow.margin.objective) == ("5 min 12 s", "at most 5 min")
    assert [option.text for option in table.nodes] == ["pve1", "pve2"]
    assert [len(scenario.runs) for scenario in table.scenarios] == [2] * 23 + [6]


def test_a_finding_says_who_does_what_until_when() -> None:
    """Severity, observation, impact with the open questions, remedy, and owner and day from the inventory."""
    (finding,) = found()
    assert finding.severity == "high"
    assert finding.observation == (
        "registry.internal.example.org (vm:101): recovery time 5 min 12 s (± 1.2 s), objective at most 5 min"
    )
    assert "Not met: “Guests survive a storage outage" in finding.impact
    assert finding.command == "pytest --inventory made-up.yml -m destructive -k test_loss_of_kind_3"
    assert (finding.owner, finding.due) == ("platform team", "2026-02-01")


def test_a_waived_test_is_its_owners_finding() -> None:
    """A waiver has its own owner and end, which are those of the finding."""
    verdict, _, _ = made_run(scenarios=1)
    waived = {**verdict["tests"][0], "verdict": "waived", "reason": "new BMCs (come soon) (Jo Doe, until 2026-03-31)"}
    (finding,) = found(tests=[waived])
    assert (finding.severity, finding.observation) == ("low", "new BMCs (come soon)")
    assert (finding.owner, finding.due) == ("Jo Doe", "2026-03-31")


def test_one_cause_is_one_finding() -> None:
    """Tests with the same reason but for its numbers share a finding, and what the site lacks comes first."""
    tests = [
        {**test, "verdict": "not proven", "reason": f"pve{number} did not answer"}
        for number, test in enumerate(made_run()[0]["tests"][:3])
    ]
    check = {"title": "Quorate", "answer": "no", "saw": "1 of 3 votes", "advice": "start corosync"}
    gate = {"verdict": "rejected", "checks": [check]}
    first, second = found(tests=tests, gate=gate)
    assert (first.title, first.observation, first.remedy) == ("Quorate", "1 of 3 votes", "start corosync")
    assert second.title == "3 tests are not proven for the same reason"
    (dirty,) = found(tests=[], left={"compared": True, "differences": ["pve1: off"], "surroundings": []})
    assert (dirty.severity, dirty.observation) == ("high", "pve1: off")


def test_a_cause_has_one_finding_and_one_open_test() -> None:
    """Tests that failed first for the same reason share a finding, whatever followed. One of them is open."""
    verdict, timelines, environment = made_run(scenarios=4)
    slow, other = verdict["tests"][6:8]
    other |= {"verdict": "rejected", "reason": f"{slow['reason'].replace('312', '312.5')}; and 1 more"}
    (finding,) = findings(verdict, environment)
    assert (finding.title, finding.tests) == (f"Rejected: {slow['title']}", (slow["id"], other["id"]))
    assert render(verdict, timelines, environment).count('<details class="test" open>') == 1


def test_what_the_run_repaired_is_told() -> None:
    """What the run brought back itself is in the report, once with the number of tests."""
    assert "vm:101 was on pve2, so it was moved to pve1 (after 23 tests)" in render(*made_run())


def test_what_does_not_apply_has_a_line_for_each_reason() -> None:
    """Thirty-four tests that don't apply for twelve reasons take twelve lines."""
    page = render(*made_run())
    assert page.count("rooms, and in the inventory each node has its own, or none") == 12


def test_of_many_guests_the_worst_are_shown_and_the_others_counted() -> None:
    """Of 1,000 guests, charts have 16, a table 40, and the page says how many more there are."""
    page = render(*made_run(scenarios=4, guests=1000))
    assert page.count(' data-th="Measured" class="n strong">5 min 12 s') == 40
    assert "984 more were watched, and none was without an answer for longer" in page
    assert "and 900 more, none with a worse result" in page
    assert "988 more tests have details in verdict.json and journal.jsonl only" in page
