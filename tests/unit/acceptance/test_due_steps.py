"""A job with the preset ``acceptance`` does only what is open, and breaks nothing after a failure that it gave up."""

from contextlib import nullcontext
from unittest.mock import MagicMock

import pytest

from pytest_pveha.acceptance import next_runs
from pytest_pveha.acceptance.repetition import DueRun, due_run, due_steps
from pytest_pveha.hooks import session
from pytest_pveha.hooks.pinned_tests import PinnedTests
from pytest_pveha.hooks.schedule import Schedule
from pytest_pveha.judge.endings import STOPPED
from pytest_pveha.judge.verdict import CUT_OFF, UNFINISHED
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.planning.preview import ToldPlan
from pytest_pveha.run.selection import acceptance, preset
from pytest_pveha.run.selection.result import Selection
from pytest_pveha.run.selection.selection_inputs import Given, Request
from pytest_pveha.run.selection.suite_test import Pin
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.left_out import NODE_NOT_GRANTED
from tests.unit.acceptance.conftest import NODES, POWER, Lab, restore_test
from tests.unit.acceptance.test_completeness import (
    BACKUP,
    CONSENT,
    UNTIMED,
    answers,
    commands,
    passed,
    spared,
    turn,
    turns,
)
from tests.unit.acceptance.test_record import KILLED

__all__ = ["spared"]

LOSSES = [POWER.replace("other-1", role) for role in ("other-1", "other-2", "crm-master")]
RESTORES = [restore_test("vm:101"), restore_test("vm:102")]


def due(lab: Lab, *more: str, nodes: tuple[str, ...] = NODES) -> DueRun:
    return due_steps(lab.status(), [*LOSSES, *more], LOSSES, nodes)


@pytest.mark.parametrize(("reached", "lost"), [(NODES, ["pve2", "pve3"]), (NODES[:2], ["pve2"])])
def test_only_open_nodes_within_reach_are_lost(lab: Lab, reached: tuple[str, ...], lost: list[str]) -> None:
    turn(lab, "pve1")
    found = due(lab, nodes=reached)
    assert (found.nodes, found.only, bool(found.reasons)) == (lost, [], bool(lost))


def test_an_untimed_vm_needs_only_its_restore(lab: Lab) -> None:
    lab.blocks["backup"] = BACKUP
    turns(lab, **answers(web=UNTIMED))
    found = due(lab, *RESTORES)
    assert (found.nodes, found.only) == ([], RESTORES[1:])


def test_no_further_node_is_lost_after_a_failure_that_the_job_has_given_up(lab: Lab) -> None:
    turn(lab, "pve1", "no")
    assert (due(lab).nodes, due(lab).only) == (list(NODES), [POWER])
    turn(lab, "pve1", "no")
    found = due(lab)
    assert (found.reasons, found.nodes, bool(found.given_up)) == ([], [], True)


def test_one_command_proves_the_rest_under_a_consent_for_the_preset(lab: Lab) -> None:
    lab.blocks |= {"consent": CONSENT | {"purpose": "acceptance"}, "backup": BACKUP}
    turn(lab, "pve1", judged=answers(UNTIMED, UNTIMED))
    assert commands(lab) == ["pveha run lab.yml --preset acceptance --if-due"]


def test_the_plan_before_that_command_is_for_what_is_due(lab: Lab) -> None:
    lab.blocks["consent"] = CONSENT | {"purpose": "acceptance", "targets": ["pve1"]}
    turn(lab, "pve1")
    assert commands(lab)[0] == "pveha plan lab.yml --preset acceptance --consent -- --pveha-if-due"


