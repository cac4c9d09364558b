"""What logs warn of refuses no fault. Known patterns are warnings, and unknown errors are listed."""

import pytest

from tests.support import whole_run
from tests.support.found import subjects
from tests.support.whole_run import ROOT

pytestmark = pytest.mark.usefixtures("file_in_process")

WARNED = {
    "card-hangs-at-night": "hung (3 lines, the last at ",
    "token-late-at-night": "corosync's token was late (3 lines, the last at ",
    "unknown-errors": "unknown error on pve3 since ",
}
"""Planted defects, and how the check names them."""


@pytest.mark.slow
def test_warnings_are_told_and_refuse_nothing() -> None:
    """The check that blocks is accepted, and its answer on record names each kind."""
    with whole_run.place() as here:
        inventory = here.inventory(defects=list(WARNED))
        suite = ROOT / "suites" / "readiness" / "test_readiness.py"
        outcome = whole_run.run(inventory, here, "-m", "readiness", "-k", "ready and warnings", suites=suite)
    assert outcome.test("warnings")["verdict"] == "accepted", outcome.output
    early = outcome.test("early-warnings")
    assert (early["verdict"], subjects(early, "early-warnings")) == ("accepted", ["pve3"])
    assert [name for name, words in WARNED.items() if words not in early["reason"]] == ["unknown-errors"]
    (saw,) = [line.data["saw"] for line in outcome.journal if line.data.get("audit") == "warnings"]
    assert [name for name, words in WARNED.items() if words not in saw] == [], saw
