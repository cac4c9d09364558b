"""One list names every cause, a look sees each repair, and no step cuts a node in vain."""

import shlex
from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.acceptance.advice import next_steps
from pytest_pveha.acceptance.repairs import repairs
from pytest_pveha.faults.safety.objections.backups import NO_MEMORY, NO_SPACE
from pytest_pveha.logbook.kinds import GuestOutlook
from pytest_pveha.readiness.storage import disks
from pytest_pveha.results.history.present_site import CheckAnswer, HaGuest
from pytest_pveha.run.evacuations import NO_ROOM, STOPS_NOT_GRANTED
from pytest_pveha.terms.completeness import State
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.repairs import Repair, command
from tests.unit.acceptance.conftest import Lab, restore_test
from tests.unit.acceptance.test_completeness import (
    BACKUP,
    CONSENT,
    JOB,
    UNTIMED,
    answers,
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
from tests.unit.acceptance.test_what_counts import refuse

__all__ = ["spared"]

FULL = NO_ROOM("pve3", guests=["vm:101"], gib=8)
UNGRANTED = STOPS_NOT_GRANTED("pve3", guests=["ct:200"], clean_stops="ct:200")
GUESTS = {"vm:101": HaGuest("db", "pve1"), "vm:102": HaGuest("web", "pve1")}


def all_but_pve3(lab: Lab, obstacle: Finding, **judged: Any) -> None:
    for node in ("pve1", "pve2"):
        turn(lab, node, **({"judged": judged} if judged else {}))
    refuse(lab, obstacle.code, LOSSES[2], **passing_over(obstacle) | judged)


def test_each_cause_is_one_entry_and_a_look_replaces_the_advice_of_its_checks(lab: Lab) -> None:
    turns(lab)
    staying_down = {sid: replace(guest, outlook=GuestOutlook(ha=True, why="a disk")) for sid, guest in GUESTS.items()}
    quorum = Finding("quorate", "fail", "rejected", "a node is missing", "Bring it back")
    checks = [CheckAnswer("disks", tuple(map(disks.code, GUESTS)), blocks=True), CheckAnswer("quorate", (quorum,))]
    status = lab.status(guests=staying_down, checks=checks)
    seen = [
        Repair("It is local.", "Move it.", (f"move {sid}",), {sid: guest.name}, frozenset({("disks", sid)}))
        for sid, guest in GUESTS.items()
    ]
    assert [(repair.step.text, repair.commands) for repair in repairs(status, seen)] == [
        ("For the whole cluster: A node is missing. Bring it back.", ()),
        ("For db and web: It is local. Move it:", ("move vm:101", "move vm:102")),
    ]
    assert [step.is_ours for step in next_steps(lab.reports, status, None, seen)] == [False, False, True]


def test_what_unblocks_more_comes_first_and_what_is_proven_needs_no_repair(lab: Lab) -> None:
    turn(lab, "pve1")
    nodes = (["pve1"], ["pve2"], ["pve2", "pve3"])
    seen = [Repair(f"Cause {names}.", "Remove it.", (), {name: name for name in names}) for names in nodes]
    assert [list(repair.unblocks) for repair in repairs(lab.status(), seen)] == [["pve2", "pve3"], ["pve2"]]


def test_a_command_keeps_the_words_of_users_apart() -> None:
    words = ["systemctl", "enable", "a b;$(reboot).service"]
    assert shlex.split(command(*words, on="pve1"), comments=True) == words


@pytest.mark.parametrize(
    ("obstacles", "state"),
    [({}, State.UNPROVABLE), ({"pve3": [UNGRANTED]}, State.UNPROVABLE), ({"pve3": []}, State.MISSING)],
)
def test_a_nodes_obstacle_ends_only_if_a_look_finds_none(lab: Lab, obstacles: Any, state: State) -> None:
    all_but_pve3(lab, FULL)
    assert open_(lab, obstacles=obstacles) == {"pve3": state}


@pytest.mark.parametrize(("code", "room"), [(NO_MEMORY, "memory_for_copy"), (NO_SPACE, "space_for_copy")])
def test_a_restore_is_due_once_a_look_finds_room_for_the_copy(lab: Lab, code: Any, room: str) -> None:
    lab.blocks["backup"] = BACKUP
    turns(lab, **answers(web=UNTIMED))
    restored(lab, "vm:101", **answers(web=UNTIMED))
    why = code("vm:102", node="pve2", storage="shared", limit=0.85, needs=1000)
    refused = passed(restore_test("vm:102"), "restore_time", verdict="not proven", findings=[why.to_json()])
    restored(lab, "vm:102", **refused | answers(web=UNTIMED))
    for size, state in ((999, State.UNPROVABLE), (1001, State.MISSING)):
        guests = GUESTS | {"vm:102": replace(GUESTS["vm:102"], **{room: size})}
        assert open_(lab, guests=guests) == {"vm:102": state}


def test_a_new_consent_comes_before_a_run_that_would_cut_a_proven_node_again(lab: Lab) -> None:
    lab.blocks["consent"] = CONSENT | {"purpose": "acceptance"}
    all_but_pve3(lab, UNGRANTED, **answers(web={"why": "a local disk"}))
    outlook = GuestOutlook(ha=True, restarts=True, nodes=["pve2"])
    repaired = {sid: replace(guest, outlook=outlook) for sid, guest in GUESTS.items()}
    assert open_(lab, guests=repaired) == {"pve3": State.UNPROVABLE, "vm:102": State.MISSING}
    plan, *runs = commands(lab, guests=repaired)
    assert ("--consent" in plan, runs) == (True, [JOB])
