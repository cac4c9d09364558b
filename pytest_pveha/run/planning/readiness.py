"""What the interlock, and the readiness checks that refuse no fault, say about a future run."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from pytest_pveha.faults.safety.dry_run import DryRun
from pytest_pveha.faults.safety.objections.guests import NO_NODE
from pytest_pveha.faults.safety.objections.ourselves import NO_PRIVILEGE
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.capacity import NO_FAILOVER, capacity
from pytest_pveha.run.gate import Gate, site_terms
from pytest_pveha.run.interlock_check import node_losses
from pytest_pveha.run.plan import PlanScene
from pytest_pveha.run.planning.answer import PreflightAnswer
from pytest_pveha.run.ready_checks import other_checks, standby_checks
from pytest_pveha.terms.finding import Finding


def ask_configuration(inventory: InventoryFile, observer: Observer) -> Iterator[PreflightAnswer]:
    """Yield an answer for each finding, and one for each check that has none. A failure rejects the run.

    A check that can't tell decides nothing, so it is a warning here.
    """
    for result in (*other_checks(inventory, observer, interlock=False), *standby_checks(inventory, observer)):
        title = result.check.title
        findings = inventory.levels.of(result.findings)
        if not findings:
            yield PreflightAnswer("yes", title, result.answer.saw)
        for finding in findings:
            fails = finding.counts and finding.verdict == "rejected"
            yield replace(PreflightAnswer.of(title, finding, blocks=False), warns=not fails, rejects=fails)


def risks_of_versions(answers: Iterable[PreflightAnswer]) -> list[str]:
    """Return what the approver of a run must know if the nodes' versions differ."""
    if not any(answer.finding and answer.finding.code == "versions" for answer in answers):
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


def with_failovers(
    scene: PlanScene, gate: Gate, inventory: InventoryFile, observer: Observer
) -> tuple[PlanScene, Gate]:
    """Add the guests that stay down with their node, and the warnings about them and about overcommitted memory."""
    findings = inventory.levels.of(ask(capacity.ask, observer).findings)
    warnings = [finding for finding in findings if not finding.counts]
    waiting = frozenset(warning.subject for warning in warnings if warning.code == NO_FAILOVER.name)
    return replace(scene, stay_down=waiting), replace(gate, warnings=(*gate.warnings, *warnings))
