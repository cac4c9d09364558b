"""What a cable trial, or its absence, does to a node's own proof."""

import pytest

from pytest_pveha.acceptance.proving_runs import ProvingRun
from pytest_pveha.judge.trials import BROKE_OFF
from pytest_pveha.logbook.kinds import TestClose, TestOpen, Trial
from pytest_pveha.terms.completeness import Kind, State
from tests.support.journal_builder import Entry
from tests.unit.acceptance.test_changing_site import answers

STEP = "cable_trial[pve1]"


def trial(*outcomes, subject="vmbr0 VLAN 20"):
    result = {"what": "cable", "subject": subject, "node": "pve1", "detail": "seen"}
    members = ("eno3", "eno4") if subject != BROKE_OFF else ("",)
    results = [result | {"outcome": one, "member": member} for one, member in zip(outcomes, members, strict=True)]
    return (
        Entry("test.open", TestOpen(STEP, "Cables.", {}, 60.0, trial=True).to_json(), test=STEP),
        *(Entry("trial", Trial(**data).to_json(), test=STEP) for data in results),
        Entry("test.close", TestClose("passed", None, "").to_json(), test=STEP),
    )


def pve1(lab, days=0):
    return next(node for node in lab.status(days=days).of(Kind.NODE) if node.id == "pve1")


@pytest.mark.parametrize(
    ("steps", "opened", "state", "is_listed"),
    [
        (trial("passed", "passed"), {"bonded_nodes": ["pve1"]}, State.PROVEN, False),
        (trial("passed", "unknown"), {"bonded_nodes": ["pve1"]}, State.PROVEN, True),
        (trial("passed", "failed"), {"bonded_nodes": ["pve1"]}, State.FAILED, False),
        (trial("unknown", subject=BROKE_OFF), {"bonded_nodes": ["pve1"]}, State.MISSING, True),
        ((), {"bonded_nodes": ["pve1"]}, State.PROVEN, True),
        ((), {"bonded_nodes": []}, State.PROVEN, False),
        ((), {}, State.PROVEN, True),
    ],
    ids=["passed", "in part", "failed", "broke off", "not granted", "no bond", "an earlier version"],
)
def test_the_trial_decides_the_nodes_state_and_whether_its_cables_are_listed(lab, steps, opened, state, is_listed):
    lab.run(more=steps, **opened)
    assert (pve1(lab).state, "pve1" in lab.combined().untried_cables) == (state, is_listed)


def test_a_failure_lasts_until_the_trial_passes_on_that_node(lab):
    lab.run(more=trial("passed", "failed"))
    lab.run()
    assert (pve1(lab).state, pve1(lab).proving_run) == (State.FAILED, ProvingRun(node="pve1"))
    lab.run(more=trial("passed", "passed"))
    assert (pve1(lab).state, lab.combined().tried_cables) == (State.PROVEN, ["pve1"])


@pytest.mark.parametrize(("gained", "tried"), [("storage san", ["pve1"]), ("vmbr0 VLAN 40", [])])
def test_a_pass_doesnt_cover_the_network_of_a_later_guest(lab, gained, tried):
    uses = ["storage nas", "vmbr0 VLAN 20"]
    lab.run(more=trial("passed", "passed"), judged=answers(web={"uses": uses}), bonded_nodes=["pve1"])
    lab.run(judged=answers(web={"uses": [*uses, gained]}), bonded_nodes=["pve1"])
    record = lab.combined()
    assert (record.tried_cables, "pve1" in record.untried_cables) == (tried, not tried)
