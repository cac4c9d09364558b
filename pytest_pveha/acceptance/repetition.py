"""Decides whether a job's selection of tests would add to the site's status, and stops a job that tries in vain."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final, NamedTuple

from pytest_pveha.acceptance.exceptions import excepted
from pytest_pveha.acceptance.known_boots import had_boot, has_boot, timed_in
from pytest_pveha.acceptance.measuring_again import kinds_to_boot, new_measurements, was_copied_before_update
from pytest_pveha.acceptance.model import READY, Status
from pytest_pveha.acceptance.new_services import has_new_service_since
from pytest_pveha.acceptance.node_turns import node_turns, nodes_to_lose
from pytest_pveha.acceptance.proving.gaps import MAY_LACK_SERVICES, NEED_DID_NOT_JOIN, NEW_SERVICES, SERVICES_UNSEEN
from pytest_pveha.acceptance.proving.guest_needs import SEEN_IN_A_COPY
from pytest_pveha.acceptance.proving.unseen_services import NOT_SHOWN_BY_A_BOOT
from pytest_pveha.acceptance.proving_runs import (
    BACKUP_TRIAL,
    QUICK_RUN,
    TRIES,
    AdvisedRequirement,
    AdvisedStatus,
    repetition,
    tries_in_vain,
    with_proving_runs,
)
from pytest_pveha.acceptance.refusal_codes import CANNOT_BE_EMPTIED
from pytest_pveha.acceptance.regressions import slowed_kinds
from pytest_pveha.acceptance.requirements import evaluate
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.acceptance.stored_ids_and_settings import same_id
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.inventory import grants
from pytest_pveha.judge.classic import CLASSICS
from pytest_pveha.judge.endings import STOPPED
from pytest_pveha.logbook.kinds import RecoveryTimes
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.pytest_ids import function_of, target_of, without_target
from pytest_pveha.terms.refusals import TOO_LATE
from pytest_pveha.terms.verdicts import Outcome, is_test
from pytest_pveha.terms.watchdogs import WATCHDOG_TEST
from pytest_pveha.terms.words import joined, scenario

_MOST_ABORTS: Final = 2 * TRIES
"""An aborted run is no try. But a job that a timeout ends in every window must not break the site for ever."""


@dataclass(frozen=True, slots=True)
class DueRun:
    """What a job finds. Without ``reasons``, it starts no run."""

    reasons: list[str] = field(default_factory=list)
    only: list[str] = field(default_factory=list)
    """The selected tests that suffice, such as restores. If there are none and no ``nodes``, all are needed."""
    given_up: list[str] = field(default_factory=list)
    """A sentence for each thing that it has tried in vain."""
    is_finished: bool = True
    """False if the acceptance lacks something that only another command can add."""
    waiting: list[str] = field(default_factory=list)
    """Sentences about each requirement that a person must see to."""
    nodes: list[str] = field(default_factory=list)
    """The nodes that the run must lose. A smaller job than an acceptance has them only if nothing else is due."""


def due_run(status: Status, tests: Collection[str], nodes: Collection[str], refused: Collection[str] = ()) -> DueRun:
    """Return the reasons to run these tests now.

    Only what this run can remedy is a reason. Anything else would let the job break the site in every window.

    Args:
        tests: the ids of the selected tests.
        nodes: the nodes that these can take down.
        refused: those of the tests for which no node can be emptied.
    """
    if not status.evidence.runs:
        return DueRun(["The cluster has no run yet."])
    job = _Job.of(with_proving_runs(status), tests, nodes, refused)
    reasons = _reasons(job)
    due = _due_run(job, reasons)
    due_nodes = {reason.node for reason in reasons if not reason.is_given_up}
    if all(due_nodes):  # each reason names a node, so nothing else is due
        return replace(due, nodes=sorted(due_nodes.intersection(nodes)))
    return due


def due_steps(
    status: Status,
    tests: Sequence[str],
    losses: Sequence[str],
    nodes: Collection[str],
    refused: Collection[str] = (),
    tried: Collection[str] = (),
    untried_hardware: Collection[str] = (),
) -> DueRun:
    """Return the reasons to run the preset ``acceptance``, with only those of its tests and nodes that are due.

    A reason is given up after ``TRIES`` runs in vain. If a test has failed and anything but a restore is given up, only
    restores still run. The other arguments are those of ``due_run``.

    Args:
        losses: those of the tests that judge a power loss. Each has its roles in the order of the run.
        tried: the nodes that the run's test guests can try in place of a loss.
        untried_hardware: the VMs whose hardware no test guest can have.
    """
    if not status.evidence.runs:
        return due_run(status, tests, nodes)
    tests = _without_settled_resets(status.evidence, tests)
    job = _Job.of(with_proving_runs(status), tests, nodes, refused)
    reasons = _reasons(job)
    has_failed = any(result.outcome.is_failure for result in status.evidence.fresh)
    if has_failed and _is_stuck(reasons):
        # the failed test won't run, so it couldn't cancel the riskier ones
        reasons = [reason for reason in reasons if reason.is_given_up or reason.restore]
    due = _due_run(job, reasons)
    if not reasons and losses and (unexplained := _out_of_reach(job.record, nodes)):
        # start a run anyway: it will refuse to test these nodes, and record why
        texts = [f"The record needs a test of {node}, and doesn't know yet what prevents that." for node in unexplained]
        return replace(due, reasons=texts, nodes=unexplained)
    pursued = [reason for reason in reasons if not reason.is_given_up]
    if pursued:  # otherwise these VMs would stay unproven until the next window
        pursued += job.copies_after_update(untried_hardware)
        pursued += job.copies_to_compare({reason.restore for reason in pursued})
    due_tests, due_nodes = _due_tests_and_nodes(job, pursued, losses, tried)
    return replace(due, only=sorted(job.selected[name] for name in due_tests), nodes=sorted(due_nodes))


def _without_settled_resets(site: Evidence, tests: Sequence[str]) -> list[str]:
    """Leave out the tests of watchdogs, unless they have to be repeated. A node that is due brings its reset along."""
    unpassed = {result.id for result in site.fresh if result.outcome not in (Outcome.ACCEPTED, Outcome.NOT_PROVEN)}
    return [test for test in tests if function_of(test) != WATCHDOG_TEST or same_id(test) in unpassed]


def with_new_consent(status: Status) -> Status:
    """Return the status after a new consent. That edits the inventory, so a job tries again what it has given up."""
    site = status.evidence
    renewed = evaluate(replace(site, inventory=replace(site.inventory, sha256="")))
    return replace(renewed, accepted_figures=status.accepted_figures)


def _due_tests_and_nodes(
    job: _Job, reasons: Sequence[_Reason], losses: Sequence[str], tried: Collection[str]
) -> tuple[set[str], set[str]]:
    """Return the ids of the tests that these reasons ask for, and the nodes that the run must take down.

    ``losses`` are the tests that judge a power loss.
    ``job.reached`` are the nodes that the run can take down. ``job.selected`` maps the record's test ids, which this
    returns, to the session's, which ``losses`` has.
    """
    due_functions = {reason.test for reason in reasons}
    tests = {reason.restore for reason in reasons if reason.restore}
    due_nodes = {reason.node for reason in reasons}.intersection(job.reached)
    # only the loss of the CRM master stands for other nodes
    as_master = [same_id(test) for test in losses if tried and target_of(test) == RecoveryTimes.MASTER]
    steps = {reason.node for reason in reasons if reason.is_step}  # only the node's own test repeats these
    nodes = set(nodes_to_lose(job.status, due_nodes, set(tried) - steps if as_master else ()))
    if as_master and (nodes != due_nodes or due_functions.intersection(map(without_target, as_master))):
        tests.update(as_master)
    # what didn't pass is repeated with the same target, and a power loss or a reset on the same node
    for result in _unpassed_results(job, due_functions):
        tests.add(result.id)
        if job.selected[result.id] in losses or function_of(result.id) == WATCHDOG_TEST:
            nodes |= result.targets.intersection(job.reached)
    repeated = {reason.repeats for reason in reasons if reason.repeats}
    tests = _with_due_targets(job, tests | repeated, due_functions, losses)
    if nodes and repeated:
        roles = {target_of(test) for test in tests if job.selected[test] in losses}
        nodes = _with_further_nodes(job, nodes, len(roles))
    # a reason that names neither a test nor a restore is about a node, a step or a guest's failover
    needs_a_loss = any(not (reason.test or reason.restore or reason.repeats) for reason in reasons)
    if needs_a_loss and losses and not nodes:  # any node's turn will do
        tests.add(same_id(losses[0]))
    return tests, nodes


def _with_further_nodes(job: _Job, nodes: set[str], count: int) -> set[str]:
    """Return the nodes, and as many of the next in turn as so many power losses need."""
    turns = node_turns(job.status)
    others = sorted(turns.keys() & set(job.reached) - nodes, key=lambda node: (turns[node], node))
    return nodes.union(others[: max(0, count - len(nodes))])


def _unpassed_results(job: _Job, functions: Collection[str]) -> Iterator[Result]:
    """Yield the unaccepted results of these test functions that still count, for the targets that the job selects."""
    for result in job.record.evidence.fresh:
        if not result.is_accepted and result.id in job.selected and without_target(result.id) in functions:
            yield result


def _with_due_targets(job: _Job, chosen: set[str], functions: Collection[str], losses: Sequence[str]) -> set[str]:
    """Return the ``chosen`` test ids, plus one for each selected target of these test functions.

    For a test of a power loss (``losses``) or of a restore, one target is enough.
    """
    tests = set(chosen)
    for name, test in job.selected.items():
        function = without_target(name)
        one_target_suffices = test in losses or function == job.site.restore_function
        is_covered = one_target_suffices and function in map(without_target, tests)
        if function in functions and not is_covered:
            tests.add(name)
    return tests


def _out_of_reach(status: AdvisedStatus, nodes: Collection[str]) -> list[str]:
    """Return the nodes that need a test and have consent, but aren't in ``nodes`` for a reason no run has recorded."""
    site = status.evidence
    needed_nodes = set()
    for requirement in status.due:
        if requirement.proving_run is not None:
            needed_nodes.add(requirement.id if requirement.kind is Kind.NODE else requirement.proving_run.node)
    unreached = needed_nodes.intersection(site.inventory.model.nodes).difference(nodes)
    unexplained = [node for node in unreached if not site.why_untestable(node) and tries_in_vain(site, node) < TRIES]
    return sorted(node for node in unexplained if grants(site.inventory, target=node))


