"""An update reopens the proofs that depend on its package, and no others."""

from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.acceptance.changes import Versions
from pytest_pveha.results.comparison.changes import updates
from pytest_pveha.terms.completeness import State
from pytest_pveha.terms.watched_packages import CEPH_DAEMONS, PACKAGES, REOPENS_ONLY, Proofs
from tests.unit.acceptance.conftest import NODES, Lab, restore_test
from tests.unit.acceptance.test_completeness import BACKUP, answers, passed, spared, turn
from tests.unit.acceptance.test_what_counts import REBOOT

__all__ = ["spared"]

OSD = "suites/storage/test_osd_failure.py::test_killed_osd_comes_back[other-1]"
FAILOVER = {"power-cut", *NODES, "vm:101", "vm:102"}


def software(updated: str = "") -> dict[str, Any]:
    versions = {name: "2" if name == updated else "1" for name in (*PACKAGES, "kernel", "drbd-dkms", CEPH_DAEMONS)}
    daemons = versions.pop(CEPH_DAEMONS)
    return {node: {"kernel": versions["kernel"], CEPH_DAEMONS: daemons, "packages": versions} for node in NODES}


@pytest.fixture
def tested(lab: Lab) -> Lab:
    lab.blocks["backup"] = BACKUP
    opened = {"software": software(), "not_applicable": []}
    lab.run(test=REBOOT, judged=passed(REBOOT, "downtime"), **opened)
    lab.run(test=OSD, judged=passed(OSD, "write_stall"), **opened)
    for sid, seconds in (("vm:101", 280), ("vm:102", 40)):
        judged = answers() | passed(restore_test(sid), "restore_time", seconds, content_checked=True)
        lab.run(test=restore_test(sid), guest=sid, judged=judged, **opened)
    for node in NODES:
        turn(lab, node, **opened)
    return lab


def reopened(lab: Lab, package: str) -> set[str]:
    status = lab.status(software=software(package))
    stale = {result.taken.classic.id for result in status.evidence.classics if result.outcome == "stale"}
    return stale | (FAILOVER - {needed.id for needed in status.having(State.PROVEN)})


def test_each_package_reopens_only_what_depends_on_it(tested: Lab) -> None:
    assert reopened(tested, "") == set()
    assert reopened(tested, "openssh-server") == {"reboot"}
    assert reopened(tested, "proxmox-backup-client") == {"restore"}
    assert reopened(tested, "corosync") == reopened(tested, "pve-ha-manager") == {*FAILOVER, "reboot"}
    assert reopened(tested, "kernel") == reopened(tested, "lvm2") == {*FAILOVER, "reboot", "osd-failure", "restore"}
    assert reopened(tested, "drbd-dkms") == reopened(tested, "grub-efi-amd64") == reopened(tested, "kernel")
    assert reopened(tested, CEPH_DAEMONS) == {"osd-failure"}


def test_the_packages_of_known_regressions_reopen_the_proofs_that_they_broke(tested: Lab) -> None:
    """Each package has had such a regression, by its changelog."""
    broke = {
        "qemu-server": {"reboot", "vm:101", "restore"},  # 9.1.3: migrations in a shutdown; 9.1.12, 9.2.6: cold starts
        "pve-qemu-kvm": {"reboot", "vm:101", "restore"},  # 9.2.0-2: migration; 9.0.2-1: boot; 10.1.2-5: backup
        "pve-edk2-firmware": {"vm:101", "restore"},  # 4.2025.02-2: some VMs don't boot
        "pve-container": {"vm:101", "restore"},  # 4.0-5: boot; 6.0.17: restore from a backup server
        "pve-ha-manager": {"reboot", *NODES},  # 3.3-4: the LRM hangs in a migration
        "corosync": {*NODES},  # 3.1.5-pve2: corrupt messages when members change
        "ifupdown2": {"reboot", *NODES},  # no network after a boot
        "ceph-osd": {"osd-failure", "vm:101"},  # 20.2.4: RBD commands fail
        "kernel": {"reboot", *NODES},  # 6.5.11-5: guests stall after a migration; renamed NICs
    }
    assert {package: proofs - reopened(tested, package) for package, proofs in broke.items()} == {
        package: set() for package in broke
    }


def test_a_renewal_keeps_showing_the_slowest_restore_that_still_counts(tested: Lab) -> None:
    for package, seconds in (("corosync", 280), ("qemu-server", 30)):
        judged = answers() | passed(restore_test("vm:102"), "restore_time", 30, content_checked=True)
        opened = {"software": software(package), "not_applicable": []}
        tested.run(test=restore_test("vm:102"), guest="vm:102", judged=judged, **opened)
        (row,) = (row for row in tested.record()["classic"] if row["id"] == "restore")
        assert row["claim"]["high"] == seconds


def test_the_manual_has_the_same_table() -> None:
    page = (Path(__file__).parents[3] / "docs/reference/acceptance.md").read_text().partition("## Updates")[2]
    columns = (Proofs.FAILOVER, Proofs.MIGRATION, Proofs.OSD, Proofs.RESTORE)
    shown = {}
    for line in page.splitlines():
        if line.startswith("| ") and "`" in line:
            names, *cells = line.strip("| ").split(" | ")
            proofs = {column for column, cell in zip(columns, cells, strict=True) if cell == "yes"}
            shown |= dict.fromkeys(names.split("`")[1::2], proofs)
    assert shown == {name: set(proofs) for name, proofs in REOPENS_ONLY.items()}


def test_what_a_recovery_uses_is_watched_and_the_web_interface_is_not() -> None:
    used = {"libpve-guest-common-perl", "libpve-rs-perl", "librbd1", "openvswitch-switch", "intel-microcode"}
    assert {*used, *REOPENS_ONLY} <= {*PACKAGES, CEPH_DAEMONS}
    assert {"pve-docs", "proxmox-widget-toolkit"}.isdisjoint(PACKAGES)


def test_a_package_that_the_earlier_run_did_not_record_is_not_compared() -> None:
    def versions(**more: str) -> Versions:
        return Versions(software={"pve1": {"packages": {"corosync": "1", "lvm2": "1", **more}}})

    released = versions()
    first = versions(librbd1="1")
    second = versions(librbd1="2")
    assert (second.updates_since(released), updates(released.by_part(), second.by_part())) == ([], [])
    assert second.updates_since(first) == updates(first.by_part(), second.by_part()) == ["librbd1: 1 → 2"]


def test_what_we_have_watched_only_since_a_released_run_is_no_change() -> None:
    packages = {"corosync": "1", "lvm2": "1", "librbd1": "1"}
    released = Versions(software={"pve1": {"packages": packages, "network cards": "dmz eno1"}})
    more = {"nfs-common": "1", "drbd-dkms": "1", "some-storage-plugin": "1"}
    today = Versions(software={"pve1": {"packages": packages | more, "NICs": "eno1", CEPH_DAEMONS: "19.2.3"}})
    assert (today.updates_since(released), updates(released.by_part(), today.by_part())) == ([], [])
