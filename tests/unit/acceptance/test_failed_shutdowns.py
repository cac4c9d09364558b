"""A guest that didn't shut down rules its node out, until a run gets past it."""

import pytest

from pytest_pveha.acceptance.proving_runs import QUICK_RUN, ProvingRun
from pytest_pveha.acceptance.requirements import by_name
from pytest_pveha.acceptance.whose_turn import agenda
from pytest_pveha.run.read_present_site import HaGuest
from pytest_pveha.terms.completeness import State
from pytest_pveha.terms.refusals import NOT_SHUT_DOWN
from tests.unit.acceptance.conftest import OTHERS, Lab
from tests.unit.acceptance.test_completeness import CONSENT, UNTIMED, answers, commands, spared, turn

__all__ = ["spared"]

FAILED = NOT_SHUT_DOWN("pve1", guests=["vm:102"], way_round="Let it migrate live")
GUESTS = {"vm:101": HaGuest("db", "pve2"), "vm:102": HaGuest("web", "pve1")}


def begin(lab: Lab) -> None:
    grant = {"purpose": "acceptance", "targets": ["pve1", "pve2", "pve3"], "restart_once": ["vm:102"]}
    lab.blocks["consent"] = CONSENT | grant
    for node in ("pve2", "pve3"):
        turn(lab, node, judged=answers(web=UNTIMED))


def test_the_node_and_the_guest_name_the_cause_until_the_node_is_tested(lab: Lab) -> None:
    begin(lab)
    step = {"id": "evacuation[pve1]", "verdict": "not proven", "findings": [FAILED.to_json()], "phases": []}
    lab.run(test=None, judged={"tests": [step | {"title": "", "reason": "", "claims": []}]})
    status = lab.status(guests=GUESTS)
    for name in ("pve1", "web"):
        needed = by_name(name, status.requirements)
        assert (needed.state, "--node pve1" in needed.remedy) == (State.UNPROVABLE, True)
    assert list(agenda(status).failed_shutdowns) == ["pve1"]
    turn(lab, "pve1")
    assert agenda(lab.status(guests=GUESTS)).failed_shutdowns == {}


def test_a_guest_that_a_restart_proves_need_not_be_a_target_of_the_consent(lab: Lab) -> None:
    begin(lab)
    assert commands(lab, guests=GUESTS) == ["pveha run lab.yml --preset acceptance --if-due"]


@pytest.mark.parametrize(
    ("proven", "failed", "proving_run"),
    [
        ([], ["pve1", "pve2"], QUICK_RUN),
        (["pve2"], ["pve1"], QUICK_RUN),
        (["pve3"], ["pve1", "pve2"], ProvingRun(node="pve3")),
        ([], ["pve1", "pve2", "pve3"], None),
    ],
)
def test_a_classic_test_needs_a_run_while_any_node_can_take_it(
    lab: Lab, proven: list[str], failed: list[str], proving_run: ProvingRun | None
) -> None:
    reboot = next(row["id"] for row in OTHERS if "reboot" in row["id"])
    others = [row for row in OTHERS if "reboot" not in row["id"]]
    for node in proven:
        turn(lab, node, not_applicable=others)
    findings = [NOT_SHUT_DOWN(node, guests=["vm:102"], way_round="Stop it").to_json() for node in failed]
    test = {"id": reboot, "title": "", "verdict": "not proven", "reason": "", "findings": findings, "claims": []}
    lab.run(test=None, judged={"tests": [test]}, selected=[{"id": reboot, "title": ""}], not_applicable=others)
    needed = by_name("reboot", lab.status().requirements)
    assert (needed.state, needed.proving_run) == (State.MISSING if proving_run else State.UNPROVABLE, proving_run)
