"""A run against a site with a user's own defect: it is caught like any other, and its errors end the run in order."""

import pytest

from tests.simulated.sim.test_own_defects import EXAMPLE
from tests.support import whole_run
from tests.support.found import codes
from tests.support.whole_run import ROOT, Outcome, Place

pytestmark = pytest.mark.usefixtures("file_in_process")

SUITE = ROOT / "suites" / "nodes" / "test_power_loss.py"


def play(here: Place, text: str) -> Outcome:
    """A power loss on a site with the defect of that file, which lies next to the inventory."""
    (here.folder / "our-outage.py").write_text(text, encoding="utf-8")
    inventory = here.inventory(defects=["./our-outage.py"], boot_seconds=40)
    return whole_run.run(inventory, here, "-k", "other-1", suites=SUITE)


@pytest.mark.slow
def test_an_outage_is_played_again() -> None:
    """The page's example costs the cluster its quorum, and the run says so."""
    with whole_run.place() as here:
        outcome = play(here, EXAMPLE)
        assert (outcome.test("other-1")["verdict"], outcome.exit_code) == ("rejected", 1), outcome.output
        assert "other-node-lost" in codes(outcome.test("other-1"))
        assert here.open_runs() == []


@pytest.mark.slow
def test_a_defect_that_fails_ends_the_run_in_order() -> None:
    """The line is named once, what was broken is healed, and nothing counts as proven."""
    with whole_run.place() as here:
        outcome = play(here, EXAMPLE.replace("neighbour.name", "neighbour.nmae"))
        test = outcome.test("other-1")
        assert (test["verdict"], outcome.exit_code) == ("not proven", 6), outcome.output
        assert "our-outage.py:10: AttributeError: 'Node' object has no attribute 'nmae'" in test["reason"]
        assert here.open_runs() == []


@pytest.mark.slow
def test_a_wrong_file_refuses_the_run() -> None:
    """Nothing is started, and one line says what to correct."""
    with whole_run.place() as here:
        inventory = here.inventory(defects=["./our-outage.py"])
        done = whole_run.ended(inventory, here, "-k", "other-1", suites=SUITE)
        assert done.returncode == 4
        assert f"simulator: {here.folder}/our-outage.py: cannot be read (No such file or directory)" in done.output
