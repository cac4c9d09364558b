"""A result stops counting only for a reason, and a reason for a gap gives way only to a newer one."""

import pytest

from pytest_pveha.terms import left_out
from pytest_pveha.terms.completeness import State
from tests.unit.acceptance.conftest import Lab
from tests.unit.acceptance.test_changing_site import web_now
from tests.unit.acceptance.test_completeness import BACKUP, SEEN, answers, open_, turn, turns
from tests.unit.acceptance.test_record import KILLED

SPARE = {"test_guests": {"ids": [9100, 9139]}, "production": "spare"}


@pytest.mark.parametrize(
    ("audit", "days", "passes"), [("yes", 0, 1), ("yes", 400, 0), ("no", 0, 0), ("cant_tell", 0, 0)]
)
def test_only_a_fresh_acceptance_is_a_pass(lab: Lab, audit: str, days: int, passes: int) -> None:
    lab.run(audit)
    assert len(lab.status(days=days).evidence.passes) == passes


def test_a_guests_rejection_ends_when_the_guest_leaves_the_inventory(lab: Lab) -> None:
    lab.run()
    lab.run("no", test=KILLED)
    assert lab.record()["verdict"] == "rejected"
    del lab.blocks["guests"][0]
    assert [row["id"] for row in lab.record()["earlier_rejections"]] == [KILLED]


@pytest.mark.parametrize(("backup", "undescribed"), [({"storage": "pbs"}, ["restore"]), (BACKUP, [])])
def test_backups_are_untested_without_a_block_for_the_restore(lab: Lab, backup: dict, undescribed: list[str]) -> None:
    lab.blocks["backup"] = backup
    lab.run()
    assert list(lab.combined().undescribed) == undescribed


def test_the_newest_reason_says_why_a_test_never_ran(lab: Lab) -> None:
    newest = left_out.NOT_GRANTED(kind="guest")
    for why in (left_out.SPARES_PRODUCTION(mode="spare"), newest):
        lab.run(not_asked=[left_out.row(KILLED, "", why)])
    assert lab.record()["never_tested"] == [{"id": KILLED, "reason": newest.text}]


def test_a_run_without_a_forecast_for_a_guest_excuses_no_lack_of_memory(lab: Lab) -> None:
    lab.blocks |= SPARE
    lab.run()
    turns(lab)
    assert open_(lab, guests=web_now(nodes=["pve2"], lacks_memory=2**32)) == {"vm:102": State.UNPROVABLE}


@pytest.mark.parametrize(("why", "network"), [("", "passed"), ("its disk is local", "unknown")])
def test_an_earlier_run_completes_only_a_forecast_without_an_obstacle(lab: Lab, why: str, network: str) -> None:
    """A run between the two that says nothing about the guest changes nothing."""
    lab.blocks |= SPARE
    turn(lab, "pve1")
    lab.run(node="pve2")
    unseen = {"result": "shown in part", "shown": SEEN | {"network": "unknown"}, "why": why}
    turn(lab, "pve3", judged=answers(web=unseen))
    assert lab.status().evidence.answers["vm:102"].forecast.shown["network"] == network
