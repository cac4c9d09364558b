"""When an acceptance is complete, what the next command is, and when a job has nothing left to do."""

import json
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha import __version__
from pytest_pveha.acceptance.advice import after_run
from pytest_pveha.acceptance.repetition import DueRun, due_run
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import UsageError
from pytest_pveha.inventory.consent import node_digest
from pytest_pveha.logbook.evidence.manifest import MANIFEST, write_manifest
from pytest_pveha.run.evacuations import MOVES_UNKNOWN, STOPS_NOT_GRANTED
from pytest_pveha.run.read_present_site import HaGuest
from pytest_pveha.scenario.target_needs import ha_guests
from pytest_pveha.terms import left_out
from pytest_pveha.terms.completeness import Completeness, Kind, State
from pytest_pveha.terms.finding import Finding
from tests.support.journal_builder import Entry
from tests.unit.acceptance.conftest import NODES, NOW, OTHERS, POWER, Lab, restore_test
from tests.unit.acceptance.test_record import KILLED, relaxed

QUICK = "pveha run lab.yml --preset quick"
JOB = "pveha run lab.yml --preset acceptance --if-due"
SEEN = {"hardware": "passed", "network": "passed", "storage": "passed"}
UNTIMED = {"boot": None, "in_time": "unknown", "result": "not shown"}
BACKUP = {"storage": "pbs", "restore": {"ids": [9000, 9009]}}
CONSENT = {
    "destructive": True,
    "cluster": "lab",
    "granted_by": "Operations",
    "ticket": "CHG-1",
    "purpose": "quick",
    "node_digest": node_digest(NODES),
    "not_before": "2026-01-01T00:00:00Z",
    "not_after": "2027-01-01T00:00:00Z",
    "faults": ["power", "network", "restore", "test-guests"],
    "targets": "all",
}