def _reasons(job: _Job) -> list[_Reason]:
    """Return all reasons to run, also those that the job has given up."""
    found = [*job.tests(), *job.steps(), *job.nodes()]
    # a run for a new guest would repeat all that the job has given up, unless it only restores
    is_stuck = _is_stuck(found)
    found += [reason for reason in (*job.guests(), *job.regressions()) if reason.restore or not is_stuck]
    found += job.unfinished_comparisons({reason.restore for reason in found})
    # give everything up if the last runs were all killed
    if found and len(job.killed) >= TRIES:
        return [_Reason(f"The last {len(job.killed)} runs were killed before their end.", is_given_up=True)]
    if found and job.is_always_aborted:
        return [_Reason(f"The last {_MOST_ABORTS} runs were aborted before their end.", is_given_up=True)]
    return found


def _is_stuck(reasons: Sequence[_Reason]) -> bool:
    """Return whether the job has given up anything but a restore."""
    return any(reason.is_given_up and not reason.restore for reason in reasons)


def _due_run(job: _Job, reasons: Sequence[_Reason]) -> DueRun:
    """Return the reasons as a ``DueRun``. If each needs only a restore, it selects just those restores."""
    pursued = [reason for reason in reasons if not reason.is_given_up]
    restore_ids = {reason.restore for reason in pursued}
    # a reason that needs more than a restore has an empty one
    only_restores = all(restore_ids)
    return DueRun(
        reasons=list(dict.fromkeys(reason.text for reason in pursued)),
        only=sorted(job.selected[name] for name in restore_ids) if only_restores else [],
        given_up=list(dict.fromkeys(reason.text for reason in reasons if reason.is_given_up)),
        is_finished=not job.record.due,
        waiting=_left_to_people(job.record),
    )


