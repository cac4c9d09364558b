"""Without a defect the same tests accept the site: it is defects that make them fail."""

from typing import Any

import pytest

from tests.proof.mutants.sites import SITES
from tests.proof.mutants.test_planted_defects import assert_left_whole
from tests.support import whole_run
from tests.support.whole_run import ROOT

pytestmark = pytest.mark.usefixtures("file_in_process")

ROLES = ("crm-master", "other-1")


# By day, test_the_truth_lies_within_the_stated_bounds cuts both roles under the oracle, and
# test_junit_carries_the_verdict reads the properties.
@pytest.mark.night
@pytest.mark.slow
def test_a_healthy_site_is_accepted() -> None:
    """The power loss of either role is accepted, as a part of all there is."""
    outcome, place = whole_run.healthy()
    assert (outcome.verdict["verdict"], outcome.exit_code) == ("accepted (partial, simulated)", 0), outcome.output
    for role in ROLES:
        assert outcome.test(role)["verdict"] == "accepted"
        case = outcome.junit[f"test_power_loss_of_one_node[{role}]"]
        assert case.findall("failure") == []
        properties = {entry.get("name"): entry.get("value") for entry in case.iter("property")}
        assert properties["pveha.verdict"] == "accepted"
    assert_left_whole(outcome, place)


@pytest.mark.slow
@pytest.mark.parametrize("site", ["bonds", ""], ids=["bonded", "single"])
def test_bonds_that_are_as_they_must_be(site: str) -> None:
    """All four checks say yes, of bonds and where there are none."""
    with whole_run.place() as here:
        inventory = here.inventory(**SITES[site][1])
        suite = ROOT / "suites" / "readiness" / "test_bonds.py"
        outcome = whole_run.run(inventory, here, "-m", "readiness", suites=suite)
        assert [test["verdict"] for test in outcome.verdict["tests"]] == ["accepted"] * 4, outcome.output


@pytest.mark.proof
@pytest.mark.parametrize(
    ("test", "site"), [("test_a_guest_dies_meanwhile", ""), ("test_a_second_node_is_lost_meanwhile", "five nodes")]
)
def test_two_faults_at_once_are_survived(test: str, site: str) -> None:
    """On a healthy site what goes wrong in a recovery is recovered from, too."""
    blocks, simulator = SITES[site]
    with whole_run.place() as here:
        inventory = here.inventory(blocks, **{"boot_seconds": 40, **simulator})
        outcome = whole_run.run(inventory, here, "-k", test, suites=ROOT / "suites" / "combined")
        verdicts: list[Any] = [found["verdict"] for found in outcome.verdict["tests"] if test in found["id"]]
        assert verdicts == ["accepted"], outcome.output
