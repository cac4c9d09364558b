"""A test for which production leaves a node relies on those guests, whatever its fault is."""

from pathlib import Path

import pytest

from pytest_pveha.run.selection.cancellations import EarlierResult
from pytest_pveha.run.selection.suite_test import Pin
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.target_needs import disks_of_one_node
from tests.unit.run.selection.stand_ins import stand_in
from tests.unit.run.selection.test_cancellations import found
from tests.unit.run.selection.test_order import breaking
from tests.unit.run.selection.test_watchdogs import knowing


@pytest.mark.parametrize(
    ("code", "pin", "runs"),
    [
        ("guest-not-responding", Pin("pve1", emptied=True), False),
        ("guest-not-responding", Pin("pve2", emptied=True), True),
        ("assertion-failed", Pin("pve2", emptied=True), False),
        ("assertion-failed", Pin(), True),
    ],
)
def test_no_guest_leaves_for_a_storage_cut_after_a_failed_migration(
    tmp_path: Path, code: str, pin: Pin, runs: bool
) -> None:
    migration = EarlierResult(breaking("migration", "guest-moved"), "rejected", [found(code, guest="vm:101")])
    marker = Declared(breaks=("storage-cut",))
    cut = stand_in(marker, {"served": "vault"}, (disks_of_one_node,), pin=pin, role="", fixtures=(), place="")
    decision = knowing(tmp_path, "storage", "guest").decide(cut, [pin.node or "pve1"], [migration])
    assert decision.runs is runs
    assert all(why.fields["test"] == "migration" for why in decision.refused)
