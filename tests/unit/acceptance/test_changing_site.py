"""The finish line of a site that changes between its runs."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.acceptance.counting.forecasts import _of_the_same_guest
from pytest_pveha.hooks.acceptance_record import foresee_record
from pytest_pveha.logbook.evidence.manifest import MANIFEST
from pytest_pveha.logbook.journal import read
from pytest_pveha.logbook.kinds import GuestOutlook
from pytest_pveha.run.read_present_site import HaGuest
from pytest_pveha.terms import left_out
from pytest_pveha.terms.completeness import State
from pytest_pveha.terms.found_guests import UNDER_HA, FoundGuest, found_to_json
from tests.unit.acceptance.conftest import NODES, OTHERS, RESTORE, Lab, restore_test
from tests.unit.acceptance.test_completeness import (
    BACKUP,
    QUICK,
    SEEN,
    UNTIMED,
    add_container,
    answers,
    commands,
    due,
    finish,
    open_,
    restore_of,
    restored,
    spared,
    turn,
    turns,
)
from tests.unit.acceptance.test_record import KILLED

__all__ = ["spared"]

POWER_LOSS = "power_loss_of_one_node"

USES = ["storage nas", "vmbr0"]
ISO = "ide2 is on the local storage local"


def web_now(**outlook: Any) -> dict[str, HaGuest]:
    """Return the present guests: only web, which HA would restart."""
    fine = {"ha": True, "restarts": True, "uses": USES}
    return {"vm:102": HaGuest("web", "pve1", outlook=GuestOutlook(**fine | outlook))}


def test_a_guest_that_would_stay_down_today_is_not_attested(lab: Lab) -> None:
    turns(lab)
    assert finish(lab, guests=web_now()).is_complete
    tied = web_now(restarts=False, why=ISO)
    assert open_(lab, guests=tied) == open_(lab, "web", guests=tied) == {"vm:102": State.FAILED}
    assert lab.status(guests=tied).verdict == "rejected"
    assert not due(lab, "pve1", guests=tied).reasons


def test_a_guest_that_may_not_come_back_whole_today_is_unproven(lab: Lab) -> None:
    turns(lab)
    without_disk = web_now(why="scsi1 is no longer available")
    assert open_(lab, guests=without_disk) == {"vm:102": State.UNPROVABLE}
    started_by_hand = {"vm:102": replace(web_now()["vm:102"], not_enabled=("nginx.service",))}
    assert open_(lab, guests=started_by_hand) == {"vm:102": State.UNPROVABLE}


@pytest.mark.parametrize(("why", "state"), [(ISO, State.UNPROVABLE), ("", State.MISSING)])
def test_a_guest_can_be_proven_once_its_obstacle_is_gone(lab: Lab, why: str, state: str) -> None:
    turns(lab, **answers(web={"result": "warning", "why": ISO}))
    assert open_(lab, guests=web_now(why=why)) == {"vm:102": state}


def test_a_guest_with_a_new_vlan_needs_a_run(lab: Lab) -> None:
    turns(lab, **answers(web={"uses": USES}))
    assert open_(lab, guests=web_now(uses=USES[:1])) == {}
    uses = [*USES, "vmbr0 VLAN 30"]
    assert (open_(lab, guests=web_now(uses=uses)), commands(lab, guests=web_now(uses=uses))) == (
        {"vm:102": State.MISSING},
        [QUICK],
    )
    assert due(lab, "pve1", guests=web_now(uses=uses)).reasons
    turn(lab, "pve1", judged=answers(web={"uses": uses}))
    assert open_(lab, guests=web_now(uses=uses)) == {}


def test_an_earlier_run_says_nothing_about_a_new_vlan(lab: Lab) -> None:
    turns(lab, **answers(web={"uses": USES}))
    unseen = {"result": "shown in part", "shown": SEEN | {"network": "unknown"}, "uses": ["vmbr0 VLAN 30"]}
    turn(lab, "pve1", judged=answers(web=unseen))
    assert list(open_(lab)) == ["vm:102"]


def test_the_restores_of_a_retired_vm_are_no_tries_for_its_successor(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    lab.blocks["backup"], restore = BACKUP, restore_test("vm:102")
    monkeypatch.setattr("pytest_pveha.results.history.entry._identities", lambda facts: {"vm:102": "old"})
    turns(lab)
    for _ in range(2):
        restored(lab, "vm:102")
    found = due(lab, "pve1", restore, guests={"vm:102": HaGuest("web", "pve1", identity="new")})
    assert (found.only, found.given_up) == ([restore], [])


@pytest.mark.parametrize(
    ("newest_first", "count"), [(["a", "", "a"], 3), (["b", "a", "b"], 1), (["b", "", "a"], 2), (["", "b", "a"], 2)]
)
def test_a_forecast_inherits_nothing_from_an_earlier_guest_with_its_number(newest_first: list[str], count: int) -> None:
    runs: Any = [SimpleNamespace(entry=SimpleNamespace(identities={"vm:101": seen})) for seen in newest_first]
    assert len(_of_the_same_guest("vm:101", runs)) == count


def test_a_container_that_was_off_in_its_nodes_turn_gets_another(lab: Lab) -> None:
    add_container(lab)
    lab.guests["ct:200"] = "stopped@pve2"
    turns(lab)
    guests = {"ct:200": HaGuest("dns", "pve2")}
    assert (open_(lab, guests=guests), commands(lab, guests=guests)) == (
        {"ct:200": State.MISSING},
        [f"{QUICK} --node pve2"],
    )


def test_a_new_container_costs_no_power_cut_if_its_copy_can_time_its_boot(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    turns(lab)
    restored(lab, "vm:101")
    add_container(lab)
    restore = restore_test("ct:200")
    found = due(lab, "pve2", restore, guests={"ct:200": HaGuest("dns", "pve2")})
    assert (found.only, found.nodes) == ([restore], [])


def test_a_container_whose_copy_lacks_a_service_needs_another_copy_and_no_power_cut(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    add_container(lab, instead_of_web=True)
    turns(lab, **answers(web={"guest": "ct:200", **UNTIMED}))
    services = {"ports": [22], "compared": True, "closed": [80]}
    boot = {"low": 20, "high": 20, "run": "r4", "by": "copy", "ended": True, "services": services}
    restored(lab, "ct:200", **answers(web={"guest": "ct:200", "boot": boot}))
    restore, accept = commands(lab, guests={"ct:200": HaGuest("dns", "pve2")})
    assert ("test_restored_beside and ([ct:200])" in restore, accept.endswith("--accept dns")) == (True, True)


@pytest.mark.parametrize(("boot", "command"), [({}, QUICK), (UNTIMED, f"{QUICK} --node pve2")])
def test_a_container_that_comes_under_ha_gets_a_run(lab: Lab, boot: dict[str, Any], command: str) -> None:
    add_container(lab, instead_of_web=True)
    lab.guests["ct:200"] = "running@pve2"
    turns(lab, **answers(web={"guest": "ct:200", "ha": False, **boot, "rto": None, "result": "not applicable"}))
    guests = {"ct:200": HaGuest("dns", "pve2")}
    assert (open_(lab, "dns", guests=guests), commands(lab, guests=guests)) == ({"ct:200": State.MISSING}, [command])
    assert due(lab, "pve2", guests=guests).reasons
    turn(lab, "pve2", judged=answers(web={"guest": "ct:200", **boot}))
    assert not due(lab, "pve2", guests=guests).reasons


def test_a_container_with_a_reused_number_gets_a_run(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    add_container(lab, instead_of_web=True)
    lab.guests["ct:200"] = "running@pve2"
    monkeypatch.setattr("pytest_pveha.results.history.entry._identities", lambda facts: {"ct:200": "old"})
    turns(lab, **answers(web={"guest": "ct:200"}))
    guests = {"ct:200": HaGuest("dns", "pve2", identity="new")}
    assert open_(lab, guests=guests) == {"ct:200": State.MISSING}
    assert due(lab, "pve2", guests=guests).reasons


@pytest.mark.parametrize(("rto", "state"), [("5.5 min", State.UNPROVABLE), ("10 min", State.MISSING)])
def test_a_longer_rto_lets_another_run_prove_a_slow_guest(lab: Lab, rto: str, state: str) -> None:
    turns(lab, **answers(web={"result": "warning", "in_time": "maybe", "expected": [200, 360]}))
    assert open_(lab.promise(rto)) == {"vm:102": state}
    assert bool(due(lab, "pve1").reasons) == (state == State.MISSING)


@pytest.mark.parametrize(("rto", "is_announced"), [("3 min", True), ("4 min", False)])
def test_a_plan_announces_a_guest_whose_rto_a_failover_may_use_up(lab: Lab, rto: str, is_announced: bool) -> None:
    lab.blocks["backup"] = BACKUP
    outlook = foresee_record(lab.promise(rto).status(), {})
    assert ("vm:101" in {gap.id for gap in outlook.gaps}, outlook.will_reject) == (is_announced, False)


def test_a_guest_needs_only_the_rto_of_a_power_loss(lab: Lab) -> None:
    lab.blocks["objectives"]["scenarios"] = {POWER_LOSS: {"gold": {"rto": "5 min"}}}
    turns(lab.promise("3 min"))
    assert finish(lab).is_complete


@pytest.mark.parametrize("former_rto", [300, None])
@pytest.mark.parametrize(("rto", "state"), [("220 s", State.UNPROVABLE), ("200 s", State.FAILED)])
def test_a_guest_that_misses_a_tightened_rto_costs_no_run(lab: Lab, former_rto: Any, rto: str, state: str) -> None:
    judged = answers({"rto": former_rto}, {"rto": former_rto})  # each boots in 20 s, and is back within 225 s
    judged["come_back"]["failovers"] = {"master": {"low": 185, "high": 190}}
    turns(lab, **judged)
    lab.blocks["objectives"]["scenarios"] = {POWER_LOSS: {"gold": {"rto": rto}}}
    assert open_(lab) == {"vm:101": state, "vm:102": state}
    assert (due(lab, "pve1").reasons, commands(lab)[0].split()[1]) == ([], "acceptance")
    assert (QUICK in commands(lab)) == (state == State.FAILED)  # for after the remedy


@pytest.mark.parametrize("is_read", [True, False])
def test_the_record_has_the_tiers_that_tags_give_today(lab: Lab, is_read: bool) -> None:
    lab.promise("3 min").blocks |= {
        "guests": [],
        "find_guests": {"tier": "silver", "rules": [{"tag": "erp", "tier": "gold"}]},
    }
    then = {sid: FoundGuest(UNDER_HA, agent=True) for sid in lab.guests}
    now = then | {"vm:102": FoundGuest(UNDER_HA, tags=("erp",), agent=True)}
    for node in NODES:
        turn(lab, node, judged=answers({"rto": 480}, {"rto": 480}), guests=found_to_json(then))
    assert lab.status(found=now if is_read else None).is_complete != is_read


def test_a_new_guest_doesnt_send_the_job_back_to_a_node_that_it_gave_up(lab: Lab) -> None:
    add_container(lab)
    for _ in range(2):
        turn(lab, "pve1", "no")
    found = due(lab, "pve1", guests={"ct:200": HaGuest("dns", "pve1")})
    assert (found.reasons, bool(found.given_up)) == ([], True)


def test_a_job_gives_up_after_two_killed_runs(lab: Lab) -> None:
    turn(lab, "pve1")
    for is_due in (True, False):
        folder = turn(lab, "pve2", "cant_tell")
        journal = folder / "journal.jsonl"
        kept = [line.encode() + b"\n" for line in read(journal)[:-1]]
        journal.write_bytes(b"".join(kept))
        for name in (MANIFEST, "verdict.json"):
            (folder / name).unlink()
        assert (bool(due(lab, "pve2").reasons), bool(due(lab, "pve2").given_up)) == (is_due, not is_due)
    assert due(lab, "pve2", pve={"pve1": "9.2.1"}).reasons
    assert due(lab.promise("6 min"), "pve2").reasons


def test_a_tightened_objective_makes_no_node_unprovable(lab: Lab) -> None:
    preset = [left_out.row(KILLED, "", left_out.OUTSIDE_PRESET(preset="quick"))]
    for node in (*NODES, "pve1"):
        turn(lab, node, not_selected=preset)
    states = open_(lab.promise("2 min"), *NODES)
    assert [states[node] for node in NODES] == [State.MISSING] * 3


def test_a_classic_test_applies_once_the_inventory_has_its_block(lab: Lab) -> None:
    why = left_out.NOT_APPLICABLE(why="the inventory has no backup.restore block", block="backup.restore")
    others = [row | {"reason": why.text, "finding": why.to_json()} if RESTORE in row["id"] else row for row in OTHERS]
    for node in NODES:
        turn(lab, node, not_applicable=others)
    assert finish(lab).is_complete
    lab.blocks["backup"] = BACKUP
    assert (open_(lab), commands(lab)) == ({"restore": State.MISSING}, [restore_of("vm:101")])


def test_a_vm_whose_copy_lacks_a_service_needs_another_copy_and_no_restart(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    turns(lab, **answers(web=UNTIMED))
    services = {"ports": [22], "compared": True, "closed": [80]}
    boot = {"low": 20, "high": 20, "run": "r4", "by": "copy", "ended": True, "services": services}
    restored(lab, "vm:102", **answers(web={"boot": boot}))
    restore, accept = commands(lab)
    assert ("test_restored_beside and ([vm:102])" in restore, "--accept" in accept) == (True, True)
