"""On which nodes a run makes the cable trial: those that it takes down while they are empty."""

from collections.abc import Sequence
from dataclasses import replace

from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.staging.trials.cables import CableTrial
from pytest_pveha.staging.trials.frames import NetworkTrial
from pytest_pveha.staging.trials.trial import PlannedTrial
from pytest_pveha.terms.fault_kinds import fault_kind


def _among(trials: Sequence[PlannedTrial]) -> CableTrial | None:
    return next((trial for trial in trials if isinstance(trial, CableTrial)), None)


def cables_before(test: SuiteTest, staging: Staging) -> list[str]:
    """Return the nodes whose cables the run tries before that test, unless it has tried them already."""
    trial = _among(staging.trials)
    return _nodes_before(test, trial) if trial else []


def _nodes_before(test: SuiteTest, trial: CableTrial) -> list[str]:
    """Without production no node is emptied, and the test may take any down."""
    loses_a_node = test.footprint.crashes_a_node or any(fault_kind(kind).loses_node for kind in test.footprint.kinds)
    if not loses_a_node or test.pin.refused:
        return []
    if test.pin.node:
        return [test.pin.node] if test.pin.emptied and test.pin.node in trial.nodes else []
    return list(trial.nodes) if trial.is_cluster_empty else []


def with_cables(staging: Staging, at_first: Staging, tests: Sequence[SuiteTest], inventory: InventoryFile) -> Staging:
    """Fit the trial to these tests. It sends the network trial's frames, so it needs that trial's consent too.

    Args:
        tests: those before which it may run.
        at_first: the staging before any fit, which has the trial for all nodes.
    """
    trial = _among((*at_first.trials, *at_first.ungranted_trials))
    if at_first.guests:
        staging = replace(staging, bonded_nodes=tuple(trial.nodes) if trial else ())
    if trial is None:
        return staging
    granted = tuple(other for other in staging.trials if not isinstance(other, CableTrial))
    ungranted = tuple(other for other in staging.ungranted_trials if not isinstance(other, CableTrial))
    nodes = {node for test in tests for node in _nodes_before(test, trial)}
    is_granted = grants(inventory, fault=trial.consent) and grants(inventory, fault=NetworkTrial.consent)
    if not inventory.asks_for_consent:
        nodes = {node for node in nodes if grants(inventory, target=node)}
    if nodes and (is_granted or inventory.asks_for_consent):
        granted += (trial.only_on(nodes),)
    elif nodes:
        ungranted += (trial.only_on(nodes),)
    return replace(staging, trials=granted, ungranted_trials=ungranted)