def _left_to_people(status: AdvisedStatus) -> list[str]:
    """Return a sentence for each due requirement that has failed or has a remedy. The cluster's readiness is first."""
    waiting = [due for due in status.due if due.remedy or due.state is State.FAILED]
    waiting.sort(key=lambda due: due.id != READY)
    return [f"{due.name}: {due.explanation}" for due in waiting]


class _Reason(NamedTuple):
    """A reason to run. If it is given up, ``text`` says what was tried in vain."""

    text: str
    is_given_up: bool = False
    restore: str = ""
    """The id of the restore that is all that it needs."""
    test: str = ""
    """The id of the test that is due, without a target."""
    node: str = ""
    """The node that must be lost, unless another stands for it."""
    is_step: bool = False
    """Whether no other node can stand for that one."""
    repeats: str = ""
    """The id of a test that must run with that very target."""


@dataclass(frozen=True)
class _Job:
    """A scheduled selection of tests, and the site's status that decides whether it must run."""

    record: AdvisedStatus
    status: AdvisedStatus
    """The record's status, except that the nodes that this run can empty count as testable."""
    site: Evidence
    selected: dict[str, str]
    """The selected tests: their ids in the record, and in this session."""
    reached: Collection[str]
    """The nodes that the run can take down."""

    @classmethod
    def of(
        cls, status: AdvisedStatus, tests: Collection[str], nodes: Collection[str], refused: Collection[str]
    ) -> _Job:
        """Return the job for these tests and nodes, with the status as it is if the run can empty these nodes.

        The ``refused`` tests have no node that can be emptied. One stays selected only while its classic test is due,
        so that a run records the reason.
        """
        site = status.evidence
        selected = {}
        for test in tests:
            classic = _classic_of(status, same_id(test))
            if test not in refused or (classic is not None and classic.is_due):
                selected[same_id(test)] = test  # the record's id → this session's
        testable = []
        for node in nodes:
            why = site.why_untestable(node)
            if why is None or why.code in CANNOT_BE_EMPTIED:  # an earlier run couldn't empty it, but this one can
                testable.append(node)
        cleared = evaluate(site, testable=testable)
        exceptions = {old.id: old for old in status.exceptions}
        requirements = [
            excepted(site, needed, exceptions.get(needed.id)) if needed.is_due else needed
            for needed in cleared.requirements
        ]
        return cls(status, with_proving_runs(replace(cleared, requirements=tuple(requirements))), site, selected, nodes)

    @cached_property
    def _attempts(self) -> dict[str, list[SourceRun]]:
        """Each selected test without its target → the runs that selected it, and disturbed the site."""
        attempts: dict[str, list[SourceRun]] = {name: [] for name in sorted(map(without_target, self.selected))}
        for run in self.site.runs:
            if run.has_disturbed and not run.was_aborted:
                for name in attempts.keys() & map(without_target, _attempted(run)):
                    attempts[name].append(run)
        return attempts

    @cached_property
    def killed(self) -> list[SourceRun]:
        """The runs that were killed since one came to its end, and that another would only repeat.

        Only runs that disturbed the site count as ended. A gap is a run without a usable folder; folders sort by date.
        """
        last_ended_folder = max((run.folder for run in self.site.runs if run.has_disturbed), default="")
        runs = [gap.killed for gap in self.site.gaps if gap.killed is not None and gap.name > last_ended_folder]
        return [run for run in runs if (run.has_disturbed or run.is_preset) and self.site.would_repeat(run)]

    @property
    def is_always_aborted(self) -> bool:
        last_runs = [run for run in self.site.runs if run.has_disturbed][-_MOST_ABORTS:]
        return sum(run.was_aborted and self.site.would_repeat(run) for run in last_runs) == _MOST_ABORTS

    # --- the selected tests

    def tests(self) -> Iterator[_Reason]:
        """Yield a reason for each selected test that must run. It is given up after ``TRIES`` runs in vain."""
        for name, attempts in self._attempts.items():
            why = self._why_repeat(name)
            if not why:
                continue
            in_vain = [run for run in attempts[-TRIES:] if run in self.site.tries and not self._has_proven(run, name)]
            restore = self._only_restore(name)
            if len(in_vain) == TRIES:
                text = f"The last {TRIES} runs didn't prove “{scenario(name)}”."
                yield _Reason(text, is_given_up=True, restore=restore)
            else:
                yield _Reason(why, restore=restore, test=name)

    def _only_restore(self, name: str) -> str:
        """Return the id of the restore that this test must repeat: that of the guest with a remedy, or the only one.

        Returns an empty string if the test is no restore, or if several selected ones would do.
        """
        if name != self.site.restore_function:
            return ""
        classic = _classic_of(self.status, name)
        if classic is not None and classic.remedy and classic.proving_run:
            wanted = self.site.restore_test(classic.proving_run.restore)
            if wanted in self.selected:
                return wanted
        selected = [test for test in self.selected if without_target(test) == name]
        return selected[0] if len(selected) == 1 else ""

    def _has_proven(self, run: SourceRun, name: str) -> bool:
        """Return whether that run failed nowhere, and each of its results of this test is a pass that still counts."""
        if run.outcome not in (Outcome.ACCEPTED, Outcome.NOT_PROVEN):
            return False
        results = [result for result in run.results if without_target(result.id) == name and result.id in run.selected]
        return all(result.is_pass and not self.site.why_stale(result) for result in results)

    def _why_repeat(self, name: str) -> str:
        """Return why that test must run; empty if it needn't. Its newest run decides, whichever target that had."""
        counted = [result for result in self.site.tests.counted if without_target(result.id) == name]
        if not counted:
            return "" if self._is_ruled_out(name) else "Some of the selected tests have no result yet."
        run = max((result.run for result in counted), key=lambda run: run.folder)
        # once the acceptance is complete, a result that didn't pass is no reason any more
        if not self.status.is_complete and (unpassed := self._unpassed(run, name)):
            return f"Run {run.id} was {unpassed.outcome}."
        classic = _classic_of(self.status, name)
        if classic is not None and _needs_no_run(classic):
            return ""
        if why := self._why_renew([result for result in counted if result.run is run]):
            return why
        # the test has passed, but its classic test still needs a run
        if classic is not None and classic.proving_run is not None and self._may_prove(classic, run):
            return joined(f"{classic.label} is not proven yet.", classic.why)
        return ""

    def _unpassed(self, run: SourceRun, name: str) -> Result | None:
        """Return the run's first failed or unclear result that counts, of that test or of one of the run's steps."""
        for result in self.site.fresh:
            if result.run is not run or result.outcome in (Outcome.ACCEPTED, Outcome.NOT_PROVEN):
                continue
            is_about_the_run = not is_test(result.id) and result.id != BACKUP_TRIAL  # no test relies on that trial
            if without_target(result.id) == name or is_about_the_run:
                return result
        return None

    def _may_prove(self, classic: AdvisedRequirement, passed_in: SourceRun) -> bool:
        """Return whether this job may prove a classic test whose pass in ``passed_in`` wasn't enough.

        It may if it can take down the needed node and has tries left, if it has the needed restore, or if the
        inventory or the cluster has changed since that pass.
        """
        proving_run = classic.proving_run or QUICK_RUN
        if proving_run.node:
            return (
                proving_run.node in self.reached
                and sum(run.has_tried(proving_run.node) for run in self.site.tries) < TRIES
            )
        if proving_run.restore and self.site.restore_test(proving_run.restore) in self.selected:
            return True
        return not self.site.would_repeat(passed_in)

    def _why_renew(self, results: Sequence[Result]) -> str:
        """Return why these results of one run need renewing: they are stale, or expire soon. Empty otherwise."""
        run = results[0].run
        for result in results:
            if result in self.site.stale:
                return f"Run {run.id} is stale. {self.site.stale[result].text}"
        if self.site.expires_soon(run):
            age = (self.site.now - run.began).days
            return f"Run {run.id} is {age} days old, and tests are repeated within {self.site.interval.days} days."
        return ""

    def _is_ruled_out(self, name: str) -> bool:
        selected = [test for test in self.selected if without_target(test) == name]
        return all(test in self.site.tests.left_out or self.site.obstacle(test.__eq__) for test in selected)

    def steps(self) -> Iterator[_Reason]:
        """Yield a reason for each step, such as ``return[pve1]``, that didn't pass in the last round of the nodes.

        A run that a failed trial stopped before its first fault belongs to that round too.
        """
        disturbing_runs = [run for run in self.site.runs if run.has_disturbed]
        last_round = disturbing_runs[-len(self.site.inventory.model.nodes) :]
        out_of_reach = self.site.inventory.model.nodes.keys() - set(self.reached)
        for step in self.site.fresh:
            if not step.run.entry.targets and target_of(step.id) in out_of_reach:
                continue  # the loss of another node wouldn't repeat it
            if step.is_step and not step.is_accepted and step.run in last_round:
                failures = [run for run in self.site.tries if _has_not_passed(run, step.id)]
                text = f"{step.id} was {step.outcome} in run {step.run.id}."
                is_given_up = len(failures) >= TRIES
                restore = self.site.restore_test(repetition(self.site, step).restore)
                if restore in self.selected:  # that repeats the backup trial, and takes no node down
                    yield _Reason(text, is_given_up, restore=restore)
                else:
                    yield _Reason(text, is_given_up, node=target_of(step.id), is_step=True)

    # --- nodes and guests

    def nodes(self) -> Iterator[_Reason]:
        """Yield a reason for each node that this run can take down, and whose proof is due or expires soon."""
        expiring = self.status.expiring
        for node in self.status.of(Kind.NODE):
            if node.id in self.reached and (node.is_due or node in expiring):
                tries = tries_in_vain(self.site, node.id)
                if tries >= TRIES:
                    yield _Reason(f"The last {tries} runs on {node.id} didn't prove it.", is_given_up=True)
                else:
                    yield _Reason(_text(node), node=node.id)

    def guests(self) -> Iterator[_Reason]:
        """Yield a reason for each due or expiring guest that this run could prove by a drill, restore or failover.

        A standby gets ``TRIES`` drills. A failover is asked for only if it may show something new about the guest.
        """
        expiring = self.status.expiring
        repaired = {guest.id for guest in self.record.of(Kind.GUEST) if may_be_repaired(self.site, guest)}
        for guest in self.status.of(Kind.GUEST):
            proving_run = guest.retry if guest in expiring or guest.id in repaired else guest.proving_run
            if (
                proving_run is None or proving_run.test or proving_run.only_reads
            ):  # a failed test has a reason of its own
                continue
            if self.site.inventory.model.standby is not None:
                drills = [run for run in self.site.tries if run.selected.intersection(self.selected)]
                if len(drills) < TRIES:
                    yield _Reason(_text(guest))
            elif proving_run.restore:
                yield from self._restore(guest, proving_run.restore)
                if self.reached and _needs_a_new_failover(self.site, guest.id):
                    yield _Reason(_text(guest))
            elif self._can_take_down(proving_run.node) and not _was_tried(self.site, guest.id, proving_run.node):
                yield _Reason(_text(guest), node=proving_run.node)

    def copies_after_update(self, sids: Collection[str]) -> Iterator[_Reason]:
        """Yield the restores of those of these guests that no run has booted on the present software."""
        for guest in self.status.of(Kind.GUEST):
            if guest.id not in sids or guest.state is not State.MISSING:
                continue
            booted_in = timed_in(self.site, guest.id)
            if booted_in is not None and self.site.stale_runs[booted_in]:
                yield from (reason for reason in self._restore(guest, guest.id) if not reason.is_given_up)

    def copies_to_compare(self, due: Collection[str]) -> Iterator[_Reason]:
        """Yield a restore of a VM and of a container, unless one is ``due`` or has booted on the present software."""
        with_a_past = [sid for sid in map(target_of, due) if was_copied_before_update(self.site, sid)]
        kinds = kinds_to_boot(self.site) - {GuestId.of(sid).kind for sid in with_a_past}
        for test in self.selected:
            sid = target_of(test)
            kind = GuestId.of(sid).kind
            if kind not in kinds or test != self.site.restore_test(sid) or not was_copied_before_update(self.site, sid):
                continue
            if restores_in_vain(self.site, sid) < TRIES:
                kinds.remove(kind)
                yield _Reason(f"The update may have slowed the boot of {sid}.", restore=test)

    def unfinished_comparisons(self, due: Collection[str]) -> Iterator[_Reason]:
        """Yield those of the copies to compare that an aborted run has left, or that stand in for a slow guest."""
        last_run = self.site.runs[-1]
        for reason in self.copies_to_compare(due):
            was_left = last_run.was_aborted and reason.restore in last_run.selected
            if was_left or GuestId.of(target_of(reason.restore)).kind in slowed_kinds(self.record):
                yield reason

    def regressions(self) -> Iterator[_Reason]:
        """Yield a reason for each worse figure that is due, and that this run can measure."""
        for again in new_measurements(self.record):
            if again.restore in self.selected:
                yield _Reason(again.why, restore=again.restore)
            elif again.restore or (again.test and again.test not in self.selected):
                continue
            elif self._can_take_down(again.node):
                yield _Reason(again.why, node=again.node, is_step=True, repeats=again.test)

    def _can_take_down(self, node: str) -> bool:
        """Return whether this run can take ``node`` down. If ``node`` is empty, any node will do."""
        return node in self.reached if node else bool(self.reached)

    def _restore(self, guest: AdvisedRequirement, sid: str) -> Iterator[_Reason]:
        """Yield the restore of ``sid`` for the guest if it is selected, or as given up after ``TRIES`` runs in vain."""
        test = self.site.restore_test(sid)
        needs_a_backup = guest.has_gap(NEW_SERVICES, *SEEN_IN_A_COPY, *NOT_SHOWN_BY_A_BOOT)
        if restores_in_vain(self.site, sid, of_newest_backup=needs_a_backup) >= TRIES:
            if without_target(test) in self._attempts:
                text = f"The last {TRIES} restores of {guest.name} didn't prove it."
                yield _Reason(text, is_given_up=True, restore=test)
        elif test in self.selected:
            yield _Reason(_text(guest), restore=test)