@pytest.fixture(autouse=True)
def spared(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(lab.path.parent)
    monkeypatch.setenv("PVEHA_STATE", str(lab.path.parent / "state"))
    lab.blocks |= {"test_guests": {"ids": [9100, 9139]}, "production": "spare"}


def booted(low: float, high: float, **more: Any) -> dict[str, Any]:
    """Return the part of a verdict's row with a boot of that length. The failover adds 120 to 205 s.

    Its probes have responded after its restart, and a copy has shown that it starts alone.
    """
    boot = {"low": low, "high": high, "run": "r0", "by": "restart", "nodes": ["pve2"], "ended": True}
    return {"boot": boot | {"lacked_alone": []} | more}


def answers(db: dict[str, Any] | None = None, web: dict[str, Any] | None = None) -> dict[str, Any]:
    """Return a verdict's answers for the two guests. By default both would be back in time."""
    fine = {"ha": True, "nodes": ["pve2"], "why": "", "doubt": "", "shown": SEEN, "rto": 300, **booted(20, 20)}
    fine |= {"expected": [140, 225], "in_time": "yes", "result": "accepted"}
    guests = [
        {**fine, "guest": "vm:101", "name": "db", **(db or {})},
        {**fine, "guest": "vm:102", "name": "web", **(web or {})},
    ]
    return {"come_back": {"failovers": {"other": {"low": 120, "high": 121, "run": "r0"}}, "guests": guests}}


def turn(lab: Lab, node: str, audit: str = "yes", judged: dict[str, Any] | None = None, **opened: Any) -> Path:
    return lab.run(audit, node=node, guest="vm:9100", spare=True, judged=answers() | (judged or {}), **opened)


def turns(lab: Lab, **judged: Any) -> None:
    for node in NODES:
        turn(lab, node, judged=judged)


def passed(test: str, measure: str, seconds: float = 50, **more: Any) -> dict[str, Any]:
    """Return the tests of a verdict in which only this one ran."""
    claim = {"measure": measure, "subject": "vm:9100", "unit": "s", "censored": False, "verdict": "accepted"}
    claim |= {"value": seconds, "low": seconds, "high": seconds, "op": "at_most", "objective": 300}
    entry = {"id": test, "title": "", "verdict": "accepted", "reason": "", "findings": [], "claims": [claim]}
    return {"verdict": "accepted", "tests": [entry | more]}


def restored(lab: Lab, sid: str, *, content_checked: bool = True, **more: Any) -> None:
    test = restore_test(sid)
    others = [row for row in OTHERS if row["id"] not in test]
    judged = answers() | passed(test, "restore_time", content_checked=content_checked) | more
    lab.run(test=test, guest=sid, judged=judged, not_applicable=others, pveha=__version__)


def add_container(lab: Lab, *, instead_of_web: bool = False) -> None:
    lab.blocks["guests"][1 if instead_of_web else 2 :] = [{"id": "ct:200", "tier": "gold"}]


def restore_of(sid: str) -> str:
    return f"pveha run lab.yml -k 'test_restored_beside and ([{sid}])' --pveha-restore-all"


def passing_over(why: Finding) -> dict[str, Any]:
    return {"not_proven": [{"id": "node passed over", "reason": why.text, "finding": why.to_json()}]}


def finish(lab: Lab, *accepted: str, **present: Any) -> Completeness:
    return Completeness.from_json(lab.record(*accepted, **present)["completeness"])


def open_(lab: Lab, *accepted: str, **present: Any) -> dict[str, str]:
    return {one.id: one.state for one in finish(lab, *accepted, **present).open}


def commands(lab: Lab, **present: Any) -> list[str]:
    return [command for step in finish(lab, **present).steps for command in step.commands]


def due(lab: Lab, node: str, *more: str, days: int = 0, **present: Any) -> DueRun:
    return due_run(lab.status(days=days, **present), [POWER, *more], [node])


def test_it_is_complete_once_every_node_has_had_its_turn(lab: Lab) -> None:
    turn(lab, "pve1")
    (step,) = finish(lab).steps
    assert (step.text, step.commands) == ("Run this twice to prove pve2 and pve3:", (QUICK,))
    assert "not complete" in finish(lab).attestation
    turn(lab, "pve2")
    assert (finish(lab).count(Kind.NODE), finish(lab).is_complete, bool(due(lab, "pve3").reasons)) == (
        (2, 3),
        False,
        True,
    )
    turn(lab, "pve3")
    assert (finish(lab).is_complete, finish(lab).steps, due(lab, "pve1")) == (True, (), DueRun())


def test_the_signer_attests_page_one_versions_and_end(lab: Lab) -> None:
    team = {"runbook": "r.md", "acknowledged_by": "a", "acknowledged_on": "2026-01-01", "on_call": "b"}
    lab.blocks["organisation"] = team
    turns(lab)
    sentence = finish(lab).attestation
    parts = ("simulated cluster lab", "limits of this record", "Proxmox VE 9.1.9")
    assert [part for part in (*parts, "until 2026-03-31") if part not in sentence] == []
    assert max(len(part.split()) for part in sentence.split(". ")) <= 20
    unchecked = finish(lab, unchecked=["No route."]).attestation
    assert "as its last run found it" in unchecked
    assert (sentence.count("2026-"), unchecked.count("2026-")) == (1, 1)
    assert [bool(due(lab, node, days=50).reasons) for node in ("pve1", "pve3")] == [True, False]


def test_after_an_update_every_node_needs_another_turn(lab: Lab) -> None:
    turns(lab)
    updated = {"pve": dict.fromkeys(NODES, "9.2.1")}
    assert set(open_(lab, **updated)) == {"power-cut", *NODES, "vm:101", "vm:102"}
    turn(lab, "pve1", **updated)
    assert (open_(lab), commands(lab)) == ({"pve2": State.MISSING, "pve3": State.MISSING}, [QUICK])
    assert due(lab, "pve2").reasons


@pytest.mark.parametrize(
    ("web", "state"),
    [
        (booted(20, 120), State.UNPROVABLE),
        ({"result": "warning", "why": "a rule pins it", "expected": None, "in_time": "unknown"}, State.FAILED),
        (booted(190, 190), State.FAILED),
        ({"result": "shown in part", "shown": SEEN | {"network": "unknown"}}, State.UNPROVABLE),
        (booted(20, 20, lacked_alone=["port 80"]), State.UNPROVABLE),
        ({"result": "not shown", "in_time": "unknown", "doubt": "it failed"}, State.MISSING),
        ({"result": "not shown", "in_time": "unknown", "rto": None}, State.MISSING),
        (UNTIMED, State.UNPROVABLE),
    ],
)
def test_only_a_positive_answer_proves_a_guest(lab: Lab, web: dict[str, Any], state: str) -> None:
    turns(lab, **answers(web=web))
    assert open_(lab) == {"vm:102": state}


def test_no_guest_is_proven_by_a_sum_without_a_measured_failover(lab: Lab) -> None:
    turns(lab, come_back=answers()["come_back"] | {"failovers": {}})
    assert open_(lab) == {"vm:101": State.UNPROVABLE, "vm:102": State.UNPROVABLE}


@pytest.mark.parametrize(("nodes", "expected"), [(["pve2"], {}), (["pve3"], {"vm:102": State.UNPROVABLE})])
def test_an_earlier_run_counts_for_the_same_recovery_node(lab: Lab, nodes: list[str], expected: dict[str, str]) -> None:
    turns(lab)
    unseen = {"result": "shown in part", "shown": SEEN | {"network": "unknown"}, "nodes": nodes}
    turn(lab, "pve1", judged=answers(web=unseen))
    assert open_(lab) == expected


def test_a_guest_that_was_still_booting_is_not_proven(lab: Lab) -> None:
    boot = {"low": 20, "high": 60, "run": "r0", "by": "copy", "nodes": ["pve2"], "unfinished": True}
    turns(lab, **answers(web={"boot": boot, "in_time": "maybe", "result": "warning"}))
    (guest,) = (row for row in lab.record()["completeness"]["requirements"] if row["id"] == "vm:102")
    assert guest["state"] != "proven"
    assert guest["why"].startswith("It was still booting when we stopped waiting")


def test_a_new_guest_reopens_it_and_the_job_only_restores_that(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    restore = restore_test("vm:103")
    turns(lab)
    restored(lab, "vm:101")
    lab.blocks["guests"].append({"id": "vm:103", "tier": "gold"})
    guests = {"vm:101": HaGuest("db", "pve1"), "vm:103": HaGuest("new", "pve1")}
    assert open_(lab, guests=guests) == {"vm:103": State.MISSING}
    selection = "-k 'test_restored_beside and ([vm:103])' --pveha-restore-all"
    assert commands(lab, guests=guests) == [f"pveha run lab.yml {selection}"]
    assert due(lab, "pve1", restore, guests=guests).only == [restore]
    assert due(lab, "pve1", guests=guests) == DueRun(is_finished=False)

    guests["vm:103"] = HaGuest("new", "pve1", has_agent=False)
    lab.blocks["consent"] = CONSENT | {"faults": ["restore", "copy-network"]}
    assert open_(lab, guests=guests) == {"vm:103": State.MISSING}
    lab.blocks["consent"] = CONSENT
    assert open_(lab, guests=guests) == {"vm:103": State.UNPROVABLE}
    assert not due(lab, "pve1", restore, guests=guests).reasons


def test_a_new_container_needs_a_turn_of_its_own_node(lab: Lab) -> None:
    turns(lab)
    add_container(lab)
    guests = {"ct:200": HaGuest("dns", "pve2")}
    assert commands(lab, guests=guests) == [f"{QUICK} --node pve2"]
    assert [bool(due(lab, node, guests=guests).reasons) for node in ("pve1", "pve2")] == [False, True]


@pytest.mark.parametrize(
    ("consent", "asks"),
    [
        ({}, False),
        ({"purpose": "night"}, False),
        ({"purpose": "update"}, True),
        ({"targets": ["pve1", "pve2"]}, True),
        ({"faults": ["power"]}, True),
    ],
)
def test_a_command_that_the_consent_lacks_comes_with_the_plan(lab: Lab, consent: dict[str, Any], asks: bool) -> None:
    lab.blocks["consent"] = CONSENT | consent
    turn(lab, "pve1")
    assert commands(lab) == ["pveha plan lab.yml --preset quick --consent"] * asks + [QUICK]


@pytest.mark.parametrize(("consent", "first"), [(None, []), (CONSENT, ["plan"])])
def test_one_acceptance_replaces_several_commands(lab: Lab, consent: dict[str, Any] | None, first: list[str]) -> None:
    lab.blocks |= {"consent": consent} if consent else {}
    turn(lab, "pve2")
    add_container(lab)
    *before, last = commands(lab, guests={"ct:200": HaGuest("dns", "pve2")})
    assert ([command.split()[1] for command in before], last) == (first, JOB)


def test_restoring_several_guests_is_wider_than_a_quick_consent(lab: Lab) -> None:
    lab.blocks |= {"consent": CONSENT, "backup": BACKUP}
    turn(lab, "pve1", judged=answers(UNTIMED, UNTIMED))
    assert commands(lab) == [QUICK]
    for node in NODES[1:]:
        turn(lab, node, judged=answers(UNTIMED, UNTIMED))
    assert [command.split()[1] for command in commands(lab)] == ["plan", "run"]


def test_the_signer_accepts_by_name_only_what_no_run_can_prove(lab: Lab) -> None:
    refusal = passing_over(STOPS_NOT_GRANTED("pve3", guests=["vm:102"], clean_stops="vm:102"))
    turn(lab, "pve1", judged=refusal | answers(web=UNTIMED))
    assert open_(lab, "pve2", "pve3") == {"pve2": State.MISSING, "pve3": State.EXCEPTED, "vm:102": State.UNPROVABLE}
    turn(lab, "pve2", judged=refusal | answers(web=UNTIMED))
    wider = ["pveha plan lab.yml --preset quick --node pve3 --consent --shutdowns", f"{QUICK} --node pve3"]
    assert commands(lab) == [*wider, "pveha acceptance lab.yml --accept pve3,web"]
    assert due(lab, "pve1") == DueRun()
    assert due(lab, "pve3").reasons
    assert not finish(lab, "pve3").is_complete
    accepted = finish(lab, "pve3", "web")
    assert (accepted.is_complete, accepted.count(Kind.NODE)) == (True, (2, 3))
    assert "I accept pve3 and web without proof" in accepted.attestation
    with pytest.raises(UsageError, match="pve3, vm:102"):
        finish(lab, "pve9")


def test_a_node_that_couldnt_be_read_is_still_missing(lab: Lab) -> None:
    turn(lab, "pve1", judged=passing_over(MOVES_UNKNOWN("pve3")))
    assert open_(lab)["pve3"] == State.MISSING


def test_a_node_without_guests_cant_be_proven_until_it_has_one(lab: Lab) -> None:
    del lab.blocks["test_guests"]
    lab.blocks["production"] = "all"
    idle = ha_guests.unproven("pve3", why="it runs no HA guest")
    lab.run(more=(Entry("plan", {"unfit_nodes": [idle.to_json()]}),))
    assert (open_(lab)["pve2"], open_(lab)["pve3"]) == (State.MISSING, State.UNPROVABLE)
    assert open_(lab, guests={"vm:101": HaGuest("db", "pve3")})["pve3"] == State.MISSING


@pytest.mark.parametrize(("isolated", "state"), [(NODES, State.MISSING), (NODES[1:], State.PROVEN)])
def test_an_isolation_is_no_power_cut(lab: Lab, isolated: tuple[str, ...], state: str) -> None:
    for node in NODES:
        folder = turn(lab, node)
        verdict = json.loads((folder / "verdict.json").read_text())
        for test in verdict["tests"] if node in isolated else ():
            test["means"] = ["isolation"]
        (folder / "verdict.json").write_text(json.dumps(verdict))
        write_manifest(folder)
    assert finish(lab).requirements[0].state == state


@pytest.mark.parametrize(("audit", "state"), [("no", State.FAILED), ("cant_tell", State.MISSING)])
def test_any_other_bad_result_keeps_it_open(lab: Lab, audit: str, state: str) -> None:
    lab.run(audit, test=KILLED, node="pve3")
    turns(lab)
    name = KILLED.rpartition("::")[2]
    assert open_(lab, name) == {name: state}
    assert name in commands(lab)[0]


def test_the_preset_repeats_each_test_that_judges_its_events(lab: Lab) -> None:
    preset = [left_out.row(KILLED, "", left_out.OUTSIDE_PRESET(preset="quick"))]
    lab.run("no", test="suites/storage/test_ceph_host_loss.py::test_x[other-1]", node="pve2", not_selected=preset)
    assert commands(lab) == [JOB]


def test_a_rejected_readiness_check_is_repeated_without_a_consent(lab: Lab) -> None:
    lab.blocks["consent"] = CONSENT
    lab.run("no", test="suites/readiness/test_readiness.py::test_site_is_ready[quorum]")
    turns(lab)
    assert commands(lab) == ["pveha run lab.yml -m readiness"]


def test_a_rejected_test_is_repeated_on_its_node(lab: Lab) -> None:
    turns(lab)
    turn(lab, "pve2", "no")
    assert commands(lab) == [f"{QUICK} --node pve2"]
    assert "is not accepted" in finish(lab).attestation


@pytest.mark.parametrize("audit", ["no", "cant_tell"])
def test_a_job_gives_up_after_two_runs_in_vain_until_something_changes(lab: Lab, audit: str) -> None:
    turn(lab, "pve1", audit)
    assert due(lab, "pve1").reasons
    turn(lab, "pve1", audit)
    assert (due(lab, "pve1").reasons, bool(due(lab, "pve1").given_up)) == ([], True)
    assert due(lab, "pve1", pve={"pve1": "9.2.1"}).reasons
    assert due(lab, "pve1", days=60).reasons
    assert due(lab.promise("6 min"), "pve1").reasons


def test_a_run_counts_for_its_own_ending_before_it_is_sealed(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LiveClock, "utc", lambda clock: NOW)
    turn(lab, "pve1")
    folder = turn(lab, "pve2")
    (folder / MANIFEST).unlink()
    assert [one.id for one in after_run(folder, lab.inventory()).open] == ["pve3"]


@pytest.mark.parametrize(("test", "rows"), [(KILLED, [(10, 300, "r2")]), ("evacuation[pve1]", [])])
def test_a_restart_in_place_of_a_live_migration_relaxes_nothing(lab: Lab, test: str, rows: list[object]) -> None:
    for seconds, limit in ((1, 10), (50, 300)):
        judged = passed(test, "downtime", seconds)
        judged["tests"][0]["claims"][0]["objective"] = limit
        lab.run(judged=judged)
    assert relaxed(lab) == rows
