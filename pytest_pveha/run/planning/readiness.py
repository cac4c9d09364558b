"""What the interlock and the readiness checks say about a future run."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from pytest_pveha.faults.safety.dry_run import DryRun
from pytest_pveha.faults.safety.objections.guests import NO_NODE
from pytest_pveha.faults.safety.objections.own_machine import NO_PRIVILEGE
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.capacity import NO_FAILOVER, capacity
from pytest_pveha.run.gate import site_terms
from pytest_pveha.run.interlock_check import node_losses
from pytest_pveha.run.plan import PlanScene
from pytest_pveha.run.planning.answer import PreflightAnswer
from pytest_pveha.terms.finding import Finding


def risks_of_versions(findings: Iterable[Finding]) -> list[str]:
    """Return what the approver of a run must know if the nodes' versions differ."""
    if not any(finding.code == "versions" for finding in findings):
        return []
    return ["The nodes' versions differ, so guests may migrate to older packages. Proxmox doesn't guarantee that."]


WHAT = "The safety checks let a test break something now"


def ask_losses(inventory: InventoryFile, observer: Observer) -> Iterator[PreflightAnswer]:
    """Yield an answer for each objection of the interlock, with the nodes that it concerns.

    Doesn't check which guests may go down with a node, or stay down: the consent decides that, and the plan lists it.
    """
    reaches = node_losses(inventory)
    dry_run = DryRun(observer, site_terms(inventory))
    nodes_of: dict[Finding, list[str]] = {}
    for name, reach in reaches.items():
        for finding in dry_run.objections(reach):
            if finding.code not in (NO_PRIVILEGE.name, NO_NODE.name):  # other answers cover these
                nodes_of.setdefault(finding, []).append(name)
    for finding, nodes in nodes_of.items():
        yield PreflightAnswer.of(WHAT, finding, only=() if len(nodes) == len(reaches) else tuple(nodes))
    if not nodes_of:
        yield PreflightAnswer("yes", WHAT, ", ".join(reaches))


def with_failovers(scene: PlanScene, inventory: InventoryFile, observer: Observer) -> PlanScene:
    """Add the guests that stay down with their node, also if the check of that is waived."""
    findings = inventory.levels.of(ask(capacity.ask, observer).findings)
    waiting = [finding.subject for finding in findings if finding.code == NO_FAILOVER.name and not finding.counts]
    return replace(scene, stay_down=frozenset(waiting))