def _has_not_passed(run: SourceRun, step: str) -> bool:
    return any(result.id == step and not result.is_accepted for result in run.results)


def _classic_of(status: AdvisedStatus, test: str) -> AdvisedRequirement | None:
    ids = [classic.id for classic in CLASSICS if classic.is_in_preset(status.evidence.scenario_of(test))]
    return next((classic for classic in status.of(Kind.TEST) if classic.id in ids), None)


def may_be_repaired(site: Evidence, guest: AdvisedRequirement) -> bool:
    """Return whether a new copy may show that the guest's obstacle is gone. The signer's exception ends the tries."""
    copied_in = site.copied_in(guest.id)
    if copied_in is None or guest.state is not State.UNPROVABLE:
        return False
    if not guest.has_gap(*SEEN_IN_A_COPY, *NOT_SHOWN_BY_A_BOOT):
        return False
    needs_a_line = guest.has_gap(NEED_DID_NOT_JOIN, SERVICES_UNSEEN, MAY_LACK_SERVICES)  # a consent, or a probe
    return (needs_a_line and not site.would_repeat(copied_in)) or site.is_backed_up_since(guest.id, copied_in)


def restores_in_vain(site: Evidence, sid: str, *, of_newest_backup: bool = False) -> int:
    """Return how many runs have tried to restore the guest since it, the cluster or the inventory last changed."""
    runs = [run for run in site.tries if not (of_newest_backup and site.is_backed_up_since(sid, run))]
    return sum(site.restore_test(sid) in _attempted(run) and _saw_guest_as_now(site, run, sid) for run in runs)


