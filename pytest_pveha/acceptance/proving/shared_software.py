"""After an update, the loss of one node proves the software for the others, whose own proofs still hold.

The numbers are those of "Nodes" in docs/reference/acceptance.md.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from pytest_pveha.acceptance.changes import NodeVersions
from pytest_pveha.acceptance.counting import reasons
from pytest_pveha.acceptance.counting.expiry import is_loss
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.verdicts import Outcome


class Loss(NamedTuple):
    """A passed test in which a node went down without warning."""

    node: str
    result: Result

    @property
    def versions(self) -> NodeVersions:
        return self.result.run.versions.of_node(self.node)


@dataclass(frozen=True)
class SharedSoftware:
    """What other nodes and test guests have shown of a node's present software."""

    site: Evidence
    node: str
    own_run: SourceRun
    """The run with the node's own proof, which was before the update."""

    @property
    def proven_by(self) -> tuple[str, ...]:
        """The other nodes that have stood for it."""
        losses = filter(None, (self.master_loss, self.kernel_loss))
        return tuple(sorted({loss.node for loss in losses} - {self.node}))

    @property
    def has_booted(self) -> bool:
        """Whether a run has seen it reboot with this software. No other node and no trial shows that."""
        was_updated = any(run.updated_nodes.get(self.node) for run in self.site.fresh_runs)
        return was_updated or any(
            "clean-reboot" in test.faults and self.node in test.targets for test in self.site.passes
        )

    @property
    def what_is_missing(self) -> Finding | None:
        """The first condition that isn't met; None while no run on this software counts."""
        if not self.site.fresh_runs:
            return None
        if self.master_loss is None:
            return reasons.NO_MASTER_LOSS(self.node)
        if self.kernel_loss is None:
            return reasons.NO_KERNEL_LOSS(self.node)
        return reasons.NO_TRIAL(self.node)

    def would_follow_from(self, lost: Sequence[str]) -> bool:
        """Return whether conditions 1 and 2 hold once these nodes are lost today, any one of them as CRM master."""
        others = [self.site.versions.of_node(node) for node in lost]
        has_kernel = self.kernel_loss is not None or any(map(self._has_its_kernel_and_hardware, others))
        return bool(others) and has_kernel and all(other.has_software_of(self._now) for other in others)

    # --- 1. a node with its versions was lost as CRM master

    @cached_property
    def master_loss(self) -> Loss | None:
        for loss in self._losses:
            if (
                loss.result.hit_master
                and loss.versions.has_software_of(self._now)
                and not self.site.why_stale(loss.result)
            ):
                return loss
        return None

    # --- 2. it was lost on its kernel itself, or a node with the same hardware was

    @cached_property
    def kernel_loss(self) -> Loss | None:
        its_own = [loss for loss in self._losses if loss.node == self.node and loss.versions.kernel == self._now.kernel]
        alike = [loss for loss in self._losses if self._has_its_kernel_and_hardware(loss.versions)]
        return next(iter([*its_own, *alike]), None)

    def _has_its_kernel_and_hardware(self, other: NodeVersions) -> bool:
        return other.kernel == self._now.kernel and other.has_hardware_of(self._now)

    # --- 3. test guests have passed their trials on it

    @cached_property
    def tried_in(self) -> SourceRun | None:
        for run in reversed(self.site.fresh_runs):
            if self.node in run.entry.healthy_nodes and run.versions.of_node(self.node).has_software_of(self._now):
                return run
        return None

    @cached_property
    def _now(self) -> NodeVersions:
        return self.site.versions.of_node(self.node)

    @cached_property
    def _losses(self) -> list[Loss]:
        """The losses that hold as their nodes' own proofs, the newest first. One that didn't pass ends the older."""
        losses: list[Loss] = []
        unpassed = set()
        for run in reversed(self.site.runs):
            for node in sorted(run.tested_nodes):
                if run.loss_of(node) is not Outcome.ACCEPTED:
                    unpassed.add(node)
                elif node not in unpassed and not self.site.why_own_proof_ended(node, run):
                    losses += [Loss(node, result) for result in run.results if is_loss(result, node)]
        return losses


def shared_software(site: Evidence, node: str) -> SharedSoftware | None:
    """Return what stands for the node's software; None unless its own proof holds, and was before an update."""
    run = site.last_test(node)
    if run is None or run.loss_of(node) is not Outcome.ACCEPTED or site.why_own_proof_ended(node, run):
        return None
    return SharedSoftware(site, node, run) if site.why_loss_is_stale(node, run) else None
