"""Whole runs on sites that can't survive the loss of a network: that is not proven, and all else goes on."""

from __future__ import annotations

from typing import Any

import pytest
import whole_run
from whole_run import ROOT, Outcome

SUITES = ROOT / "suites"
LINK = "test_loss_of_a_link_everywhere"


def played(blocks: dict[str, Any] | None = None, only: str = LINK, **simulator: Any) -> Outcome:
    """A run of some tests of quorum on such a site."""
    with whole_run.place() as here:
        inventory = here.inventory(blocks, boot_seconds=40, **simulator)
        return whole_run.run(inventory, here, "-k", only, suites=SUITES)


def test_one_card_under_both_links_is_not_proven() -> None:
    """`links-on-one-card`: the gate is open, and the reason names the card and the remedy."""
    outcome = played(defects=["links-on-one-card"], links=2)
    assert outcome.verdict["gate"]["verdict"] == "accepted", outcome.output
    tests = [test for test in outcome.verdict["tests"] if LINK in test["id"]]
    assert [test["verdict"] for test in tests] == ["not proven"] * 2
    reason = tests[0]["reason"]
    assert "all 2 corosync links of pve3 go over its network card enp1s0" in reason
    assert "move a link to another card" in reason


@pytest.mark.parametrize(
    "waived", [pytest.param(False, id="counted", marks=pytest.mark.proof), pytest.param(True, id="waived")]
)
@pytest.mark.slow
def test_one_link_is_not_proven_unless_waived(waived: bool) -> None:
    """The other tests run as ever; a waiver accepts the missing link, and the question stays open."""
    name = f"suites/quorum/test_link_loss.py::{LINK}"
    waiver = {"test": name, "reason": "second link in May", "owner": "ops@example.org", "expires": "2999-01-01"}
    outcome = played({"waivers": [waiver]} if waived else {}, f"{LINK} or test_one_way_cut and other-1", links=1)
    tests = {test["id"]: test for test in outcome.verdict["tests"]}
    link = tests[f"{name}[0]"]
    assert link["verdict"] == ("waived" if waived else "not proven"), outcome.output
    assert waived or "corosync has one link" in link["reason"]
    others = {test["verdict"] for test_id, test in tests.items() if "test_partition" in test_id or test_id == "gate"}
    assert others <= {"accepted", "not applicable"}, outcome.output
    assert outcome.exit_code == (0 if waived else 6)
    (question,) = [row for row in outcome.verdict["requirements"] if row["id"] == "network-loss"]
    assert question["verdict"] == "not proven"


def test_a_single_network_card_or_an_unknown_switch_is_not_proven() -> None:
    """A node without a bond loses its guests' network with one card; each reason names the remedy."""
    outcome = played(only="test_switch_loss or test_bond_member and other-1", links=2)
    reasons = {test["id"].partition("::")[2].partition("[")[0]: test for test in outcome.verdict["tests"]}
    for name, words in (
        ("test_bond_member_loss", "has no bond, so if its network card"),
        ("test_switch_loss", "add `switch` to each corosync network"),
    ):
        assert reasons[name]["verdict"] == "not proven", outcome.output
        assert words in reasons[name]["reason"]
    assert outcome.exit_code == 6


def test_missing_redundancy_gets_a_verdict_without_any_other_test() -> None:
    """Nothing is broken, and the evidence says what the site lacks."""
    outcome = played(links=1)
    assert (outcome.exit_code, outcome.verdict["verdict"]) == (6, "not proven"), outcome.output
    assert "corosync has one link" in outcome.test("0")["reason"]
    assert not [line for line in outcome.journal if line.kind.startswith("fault.")]
