"""What a node must show after its update, and when an update is refused or isn't accepted."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.judge import updated_versions
from pytest_pveha.judge.records import RunFacts
from pytest_pveha.logbook.kinds import NodeUpdate, Trial, UpdateBaseline, UpdatedSoftware
from pytest_pveha.results.report.watched_update import result_of
from pytest_pveha.run.update import proof

UEFI = Trial("hardware", "UEFI", "pve1", Trial.PASSED)
BIOS = replace(UEFI, subject="BIOS")
HARDWARE = SimpleNamespace(name="hardware", consent="guest-trials")


def unknown(result):
    return replace(result, outcome=Trial.UNKNOWN, detail="qm create failed")


def test_a_result_that_is_missing_or_unknown_is_no_proof():
    both = [UEFI, BIOS]
    assert not proof.unshown("pve1", both, both, both)
    assert "UEFI) on pve1: it wasn't tried" in proof.unshown("pve1", both, both, [BIOS])
    assert "qm create failed" in proof.unshown("pve1", both, both, [BIOS, unknown(UEFI)])


def test_what_the_old_software_did_not_show_is_only_untried():
    results = [BIOS, unknown(UEFI)]
    assert not proof.unshown("pve1", results, [BIOS], results)
    assert proof.untried(results, [BIOS], "pve1") == ["hardware (UEFI)"]


def test_what_the_update_has_broken_is_not_called_untried():
    failed = replace(UEFI, outcome=Trial.FAILED)
    assert proof.untried([UEFI], [failed], "pve1") == []
    assert proof.untried([UEFI], [unknown(UEFI)], "pve1") == ["hardware (UEFI)"]
    assert proof.untried([failed], [failed], "pve1") == ["hardware (UEFI)"]


def test_a_trial_must_still_pass_if_the_guests_have_other_hardware_today():
    assert not proof.unshown("pve1", [BIOS], [], [UEFI])
    assert proof.unshown("pve1", [BIOS], [], [unknown(UEFI)])


def test_a_backup_that_passed_on_one_node_must_pass_on_each():
    elsewhere = Trial("backup", "UEFI", "pve2", Trial.PASSED)
    assert proof.unshown("pve1", [elsewhere], [elsewhere], [unknown(replace(elsewhere, node="pve1"))])


def test_a_later_run_never_lowers_the_baseline():
    assert proof.merged([UEFI], [unknown(UEFI), BIOS], ["pve1"]) == [UEFI, BIOS]
    assert proof.merged([UEFI], [BIOS], []) == [UEFI]


@pytest.mark.parametrize(
    ("baseline", "why"),
    [
        ([unknown(UEFI)], "has passed on no node"),
        ([unknown(UEFI), replace(UEFI, node="pve2")], "has shown nothing on pve1"),
        ([], "no trial has passed on pve1"),
    ],
)
def test_an_update_that_could_prove_nothing_is_refused(baseline, why):
    proof.require_evidence([HARDWARE], [BIOS, unknown(UEFI)], ["pve1"], ["pve1"])
    with pytest.raises(PreflightRefused, match=why):
        proof.require_evidence([HARDWARE], baseline, ["pve1"], ["pve1"])


def test_a_network_trial_that_broke_off_refuses_the_update_but_one_that_the_inventory_forbids_does_not():
    baseline = [UEFI, Trial("network", "all that was planned", "", Trial.UNKNOWN)]
    network = SimpleNamespace(name="network", consent="network-trials", seconds=lambda: 0.0)
    proof.require_evidence([network], baseline, ["pve1"], ["pve1"])
    network.seconds = lambda: 60.0
    with pytest.raises(PreflightRefused, match="network trial has passed on no node"):
        proof.require_evidence([network], baseline, ["pve1"], ["pve1"])


def test_a_node_without_a_new_version_is_not_called_updated():
    row = NodeUpdate("pve1", "done", {"kernel": "6.17.2"}, {"kernel": "6.17.2"})
    assert result_of(row) == "no package changed; rebooted and proven"
    assert result_of(replace(row, after={"kernel": "6.17.4"})) == "updated and proven"


@pytest.mark.parametrize(
    ("state", "second", "differs"),
    [
        ("done", {"packages": {"qemu-server": "9.1", "ceph-mon": "19"}, "kernel": "6.17.4"}, ""),
        ("done", {"packages": {"qemu-server": "9.0"}, "kernel": "6.17.4"}, "qemu-server is 9.0 on pve2 and 9.1 on"),
        ("current", {"packages": {"qemu-server": "9.1"}, "kernel": "6.17.2"}, "kernel is 6.17.2 on pve2"),
        ("done", {}, "pve2 doesn't tell"),
        ("waiting", {"packages": {"qemu-server": "9.0"}}, ""),
    ],
)
def test_a_finished_update_needs_equal_versions(state, second, differs):
    software = {"pve1": {"packages": {"qemu-server": "9.1"}, "kernel": "6.17.4"}, "pve2": second}
    facts = RunFacts(
        update_baseline=UpdateBaseline(["pve1", "pve2"]),
        updated_nodes={"pve1": NodeUpdate("pve1", "done"), "pve2": NodeUpdate("pve2", state)},
        updated_software=UpdatedSoftware({}, software),
    )
    texts = [finding.text for finding in updated_versions.findings(facts)]
    assert [differs in text for text in texts] == ([True] if differs else [])
