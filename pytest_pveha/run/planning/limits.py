"""Warn before a run if its own estimate exceeds a limit that the inventory sets."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.run.planning.pace import Pace
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.terms.finding import Finding, define

SLOW_RESTORE = define(
    "restore-may-miss-limit",
    "restoring {subject} may take {seconds:duration} at 1 Gbit/s, and {key} is {limit:duration}",
    "Unless your storage is faster, raise or remove {key}",
    "warning",
)


def exceeded_limits(inventory: InventoryFile, tests: Iterable[SuiteTest], pace: Pace) -> Iterator[Finding]:
    """Yield a warning for each guest or tier whose restore is estimated to take longer than its limit."""
    model = inventory.model
    if model.backup is None or model.backup.restore is None or model.standby is not None:
        return
    limits: dict[str, tuple[str, float]] = {}
    for test in tests:
        if tier := test.footprint.targets.get("whole_tier"):
            limits[tier] = f"backup.restore.whole_tiers.{tier}", model.backup.restore.whole_tiers[tier]
        elif test.footprint.risk is Risk.RESTORE and model.objectives.restore_rto is not None:
            limits[test.footprint.guest] = "objectives.restore_rto", model.objectives.restore_rto
    for subject, (key, limit) in limits.items():
        seconds = pace.transfer(subject)
        if seconds > limit:
            yield SLOW_RESTORE(subject, seconds=round(seconds), key=key, limit=limit)
