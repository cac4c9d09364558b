"""Whatever rejects a site or leaves it dirty is a failed entry, unless pytest has reported it."""

from xml.etree import ElementTree

import pytest

from pytest_pveha.results.report import junit
from pytest_pveha.results.report.verdict_values import read_verdict
from pytest_pveha.terms.completeness import AcceptanceCriterion, Completeness, Kind, State
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.updates import UNPROVEN

TEST = "suites/nodes/test_power_loss.py::test_power_loss[other-1]"
STEPS = ["gate", "end", "alerts", "come-back", "evacuation[pve1]", "return[pve1]", "network_trial[pve1]"]


def stored(verdict, tests=None, **more):
    rows = [{"id": name, "verdict": word, "claims": [], "findings": []} for name, word in (tests or {}).items()]
    return read_verdict({"verdict": verdict, "tests": rows, **more})


def of_run(verdict):
    return [{"id": "run", "reason": "so", "finding": Finding("code", "fail", verdict, "so").to_json()}]


def failures(entries):
    return {entry.name: entry.failure.partition(":")[0] for entry in entries if entry.failure}


@pytest.mark.parametrize("verdict", ["rejected", "dirty"])
@pytest.mark.parametrize("name", [*STEPS, TEST])
def test_each_failed_result_is_a_failure_once(name, verdict):
    run = stored(verdict, {name: verdict})
    assert failures(junit.entries(run, ())) == {name: verdict}
    assert failures(junit.entries(run, {name})) == {}


def test_an_accepted_run_has_no_failure():
    nodes = [{"node": "pve3", "state": UNPROVEN}]
    run = stored("accepted (partial)", dict.fromkeys([*STEPS, TEST], "accepted"), updated_nodes=nodes)
    assert {entry.name: entry.failure for entry in junit.entries(run, ())} == dict.fromkeys(STEPS[1:4])


def test_a_skipped_test_stays_skipped():
    run = stored("not proven", {TEST: "not proven"}, not_proven=of_run("not proven"))
    assert list(junit.entries(run, ())) == []


def test_a_finding_that_belongs_to_no_test_fails_the_run():
    run = stored("dirty", {TEST: "accepted"}, not_proven=of_run("dirty"))
    assert failures(junit.entries(run, ())) == {"run": "dirty"}


@pytest.mark.parametrize(
    ("verdict", "state", "expected"),
    [
        ("accepted (covering)", State.FAILED, {"record": "rejected"}),
        ("not proven", State.FAILED, {"record": "rejected"}),
        ("accepted (covering)", State.MISSING, {"record": "not proven"}),
        ("accepted (covering)", State.UNPROVABLE, {"record": "not proven"}),
        ("accepted (covering)", State.EXCEPTED, {}),
        ("rejected", State.FAILED, {}),
    ],
)
def test_a_record_that_rejects_or_is_incomplete_fails_unless_the_run_does(verdict, state, expected):
    record = Completeness((AcceptanceCriterion(Kind.NODE, "pve2", "pve2", state, "So."),), (), "")
    assert failures(junit.entries_of_record(stored(verdict), record)) == expected


def test_a_crashed_run_has_its_tests_and_the_crash():
    tests = {"gate": "accepted", "a.py::test_a": "accepted", TEST: "rejected", "a.py::test_b": "not proven"}
    run = stored("rejected", tests, not_proven=of_run("not proven"))
    (suite,) = ElementTree.fromstring(junit.of_crashed_run(run))
    assert {(case.get("classname"), case.get("name")): [part.tag for part in case][1:] for case in suite} == {
        ("a", "test_a"): [],
        ("suites.nodes.test_power_loss", "test_power_loss[other-1]"): ["failure"],
        ("a", "test_b"): ["skipped"],
        ("pveha", "run"): ["failure"],
    }
    assert [suite.get(name) for name in ("tests", "failures", "errors", "skipped")] == ["4", "2", "0", "1"]
