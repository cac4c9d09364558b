"""The fixture ``update``: the steps that change one emptied node."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace

from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.faults.ceph import OsdNooutSet
from pytest_pveha.faults.update import NodeUpdated
from pytest_pveha.faults.verbs import in_force
from pytest_pveha.handles.node import Node
from pytest_pveha.observe import ceph, upkeep
from pytest_pveha.observe.condition import Condition
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.record.open_runs import state_home
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.terms.finding import define
from pytest_pveha.terms.updates import UNPROVEN
from pytest_pveha.update.rollout import Rollout

COMMAND_FAILED = define(
    "update-command-failed",
    "the update's command failed for {subject}, so we didn't reboot the node",
    "Read the command's output, and run “dpkg --audit” on {subject}",
    ends_test=True,
)


class NodeSteps:
    """Updates and reboots one node."""

    def __init__(self, rollout: Rollout, scenario: Scenario, node: Node) -> None:
        self._rollout, self._scenario, self._node = rollout, scenario, node
        self._faults = Faults(scenario)
        folder = state_home(os.environ) / "updates" / f"{rollout.run.id}-{node.name}"
        self._fault = NodeUpdated(node.name, node.boot_id(), str(folder))

    @contextmanager
    def prepared(self) -> Iterator[None]:
        """While open, Ceph doesn't rebuild the node's OSDs, and HA leaves its test guests there."""
        with ExitStack() as held:
            held.enter_context(self._rollout.run.stage.keeping_test_guests(self._node.name))
            if self._scenario.site.has_ceph:
                noout = OsdNooutSet.of(self._scenario.observer, self._node.name)
                if noout.osds:
                    held.enter_context(in_force(self._faults, noout, [self._node.name], "120 min", dies=False))
            yield

    def run_command(self) -> None:
        """Run the user's command to its end, and wait for a reboot that it has asked for."""
        name, fault = self._node.name, self._fault
        was_unproven = self._rollout.state(name) == UNPROVEN
        self._rollout.command_begins(name)
        ended = Condition(
            f"the update of {name} has ended", fault.ended, closely=True, limit=STALLED, progress=fault.healing_marks
        )
        succeeded = Condition(
            f"the update of {name} has succeeded",
            fault.succeeded,
            code=COMMAND_FAILED,
            fields={"subject": name},
            limit=STALLED,
        )
        try:
            with in_force(self._faults, fault, [name], "45 min"):
                self._scenario.observer.tell("", f"the command writes to {fault.command.log}")
                self._scenario.expect(ended)
                self._await_own_reboot()
                self._scenario.expect(succeeded)
        finally:
            if fault.command.started or was_unproven:
                self._rollout.note_versions(name)
            else:
                self._rollout.command_never_began(name)
        self._await_ceph()

    def reboot(self) -> None:
        """Reboot the node, unless the command has done that."""
        if self._node.boot_id() == self._fault.boot_id:
            with self._faults.clean_reboot(self._node):
                self._scenario.expect(upkeep.rebooted(self._node, self._scenario.before))
            self._rollout.note_versions(self._node.name)
            self._await_ceph()

    def _await_own_reboot(self) -> None:
        """A node that doesn't respond may be rebooting, or only restarting its SSH daemon."""
        rebooted = upkeep.rebooted(self._node, self._scenario.before)
        self._scenario.expect(replace(rebooted, name=f"node {self._node.name} is up", ask=self._fault.is_up))
        if self._node.boot_id() != self._fault.boot_id:
            self._scenario.expect(rebooted)

    def _await_ceph(self) -> None:
        if self._scenario.site.has_ceph:
            self._scenario.expect(ceph.clean())
