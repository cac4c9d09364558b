"""Run the planned trials, and repeat them before production moves if a fault may have changed their result."""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial

from pytest_pveha.base.clock import heed_interrupt
from pytest_pveha.base.errors import SiteError, Unreachable
from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.faults.ceph import NooutSet, OsdKilled, OsdLost, OsdNooutSet
from pytest_pveha.faults.guest import GuestKilled, GuestMoved
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge import trials
from pytest_pveha.logbook.journal import Line, Write, of_kind
from pytest_pveha.logbook.kinds import FaultInject, FaultPlan, TestOpen, Trial
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.preparation.steps import Steps
from pytest_pveha.run.run_journal import RunJournal
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.trials.attempts import against_return, attempt
from pytest_pveha.staging.trials.trial import PlannedTrial
from pytest_pveha.staging.trials.trial_run import CarryAlone, TrialRun, told
from pytest_pveha.terms.finding import Finding

Checkpoint = Callable[[], None]
"""A function that a trial calls between its steps. It raises if the trial must end."""

_SPARE_NODES_AND_NETWORKS = frozenset(
    fault.__name__ for fault in (GuestRestored, GuestKilled, GuestMoved, OsdKilled, OsdLost, NooutSet, OsdNooutSet)
)


def nodes_hit(lines: Sequence[Line], nodes: Collection[str]) -> set[str]:
    """Return the nodes whose software or networks the faults in these lines of a journal may have changed.

    Only a fault that takes its nodes down is known to leave the others alone.
    """
    reach: dict[str, Collection[str]] = {}
    for _, plan in of_kind(lines, FaultPlan):
        if plan.type in _SPARE_NODES_AND_NETWORKS:
            reach[plan.fault] = ()
        elif plan.about and plan.about.down:
            reach[plan.fault] = (*plan.about.of, *plan.about.down, *plan.about.hung)
    hit = set[str]()
    for _, injection in of_kind(lines, FaultInject):
        hit.update(reach.get(injection.fault, nodes))
    return hit


