"""Which results count, and what a record never hides."""

import shutil
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.acceptance.record_text import document
from pytest_pveha.acceptance.sealed_runs import Result
from pytest_pveha.terms import left_out
from pytest_pveha.terms.finding import Code
from pytest_pveha.terms.verdicts import Outcome
from tests.support.journal_builder import Entry
from tests.unit.acceptance.conftest import OTHERS, POWER, Lab

PASSED = "only nodes and guests are left"
KILLED = "suites/guests/test_each_guest.py::test_killed[vm:101]"


def how_far(record: dict[str, Any]) -> str:
    """Return the record's verdict, or ``PASSED`` if that is "not proven" only for further nodes and guests."""
    rows = record["completeness"]["requirements"]
    other_states = {row["state"] for row in rows if row["kind"] not in ("node", "guest")}
    if record["verdict"] == "not proven" and other_states == {"proven"}:
        return PASSED
    return record["verdict"]


def power(record: dict[str, Any]) -> tuple[str, str]:
    (row,) = (row for row in record["classic"] if row["id"] == "power-cut")
    return row["verdict"], row["run"]


def relaxed(lab: Lab) -> list[tuple[object, ...]]:
    return [(row["old"], row["new"], row["run"]) for row in lab.record()["relaxed"]]


def test_the_newest_result_counts_and_the_way_to_it_is_listed(lab: Lab) -> None:
    """Also if one run was made from a clone, and the other from an installation."""
    lab.promise("2 min").run()
    assert how_far(lab.record()) == "rejected"
    lab.promise("10 min")
    assert (how_far(lab.record()), relaxed(lab)) == (PASSED, [(120, 600, None)])
    lab.run(test=f"pytest_pveha/{POWER}")
    record = lab.record()
    assert (how_far(record), power(record), relaxed(lab)) == (PASSED, ("accepted", "r2"), [(120, 600, "r2")])
    assert [(row["id"], row["run"]) for row in record["earlier_rejections"]] == [(POWER, "r1")]
    lab.run("no")
    assert power(lab.record()) == ("rejected", "r3")


@pytest.mark.parametrize(
    ("first", "second", "verdict"),
    [
        ("yes", {"test": None}, PASSED),
        ("no", {"test": None}, "rejected"),
        ("yes", {"audit": "cant_tell"}, "inconclusive"),
        ("no", {"audit": "cant_tell"}, "rejected"),
        ("no", {"node": "pve3"}, "rejected"),
        ("no", {"guest": "vm:9100", "spare": True}, PASSED),
        ("no", {"test": None, "pve": {"pve1": "9.2.1"}}, "rejected"),
        ("yes", {"test": None, "pve": {"pve1": "9.2.1"}}, "not proven"),
        ("yes", {"test": None, "pve": {"pve1": "unknown"}}, PASSED),
        ("yes", {"test": None, "scope": "watch"}, "not proven"),
        ("yes", {"audit": "no", "test": KILLED}, "rejected"),
        ("yes", {"audit": "no", "cluster": "another"}, PASSED),
    ],
)
def test_what_a_later_run_changes(lab: Lab, first: str, second: dict[str, Any], verdict: str) -> None:
    """Only a clear result on the same node ends a rejection. An update ends an acceptance."""
    lab.run(first)
    lab.run(**second)
    assert how_far(lab.record()) == verdict


@pytest.mark.parametrize(
    ("state", "first_node", "verdict"),
    [("done", "9.2.1", PASSED), ("unproven", "9.2.1", "not proven"), ("done", "9.2.2", "not proven")],
)
def test_a_stopped_update_counts_when_the_rest_is_proven(lab: Lab, state: str, first_node: str, verdict: str) -> None:
    def rows(**states: str) -> tuple[Entry, ...]:
        return tuple(Entry("update.node", {"node": node, "state": one}) for node, one in states.items())

    lab.run(pve={"pve1": "9.2.1", "pve2": "9.1.9"}, more=rows(pve1="done", pve2="waiting"))
    lab.run(test=None, pve={"pve1": first_node, "pve2": "9.2.1"}, more=rows(pve1="done", pve2=state))
    assert how_far(lab.record()) == verdict


@pytest.mark.parametrize("other", [{"guest": "vm:102"}, {"guest": "vm:9100", "spare": True}])
def test_a_guests_rejection_stays_until_that_guest_passes(lab: Lab, other: dict[str, Any]) -> None:
    lab.promise("2 min").run(objectives={})  # so the longer RTO doesn't end the rejection by itself
    lab.promise("5 min").run(**other)
    record = lab.record()
    assert power(record) == ("rejected", "r1")
    assert ("test guests" in record["classic"][1]["note"]) == ("spare" in other)
    lab.run(node="pve3")
    assert how_far(lab.record()) == PASSED


