"""Whole runs on sites that can't survive the loss of a network: its tests don't apply, and the question says why."""

from typing import Any

import pytest

from tests.support import whole_run
from tests.support.whole_run import ROOT, Outcome

pytestmark = pytest.mark.usefixtures("file_in_process")

SUITES = ROOT / "suites"
LINK = "test_loss_of_a_link_everywhere"


def played(blocks: dict[str, Any] | None = None, only: str = LINK, **simulator: Any) -> Outcome:
    """A run of some tests of quorum on such a site."""
    with whole_run.place() as here:
        inventory = here.inventory(blocks, boot_seconds=40, **simulator)
        return whole_run.run(inventory, here, "-k", only, suites=SUITES)


def ruled_out(outcome: Outcome, name: str) -> list[str]:
    """Assert that the design rules out each case of that test, and return the reasons."""
    tests = [test for test in outcome.verdict["tests"] if name in test["id"]]
    found = {(test["verdict"], finding["code"]) for test in tests for finding in test["findings"]}
    assert found == {("not applicable", "ruled-out")}, outcome.output
    return [test["reason"] for test in tests]


@pytest.mark.slow
def test_one_nic_under_both_links_rules_their_loss_out() -> None:
    """`links-on-one-card`: the gate is open, and the reason names the node and its NIC."""
    outcome = played(defects=["links-on-one-card"], links=2)
    assert outcome.verdict["gate"]["verdict"] == "accepted", outcome.output
    assert [("pve3" in why, "enp1s0" in why) for why in ruled_out(outcome, LINK)] == [(True, True)] * 2


@pytest.mark.slow
def test_a_site_with_one_link_is_accepted() -> None:
    """The other tests run as ever, and a waiver that an earlier version needed does no harm."""
    name = f"suites/quorum/test_link_loss.py::{LINK}"
    waiver = {"test": name, "reason": "second link in May", "owner": "ops@example.org", "expires": "2999-01-01"}
    outcome = played({"waivers": [waiver]}, f"{LINK} or test_one_way_cut and other-1", links=1)
    ruled_out(outcome, LINK)
    assert outcome.exit_code == 0, outcome.output


@pytest.mark.slow
def test_a_single_nic_or_an_unknown_switch_rules_its_loss_out() -> None:
    """A node without a bond loses its guests' network with one NIC. Nothing is broken to show that."""
    outcome = played(only="test_switch_loss or test_bond_member and other-1", links=2)
    ruled_out(outcome, "test_bond_member_loss")
    ruled_out(outcome, "test_switch_loss[")
    assert not [line for line in outcome.journal if line.kind.startswith("fault.")]
