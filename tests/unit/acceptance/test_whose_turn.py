"""What is lacking decides what runs next, and no printed command is a dead end."""

from typing import Any

import pytest

from pytest_pveha.acceptance.advice import next_steps
from pytest_pveha.acceptance.proving_runs import ProvingRun
from pytest_pveha.acceptance.repetition import due_run, due_steps
from pytest_pveha.acceptance.requirements import ANYTHING
from pytest_pveha.acceptance.whose_turn import agenda
from pytest_pveha.hooks.acceptance_record import foresee_record
from pytest_pveha.judge.endings import ERROR
from pytest_pveha.run.evacuations import NO_ROOM
from pytest_pveha.run.read_present_site import HaGuest
from pytest_pveha.run.selection.covering import WATCHDOG
from pytest_pveha.terms import refusals
from pytest_pveha.terms.come_back import WOULD_MISS_RTO
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.verdicts import COME_BACK
from tests.support.journal_builder import Entry
from tests.unit.acceptance.conftest import NODES, OTHERS, POWER, Lab, restore_test
from tests.unit.acceptance.test_completeness import (
    BACKUP,
    CONSENT,
    JOB,
    SEEN,
    UNTIMED,
    add_container,
    answers,
    booted,
    commands,
    open_,
    passed,
    passing_over,
    restored,
    spared,
    turn,
    turns,
)
from tests.unit.acceptance.test_due_steps import LOSSES
from tests.unit.acceptance.test_record import KILLED
from tests.unit.acceptance.test_what_counts import refuse

__all__ = ["spared"]

GUESTS = ("vm:101", "vm:102")
UPDATED = {"pve": dict.fromkeys(NODES, "9.2.1")}
FULL = {node: NO_ROOM(node, guests=["vm:101"], gib=8) for node in NODES}
IN_PRESET = [{"id": KILLED, "finding": {"code": "outside-preset"}}]


def queue(lab: Lab, **present: Any) -> list[str]:
    turns = agenda(lab.status(**present)).node_turns
    return sorted(turns, key=turns.__getitem__)


def test_a_failed_node_keeps_its_turn_and_open_nodes_come_before_proven_ones(lab: Lab) -> None:
    turn(lab, "pve1")
    turn(lab, "pve3", "no")
    assert queue(lab) == ["pve3", "pve2", "pve1"]


def test_a_reopened_node_comes_before_an_older_proof(lab: Lab) -> None:
    lab.snapshot = {"configuration": {"node pve3": {"/etc/default/pve-ha-manager": "a"}}}
    turns(lab)
    assert queue(lab) == list(NODES)
    assert queue(lab, configuration={"node pve3": {"/etc/default/pve-ha-manager": "b"}})[0] == "pve3"


def test_the_node_of_an_untimed_container_comes_before_other_proven_ones(lab: Lab) -> None:
    turns(lab)
    add_container(lab)
    assert queue(lab, guests={"ct:200": HaGuest("dns", "pve2")})[0] == "pve2"


def test_a_node_that_cant_be_emptied_keeps_no_other_from_its_turn(lab: Lab) -> None:
    in_vain = (Entry("note", {"text": "", "not_emptied": "pve1"}),)
    turn(lab, "pve2")
    lab.run(test=None, more=in_vain)
    assert queue(lab) == ["pve3", "pve1", "pve2"]
    lab.run(test=None, more=in_vain)
    assert queue(lab) == ["pve3", "pve2", "pve1"]
    assert "pveha run lab.yml --preset quick --node pve1" in commands(lab)