def test_page_one_says_that_test_guests_were_measured(lab: Lab) -> None:
    """One test guest answers for another."""
    lab.promise("2 min").run(guest="vm:9100", spare=True)
    lab.promise("5 min").run(guest="vm:9101", spare=True)
    summary = document(lab.combined(), grouped=True).summary
    assert summary.verdict == "not proven"
    assert summary.sentence.endswith("on pve1, measured with test guests. The acceptance is not complete yet.")
    assert how_far(lab.record()) == PASSED
    lab.run()
    assert "test guests" not in document(lab.combined(), grouped=True).summary.sentence


def test_a_fault_of_a_production_guest_is_not_credited_to_test_guests() -> None:
    targets = {"restore": ["vm:101"], "own restore": ["vm:9100"], "power cut": ["pve1"]}
    run: Any = SimpleNamespace(spared=True, production={"vm:101"}, entry=SimpleNamespace(targets=targets))
    assert [Result.implied(run, name, Outcome.ACCEPTED).on_test_guests for name in targets] == [False, True, True]


@pytest.mark.parametrize(("every", "verdict"), [("31 days", "stale"), ("32 days", "accepted")])
def test_a_result_lasts_as_long_as_the_schedule_allows(lab: Lab, every: str, verdict: str) -> None:
    team = {"runbook": "lab.yml", "acknowledged_by": "a", "acknowledged_on": "2026-01-01", "on_call": "b"}
    lab.blocks["organisation"] = {**team, "revalidate_every": every}
    lab.run()
    assert power(lab.record()) == (verdict, "r1")


@pytest.mark.parametrize(("rto", "verdict"), [("2 min", "stale"), ("3 min", "accepted")])
def test_a_result_must_meet_a_tightened_objective(lab: Lab, rto: str, verdict: str) -> None:
    lab.run()
    assert (power(lab.promise(rto).record()), relaxed(lab)) == ((verdict, "r1"), [])


@pytest.mark.parametrize(
    ("before", "after", "rows"),
    [
        ({}, {"scenarios": {"power_loss_of_one_node": {"gold": {"rto": "9 min"}}}}, [(300, 540, None)]),
        ({}, {"fence_margin": "5 s"}, [(20, 5, None)]),
        ({}, {"fence_margin": "25 s", "rebuild_time": "1 h"}, []),
        ({"rebuild_time": "1 h"}, {}, [(3600, None, None)]),
        ({"migrate_before_reboot": True}, {}, [(True, False, None)]),
    ],
)
def test_every_kind_of_objective_is_compared(lab: Lab, before: Any, after: Any, rows: list[object]) -> None:
    tiers = lab.blocks["objectives"]
    lab.blocks["objectives"] = tiers | before
    lab.run()
    lab.blocks["objectives"] = tiers | after
    assert relaxed(lab) == rows


def test_a_guest_in_a_lower_tier_or_in_none_is_relaxed(lab: Lab) -> None:
    lab.run()
    lab.blocks["guests"] = [{"id": "vm:101", "tier": "silver"}]
    assert relaxed(lab) == [(300, 480, None), (300, None, None)]


def test_a_limit_that_only_the_claims_show_is_relaxed(lab: Lab) -> None:
    lab.promise("2 min").run(objectives={})
    lab.promise("5 min").run(objectives={})
    assert set(relaxed(lab)) == {(120, 300, "r2")}


def test_a_lowered_level_stays_on_record(lab: Lab) -> None:
    lab.run(levels=[{"code": "needs", "level": "warning", "reason": "known"}])
    assert [(row["code"], row["run"], row["in_force"]) for row in lab.record()["lowered"]] == [("needs", "r1", False)]


@pytest.mark.parametrize(("expires", "holds"), [("2026-02-03", True), ("2026-01-30", False)])
def test_a_waiver_holds_until_it_expires(lab: Lab, expires: str, holds: bool) -> None:
    lab.run()
    lab.run("no", test=KILLED)
    lab.blocks["waivers"] = [{"test": KILLED, "reason": "old", "owner": "me", "expires": expires}]
    record = lab.record()
    assert how_far(record) == (PASSED if holds else "rejected")
    assert (record["waivers"][0]["in_force"], len(record["earlier_rejections"])) == (holds, holds)


def test_untested_classics_prevent_acceptance_and_other_tests_are_listed(lab: Lab) -> None:
    lab.run(not_applicable=OTHERS[1:], not_selected=[OTHERS[0], {"id": KILLED, "reason": "preset quick"}])
    assert how_far(lab.record()) == "not proven"
    lab.run()
    record = lab.record()
    assert how_far(record) == PASSED
    assert record["never_tested"] == [{"id": KILLED, "reason": "preset quick"}]


