"""Warn before a run if its own estimate exceeds a limit that the inventory sets."""

from collections.abc import Iterable, Iterator, Sequence

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.recovery import longest_failover
from pytest_pveha.run.planning.pace import Pace
from pytest_pveha.run.selection.covering import EVENT
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.terms.finding import Finding, define

SLOW_RESTORE = define(
    "restore-may-miss-limit",
    "restoring {subject} may take {seconds:duration} at 1 Gbit/s, and {key} is {limit:duration}",
    "Unless your storage is faster, raise or remove {key}",
    "warning",
)
SHORT_RTO = define(
    "failover-may-miss-rto",
    "HA needs up to {seconds:duration} to restart a guest of the CRM master, and the RTO of tier {subject} is "
    "{rto:duration}",
    "Agree on an RTO that covers this time and the guest's boot, in `objectives`",
    "warning",
)


def exceeded_limits(inventory: InventoryFile, tests: Sequence[SuiteTest], pace: Pace) -> Iterator[Finding]:
    """Yield a warning for each limit that a failover or a restore of these tests is estimated to exceed."""
    if any(EVENT in test.fixtures for test in tests):
        yield from {warning.subject: warning for warning in short_rtos(inventory).values()}.values()  # once per tier
    yield from _slow_restores(inventory, tests, pace)


def short_rtos(inventory: InventoryFile) -> dict[str, Finding]:
    """Return guest → a warning about its tier, if a failover alone may exceed its RTO. Test guests count too."""
    if inventory.model.standby is not None:
        return {}
    rtos = Objectives(inventory, "power_loss_of_one_node").rto.by_tier
    return {
        guest.id: SHORT_RTO(guest.tier, seconds=longest_failover(), rto=rtos[guest.tier])
        for guest in inventory.tested
        if rtos[guest.tier] < longest_failover()
    }


def _slow_restores(inventory: InventoryFile, tests: Iterable[SuiteTest], pace: Pace) -> Iterator[Finding]:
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
