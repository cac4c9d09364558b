"""Planted defects of the platform are still caught by a run that spares production."""

import json
from dataclasses import replace

import pytest

from pytest_pveha.sim.defects import DEFECTS
from tests.proof.mutants.sites import SITES
from tests.support import whole_run
from tests.support.proof import in_turn
from tests.support.spared_site import SPARE
from tests.support.whole_run import ROOT

SUBJECTS = ("recovery", "fencing", "quorum", "watchdog", "storage", "sans", "ceph")
UNSEEN = {"idle-master-resets", "recovery-piles-up", "switch-remembers-the-dead-node"}
"""These need an idle node, a full node, or a guest with an address. This matrix has none of those."""
PLATFORM = {
    defect.name: defect.catches[0]
    for defect in DEFECTS.values()
    if defect.plant.__module__.rpartition(".")[2] in SUBJECTS
    and defect.caught_by.startswith("suites/")
    and "/readiness/" not in defect.caught_by
    and defect.name not in UNSEEN
}
EACH_GUEST = "suites/guests/test_each_guest.py::test_{}[vm:9100]"
POWER_LOSS = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"
ONE_NODE = "suites/storage/test_shared_storage.py::test_one_node_without_storage[vault]"
OTHERWISE = {
    "guest-not-restarted-after-kill": {"test": EACH_GUEST.format("killed")},
    "guest-migration-fails": {"test": EACH_GUEST.format("migrated_there_and_back"), "finds": "migration-trial-failed"},
    "guest-does-not-restart": {"finds": "ha-gave-up"},
    "cut-takes-more": {"test": "suites/quorum/test_partition.py::test_minority_stops_before_majority_starts[other-1]"},
    "fences-late": {"test": POWER_LOSS, "finds": "recovery_time"},
    "rules-not-obeyed": {"test": "suites/nodes/test_failback.py::test_failback[other-1]", "finds": "misplaced"},
    "nfs-stale-after-return": {"test": ONE_NODE},
    "ha-thrashes-in-stall": {"test": ONE_NODE, "finds": "bystander-restarted"},
    "guests-give-up-on-stall": {"test": ONE_NODE, "site": "san"},  # a bare LUN takes no test guest
}
"""How a defect is caught differently than on production guests."""
NOT_COVERED = {
    "arbiters-disagree",
    "max-workers-one",
    "qnetd-decides-late",
    "reset-before-its-time",
    "room-cut-starts-both",
    "second-loss-hangs",
    "short-loss-resets",
    "winner-of-a-split-is-silent",
}
"""Only a fault that reaches production shows them. With production running, the plan says that it leaves that out."""


@pytest.mark.slow
@pytest.mark.usefixtures("in_process")
@pytest.mark.parametrize("name", in_turn(PLATFORM, lambda name: name == "never-fences"))
def test_the_defect_is_caught_on_test_guests(name: str) -> None:
    catch = replace(PLATFORM[name], **OTHERWISE.get(name, {}))
    blocks, simulator = SITES[catch.site]
    with whole_run.place() as here:
        inventory = here.inventory(blocks | SPARE, **{"boot_seconds": 40, **simulator, "defects": [name]})
        done = whole_run.ended(inventory, here, "-m", "destructive or readiness", suites=ROOT / catch.test)
        assert (done.returncode == 5) is (name in NOT_COVERED), done.output
        if name not in NOT_COVERED:
            tests = json.loads((here.latest / "verdict.json").read_text())["tests"]
            found = {finding["code"] for test in tests for finding in test["findings"]}
            assert catch.finds in found, (found, done.output)
            assert bool(done.returncode) is (catch.verdict != "accepted"), done.output