def test_a_continued_run_keeps_the_reason_why_a_test_never_ran(lab):
    spared = left_out.SPARES_PRODUCTION(mode="spare")
    lab.run(not_asked=[left_out.row(KILLED, "", spared)])
    lab.run(not_selected=[left_out.row(KILLED, "", left_out.NOT_CONTINUED())])
    assert lab.record()["never_tested"] == [{"id": KILLED, "reason": spared.text}]


@pytest.mark.parametrize(("why", "verdict"), [(left_out.RULED_OUT, PASSED), (left_out.NOT_APPLICABLE, "not proven")])
def test_repeating_a_part_keeps_what_the_live_site_ruled_out(lab: Lab, why: Code, verdict: str) -> None:
    """A test that only the inventory excluded is due as soon as a run lists it."""
    lab.run(not_applicable=[left_out.row(OTHERS[0]["id"], "", why(why="no guest")), *OTHERS[1:]])
    lab.run(not_applicable=OTHERS[1:], not_selected=OTHERS[:1])
    assert how_far(lab.record()) == verdict


def test_a_covering_run_leaves_targets_unproven(lab: Lab) -> None:
    lab.run(scope="covering", not_asked=[{"id": KILLED, "reason": "covered"}])
    record = lab.record()
    assert how_far(record) == PASSED
    assert record["never_proven"] == [{"fault": "power-cut", "targets": ["pve2", "pve3"]}]


def test_a_site_without_any_classic_test_is_not_accepted(lab: Lab) -> None:
    lab.run(test=KILLED, not_applicable=[*OTHERS, {"id": POWER}])
    assert how_far(lab.record()) == "not proven"


def kill(folder: Path) -> None:
    (folder / "MANIFEST").unlink()
    journal = folder / "journal.jsonl"
    journal.write_text("".join(journal.read_text().splitlines(keepends=True)[:-1]))


@pytest.mark.parametrize("known_by", ["store", "next run"])
@pytest.mark.parametrize("lose", [shutil.rmtree, kill, lambda folder: (folder / "verdict.json").write_text("{}")])
def test_losing_a_rejected_run_accepts_nothing(lab: Lab, lose: Callable[[Path], object], known_by: str) -> None:
    lab.run()
    rejected = lab.run("no")
    _ = lab.record() if known_by == "store" else lab.run(test=None)
    lose(rejected)
    assert power(lab.record()) == ("stale", "r1")
    lab.run()
    record = lab.record()
    assert how_far(record) == PASSED
    assert [(row["name"][-2:], row["verdict"]) for row in record["unusable"]] == [("r2", "rejected")]


def test_harmless_gaps_are_only_named(lab: Lab) -> None:
    """An accepted run that is gone, and a folder without a result."""
    lab.run()
    shutil.rmtree(lab.run())
    (lab.run(test=None).parent / "notes").mkdir()
    record = lab.record()
    assert (how_far(record), [row["name"] for row in record["unusable"]]) == (PASSED, ["r2", "notes"])


def test_each_incident_is_listed_once(lab: Lab) -> None:
    lab.run()
    lab.incident("1", "2026-01-02T08:00:10Z", "2026-01-09T10:00:00Z")
    (lab.incident("2", "2026-01-09T10:00:30Z") / "added").touch()
    (lab.incident("3", "2026-01-10T10:00:00Z") / "incident.json").write_text("{}")
    record = lab.record()
    listed = [(row["folder"], row["during_run"]) for row in record["incidents"]]
    assert listed == [("incidents/2", None), ("incidents/1", "r1")]
    assert [row["name"] for row in record["unusable"]] == ["incidents/3"]


def test_an_analysis_that_was_never_sealed_is_no_damaged_evidence(lab: Lab) -> None:
    lab.run()
    (lab.incident("1", "2026-01-09T10:00:00Z") / "MANIFEST").unlink()
    record = lab.record()
    assert (record["incidents"], record["unusable"]) == ([], [])


def test_a_classic_test_without_a_result_says_what_stopped_it(lab: Lab) -> None:
    unselected = [{"id": POWER.replace("other-1", "crm-master"), "reason": "preset quick"}]
    lab.run(test=None, selected=[], not_selected=unselected)
    assert lab.status().evidence.why_never("power-cut/one-node") == "preset quick"
    lab.run(test=None, not_selected=unselected)
    assert lab.status().evidence.why_never("power-cut/one-node").startswith("the test didn't run")
