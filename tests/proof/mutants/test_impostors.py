"""A guest that was recovered is the guest that it was: no template, no empty web server, none with a broken disk."""

import pytest

from tests.proof.mutants.sites import SITES
from tests.support import whole_run

pytestmark = pytest.mark.usefixtures("file_in_process")

SUITE = whole_run.ROOT / "suites" / "nodes" / "test_power_loss.py"


@pytest.mark.slow
def test_what_only_looks_like_the_guest_is_named() -> None:
    """Another page, host name, clock and failed disk requests are all named; guests that answer aren't enough."""
    blocks, simulator = SITES["web pages"]
    asked = [{**guest, "probes": [*guest["probes"], {"agent": True}]} for guest in blocks["guests"]]
    defects = ["default-page", "template", "late-clock", "failing-disk"]
    with whole_run.place() as here:
        planted = [f"{name}-after-recovery" for name in defects]
        inventory = here.inventory({**blocks, "guests": asked}, **{"boot_seconds": 40, **simulator, "defects": planted})
        outcome = whole_run.run(inventory, here, "-k", "other-1", suites=SUITE)
    test = outcome.test("other-1")
    assert test["verdict"] == "rejected", outcome.output
    assert {(found["code"], found["level"]) for found in test["findings"]} == {
        ("guest-shows-other-page", "warning"),
        ("guest-has-other-name", "fail"),
        ("guest-clock-wrong", "fail"),
        ("disk-requests-failed", "fail"),
    }
