"""What has happened since the runs: for the record, and for a job that runs only if it is due."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
import yaml

from pytest_pveha.acceptance.record_text import document
from pytest_pveha.acceptance.repetition import due_run
from pytest_pveha.acceptance.status import read_status
from pytest_pveha.acceptance.stored_record import WarningRow
from pytest_pveha.logbook.evidence.manifest import digest, write_manifest
from pytest_pveha.results.comparison.changes import updates
from pytest_pveha.results.history import History
from pytest_pveha.run import run_list
from pytest_pveha.run.read_present_site import PresentSite, unseen
from pytest_pveha.run.run_list import ListedRun
from pytest_pveha.run.selection.waivers import deleted_tests
from tests.unit.acceptance.conftest import NODES, POWER, Lab
from tests.unit.acceptance.test_completeness import finish, turns
from tests.unit.acceptance.test_record import KILLED, PASSED, how_far, power

ELSEWHERE = ListedRun("e1", "20260101T090000Z-e1", "rejected", "0" * 64)
SOFTWARE = {node: {"firmware": f"of {node}", "packages": {"swtpm": "1"}} for node in NODES}
MINE = "test_mine.py::test_try"


def is_due(lab: Lab, *, days: int = 31, test: str = POWER, node: str = "pve1", **present: Any) -> bool:
    now = datetime(2026, 1, 1, 12, tzinfo=UTC) + timedelta(days=days)
    status = read_status(lab.reports, lab.inventory(), PresentSite(**present), now)
    return bool(due_run(status, [test], node.split()).reasons)


@pytest.mark.parametrize(
    ("present", "stale"),
    [
        ({"nodes": frozenset(NODES), "pve": dict.fromkeys(NODES, "9.1.9"), "software": SOFTWARE}, False),
        ({"software": {"pve2": SOFTWARE["pve2"]}}, False),
        ({"software": {"pve2": SOFTWARE["pve2"] | {"packages": {"swtpm": "2"}}}}, True),
        ({"pve": {"pve1": "9.2.1"}}, True),
        ({"nodes": frozenset({*NODES, "pve4"})}, True),
        ({"nodes": frozenset(NODES[:2])}, True),
        ({"runs": [ELSEWHERE]}, True),
        ({"runs": [replace(ELSEWHERE, verdict="", journal_sha256="")]}, True),
        ({"runs": [replace(ELSEWHERE, verdict="accepted (partial)")]}, False),
        ({"runs": [replace(ELSEWHERE, folder="20251231T090000Z-e1")]}, False),
    ],
)
def test_what_makes_the_record_stale_makes_a_run_due(lab: Lab, present: dict[str, Any], stale: bool) -> None:
    lab.run(software=SOFTWARE)
    assert how_far(lab.record(**present)) == ("not proven" if stale else PASSED)
    assert is_due(lab, **present) == stale


def test_a_run_is_due_for_a_new_test_or_node_and_before_the_quarter_ends(lab: Lab) -> None:
    assert is_due(lab)
    lab.run()
    assert [is_due(lab, days=80), is_due(lab, days=81)] == [False, True]
    assert is_due(lab, test=KILLED)
    assert is_due(lab, node="pve2")
    lab.run("no")
    assert is_due(lab)


def test_what_the_job_cannot_remedy_is_not_due(lab: Lab) -> None:
    """A stale test outside its selection, and nodes that it never reaches."""
    lab.run(test=KILLED, node="pve3")
    lab.run(pve={"pve1": "9.2.1"})
    assert [is_due(lab, node=nodes) for nodes in ("pve1", "", "pve1 pve2")] == [False, False, True]


def test_a_failed_step_is_due_until_each_node_has_had_a_turn(lab: Lab) -> None:
    lab.run("no", test="return[pve1]")
    for due in (True, True, False):
        lab.run()
        assert is_due(lab) == due


@pytest.mark.parametrize(("later", "verdict"), [("all", PASSED), ("pve2", "rejected")])
def test_a_trial_of_all_nodes_replaces_that_of_one(lab: Lab, later: str, verdict: str) -> None:
    lab.run()
    lab.run("no", test="network_trial[pve1]")
    lab.run(test=f"network_trial[{later}]")
    record = lab.record()
    assert (how_far(record), bool(record["earlier_rejections"])) == (verdict, verdict == PASSED)


@pytest.mark.parametrize(("rto", "in_time"), [("4 min", "yes"), ("3 min", "unknown")])
def test_a_guests_expected_recovery_must_meet_a_tightened_rto(lab: Lab, rto: str, in_time: str) -> None:
    turns(lab)
    assert lab.promise(rto).record()["come_back"]["guests"][0]["in_time"] == in_time


def test_a_rejection_in_another_folder_stays_on_page_one(lab: Lab) -> None:
    lab.run()
    lab.run()
    summary = document(lab.combined(runs=[ELSEWHERE]), grouped=True).summary
    assert how_far(lab.record(runs=[ELSEWHERE])) == PASSED
    assert summary.notes[-2:] == ("Runs that are missing or unusable: 1.", "Rejected runs among them: 1.")


def test_a_folder_must_have_the_listed_digest(lab: Lab) -> None:
    lab.run()
    folder = lab.run()
    listed = ListedRun("r2", folder.name, "accepted", digest(folder / "journal.jsonl"))
    assert power(lab.record(runs=[listed])) == ("accepted", "r2")
    assert power(lab.record(runs=[replace(ELSEWHERE, run="r2", folder=folder.name)])) == ("stale", "r1")


def test_the_list_is_bounded_and_survives_a_damaged_line(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PVEHA_STATE", str(lab.path.parent / "state"))
    monkeypatch.setattr(run_list, "MOST", 2)
    inventory = lab.inventory()
    for name in ("a", "b", "e1"):
        run_list.add_on_this_machine(inventory, ListedRun(name, name))
    (path,) = lab.path.parent.glob("state/runs/*")
    path.write_text(f'[]\n{path.read_text()}{{"run": ')
    run_list.add_on_this_machine(inventory, ELSEWHERE)
    assert unseen(inventory, "no route").runs == [ListedRun("b", "b"), ELSEWHERE]


def test_a_node_that_only_the_inventory_has_is_not_accepted(lab: Lab) -> None:
    lab.run()
    lab.blocks["nodes"]["pve4"] = {}
    record = lab.record()
    assert (how_far(record), record["unseen_nodes"]) == ("not proven", ["pve4"])
    assert "No run has seen pve4." in document(lab.combined(), grouped=True).summary.notes


@pytest.mark.parametrize(("version", "verdict"), [("9.0", "accepted"), ("9.1", "accepted"), ("9.2", "stale")])
def test_without_a_connection_the_inventory_can_tell_of_an_update(lab: Lab, version: str, verdict: str) -> None:
    lab.run()
    lab.blocks["site"]["version"] = version
    assert power(lab.record()) == (verdict, "r1")


@pytest.mark.parametrize("tier", ["gold", "silver", "new"])
@pytest.mark.parametrize(("rto", "verdict"), [("2 min", "stale"), ("3 min", "accepted")])
def test_test_guests_must_meet_the_strictest_tier(lab: Lab, tier: str, rto: str, verdict: str) -> None:
    lab.run(guest="vm:9100", spare=True)
    lab.blocks["objectives"]["tiers"][tier] = {"rto": rto}
    assert power(lab.record()) == (verdict, "r1")


@pytest.mark.parametrize(
    ("audit", "later", "verdict"),
    [
        ("cant_tell", [], PASSED),
        ("cant_tell", [{"id": MINE}], "inconclusive"),
        ("cant_tell", [{"id": "test_mine.py"}], "inconclusive"),
        ("no", [], "rejected"),
    ],
)
def test_a_removed_test_counts_only_if_it_was_rejected(lab: Lab, audit: str, later: list[Any], verdict: str) -> None:
    lab.run(audit, test=MINE)
    lab.run(not_selected=later)
    record = lab.record()
    assert (how_far(record), bool(record["removed_tests"])) == (verdict, verdict == PASSED)


@pytest.mark.parametrize("audit", ["no", "cant_tell"])
def test_the_printed_waiver_ends_the_result_of_a_deleted_test(lab: Lab, audit: str) -> None:
    lab.run()
    lab.run(audit, test=MINE)
    file = lab.inventory().path.with_name("test_mine.py")
    file.write_text("def test_try(): ...")
    assert "waivers:" not in finish(lab).steps[0].commands
    file.write_text("def test_try_another(): ...")
    assert how_far(lab.record()) != PASSED
    lab.blocks.update(yaml.load("\n".join(finish(lab).steps[0].commands), yaml.BaseLoader))
    assert how_far(lab.record()) == PASSED


def test_a_waiver_may_name_a_missing_test_only_if_it_is_an_own_one_that_did_not_pass() -> None:
    passed = {"test_mine.py::test_good": "today"}
    history = History(tried={MINE: "today", KILLED: "today", **passed}, accepted=passed)
    assert deleted_tests(history, []) == {MINE}
    assert deleted_tests(history, ["test_moved.py::test_try"]) == set()


def test_the_pages_have_nodes_ticket_and_sentences(lab: Lab) -> None:
    lab.run(node="pve3")
    folder = lab.run(pve={"pve1": "9.2.1"}, not_selected=[{"id": KILLED, "title": "HA restarts a killed guest."}])
    (folder / "environment.json").write_text('{"ticket": "CHG-1"}')
    write_manifest(folder)
    warning = {"code": "softdog", "headline": "pve1 has no hardware watchdog", "run": "r2", "at": "2026-01-02"}
    page = document(replace(lab.combined(unchecked=["No route."]), warnings=[WarningRow(**warning)]), grouped=True)
    summary = page.summary
    assert summary.scope[1] == ("Nodes tested", "1 of 3", "Not proven yet: pve2 and pve3.")
    assert (summary.facts["Change ticket"], summary.notes[0]) == ("CHG-1", "No route.")
    assert "The last test of pve3 no longer counts." in summary.notes
    assert (" 1 warning for" in summary.notes[-1], "pve1 has no hardware watchdog." in str(page.tables)) == (True, True)
    assert "HA restarts a killed guest." not in str(page.tables)


def test_a_package_that_an_earlier_version_did_not_ask_about_is_no_update() -> None:
    old = {"package corosync": "1"}
    new = {"package corosync": "1", "package lvm2": "1"}
    assert updates(old, new) == []
    assert updates(new, new | {"package frr": "1"}) == ["frr: none → 1"]
