"""Faults inside of faults."""

from pathlib import Path

import pytest

from tests.proof.crash.cells import PAIRS
from tests.support import whole_run
from tests.support.proof import in_turn
from tests.support.stretched_site import BLOCKS
from tests.support.stretched_site import PLAYED as STRETCHED
from tests.support.whole_run import Place

pytestmark = pytest.mark.usefixtures("in_process")

SUITE = Path(__file__).with_name("nested_suite.py")


@pytest.mark.parametrize("pair", in_turn(PAIRS, "power-cut-in-partition".__eq__))
@pytest.mark.slow
def test_a_fault_inside_another_is_played_to_its_end(here: Place, pair: str) -> None:
    """Nothing stops it: what the outer one takes is no harm inside, and what the inner one took none after it."""
    blocks, played = PAIRS[pair]
    outcome = whole_run.run(
        here.inventory(blocks, **played), here, "-k", f"test_{pair.replace('-', '_')}", suites=SUITE
    )
    judged = [each for each in outcome.verdict["tests"] if each["verdict"] != "not applicable"]
    (test,) = (each for each in judged if each["id"] != "gate")
    assert (test["verdict"], test["reason"]) == ("not proven", "it makes no claim, so it proves nothing")
    closed = [line.data for line in outcome.journal if line.kind == "fault.close"]
    assert [each["outcome"] for each in closed] == ["healed", "healed"]


@pytest.mark.slow
def test_what_lies_between_all_nodes_is_not_cut_while_one_is_silent(here: Place) -> None:
    """A switch's loss is rules on every node: where one cannot have them it is refused, and says why."""
    outcome = whole_run.run(here.inventory(BLOCKS, **STRETCHED), here, "-k", "test_switch_loss_in", suites=SUITE)
    (test,) = (each for each in outcome.verdict["tests"] if each["id"] != "gate" and "switch_loss" in each["id"])
    assert test["verdict"] == "not proven"
    assert "is silent by an active fault: a switch" in test["reason"]
    closed = [line.data["outcome"] for line in outcome.journal if line.kind == "fault.close"]
    assert closed == ["healed"]