def _needs_no_run(classic: AdvisedRequirement) -> bool:
    """Return whether no run can prove the classic test, and it rests on no pass that could expire."""
    return classic.state in (State.UNPROVABLE, State.EXCEPTED) and classic.since is None


def _needs_a_new_failover(site: Evidence, sid: str) -> bool:
    """Return whether the guest has failed to come back since the last failover, so that its boot alone won't do."""
    failovers = [run for run in site.fresh_runs if run.entry.times.failovers]
    return bool(failovers and site.setback_since(sid, failovers[-1])) and not _was_tried(site, sid, "")


def _was_tried(site: Evidence, sid: str, node: str) -> bool:
    """Return whether another test of ``node`` would show nothing new about the guest. An empty name means any node.

    ``site.tries`` are the runs that met the present inventory and cluster. The guest is "repaired since" a run if that
    found a cause that would keep it down, and the cause is gone now.
    """
    node_tests = [run for run in site.tries if (run.has_tried(node) if node else run.tested_nodes)]
    if not has_boot(site, sid):
        node_tests = [run for run in node_tests if not had_boot(site, sid, run)]
    answer = site.answers.get(sid)
    if answer is not None and site.is_repaired_since(sid, answer.run):
        # the repair is worth a new try, unless the last runs kept finding a defect that today's checks don't see
        in_vain = [
            run for run in node_tests[-TRIES:] if site.is_repaired_since(sid, run) and run.forecasts[sid].outlook.ha
        ]
        return len(in_vain) >= TRIES
    return any(_saw_guest_as_now(site, run, sid) for run in node_tests)


