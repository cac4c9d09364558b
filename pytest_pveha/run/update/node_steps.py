"""The fixture ``update``: the steps that change one emptied node."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import PvehaError
from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.faults.ceph import OsdNooutSet
from pytest_pveha.faults.update import NodeUpdated
from pytest_pveha.faults.verbs import in_force
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes import boot
from pytest_pveha.logbook.private_files import state_home
from pytest_pveha.observe import ceph, upkeep
from pytest_pveha.observe.answer import Answer, never, no, yes
from pytest_pveha.observe.condition import Condition, ask, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.observe.state.snapshot import RETRY_FOR
from pytest_pveha.readiness.boot import finds_cards
from pytest_pveha.readiness.check import CheckResult
from pytest_pveha.run.gate import Gate
from pytest_pveha.run.update import meant_changes
from pytest_pveha.run.update.rollout import Rollout
from pytest_pveha.scenario.returned_nodes import REPORTS
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.terms.finding import Finding, define

COMMAND_FAILED = define(
    "update-command-failed",
    "the update of {subject} failed, so we didn't reboot the node",
    "Read the command's output, and run “dpkg --audit” on {subject}",
    ends_test=True,
)
BEHIND = define(
    "update-left-node-behind",
    "the update's command has left {subject} with older software than another node",
    "Read the command's output. Compare the package repositories of both nodes, and run “apt-mark showhold”",
    ends_test=True,
)
STILL_DAMAGED = define(
    "update-damage-remains",
    "{subject} still lacks what it had before its update",
    "Repair that, and continue again. If it is meant to stay so, run “pveha heal --release”, and begin a new update",
    ends_test=True,
)


class NodeSteps:
    """Updates and reboots one node."""

    def __init__(self, rollout: Rollout, scenario: Scenario, node: Node) -> None:
        self._rollout = rollout
        self._scenario = scenario
        self._node = node
        self._faults = Faults(scenario)
        folder = state_home(os.environ) / "updates" / f"{rollout.run.id}-{node.name}"
        self._fault = NodeUpdated(node.name, node.boot_id(), str(folder))
        self.command_seconds = 0.0

    @property
    def guests(self) -> Guests:
        """The HA guests that run on other nodes."""
        site = self._scenario.site
        return SiteGuests(site, site.guests).off(self._node, at_least=0)

    def install_and_reboot(self) -> None:
        """Run the user's command to its end. If it has succeeded, reboot the node, unless the command has done that."""
        self._run_command()
        with self._rollout.run.guard.finishing(self._node.name):
            self._reboot()

    def is_not_behind(self) -> Condition:
        """The node's software is as new as that of the nodes that are done, and of those that hold its guests."""
        name = self._node.name

        def ask(observer: Observer) -> Answer:
            why = self._rollout.why_behind(name)
            return never(why) if why else yes("no such node has newer software")

        return Condition(f"{name} isn't behind", ask, code=BEHIND, fields={"subject": name}, limit=REPORTS)

    def has_lost_nothing(self) -> Condition:
        """The node has what it had before an earlier run changed it."""
        name = self._node.name

        def ask(observer: Observer) -> Answer:
            lost = self._rollout.lost_since_baseline(name)
            return no("; ".join(lost)) if lost else yes("no earlier run has cost it anything")

        fields = {"subject": name}
        return Condition(f"{name} is as before the update", ask, code=STILL_DAMAGED, fields=fields, limit=REPORTS)

    def _run_command(self) -> None:
        """Run the user's command as a fault, wait for its end and for any reboot by it, and expect its success."""
        name = self._node.name
        fault = self._fault
        clock = self._scenario.site.clock
        ended = Condition(
            f"the update of {name} has ended", fault.ended, closely=True, limit=STALLED, progress=fault.healing_marks
        )
        succeeded = Condition(
            f"the update of {name} has succeeded",
            fault.succeeded,
            code=COMMAND_FAILED,
            fields={"subject": name},
            limit=STALLED,
            progress=fault.healing_marks,
        )
        with self._recorded(), in_force(self._faults, fault, [name], "45 min"):
            self._scenario.observer.tell("", f"the command writes to {fault.command.log}")
            began = clock.now().mono
            self._scenario.expect(ended)
            self.command_seconds = (clock.now().mono - began) / SECOND
            self._await_own_reboot()
            self._scenario.expect(succeeded)
        self._await_ceph()

    @contextmanager
    def _recorded(self) -> Iterator[None]:
        """Record the node's state before and after the command, which may also have ended its maintenance.

        Afterwards the node is therefore put back into maintenance. If the command never began, the record is reset.
        """
        name = self._node.name
        rollout = self._rollout
        rollout.command_begins(name)
        try:
            yield
        finally:
            if self._fault.command.started:
                rollout.note_versions(name)
                with self._scenario.observer.tolerating(f"{name} may have left maintenance", PvehaError):
                    rollout.run.stage.servicing.keep_out(name)
                self._explain_changes()
            else:
                rollout.command_never_began(name)

    def _explain_changes(self) -> None:
        """Record what the command changed on purpose. Retry for a minute, or the changes would fail the node later."""
        name, observer, found = self._node.name, self._scenario.observer, self._rollout.run.found_by_test

        def explained(observer: Observer) -> Answer:
            if name in observer.site.cluster.online_nodes():
                meant_changes.explain(observer, name, found.configuration)
            return yes("")

        with observer.tolerating(f"we can't tell what the command has changed on {name}", PvehaError):
            wait_until(Condition(f"{name} tells its configuration", explained), RETRY_FOR, observer, every=5.0)

    def _reboot(self) -> None:
        """Reboot the node, unless the command has done that and the node runs the kernel of its next boot."""
        name = self._node.name
        boot_id = self._node.boot_id()
        if boot_id != self._fault.boot_id and not self._rollout.waiting_kernel(name):
            return
        self._rollout.run.guard.endangered += self._against_next_boot()
        before = replace(self._scenario.before, boot_ids={name: boot_id})
        with self._without_rebuild():
            with self._faults.clean_reboot(self._node):
                self._scenario.expect(upkeep.rebooted(self._node, before))
            self._rollout.note_versions(name)
            self._await_ceph()

    def _against_next_boot(self) -> tuple[Finding, ...]:
        """Return why a reboot must be refused now that the packages are new: a newer udev may rename a NIC."""
        has_pending_network, _ = boot.pending(self._node)
        if has_pending_network:  # the command may have pinned the names, and the boot then takes its new file
            return ()
        answer = ask(finds_cards.ask, self._scenario.observer)
        return Gate.of([CheckResult(finds_cards, answer)], self._rollout.run.declared).narrow

    def _without_rebuild(self) -> ExitStack:
        """Set noout on the node's OSDs until the stack closes. The user's command must not see that health warning."""
        held = ExitStack()
        if self._scenario.site.has_ceph:
            noout = OsdNooutSet.of(self._scenario.observer, self._node.name)
            if noout.osds:
                held.enter_context(in_force(self._faults, noout, [self._node.name], "120 min", dies=False))
        return held

    def _await_own_reboot(self) -> None:
        """Wait until the node is up after the command, and until it is fully back if the command has rebooted it."""
        rebooted = upkeep.rebooted(self._node, self._scenario.before)
        self._scenario.expect(replace(rebooted, name=f"node {self._node.name} is up", ask=self._fault.is_up))
        if self._node.boot_id() != self._fault.boot_id:
            self._scenario.expect(rebooted)

    def _await_ceph(self) -> None:
        if self._scenario.site.has_ceph:
            self._scenario.expect(ceph.clean())
