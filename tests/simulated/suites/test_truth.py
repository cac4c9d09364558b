"""What a run reports contains what really happened, and what happens is what a real control plane does."""

import pytest

from tests.simulated.sim.test_same_seed import SHORT, first_run
from tests.support import whole_run
from tests.support.truth_of import running

pytestmark = pytest.mark.usefixtures("file_in_process")

SEEDS = (1, 2, 3, 4, 5, 6)
REFERENCE = {"other-1": (120.0, 155.0), "crm-master": (175.0, 205.0)}
"""Seconds from the cut to the guests' processes running: 127–147 from a slave and 177 from the master were measured on
a PVE 9.1.9 control plane of the same shape."""


@pytest.mark.slow
@pytest.mark.parametrize("seed", [pytest.param(n, marks=() if n == 1 else pytest.mark.proof) for n in SEEDS])
def test_the_truth_lies_within_the_stated_bounds(seed: int) -> None:
    """The run reports times, which the oracle holds to the truth. The recovery takes as long as a real one."""
    outcome = first_run(seed)
    for role in REFERENCE:
        measured = {claim["measure"] for claim in outcome.test(role)["claims"] if claim["high"] is not None}
        assert {"recovery_time", "downtime"} <= measured
    for role, (low, high) in REFERENCE.items():
        assert low <= running(outcome, role) <= high


@pytest.mark.slow
def test_each_node_is_struck_once() -> None:
    """In scope all: the master falls last, for who fell as the master ranks among the others afterwards."""
    with whole_run.place() as here:
        inventory = here.inventory(seed=2, boot_seconds=40)
        outcome = whole_run.run(inventory, here, "--pveha-scope=all", suites=SHORT)
    assert outcome.exit_code == 0, outcome.output
    fenced = [event["node"] for event in outcome.truth if event["kind"] == "fence"]
    assert sorted(fenced) == ["pve1", "pve2", "pve3"]
