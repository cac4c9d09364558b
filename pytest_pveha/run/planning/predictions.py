"""Tests whose failure follows from the site's configuration."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from pytest_pveha.base.errors import SiteError
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.storage import replica_rpo
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.policies import policy_name
from pytest_pveha.scenario.target_needs import Need, guests_to_migrate, replicas
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.shutdown_policies import MIGRATE

NO_MIGRATION = define(
    "migration-required",
    "the inventory requires migration before a reboot, but the shutdown policy is {policy}",
    "Type `pvesh set /cluster/options --ha shutdown_policy=migrate`",
)


def _no_migration(inventory: InventoryFile, observer: Observer) -> Sequence[Finding]:
    if not inventory.model.objectives.migrate_before_reboot or not observer.site.cluster.proxmox:
        return ()
    name = policy_name(observer.site)
    return () if name == MIGRATE else (NO_MIGRATION(policy=name),)


def _rare_replication(inventory: InventoryFile, observer: Observer) -> Sequence[Finding]:
    found = replica_rpo.ask(observer).found(replica_rpo.code, replica_rpo.title)
    return [finding for finding in found if finding.verdict == "rejected"]


@dataclass(frozen=True, slots=True)
class PredictedFailure:
    """A setting that makes a test fail."""

    of: str
    """What the test is about, in words."""
    need: Need
    """What the test needs of its target."""
    read: Callable[[InventoryFile, Observer], Sequence[Finding]]

    def findings(self, inventory: InventoryFile, observer: Observer) -> tuple[Finding, ...]:
        """Return what is wrong with the setting; nothing if it is right, or can't be read."""
        try:
            return tuple(self.read(inventory, observer))
        except SiteError:  # no prediction is made, and the readiness checks say why
            return ()


PREDICTIONS = (
    PredictedFailure("the migration before a reboot", guests_to_migrate, _no_migration),
    PredictedFailure("the failover to a replica", replicas, _rare_replication),
)


def prediction_for(test: SuiteTest) -> PredictedFailure | None:
    """Return the setting that can decide this test, if there is one."""
    return next((prediction for prediction in PREDICTIONS if prediction.need in test.needs), None)