@pytest.mark.parametrize(("new_consent", "lost"), [(False, []), (True, [list(NODES)])])
def test_a_plan_keeps_what_its_run_will_find_due(lab: Lab, monkeypatch, new_consent: bool, lost: list[object]) -> None:
    turn(lab, "pve1", "no")
    turn(lab, "pve1", "no")  # the job has given up, until a new consent changes the inventory
    config = MagicMock()
    selected = MagicMock(look=MagicMock(status=lab.status()), preset=acceptance.WHOLE)
    config.option.pveha_plan_consent = new_consent
    preview = MagicMock(tell=lambda width, gaps: ToldPlan([], can_run=True, handover=None))
    monkeypatch.setattr(session, "Preview", lambda *arguments: preview)
    monkeypatch.setattr(session, "nodes_to_lose", lambda tests, given: set(NODES))
    plan = session.RunSession(config, None, MagicMock(), selected, *[MagicMock()] * 5)
    plan._tell_plan(MagicMock(), [MagicMock(id=test, fixtures=[session.EVENT]) for test in LOSSES], lab.inventory())
    assert [call.args[2] for call in selected.keep_due.call_args_list] == lost
    assert preview.narrow.call_count == len(lost)


def test_a_due_run_that_leaves_out_no_test_still_records_the_obstacles_of_the_other_nodes(lab: Lab) -> None:
    config = MagicMock(getoption={}.get)
    pinned = PinnedTests(config, lab.inventory())
    obstacles = (NODE_NOT_GRANTED("pve1", node="pve1"),)
    pinned.staging = Staging(without_turn=obstacles)
    given = Given(Request(), pinned.inventory, MagicMock())
    Schedule(given, MagicMock(), pinned, MagicMock()).narrowed(Selection(), due=())
    pinned._stage(MagicMock(without_turn=[]))  # the new pins consider only the nodes that are due
    assert pinned.staging.without_turn == obstacles


def test_only_the_job_of_a_whole_acceptance_fails_for_what_it_cannot_add(lab: Lab, monkeypatch) -> None:
    turn(lab, "pve1")
    selected = MagicMock(look=MagicMock(status=lab.status()))
    monkeypatch.setattr(session, "nodes_to_lose", lambda tests, given: set())
    job = session.RunSession(MagicMock(), None, MagicMock(), selected, *[MagicMock()] * 5)

    def ask(*, is_whole: bool) -> DueRun:
        selected.preset = acceptance.WHOLE if is_whole else preset.NONE
        return job._due(MagicMock(), [], lab.inventory())

    assert ask(is_whole=False) == DueRun(is_finished=False)
    with pytest.raises(pytest.exit.Exception) as ended:
        ask(is_whole=True)
    assert ended.value.returncode == 6


@pytest.mark.parametrize(
    ("pinned", "may_boot", "ends"),
    [("pve1", True, True), ("", True, True), ("pve3", True, False), ("pve1", False, False)],
)
def test_the_job_boots_no_node_into_a_waiting_kernel(lab: Lab, pinned: str, *, may_boot: bool, ends: bool) -> None:
    selected = MagicMock(look=MagicMock(with_waiting_kernel=["pve1", "pve2"]), preset=acceptance.WHOLE)
    job = session.RunSession(MagicMock(), None, MagicMock(), selected, *[MagicMock()] * 5)
    test = MagicMock(pin=Pin(node=pinned), footprint=MagicMock(node="", may_boot=may_boot), due_nodes=frozenset())
    with pytest.raises(pytest.exit.Exception, match="Reboot pve1, pve2 first") if ends else nullcontext() as ended:
        job._end_if_a_kernel_waits([test], lab.inventory())
    assert (ended and ended.value.returncode) == (6 if ends else None)


