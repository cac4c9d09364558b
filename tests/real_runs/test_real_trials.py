"""Runs of the unattended job on Proxmox VE 9.2.11 with Ceph 18.2.7."""

import pytest

from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from pytest_pveha.staging.provision.batches import BatchState
from tests.real_runs.test_real_ceph import HERE, journal, verdict

FIRST = "af559a81"
SECOND = "b4701aa1"
"""No VM with q35 could migrate on that site. The second run had none, and was stopped after its tests of Ceph."""
DEFECTS = "c14e1f6b"
"""Another site. pve1's trunk had an MTU of 1200, pve2's OVMF file was zeroed, and pve3's uplink dropped VLAN 30."""


def test_three_defects_are_each_named_before_production_moves() -> None:
    vlan, mtu, firmware, *_ = (
        f"{one.sentence} {one.details}" for one in summarise(StoredRun.read(verdict(DEFECTS))).causes
    )
    assert "VLAN 30 doesn't work on pve3" in vlan
    assert "also concerns" not in vlan
    assert "Small frames pass between pve1 and pve2, pve3, but none at the MTU of 1500" in mtu
    assert "OVMF" in firmware
    assert "doesn't boot on pve2" in firmware
    assert not any(line.kind == "change" and line.data.get("type") == "Moved" for line in journal(DEFECTS))


def test_only_the_hardware_that_cant_migrate_fails_and_production_stays() -> None:
    failed = [one for one in gather(journal(FIRST)).trials if one.outcome != "passed"]
    assert [(one.what, *one.guests) for one in failed] == [("migration", "vm:108")] * 3
    assert verdict(FIRST)["verdict"] == "rejected"
    assert not any(line.kind == "change" and line.data.get("type") == "Moved" for line in journal(FIRST))


def test_a_failed_migration_is_told_by_its_cause() -> None:
    log = (HERE / "failed_migration.txt").read_text()
    assert "Bus 'pcie.0' not found" in str(BatchState(False, False, ("qm", "migrate", "9106"), (), len(log), log))


def test_changed_guests_stop_no_run_and_a_rebuild_is_seen() -> None:
    judged = verdict(SECOND)
    accepted = {test["id"].rpartition("::")[2] for test in judged["tests"] if test["verdict"] == "accepted"}
    assert accepted >= {"hardware_trial[all]", "network_trial[all]", "test_rebuild_starts[other-1]"}
    assert (len(judged["guest_changes"]), judged["left"]["differences"]) == (3, [])


@pytest.mark.slow
def test_all_trials_pass_after_the_repair() -> None:
    """This run is inconclusive: its nodes couldn't reach the BMCs, and were too busy to time the loss of quorum."""
    trials = gather(journal("101ee867")).trials
    assert {one.what for one in trials} == {"network", "hardware", "migration", "backup"}
    assert {one.outcome for one in trials} == {"passed"}
