"""A guest that somebody else stops is no crash of ours. In doubt, a stop is ours."""

import pytest

from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.stops_by_others import stopped_by_others
from pytest_pveha.results.report import downtime
from pytest_pveha.results.report.verdict_values import read_verdict
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, ns, runs, seen, task, task_line

WORKER = "vm:902"
MOVED = Entry("change", {"change": "move-1", "state": "undone", "guest": WORKER}, None)


def is_theirs(kind, node="pve2", at=100, more=(), moved_at=None):
    kept = [entry for entry in accepted_run() if entry.kind != "tasks"]
    tasks = task_line([task(kind, "902", 95, 105, node)])
    facts = gather(chained([*kept, *runs(WORKER, node, -30, at), tasks, *more]))
    if moved_at is not None:
        facts.changed_guests[WORKER] = [ns(moved_at)]
        facts.tests[TEST].faults[0].healed_at = ns(300)
    return stopped_by_others(facts, facts.tests[TEST], WORKER, (ns(at), ns(at)))


@pytest.mark.parametrize(
    ("kind", "theirs"),
    [("hastop", True), ("poweroff", True), ("qmreboot", True), ("vzdump", False), ("qmstart", False)],
)
def test_only_a_task_that_stops_the_guest_explains_its_stop(kind, theirs):
    assert is_theirs(kind) is theirs


@pytest.mark.parametrize("doubt", [{"node": "pve1"}, {"at": 400}, {"more": [MOVED]}], ids=["victim", "later", "moved"])
def test_a_stop_that_the_run_may_have_caused_is_ours(doubt):
    assert not is_theirs("poweroff", **doubt)


@pytest.mark.parametrize(("moved_at", "theirs"), [(-60, True), (90, False)])
def test_a_colleague_may_stop_a_guest_that_was_moved_before_the_fault(moved_at, theirs):
    assert is_theirs("hastop", moved_at=moved_at) is theirs


@pytest.mark.parametrize("moved_at", [None, -60, 90])
def test_a_forced_stop_is_somebody_elses_while_ha_asks_for_none(moved_at):
    """Terraform takes a VM out of HA, and stops it before it destroys it."""
    assert is_theirs("qmstop", moved_at=moved_at)


def test_a_forced_stop_that_ha_or_a_fault_may_have_caused_is_ours():
    stopping = seen(f"service/{WORKER}", "started@pve2", "request_stop@pve2", 90, 92)
    assert not is_theirs("qmstop", more=[stopping])
    assert not is_theirs("qmstop", node="pve1")


def test_people_read_only_what_the_run_cost():
    verdict = {
        "stops": [{"guest": WORKER, "crashes": 2, "restarts": 1, "by_others": {"crashes": 1, "restarts": 1}}],
        "downtime": [{"low": 200, "by_others": True}, {"low": 30}],
    }
    stored = read_verdict(verdict)
    assert [(row.ours.crashes, row.ours.restarts) for row in stored.stops] == [(1, 0)]
    assert [outage.low for outage in downtime.ours(stored.downtime)] == [30]
