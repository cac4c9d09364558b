"""The record's rows about the scenarios say no more than the results that count."""

from typing import Any

import pytest

from pytest_pveha.acceptance.earlier_records import scenarios_in
from pytest_pveha.acceptance.folder import write_record
from pytest_pveha.acceptance.record_text import SCENARIO_ROWS, document
from pytest_pveha.acceptance.scenario_rows import scenario_rows
from pytest_pveha.acceptance.scenario_table import SCENARIOS
from pytest_pveha.acceptance.stored_record import ScenarioRow
from pytest_pveha.judge.classic import CLASSICS
from pytest_pveha.results.history.present_site import CheckAnswer, PresentSite
from pytest_pveha.terms import left_out, scenarios
from tests.support.report_samples import found
from tests.unit.acceptance.conftest import NODES, OTHERS, Lab
from tests.unit.acceptance.test_changing_site import web_now
from tests.unit.acceptance.test_completeness import answers, passed, turns
from tests.unit.acceptance.test_what_counts import look

WATCHDOG = "suites/nodes/test_watchdog.py::test_killed_daemon_resets_its_node"
DEVICE = "suites/quorum/test_qdevice_loss.py::test_cluster_spares_the_quorum_device"


def rows(lab: Lab, **more: Any) -> dict[str, ScenarioRow]:
    return {row.id: row for row in scenario_rows(lab.status(**more))}


def reset(lab: Lab, node: str, *, fault: str = "daemon-killed", measure: str = "reset_after", **more: Any) -> None:
    test = f"{WATCHDOG}[{node}]"
    lab.run(test=test, node=node, fault=fault, judged=passed(test, measure, 9, **more))


def test_the_table_names_what_exists_and_each_scenario_has_a_row() -> None:
    assert {part for row in SCENARIOS for need in row.needs for part in need.parts} <= scenarios.PARTS.keys()
    assert {row.id for row in SCENARIOS if row.classic} == {classic.id for classic in CLASSICS}
    without_row = {name for name in scenarios.NAMES if not any(row.concerns(name) for row in SCENARIOS)}
    assert without_row == {"readiness", "update"}


def test_only_what_applies_has_a_row(lab: Lab) -> None:
    lab.run(not_selected=[{"id": f"{WATCHDOG}[other-1]"}], not_applicable=[*OTHERS, {"id": DEVICE, "reason": "none"}])
    states = {key: row.state for key, row in rows(lab).items()}
    assert states["watchdog"] == "not tested"
    assert states.keys().isdisjoint({"quorum-device", "restore", "stretched"})


def test_what_the_design_rules_out_is_named(lab: Lab) -> None:
    lab.run(not_applicable=[*OTHERS, left_out.row(DEVICE, "", left_out.RULED_OUT(why="it has no votes to spare"))])
    row = rows(lab)["quorum-device"]
    assert row.state == "not proven yet"
    assert "no votes to spare" in row.why


def test_each_node_means_each_and_the_row_expires_with_the_oldest(lab: Lab) -> None:
    reset(lab, "pve1")
    reset(lab, "pve2")
    row = rows(lab)["watchdog"]
    assert (row.state, "pve3" in row.why, row.until) == ("not proven yet", True, None)
    reset(lab, "pve3")
    row = rows(lab)["watchdog"]
    assert (row.state, row.run, row.until) == ("proven", "r1", "2026-03-31")
    row = rows(lab, days=59)["watchdog"]
    assert (row.state, "pve1" in row.why) == ("not proven yet", True)


@pytest.mark.parametrize("lacking", [{"fault": "kernel-crash"}, {"measure": "write_stall"}])
def test_a_pass_without_the_parts_evidence_proves_nothing(lab: Lab, lacking: dict[str, str]) -> None:
    for node in NODES:
        reset(lab, node, **lacking)
    assert rows(lab)["watchdog"].state == "not proven yet"


@pytest.mark.parametrize(("verdict", "state"), [("rejected", "failed"), ("inconclusive", "can't tell")])
def test_a_related_test_can_fail_a_proven_row(lab: Lab, verdict: str, state: str) -> None:
    for node in NODES:
        reset(lab, node)
    hang = "suites/nodes/test_hang.py::test_hang_of_one_node[other-1]"
    lab.run(test=hang, fault="daemons-frozen", judged=passed(hang, "recovery_time", verdict=verdict))
    row = rows(lab)["watchdog"]
    assert (row.state, row.run) == (state, "r4")


