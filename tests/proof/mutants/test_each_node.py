"""What was tried on one node or guest is not called proven of each."""

import pytest

from tests.support import whole_run
from tests.support.proofs import shown_by

TEST = whole_run.ROOT / "suites/nodes/test_watchdog.py::test_starved_lrm_resets_its_node"


@pytest.mark.proof
def test_a_watchdog_that_nobody_tried_is_named() -> None:
    """`last-watchdog-never-bites`: another node's tests are accepted, and the question about each node stays open."""
    with whole_run.place() as here:
        inventory = here.inventory(boot_seconds=40, defects=["last-watchdog-never-bites"])
        outcome = whole_run.run(inventory, here, suites=TEST)
    assert {test["verdict"] for test in outcome.verdict["tests"]} == {"accepted"}, outcome.output
    shown = {cell.subject for cell in shown_by(outcome.journal)}
    assert shown
    assert "pve3" not in shown


@pytest.mark.proof
@pytest.mark.parametrize(
    ("name", "test"),
    [("last-guest-stays-dead", "test_killed"), ("last-guest-cannot-move", "test_migrated_there_and_back")],
)
def test_a_guest_that_nobody_tried_is_named(name: str, test: str) -> None:
    """Another guest's tests are accepted, and the question about each guest stays open."""
    with whole_run.place() as here:
        inventory = here.inventory(boot_seconds=40, defects=[name])
        outcome = whole_run.run(inventory, here, "-k", "101", suites=whole_run.ROOT / "suites" / "guests")
    assert {test["verdict"] for test in outcome.verdict["tests"]} == {"accepted"}, outcome.output
    assert {cell.subject for cell in shown_by(outcome.journal)} == {"vm:101"}