@pytest.mark.parametrize(
    ("chosen", "updating", "ends"),
    [(acceptance.WHOLE, False, True), (acceptance.IN_AN_UPDATE, True, False), (preset.NONE, False, False)],
)
def test_a_waiting_kernel_also_ends_an_ordered_acceptance(chosen: preset.Preset, *, updating: bool, ends: bool) -> None:
    selected = MagicMock(look=MagicMock(with_waiting_kernel=["pve1"]), preset=chosen)
    job = session.RunSession(MagicMock(), None, MagicMock(), selected, *[MagicMock()] * 5)
    job._refuse_without_consent = job._refuse_wider = MagicMock()
    job._open = MagicMock()
    ordered = MagicMock(config=MagicMock(option=MagicMock(pveha_if_due=False)))
    test = MagicMock(pin=Pin(node="pve1"), footprint=MagicMock(node="", may_boot=True))
    with pytest.raises(pytest.exit.Exception, match="Reboot pve1 first") if ends else nullcontext():
        job._open_if_due(ordered, [test], MagicMock(updating=updating), MagicMock())
    assert job._open.called != ends


def test_an_idle_job_fails_in_junit_too_until_the_signer_accepts_the_gap(lab: Lab, monkeypatch) -> None:
    turns(lab, **answers(web={"result": "shown in part", "lacks_memory": 2**32}))
    monkeypatch.setattr(session, "mark_end_of_job", MagicMock())
    monkeypatch.setattr(session, "reports", MagicMock())
    selected = MagicMock(preset=acceptance.WHOLE, look=MagicMock(status=lab.status()))
    entries = MagicMock()
    job = session.RunSession(MagicMock(), None, MagicMock(), selected, MagicMock(), MagicMock(), entries, MagicMock())
    with pytest.raises(pytest.exit.Exception, match="record is incomplete") as ended:
        job._end_without_run(DueRun(), lab.inventory())
    assert (ended.value.returncode, entries.add_open_record.call_count) == (6, 1)

    selected.look.status = lab.status("web")
    job._end_without_run(DueRun(), lab.inventory())
    assert entries.add_open_record.call_count == 1


@pytest.mark.parametrize("why", [UNFINISHED(why="interrupted"), CUT_OFF()], ids=["signal", "crash"])
def test_two_aborted_runs_give_nothing_up_but_four_do(lab: Lab, why: Finding) -> None:
    """Each was aborted in its power cut of pve1."""
    aborted = passed(POWER, "recovery_time", verdict="not proven") | {"verdict": "not proven"}
    aborted["not_proven"] = [{"id": "run", "reason": why.text, "finding": why.to_json()}]
    has_given_up = []
    for _ in range(4):
        turn(lab, "pve1", judged=aborted)
        job = due_run(lab.status(), [POWER], ["pve1"])
        assert bool(job.reasons) != bool(job.given_up)
        has_given_up.append(bool(job.given_up))
    assert has_given_up == [False, False, False, True]


@pytest.mark.parametrize(("fault", "is_given_up"), [(POWER, True), (None, False)])
def test_a_stopped_run_has_tried_only_the_tests_that_began(lab: Lab, fault: str | None, *, is_given_up: bool) -> None:
    stop = STOPPED(message="somebody has stopped the run")
    stopped = passed(POWER, "recovery_time", verdict="not proven", findings=[stop.to_json()])
    selected = [{"id": POWER, "title": ""}, {"id": KILLED, "title": ""}]
    for _ in range(2):
        lab.run(test=fault or KILLED, judged=stopped | {"verdict": "not proven"}, selected=selected)
    assert bool(due_run(lab.status(), [POWER], []).given_up) == is_given_up


@pytest.mark.parametrize(("purpose", "first_command"), [("acceptance", "run"), ("quick", "plan")])
def test_the_consent_for_an_acceptance_allows_several_restores(lab: Lab, purpose: str, first_command: str) -> None:
    lab.blocks |= {"consent": CONSENT | {"purpose": purpose}, "backup": BACKUP}
    turns(lab, **answers(db=UNTIMED, web=UNTIMED))
    status = lab.status()
    run = next_runs._restores(status.evidence, {guest.id: [guest] for guest in status.due})
    step = next_runs._with_consent(status.evidence, run, next_runs.NextCommands(lab.inventory(), lab.reports, None))
    assert (run.targets, step.commands[0].split()[1]) == (["vm:101", "vm:102"], first_command)