def _saw_guest_as_now(site: Evidence, run: SourceRun, sid: str) -> bool:
    """Return whether the run found that guest with its present needs, hardware, place in the start order and RTO."""
    # it was absent or without HA then, or has failed to come back since
    if sid not in run.production or site.was_different(sid, run) or site.setback_since(sid, run):
        return False
    if has_new_service_since(site, sid, run):
        return False
    forecast = run.forecasts.get(sid)
    if forecast is None:
        return True
    # ``untried``: new networks, storages or nodes
    if site.untried(forecast) or site.changed_hardware(sid, forecast.outlook.settings):
        return False
    answer = site.answers.get(sid)
    has_more_company = answer and answer.forecast.outlook.starts_together > forecast.outlook.starts_together > 0
    has_slower_company = answer and answer.forecast.stretch > forecast.stretch + 1
    if has_more_company or has_slower_company or site.new_needs_since(sid, run):
        return False
    # a tag can change the RTO without an edit of the inventory
    return not site.waits_too_long(forecast) and site.rtos.get(sid) in (None, forecast.outlook.rto)


def _attempted(run: SourceRun) -> Collection[str]:
    """Return the run's tests, without those that a stop or a short window kept from beginning."""
    for result in run.results:
        if any(finding.code in (TOO_LATE.name, STOPPED.name) for finding in result.findings):
            began = {other.id for other in run.results if other.had_its_turn or other.faults}
            return run.selected.intersection(began)
    return run.selected


def _text(requirement: AdvisedRequirement) -> str:
    if requirement.state is State.PROVEN:
        return f"The proof of {requirement.name} expires soon."
    return f"{requirement.name} is not proven yet."
