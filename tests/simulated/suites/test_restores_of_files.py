"""Whole runs with restores: from vzdump files, and what a failed one means for the loss of a node."""

from typing import Any

import pytest

from suites.backup import test_restore
from tests.support import whole_run

pytestmark = pytest.mark.usefixtures("file_in_process")

RESTORE = {"ids": [9000, 9009]}
OBJECTIVES = {"tiers": {"gold": {"rto": "5 min"}, "silver": {"rto": "8 min"}}, "restore_rto": "15 min"}
HIDDEN_ADDRESS = """
from pytest_pveha.sim.defects import defect

@defect("we don't find the address of a copy")
def hidden(site):
    site.replace("copy_address", lambda address, guest: "" if guest.content == "vm:102" else address)
"""


def site(**restore: Any) -> dict[str, Any]:
    """A VM and a container, each in a tier of its own."""
    guests = [
        {"id": "vm:101", "name": "web", "tier": "gold", "preferred_node": "pve1"},
        {"id": "ct:102", "name": "dns", "tier": "silver", "preferred_node": "pve2"},
    ]
    return {"guests": guests, "backup": {"storage": "dumps", "restore": RESTORE | restore}, "objectives": OBJECTIVES}


@pytest.mark.slow
def test_a_restore_without_a_file_to_compare_is_accepted() -> None:
    """Of a VM, and of a container with a NIC. What wasn't shown is listed, and the clean-up changes no file."""
    with whole_run.place() as here:
        inventory = here.inventory(site(), backup={"files": True}, guests=[])
        outcome = whole_run.run(inventory, here, suites=whole_run.ROOT / "suites" / "backup")
    restores = [test for test in outcome.verdict["tests"] if "test_restored" in test["id"]]
    assert [test["verdict"] for test in restores] == ["accepted"] * 2, outcome.output
    assert outcome.exit_code == 0
    listed = {row["id"] for row in outcome.verdict["not_proven"]}
    assert "The newest backup was verified" in listed
    assert "The copy has the original's content" not in listed
    assert all(test["content_checks"] for test in restores)


@pytest.mark.slow
def test_a_vm_without_an_agent_is_timed_by_its_ports_and_its_silence_fails_nothing() -> None:
    """The second VM's copy has an address that we don't find."""
    guests = [{"id": sid, "tier": "gold", "probes": [{"process": True}]} for sid in ("vm:101", "vm:102")]
    late = [{"port": 5432, "late": 30}]
    played = [{"id": "vm:101", "agent": False, "services": late}, {"id": "vm:102", "agent": False}]
    with whole_run.place() as here:
        (hidden := here.folder / "hidden.py").write_text(HIDDEN_ADDRESS)
        blocks = site(boot_within="3 min") | {"guests": guests}
        inventory = here.inventory(blocks, backup={"files": True}, guests=played, defects=[str(hidden)])
        outcome = whole_run.run(inventory, here, "-k", "test_restored_beside", "--pveha-restore-all")
        assert (outcome.folder / "changes.log").read_text().count("pveha-ports-vm:101") == 1
    restores = {test["id"][-7:-1]: test for test in outcome.verdict["tests"] if "test_restored" in test["id"]}
    assert [restores[sid]["verdict"] for sid in ("vm:101", "vm:102")] == ["accepted", "not proven"], outcome.output
    assert "restore-no-response" in [finding["code"] for finding in restores["vm:102"]["findings"]]
    timed, silent = (row["boot"] for row in outcome.verdict["come_back"]["guests"])
    services = {"ports": [22, 80, 5432], "compared": True, "from_network": True}
    assert (timed["services"], timed["ended"], silent) == (services, True, None)
    assert 30 < timed["high"] < 90


def test_the_approver_reads_that_a_restore_may_slow_guests() -> None:
    """Nothing limits its rate."""
    tests = [test for name, test in vars(test_restore).items() if name.startswith("test_")]
    blasts = [mark.kwargs["blast"] for test in tests for mark in test.pytestmark if mark.name == "destructive"]
    assert ["slow" in blast for blast in blasts] == [True, True, True]


@pytest.mark.proof
@pytest.mark.parametrize(("required", "verdict"), [(False, "accepted"), (True, "not proven")])
def test_a_failed_restore_stops_a_node_loss_only_if_the_site_says_so(required: bool, verdict: str) -> None:
    """With backup.restore.required."""
    with whole_run.place() as here:
        inventory = here.inventory(site(required=required), defects=["backup-corrupt"], guests=[])
        chosen = "(test_restored_beside_itself and 101) or (test_power_loss_of_one_node and other)"
        outcome = whole_run.run(inventory, here, "-k", chosen)
    (restore,) = (
        test for test in outcome.verdict["tests"] if test["id"].endswith("test_restored_beside_itself[vm:101]")
    )
    assert restore["verdict"] == "rejected"
    losses = [test for test in outcome.verdict["tests"] if "test_power_loss_of_one_node" in test["id"]]
    assert {test["verdict"] for test in losses} == {verdict}, outcome.output
