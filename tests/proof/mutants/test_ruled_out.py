"""What a healthy site's design rules out is not applicable: the plan says so, and it is neither refused nor proven."""

from pathlib import Path

import pytest

from tests.proof.mutants.sites import SITES
from tests.support import whole_run
from tests.support.proofs import shown_by
from tests.support.whole_run import Outcome, Place

pytestmark = pytest.mark.usefixtures("file_in_process")

WITHOUT_SYSRQ = """
from pytest_pveha.sim.defects import defect

@defect("the kernels were built without CONFIG_MAGIC_SYSRQ")
def without_sysrq(site):
    site.replace("file", lambda text, node, path: None if path == "/proc/sysrq-trigger" else text)
"""
AGENT_ONLY = [{"id": f"vm:{number}", "tier": "gold", "probes": [{"agent": True}]} for number in (101, 103, 105)]


def planned_and_played(inventory: Path, here: Place, only: str) -> Outcome:
    """Return the run of these tests. Plan and run end with 0, and the plan names those that don't apply."""
    plan = whole_run.ended(inventory, here, "-k", only, "--pveha-plan")
    assert plan.returncode == 0, plan.output
    outcome = whole_run.run(inventory, here, "-k", only)
    assert outcome.exit_code == 0, outcome.output
    (foreseen,) = (line.data["tests"] for line in outcome.journal if line.kind == "plan")
    skipped = {row["id"] for row in foreseen if row.get("skipped")}
    assert skipped == {line.test for line in outcome.journal if line.data.get("outcome") == "skipped"}
    assert all(name.rpartition("::")[2] in plan.output.partition("\ndoes not apply: ")[2] for name in skipped)
    return outcome


def result(outcome: Outcome, name: str) -> set[tuple[str, str]]:
    """Return verdict and codes of the tests with that name that were begun."""
    begun = {line.test for line in outcome.journal}
    tests = [test for test in outcome.verdict["tests"] if name in test["id"] and test["id"] in begun]
    return {(test["verdict"], finding["code"]) for test in tests for finding in test["findings"]}


@pytest.mark.slow
def test_what_the_design_rules_out_is_not_applicable() -> None:
    """Kernels without netem and sysrq, a vendor's short no_path_retry, and guests whose ports we can't reach."""
    ruled_out = (
        "test_slow_links_of_one_node",
        "test_kernel_crash_of_one_node",
        "test_guests_outlast_a_silent_server",
        "test_one_node_without_storage",
        "test_without_its_network",
    )
    with whole_run.place() as here:
        (own := here.folder / "kernel.py").write_text(WITHOUT_SYSRQ)
        inventory = here.inventory(
            {"guests": AGENT_ONLY, "storages": {"vault": {"redundant": True}}},
            guests=[],
            storages={"vault": {"type": "san"}},
            defects=["kernel-without-netem", "san-queueing-short", str(own)],
        )
        outcome = planned_and_played(inventory, here, " or ".join((*ruled_out, "test_killed and 101")))
    for name in ruled_out:
        assert result(outcome, name) == {("not applicable", "ruled-out")}, name
    assert {cell.fault for cell in shown_by(outcome.journal)} == {"guest-killed"}


@pytest.mark.slow
def test_a_run_whose_only_test_is_ruled_out_warns_and_proves_nothing() -> None:
    with whole_run.place() as here:
        inventory = here.inventory(
            {"storages": {"vault": {"redundant": True}}}, storages={"vault": {"type": "san", "no_path_retry": 3}}
        )
        outcome = planned_and_played(inventory, here, "test_guests_outlast_a_silent_server")
    assert "[multipath-queueing]" in outcome.output
    assert shown_by(outcome.journal) == []


@pytest.mark.slow
def test_an_iscsi_session_that_gives_up_early_is_not_cut() -> None:
    blocks, simulator = SITES["iscsi"]
    with whole_run.place() as here:
        inventory = here.inventory(blocks, **simulator, defects=["iscsi-path-timeout-short"])
        outcome = planned_and_played(inventory, here, "test_guests_outlast_a_silent_server")
    assert result(outcome, "silent_server") == {("not applicable", "ruled-out")}
    assert "/sys/class/iscsi_session/session1/recovery_tmo" in str(outcome.verdict["tests"])


@pytest.mark.slow
def test_fibre_channel_has_no_storage_network_to_fill() -> None:
    with whole_run.place() as here:
        inventory = here.inventory(
            {"storages": {"san": {"redundant": True}}}, storages={"san": {"type": "san", "fibre": True, "paths": 4}}
        )
        outcome = planned_and_played(inventory, here, "saturated")
    assert result(outcome, "test_saturated_storage_networks") == {("not applicable", "not-applicable")}
