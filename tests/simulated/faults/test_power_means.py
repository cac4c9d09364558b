"""Sites without BMCs lose a node by what they have: a PDU, an operator, or isolation."""

from pathlib import Path
from typing import Any

import pytest

from tests.support import whole_run
from tests.support.stretched_site import BLOCKS, PLAYED
from tests.support.whole_run import ROOT, Outcome

SUITES = ROOT / "suites"
NO_BMCS: dict[str, Any] = {"bmcs": [{"state": "absent"}], "boot_seconds": 60}
FAILBACK = SUITES / "nodes" / "test_failback.py"
CRASH = SUITES / "nodes" / "test_kernel_crash.py"


def means(outcome: Outcome) -> list[str]:
    plans = [line.data for line in outcome.journal if line.kind == "fault.plan"]
    return [plan["about"]["means"] for plan in plans if "means" in plan["about"]]


def codes(test: dict[str, Any]) -> set[str]:
    return {finding["code"] for finding in test["findings"]}


@pytest.mark.proof
@pytest.mark.parametrize(
    ("suite", "blocks", "played"),
    [
        pytest.param(FAILBACK, {}, {"operator": {}}, id="operator"),
        pytest.param(CRASH, {}, {"operator": {}}, id="crash-operator"),
        pytest.param(FAILBACK, {}, {"missing_tools": ["nft"]}, id="iptables"),
        pytest.param(SUITES / "storage" / "test_ceph_host_loss.py", {"ceph": {}}, {}, id="ceph"),
        pytest.param(SUITES / "combined", {}, {}, id="combined"),
        pytest.param(SUITES / "nodes" / "test_hang.py", {}, {}, id="hang"),
    ],
)
def test_other_sites_without_bmcs_are_accepted(suite: Path, blocks: dict[str, Any], played: dict[str, Any]) -> None:
    with whole_run.place() as here:
        inventory = here.inventory(blocks, canaries=True, **NO_BMCS, **played)
        outcome = whole_run.run(inventory, here, "-k", "other-1", suites=suite)
    assert (outcome.verdict["verdict"].split()[0], outcome.exit_code) == ("accepted", 0), outcome.output


@pytest.mark.proof
def test_a_room_loses_power_by_its_pdus() -> None:
    with whole_run.place() as here:
        inventory = here.inventory(BLOCKS, **{**PLAYED, **NO_BMCS, "pdus": True})
        outcome = whole_run.run(inventory, here, "-k", "other-room", suites=SUITES / "stretched" / "test_site_loss.py")
    assert (outcome.test("other-room")["verdict"], means(outcome)) == ("accepted", ["pdu"]), outcome.output


@pytest.mark.proof
def test_an_isolated_node_that_its_watchdog_does_not_reset_is_rejected_and_healed() -> None:
    with whole_run.place() as here:
        inventory = here.inventory(**NO_BMCS, defects=["watchdog-never-bites"])
        outcome = whole_run.run(inventory, here, "-k", "other-1", suites=FAILBACK)
        assert here.open_runs() == [], outcome.output
    assert outcome.test("other-1")["verdict"] == "rejected"
    assert "isolated-node-not-reset" in codes(outcome.test("other-1"))
    assert [event["why"] for event in outcome.truth if event["kind"] == "dead"] == ["sysrq reset"]


@pytest.mark.proof
def test_without_bmcs_the_physical_power_cut_is_not_repeated() -> None:
    """The power loss has used the PDU."""
    with whole_run.place() as here:
        inventory = here.inventory(**NO_BMCS, pdus=True)
        outcome = whole_run.run(inventory, here, "-k", "power_loss_of_one_node or physical_power_cut")
    assert means(outcome) == ["pdu", "pdu"], outcome.output
