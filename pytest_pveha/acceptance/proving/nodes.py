"""A node is proven if it went down without warning in a test that passed, and its present software is proven.

That test is the node's own proof, of its cables and its way back. It outlasts updates. ``shared_software.py`` tells
whether another node's loss has proven the software since. A hardware watchdog needs its own test (``watchdogs.py``).
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from pytest_pveha.acceptance.counting.expiry import is_loss
from pytest_pveha.acceptance.model import Proof, Requirement, worst_first
from pytest_pveha.acceptance.proving import cables, gaps, watchdogs
from pytest_pveha.acceptance.proving.gaps import ProofGap
from pytest_pveha.acceptance.proving.shared_software import shared_software
from pytest_pveha.acceptance.refusal_codes import rules_out_a_node
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.verdicts import Outcome

_MEASURES: Final = ("recovery_time",)

# --- is it proven?


def _requirement(site: Evidence, name: str) -> Requirement:
    """Return the node as proven, or with its gap. The last run that took it down decides about its own proof."""
    node = Requirement(Kind.NODE, name, name)
    last_run = site.last_test(name)
    if name not in site.inventory.model.nodes:
        return node.lacking(gaps.NOT_IN_INVENTORY())
    if name not in site.members:
        return node.lacking(gaps.NOT_IN_CLUSTER())
    if gap := cables.failure(site, name):
        return node.lacking(gap)
    if last_run is None:
        return node.lacking(gaps.UNTESTED())
    if gap := _gap_of_loss(site, name, last_run) or cables.broken_off(site, name, last_run):
        return node.lacking(gap)
    if watchdogs.lacks_reset(site, name):
        return node.lacking(gaps.WATCHDOG_UNTRIED(driver=watchdogs.hardware_watchdog(site, name)))
    own_runs = (last_run, watchdogs.reset_in(site, name) or last_run)
    own_proofs = _proofs_of_loss(site, name, last_run)
    software = shared_software(site, name)
    if software is None:  # it was lost on its present software
        return replace(node, proofs=own_proofs).proven(*own_runs)
    if not (software.master_loss and software.kernel_loss and software.tried_in):
        causes = site.why_loss_is_stale(name, last_run), software.what_is_missing
        return node.lacking(gaps.SOFTWARE_UNPROVEN(" ".join(cause.text for cause in causes if cause)))
    proofs = (*own_proofs, *worst_first(site, [software.master_loss.result], _MEASURES))
    node = replace(node, proofs=proofs, software_by=software.proven_by)
    runs = (*own_runs, software.master_loss.result.run, software.kernel_loss.result.run, software.tried_in)
    return node.proven(*runs, limits="" if software.has_booted else "No test has booted it since the update.")


def _gap_of_loss(site: Evidence, node: str, run: SourceRun) -> ProofGap | None:
    """Return why that run's test of the node's loss is no proof of its own today; None if it is one."""
    if rejection := _rejected_loss(site, node, run):
        return gaps.LOSS_REJECTED(result=rejection)
    if run.loss_of(node) is not Outcome.ACCEPTED:
        return gaps.LOSS_UNCLEAR()
    if stale := site.why_own_proof_ended(node, run):
        return gaps.LOSS_STALE(stale.text)
    return None


def _rejected_loss(site: Evidence, node: str, run: SourceRun) -> Result | None:
    """Return the test in which that run failed at the node's loss, if its rejection still counts."""
    if not run.loss_of(node).is_failure:
        return None
    for result in site.fresh:
        if result.run is run and node in result.targets and result.outcome.is_failure:
            return result
    return None


def _proofs_of_loss(site: Evidence, node: str, last_run: SourceRun) -> tuple[Proof, ...]:
    """Return the node's passed losses that have a recovery time, or else those of its last run."""
    losses = [result for result in site.passes if is_loss(result, node) and result.longest(_MEASURES)]
    if not losses:
        losses = [result for result in last_run.results if is_loss(result, node)]
    return worst_first(site, losses, _MEASURES)


# --- can a run prove it?


@dataclass(frozen=True)
class Nodes:
    """The site's nodes. Whether one can be tested is what a plan, or else the last run, has decided beforehand."""

    site: Evidence
    foreseen: Mapping[str, Finding]
    cleared: Collection[str]
    """The nodes that a plan can test, whatever earlier runs found against that."""

    @cached_property
    def requirements(self) -> dict[str, Requirement]:
        nodes = {}
        for name in sorted(self.site.nodes):
            node = _requirement(self.site, name)
            if node.state is State.MISSING and not _is_misdescribed(node) and (obstacle := self._obstacle(name)):
                node = node.lacking(obstacle)
            nodes[name] = node.as_foreseen(self.foreseen)
        return nodes

    @property
    def are_all_ruled_out(self) -> bool:
        return all(node.state is State.UNPROVABLE for node in self.requirements.values())

    @cached_property
    def testable(self) -> frozenset[str]:
        """The nodes that a run can take down, whether they are proven or not."""
        return frozenset(name for name, node in self.requirements.items() if self._is_testable(node))

    @property
    def has_one_left_to_test(self) -> bool:
        return any(self.requirements[name].is_due for name in self.testable)

    def _is_testable(self, node: Requirement) -> bool:
        if node.state is not State.PROVEN:
            return node.is_due and not _is_misdescribed(node)
        found = self._found_against(node.id)
        return node.id not in self.foreseen and not (found and rules_out_a_node(found))

    def _found_against(self, name: str) -> Finding | None:
        return None if name in self.cleared else self.site.why_untestable(name)

    def _obstacle(self, name: str) -> ProofGap | None:
        """Return what keeps runs from testing the node. Only a lasting cause makes it unprovable."""
        if name in self.site.inventory.never_touch:
            return gaps.NODE_PROTECTED()
        found = self._found_against(name)
        if found is None:
            return None
        if rules_out_a_node(found) and name not in self.foreseen:  # a plan's reason is newer than a run's
            return gaps.RULED_OUT.because_of(found)
        return gaps.LOSS_PUT_OFF(
            words.joined(words.as_sentence(found.text), words.as_sentence(found.remedy)), cause=found.code
        )


def _is_misdescribed(node: Requirement) -> bool:
    """Return whether inventory and cluster disagree about the node."""
    return node.has_gap(gaps.NOT_IN_INVENTORY, gaps.NOT_IN_CLUSTER)