class Trials:
    """The trials of one run. A trial uses test guests to show that something works, such as a VLAN on a node.

    A *guarding* trial (``guards_moves``) must be up to date before a production guest moves.
    """

    def __init__(
        self, inventory: InventoryFile, staging: Staging, changes: OpenChanges, journal: RunJournal, steps: Steps
    ) -> None:
        self._inventory = inventory
        self._changes = changes
        self._observer = changes.observer
        self._journal = journal
        self._steps = steps
        self._earlier_results = staging.tried_before
        self.planned = [trial for trial in staging.trials if not trial.needs_empty_node]
        self.late = [trial for trial in self.planned if staging.restores_last and not trial.guards_faults]
        """Those that still wait for the restores."""
        self.reuses_results = staging.reuses_trials
        """Whether results from one node's return may also count for the next node's evacuation."""
        self.failures: list[Finding] = []
        """Those that forbid moves and faults."""
        self.first_failure = ""
        """The first failure in a few words; empty if no trial has failed."""
        self._aborted: dict[str, Exception] = {}
        """Trial's name → the error that ended its last attempt."""
        self._up_to_date_at = 0
        """The journal's length when all results were last known to be up to date."""
        self._up_to_date_before_early: int | None = None
        """The same without the trials that ran beside a test; None if none did since the last return."""
        self._unchanged_everywhere: set[str] = set()
        """The trials whose last attempt for one node also found all other nodes unchanged."""

    def results(self) -> list[Trial]:
        """Return the results of the stopped update that this run continues, if any, followed by the run's own."""
        results = list(self._earlier_results)
        for _, result in of_kind(self._journal.lines, Trial):
            results.append(result)
        return results

    def run_all(self, node: str | None, checkpoint: Checkpoint) -> list[Trial]:
        """Run the trials that don't wait for the restores, on the node or with None on all. Return the results."""
        results = []
        for trial in self.planned:
            if trial not in self.late:
                results += self._attempt(trial, node, checkpoint)
        self.mark_up_to_date()
        return results

    def run_late(self, checkpoint: Checkpoint) -> bool:
        """Run the trials that have waited for the restores. Return whether there were any."""
        late = self.late
        self.late = []
        for trial in late:
            self._attempt(trial, None, checkpoint)
        return bool(late)

    def run_late_early(self) -> None:
        """Run the trials that wait for the restores now. One that can't tell gets its usual turn too."""
        for trial in list(self.late):
            results = self._attempt(trial, None, checkpoint=lambda: None)
            if all(result.outcome != Trial.UNKNOWN for result in results):
                self.late.remove(trial)

    def run_on_empty_node(
        self, trial: PlannedTrial, node: str, checkpoint: Checkpoint, carry_alone: CarryAlone
    ) -> None:
        """Run a trial that needs an empty node. Its failure cancels nothing."""
        self._attempt(trial, node, checkpoint, carry_alone)

    def mark_up_to_date(self) -> None:
        """Note that the results reflect all faults so far, so that only a later fault outdates them."""
        self._up_to_date_at = len(self._journal.lines)

    def due(self) -> list[PlannedTrial]:
        """Return the trials to repeat before a production guest moves.

        Only trials on which moves depend count: all of them after a new fault of a node or a network, otherwise those
        that an error aborted.
        """
        after_fault = nodes_hit(self._journal.lines[self._up_to_date_at :], self._observer.site.nodes.names)
        due = []
        for trial in self.planned:
            if trial.guards_moves and (after_fault or trial.name in self._aborted):
                due.append(trial)
        return due

    def repeat_due(self, node: str | None, checkpoint: Checkpoint) -> None:
        """Repeat the outdated or aborted trials on the node, or with None on all. An abort gets a second attempt.

        Raises:
            PvehaError: the second attempt aborted too, so no production guest may move. If the trial has never passed
                on this site, only an unreachable site raises.
        """
        for trial in self.due():
            has_passed_before = self._has_passed(trial)
            if trial.name not in self._aborted:  # otherwise the first attempt is already behind us
                self._attempt(trial, node, checkpoint)
            if trial.name in self._aborted:
                self._attempt(trial, node, checkpoint)
            error = self._aborted.get(trial.name)
            if error is None:
                continue
            if has_passed_before or isinstance(error, Unreachable):
                raise SiteError(told(error)) from error
            del self._aborted[trial.name]  # it has never worked here, so its abort doesn't block the move

    def repeat_before_return(self, node: str) -> str:
        """Repeat the outdated trials on the node, and return why production must stay away; empty if it may return.

        As part of an undo, they ignore a stop. If each also finds all nodes unchanged, the next evacuation needn't
        repeat them.
        """
        with self._changes.undoing():
            for trial in self.due():
                if why := against_return(node, self.results(), partial(self._attempt, trial, node, lambda: None)):
                    return why
        if all(trial.name in self._unchanged_everywhere for trial in self.due()):
            self.mark_up_to_date()
        return ""

    def repeat_early(self, node: str) -> None:
        """Do ``repeat_before_return`` beside the node's last test, whose verdict isn't known yet."""
        self._up_to_date_before_early = self._up_to_date_at
        self.repeat_before_return(node)

    def conclude_early(self, *, counts: bool) -> None:
        """Make the trials of ``repeat_early`` due again, unless they count: the node may have failed after them."""
        if self._up_to_date_before_early is not None and not counts:
            self._up_to_date_at = self._up_to_date_before_early
        self._up_to_date_before_early = None

    def _has_passed(self, trial: PlannedTrial) -> bool:
        return any(result.what == trial.name and result.outcome == Trial.PASSED for result in self.results())

    def _attempt(
        self, trial: PlannedTrial, node: str | None, checkpoint: Checkpoint, carry_alone: CarryAlone | None = None
    ) -> list[Trial]:
        """Run the trial once, and record its results. An error adds the result "unknown".

        The error also marks the trial as aborted, unless it is a refusal, such as for lack of a VMID.
        """
        if node is not None and not trial.seconds(node):  # the trial has nothing to do there
            return []
        heed_interrupt(self._observer.site.clock)
        self._aborted.pop(trial.name, None)
        trial_run = TrialRun(self._changes, self._inventory.never_touch, checkpoint, self.results(), carry_alone)
        step_id = self._steps.unique_id(trial.step(node))
        opening = TestOpen(step_id, trial.title, {}, trial.seconds(node), trial=True)
        description = f"{trial.name} trial on {node or 'all nodes'}"

        results: list[Trial] = []
        with self._steps.announced(description), self._steps.recorded_as_test(opening) as write:

            def record(result: Trial) -> None:
                results.append(result)
                self._record(trial, result, write)

            if abort := attempt(trial.name, node, trial_run, partial(self._execute, trial, trial_run, node), record):
                self._aborted[trial.name] = abort
        return results

    def _record(self, trial: PlannedTrial, result: Trial, write: Write) -> None:
        """Write the result to the journal, and keep the findings that stop the run. An update relies on its trials."""
        for finding in self._inventory.levels.of(trials.findings([result])):
            if finding.counts and (trial.guards_faults or (self._inventory.updating and trial in self.planned)):
                self.failures.append(finding)
        if self.failures and not self.first_failure:
            self.first_failure = f"the {trial.name} trial failed on {result.node} ({result.subject})"
        result.write_to(write)

    def _execute(self, trial: PlannedTrial, trial_run: TrialRun, node: str | None) -> Iterable[Trial]:
        """Run the trial for the node. If the next evacuation may reuse the results, check the other nodes too."""
        if node is not None and trial.guards_moves and self.reuses_results:
            return self._execute_on_all_nodes(trial, trial_run, node)
        return trial.run(trial_run, node)

    def _execute_on_all_nodes(self, trial: PlannedTrial, trial_run: TrialRun, node: str) -> Iterator[Trial]:
        """Run the trial on all nodes, yield this node's results, and note whether all results are as before.

        If they are, the next evacuation can skip the trial. A trial on which moves depend involves all nodes anyway.
        """
        self._unchanged_everywhere.discard(trial.name)
        old_outcomes = {}
        for result in self.results():
            if result.what == trial.name:
                old_outcomes[result.subject, result.node] = (result.outcome, result.peer)
        new_outcomes = {}
        for result in trial.run(trial_run, None):
            new_outcomes[result.subject, result.node] = (result.outcome, result.peer)
            if result.node == node:
                yield result
        if new_outcomes == old_outcomes:
            self._unchanged_everywhere.add(trial.name)