@pytest.mark.parametrize(("blocks", "state"), [(True, "not proven yet"), (False, "proven")])
def test_no_failure_is_proven_while_a_check_blocks_the_cluster(lab: Lab, blocks: bool, state: str) -> None:
    for node in NODES:
        reset(lab, node)
    stopped = CheckAnswer("ha-active", (found("no LRM runs"),), blocks=blocks)
    assert rows(lab, **look(stopped))["watchdog"].state == state


def waive(lab: Lab, test: str) -> None:
    lab.blocks["waivers"] = [{"test": test, "reason": "later", "owner": "me", "expires": "2027-01-01"}]


def test_a_waived_rejection_proves_nothing(lab: Lab) -> None:
    for node in NODES:
        reset(lab, node)
    hang = "suites/nodes/test_hang.py::test_hang_of_one_node[other-1]"
    lab.run(test=hang, fault="daemons-frozen", judged=passed(hang, "recovery_time", verdict="rejected"))
    waive(lab, hang)
    assert rows(lab)["watchdog"].state == "not proven yet"


def test_a_waived_check_proves_nothing(lab: Lab) -> None:
    test = "suites/readiness/test_organisation.py::test_runbook_is_known"
    lab.run(not_selected=[{"id": test}])
    waive(lab, test)
    assert rows(lab, **look(CheckAnswer("runbook")))["runbook"].state == "not proven yet"


@pytest.mark.parametrize(("without_bmc", "state"), [([], "proven"), (["pve3"], "not proven yet")])
def test_a_bmc_that_came_after_the_test_is_untried(lab: Lab, without_bmc: list[str], state: str) -> None:
    test = "suites/fencing/test_fence_paths.py::test_every_node_reaches_every_bmc"
    lab.run(test=test, judged=passed(test, "broken_paths", 0), without_bmc=without_bmc)
    assert rows(lab)["fence-command"].state == state


def test_a_restart_in_time_needs_each_guest(lab: Lab) -> None:
    lab.run()
    assert rows(lab)["power-cut"].state == "not proven yet"
    turns(lab, **answers())
    assert rows(lab)["power-cut"].state == "proven"


def test_a_first_acceptance_is_no_repetition(lab: Lab) -> None:
    turns(lab, **answers())
    assert rows(lab)["repetition"].state == "not tested"
    turns(lab, **answers())
    assert rows(lab)["repetition"].state == "proven"
    assert rows(lab, days=90)["repetition"].state == "not proven yet"


@pytest.mark.parametrize(
    ("check", "state"),
    [
        (CheckAnswer("runbook"), "proven"),
        (CheckAnswer("runbook", is_answered=False), "not tested"),
        (CheckAnswer("runbook", (found("nobody has read it").at("warning"),)), "not proven yet"),
        (CheckAnswer("runbook", (found("nobody has read it"),)), "failed"),
    ],
)
def test_todays_check_answers_for_the_runbook(lab: Lab, check: CheckAnswer, state: str) -> None:
    lab.run()
    assert rows(lab, **look(check))["runbook"].state == state


@pytest.mark.parametrize(("restarts", "state"), [(True, "proven"), (False, "not proven yet")])
def test_local_storage_is_not_proven_while_a_guest_would_stay_down(lab: Lab, restarts: bool, state: str) -> None:
    turns(lab)
    guests = web_now(restarts=restarts, why="" if restarts else "no other node is allowed")
    assert rows(lab, **look(CheckAnswer("disks"), guests=guests))["local-storage"].state == state


def test_the_rows_are_stored_and_printed_whole(lab: Lab) -> None:
    lab.run()
    record = lab.combined()
    (table,) = (table for table in document(record, grouped=True).tables if table.title == SCENARIO_ROWS)
    assert table.whole
    assert [cells[0] for cells in table.rows] == [row["name"] for row in record.to_json()["scenarios"]]


@pytest.mark.slow
def test_a_report_takes_the_rows_of_an_intact_record_that_has_its_run(lab: Lab) -> None:
    run = lab.run()
    record = write_record(lab.reports, lab.inventory(), PresentSite()).folder
    assert "power-cut" in {row["id"] for row in scenarios_in(record, run.name)}
    assert scenarios_in(record, lab.run().name) == []
    (record / "acceptance.html").write_text("changed")
    assert scenarios_in(record, run.name) == []