def test_an_untimed_vm_is_due_until_the_job_has_given_it_up(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    turn(lab, "pve1", judged=answers(web=UNTIMED))
    for expected in ({restore_test("vm:102")}, {restore_test("vm:102")}, set()):
        assert agenda(lab.status()).due_tests == expected
        restored(lab, "vm:102", **answers(web=UNTIMED))


def test_the_classic_restore_takes_a_guest_that_doesnt_restart(lab: Lab) -> None:
    lab.blocks |= {"backup": BACKUP, "consent": CONSENT | {"restart_once": ["vm:101"]}}
    turn(lab, "pve1", not_applicable=[row for row in OTHERS if "backup" not in row["id"]])
    assert agenda(lab.status()).due_tests == {restore_test("vm:102")}


@pytest.mark.parametrize(("sid", "is_ended"), [("vm:102", True), ("vm:101", False), ("vm:9100", False)])
def test_a_run_with_test_guests_ends_the_rejection_of_the_guest_that_it_restores(
    lab: Lab, sid: str, *, is_ended: bool
) -> None:
    lab.blocks["backup"] = BACKUP
    broken = Finding("restore-failed", "fail", "rejected", "the restore failed", "Verify the backup", "vm:102")
    failure = passed(restore_test("vm:102"), "restore_time", verdict="rejected", findings=[broken.to_json()])
    restored(lab, "vm:102", **failure)
    restored(lab, sid, production={"mode": "spare", "test_guests": ["vm:9100"]})
    assert (open_(lab).get("restore") is not State.FAILED) == is_ended


def test_a_tried_watchdog_lapses_like_any_other_proof(lab: Lab) -> None:
    test = f"suites/nodes/test_watchdog.py::{WATCHDOG}[other-1-watchdog-mux]"
    lab.run(node="pve2")
    lab.run(test=test, fault="daemon-killed", judged=passed(test, "recovery_time"))
    tried = [agenda(status).tried_watchdogs for status in (lab.status(), lab.status(days=70), lab.status(**UPDATED))]
    assert tried == [{"pve1"}, set(), set()]
    lab.run("cant_tell", test=test.replace("other-1", "crm-master"), fault="daemon-killed")
    assert agenda(lab.status()).tried_watchdogs == set()


def test_the_readiness_test_gets_what_the_record_lacks(lab: Lab) -> None:
    assert not agenda(lab.status()).is_begun
    turns(lab)
    assert (agenda(lab.status()).is_begun, agenda(lab.status()).lacking) == (True, [])
    assert {*NODES} < {*agenda(lab.status(**UPDATED)).lacking}
    assert [agenda(lab.status(days=days)).is_late for days in (0, 70)] == [False, True]


def test_a_full_cluster_lacks_what_its_plan_has_named_and_no_run_is_advised_in_vain(lab: Lab) -> None:
    lab.blocks |= {"consent": CONSENT | {"purpose": "acceptance"}, "backup": BACKUP}
    announced = {gap.id for gap in foresee_record(lab.status(), FULL | {"power-cut": FULL["pve1"]}).gaps}
    assert announced == {"power-cut", *NODES, *GUESTS}

    rows = [passing_over(why)["not_proven"][0] for why in FULL.values()]
    refuse(lab, NO_ROOM.name, not_proven=rows)
    restored(lab, "vm:101", **answers(UNTIMED, UNTIMED))
    assert open_(lab) == dict.fromkeys(announced, State.UNPROVABLE)
    assert [command.split()[1] for command in commands(lab)] == ["plan", "run", "acceptance"]
    assert not due_steps(lab.status(), LOSSES, LOSSES, (), refused=LOSSES).reasons

    # the owner has made room
    assert due_steps(lab.status(), LOSSES, LOSSES, NODES).nodes == list(NODES)
    assert {gap.id for gap in foresee_record(lab.status(), {}).gaps}.isdisjoint(announced)


@pytest.mark.parametrize(("full", "gaps"), [("pve1", {"pve1", "power-cut"}), ("pve2", {"pve2"})])
def test_a_power_cut_needs_a_node_with_a_bmc_that_can_be_tested(lab: Lab, full: str, gaps: set[str]) -> None:
    lab.blocks["backup"] = BACKUP
    lab.blocks["simulator"]["bmcs"] = [{"node": node, "state": "absent"} for node in ("pve2", "pve3")]
    outlook = foresee_record(lab.status(), {full: FULL[full]})
    assert {gap.id for gap in outlook.gaps} - {"reboot"} == gaps


def test_a_record_without_any_proof_cant_be_signed(lab: Lab) -> None:
    no_test = dict.fromkeys(("reboot", "power-cut", "network-loss", "failback"), FULL["pve1"])
    outlook = foresee_record(lab.status(), FULL | no_test)
    remedies = {gap.id: gap.remedy for gap in outlook.gaps}
    assert remedies[ANYTHING] == remedies["pve1"]


def test_no_consent_is_advised_for_a_copy_that_the_inventory_doesnt_allow(lab: Lab) -> None:
    lab.blocks["consent"] = CONSENT
    present = {"vm:101": HaGuest("db", "pve1", False), "vm:102": HaGuest("web", "pve1", True)}
    remedies = {guest.id: guest.remedy for guest in lab.status(guests=present).of(Kind.GUEST)}
    assert [word in remedies["vm:101"] for word in ("backup.restore", "allow the restart", "copy-network")] == [
        True,
        True,
        False,
    ]


def test_a_repair_says_whom_it_helps(lab: Lab) -> None:
    lab.blocks |= {"consent": CONSENT | {"never_touch": {"guests": ["vm:102"]}}, "backup": BACKUP}
    for node in NODES:
        turn(lab, node, judged=answers(UNTIMED, UNTIMED))
    present = {"vm:101": HaGuest("db", "pve1", False), "vm:102": HaGuest("web", "pve1", True)}
    status = lab.status(guests=present)
    own_advice = [f"For {guest.name}: {guest.explanation}" for guest in status.of(Kind.GUEST)]
    assert [step.text for step in next_steps(lab.reports, status)[:-1]] == own_advice


def test_a_vm_without_an_agent_is_told_what_it_takes_to_see_it(lab: Lab) -> None:
    lab.blocks |= {"consent": CONSENT, "backup": BACKUP}
    present = {"vm:101": HaGuest("db", "pve1", False), "vm:102": HaGuest("web", "pve1", True)}
    remedies = {guest.id: guest.remedy for guest in lab.status(guests=present).of(Kind.GUEST)}
    assert ["copy-network" in remedies[sid] and "allow the restart" in remedies[sid] for sid in GUESTS] == [True, False]


def test_a_copy_that_stayed_silent_is_restored_again_only_with_a_probe(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    present = {"vm:101": HaGuest("db", "pve1"), "vm:102": HaGuest("web", "pve1", has_agent=False)}
    turns(lab, **answers(web=UNTIMED))
    restored(lab, "vm:101", **answers(web=UNTIMED))
    silence = refusals.COPY_SILENT("vm:102", had_probe=False)
    refused = passed(restore_test("vm:102"), "restore_time", verdict="not proven", findings=[silence.to_json()])
    restored(lab, "vm:102", **refused | answers(web=UNTIMED))
    lab.blocks["consent"] = CONSENT | {"faults": ["restore", "copy-network"]}
    assert open_(lab, guests=present) == {"vm:102": State.UNPROVABLE}
    lab.blocks["guests"][1]["probes"] = [{"tcp": {"port": 80}}]
    assert open_(lab, guests=present) == {"vm:102": State.MISSING}


def test_a_job_tells_the_record_once_why_it_cant_reach_a_node(lab: Lab) -> None:
    turn(lab, "pve1")
    turn(lab, "pve2")
    assert due_steps(lab.status(), LOSSES, LOSSES, NODES[:2]).nodes == ["pve3"]
    refuse(lab, NO_ROOM.name, LOSSES[2], **passing_over(FULL["pve3"]))
    assert (open_(lab), due_steps(lab.status(), LOSSES, LOSSES, NODES[:2]).reasons) == ({"pve3": State.UNPROVABLE}, [])


def test_a_smaller_job_takes_only_the_nodes_that_are_due(lab: Lab) -> None:
    turn(lab, "pve1")
    assert due_run(lab.status(), [POWER], NODES).nodes == ["pve2", "pve3"]


def test_the_record_prints_no_job_that_has_given_up(lab: Lab) -> None:
    lab.blocks["consent"] = CONSENT | {"purpose": "acceptance"}
    turn(lab, "pve1", "no", not_selected=IN_PRESET)
    assert commands(lab) == [JOB]
    turn(lab, "pve1", "no", not_selected=IN_PRESET)
    assert commands(lab)[0] == "pveha run lab.yml --preset quick --node pve1"


def test_a_doubt_repeats_its_own_test(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    turns(lab)
    slow = Finding("restore-time", "fail", "rejected", "the restore was slow", "Speed it up", "vm:102")
    failure = passed(restore_test("vm:102"), "restore_time", verdict="rejected", findings=[slow.to_json()])
    doubted = answers(web={"doubt": slow.headline, "in_time": "unknown", "result": "not shown"})
    restored(lab, "vm:102", **failure | doubted | {"gate": {"checks": [{"id": "quorum", "answer": "yes"}]}})
    assert lab.status().of(Kind.GUEST)[1].proving_run == ProvingRun(restore="vm:102")
    job = due_steps(lab.status(), [*LOSSES, *map(restore_test, GUESTS)], LOSSES, NODES)
    assert (job.nodes, job.only) == ([], [restore_test("vm:102")])


def test_a_rejected_forecast_only_times_its_guest_again(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    turns(lab)
    late = WOULD_MISS_RTO("vm:102", rto=300, least=310).to_json()
    tests = passed(restore_test("vm:102"), "restore_time")["tests"]
    tests.append({"id": COME_BACK, "title": "", "verdict": "rejected", "reason": "", "findings": [late], "claims": []})
    slow = answers(web=booted(190, 190))
    restored(lab, "vm:102", verdict="rejected", tests=tests, **slow)
    assert {needed.proving_run for needed in lab.status().due} == {ProvingRun(restore="vm:102")}


@pytest.mark.parametrize(("rto", "state"), [("130 s", State.FAILED), ("5 min", State.PROVEN)])
def test_a_measurement_that_meets_a_corrected_limit_counts_without_a_repetition(lab: Lab, rto: str, state: str) -> None:
    lab.promise("2 min").run()
    status = lab.promise(rto).status()
    assert [needed.state for needed in status.requirements if needed.id in ("power-cut", "pve1")] == [state, state]
    record = lab.record()
    assert [run["verdict"] for run in record["runs"]] == ["rejected"]
    assert (bool(record["earlier_rejections"]), bool(record["relaxed"])) == (state is State.PROVEN, True)


@pytest.mark.parametrize(("audit", "tier"), [("no", "gold"), ("yes", "silver")])
def test_a_corrected_limit_ends_no_other_rejection(lab: Lab, audit: str, tier: str) -> None:
    lab.promise("2 min").run(audit)
    lab.blocks["objectives"]["tiers"][tier]["rto"] = "10 min"
    assert open_(lab)["power-cut"] == State.FAILED


def test_a_refused_run_takes_nothing_from_what_was_seen_on_a_guests_next_node(lab: Lab) -> None:
    turn(lab, "pve1", judged=answers(web=UNTIMED))
    refuse(lab, refusals.TOO_LATE.name, **answers(web=UNTIMED | {"shown": dict.fromkeys(SEEN, "unknown")}))
    assert lab.record()["come_back"]["guests"][1]["shown"] == SEEN


@pytest.mark.parametrize(
    ("test", "error", "counts"),
    [
        ("test_draft.py::test_it", "AttributeError", False),
        ("test_draft.py::test_it", "NameError", False),
        ("test_draft.py::test_it", "ConnectionRefusedError", True),
        ("test_draft.py::test_it", "CantTell", True),
        (KILLED, "AttributeError", True),
    ],
)
def test_a_mistake_in_an_own_tests_code_takes_nothing_from_the_record(
    lab: Lab, test: str, error: str, counts: bool
) -> None:
    turns(lab)
    slip = ERROR(error=error, message="it went wrong").to_json()
    lab.run(test=test, judged=passed(test, "moves", verdict="inconclusive", findings=[slip]) | answers())
    assert (lab.status().is_complete, "pve1" in open_(lab)) == (not counts, counts)


def test_a_consent_without_restores_rules_out_no_vm_without_an_agent(lab: Lab) -> None:
    """The consent that it must get for any restore asks for the copy's network too."""
    lab.blocks |= {"consent": CONSENT | {"faults": ["power"]}, "backup": BACKUP}
    (db,) = lab.status(guests={"vm:101": HaGuest("db", "pve1", False)}).of(Kind.GUEST)[:1]
    assert db.state is State.MISSING
