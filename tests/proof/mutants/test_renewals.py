"""Which regressions of real updates the job finds when it renews a record with the loss of one node.

Each is planted on all nodes, and only on pve1. That node has the affected guest, and both have just had their turn.
What the job misses, its record must name.
"""

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from typing import Any

import pytest

from tests.proof.generated.first_nights import LIMIT
from tests.proof.mutants.regressions import REGRESSIONS, VMID, WINDOWS, Regression
from tests.proof.mutants.test_regressions import inventory, why_rejected
from tests.support.lasting_site import SITE, LastingSite, lasting_site
from tests.support.renewed_site import ACCEPTANCE, newest_record, update_with_regression
from tests.support.spared_site import crashes

pytestmark = pytest.mark.proof

HOMES = {"vm:102": "pve2", "vm:103": "pve3"}
TURN_OF_PVE1 = ("run", SITE, "suites/nodes/test_power_loss.py", "-k", "other-1", "--node", "pve1")
TURN_OF_THE_GUEST = ("run", SITE, "--pveha-restore-all", "-k", f"test_restored_beside_itself and {VMID}")
USUAL = {**WINDOWS, "scsihw": "virtio-scsi-single"}
"""A test guest can have this hardware, so the job has no reason to restore the VM."""
PLANTED_ON = {"all": ("pve1", "pve2", "pve3"), "pve1": ("pve1",)}

AT_A_REBOOT = ("ha_migration_fails_at_shutdown", "kernel_renames_nics", "no_network_after_boot", "new_osds_stay_down")
IN_A_GUESTS_SYSTEM = (
    "some_linux_does_not_boot_with_ovmf",
    "windows_with_vbs_does_not_boot",
    "localised_windows_loses_its_network",
    "old_container_needs_cgroup_v1",
)
OF_BACKUPS = ("containers_cannot_be_restored", "backup_with_tpm_hangs", "iothread_hangs_after_backup")
"""The backup trial takes one node, also in a whole acceptance. So these are planted only on all nodes."""
CASES = [(name, where) for name in REGRESSIONS for where in PLANTED_ON if where == "all" or name not in OF_BACKUPS]

Sites = Callable[[dict[str, Any]], LastingSite]


def site_with(regression: Regression) -> dict[str, Any]:
    """Return its inventory. Each site costs an acceptance, so the usual VM serves most regressions."""
    is_usual = set(regression.guest) <= {"settings"} and regression.guest.get("settings", {}).items() <= USUAL.items()
    if is_usual and not regression.blocks:
        regression = replace(regression, guest={"settings": USUAL})
    return inventory(regression, HOMES, defects=[])


def cause(name: str, where: str) -> str:
    """Return what the job must say if it finds the regression."""
    if (name, where) == ("rbd_commands_fail", "pve1"):  # the other nodes can still hold test guests
        return "storage ceph-vm is not active on pve1"
    return REGRESSIONS[name].finds or REGRESSIONS[name].night_finds


def excuse(name: str, where: str) -> str | None:
    """Return what the record must say if the job misses the regression; None if the job must find it."""
    if name in IN_A_GUESTS_SYSTEM:
        return f"{VMID} boot on the present software."
    if name in AT_A_REBOOT and (where == "pve1" or name == "new_osds_stay_down"):  # that is only ever on pve1
        return "A fault that shows only when pve1 or pve3 shuts down or boots may have gone unnoticed."
    return None


@pytest.fixture(scope="module")
def accepted() -> Iterator[Sites]:
    """Return the accepted site of an inventory. Regressions that need the same site share it."""
    sites: dict[str, LastingSite] = {}

    def site_of(content: dict[str, Any]) -> LastingSite:
        key = json.dumps(content)
        if key not in sites:
            site = stack.enter_context(lasting_site(content))
            ended = site.type(*ACCEPTANCE, limit=LIMIT)
            assert ended.returncode == 0, ended.output
            assert newest_record(site)["completeness"]["complete"], ended.output
            for turn in (TURN_OF_PVE1, TURN_OF_THE_GUEST):
                ended = site.type(*turn, limit=LIMIT)
                assert ended.returncode == 0, ended.output
            sites[key] = site
        return sites[key]

    with ExitStack() as stack:
        yield site_of


@pytest.mark.parametrize(("name", "where"), CASES)
def test_the_job_finds_it_or_the_record_names_it(accepted: Sites, name: str, where: str) -> None:
    site = accepted(site_with(REGRESSIONS[name]))
    with site.branch():
        before = len(site.truth)
        last = site.latest
        site.call(update_with_regression, name, PLANTED_ON[where])
        ended = site.type(*ACCEPTANCE, "--if-due", limit=LIMIT)
        assert not crashes(site.truth)
        assert "pve1" not in {line["node"] for line in site.truth[before:] if line["kind"] == "dead"}
        if ended.returncode:
            said = ended.output if site.latest == last else why_rejected(site, ended)
            assert cause(name, where), said
            assert cause(name, where) in said
        else:
            words = excuse(name, where)
            assert words, ended.output
            assert words in newest_record(site)["completeness"]["attestation"]
