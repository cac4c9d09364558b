"""Decides whether a job's selection of tests would add to the site's status, and stops a job that tries in vain."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from pathlib import Path
from typing import Final, NamedTuple

from pytest_pveha.acceptance.evidence import Evidence
from pytest_pveha.acceptance.model import QUICK, READY, Requirement, Status
from pytest_pveha.acceptance.requirements import restore_test
from pytest_pveha.acceptance.sources import Result, SourceRun
from pytest_pveha.acceptance.status import read_status
from pytest_pveha.acceptance.stored import same_id
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.judge.classic import CLASSICS
from pytest_pveha.results.report.values import Outcome
from pytest_pveha.results.report.words import joined, scenario
from pytest_pveha.run.present import PresentSite
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.pytest_ids import target_of, without_target
from pytest_pveha.terms.refusals import TOO_LATE
from pytest_pveha.terms.verdicts import is_test

TRIES: Final = 2
"""How many runs a job spends on something in vain, as long as the inventory and the cluster stay the same."""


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
    """The nodes that an acceptance must lose."""


def why_due(
    reports: Path,
    inventory: InventoryFile,
    present: PresentSite,
    now: datetime,
    tests: Collection[str],
    emptied: Collection[str],
) -> DueRun:
    """Read the site's status, and return ``due_run`` of it."""
    return due_run(read_status(reports, inventory, present, now), tests, emptied)


def due_run(status: Status, tests: Collection[str], emptied: Collection[str]) -> DueRun:
    """Return the reasons to run these tests now.

    Only what this run can remedy is a reason. Anything else would let the job break the site in every window.

    Args:
        tests: the ids of the selected tests.
        emptied: the nodes that the run would empty for them; none if it chooses its nodes later.
    """
    if not status.evidence.runs:
        return DueRun(["The site has no run yet."])
    job = _Job(status, status.evidence, {same_id(test): test for test in tests}, emptied)
    return _due_run(job, _reasons(job))


def due_steps(status: Status, tests: Sequence[str], losses: Sequence[str], nodes: Collection[str]) -> DueRun:
    """Return the same for a whole acceptance, with only those of its tests and nodes that are due.

    Args:
        losses: those of the tests that judge a power loss. Each has its roles in the order of the run.
        nodes: the nodes that these can take down.
    """
    if not status.evidence.runs:
        return due_run(status, tests, nodes)
    job = _Job(status, status.evidence, {same_id(test): test for test in tests}, nodes, loses_each=True)
    found = _reasons(job)
    has_failed = any(result.outcome.is_failure for result in status.evidence.fresh)
    if has_failed and any(reason.is_given_up and not reason.restore for reason in found):
        # the failed test won't run, so it couldn't cancel the riskier ones
        found = [reason for reason in found if reason.is_given_up or reason.restore]
    reasons = [reason for reason in found if not reason.is_given_up]
    due_tests = {reason.test for reason in reasons}
    due_nodes = {reason.node for reason in reasons}.intersection(nodes)
    only = {reason.restore for reason in reasons if reason.restore}

    for result in status.evidence.fresh:
        if not result.is_accepted and result.id in job.selected and without_target(result.id) in due_tests:
            only.add(result.id)
            if job.selected[result.id] in losses:
                due_nodes |= result.targets.intersection(nodes)
    for name, test in job.selected.items():
        one_suffices = test in losses or without_target(name) == without_target(restore_test(""))
        if without_target(name) in due_tests and not (
            one_suffices and without_target(name) in map(without_target, only)
        ):
            only.add(name)
    if not due_nodes and any(not (reason.test or reason.restore) for reason in reasons):  # any node's turn will do
        only.update(map(same_id, losses[:1]))
    return replace(_due_run(job, found), only=sorted(job.selected[name] for name in only), nodes=sorted(due_nodes))


def _reasons(job: _Job) -> list[_Reason]:
    found = [*job.tests(), *job.steps(), *job.nodes()]
    # a run for a new guest would repeat all that the job has given up, unless it only restores
    is_stuck = any(reason.is_given_up and not reason.restore for reason in found)
    found += [reason for reason in job.guests() if reason.restore or not is_stuck]
    if found and len(job.killed) >= TRIES:
        found = [_Reason(f"The last {len(job.killed)} runs were killed before their end.", is_given_up=True)]
    return found


def _due_run(job: _Job, found: Sequence[_Reason]) -> DueRun:
    status = job.status
    reasons = [reason for reason in found if not reason.is_given_up]
    restores = {reason.restore for reason in reasons}
    waiting = [due for due in status.due if due.remedy or due.state is State.FAILED]
    return DueRun(
        reasons=list(dict.fromkeys(reason.text for reason in reasons)),
        only=[] if "" in restores else sorted(job.selected[name] for name in restores),
        given_up=list(dict.fromkeys(reason.text for reason in found if reason.is_given_up)),
        is_finished=not status.due,
        waiting=[f"{due.name}: {due.explanation}" for due in sorted(waiting, key=lambda due: due.id != READY)],
    )


class _Reason(NamedTuple):
    text: str
    is_given_up: bool = False
    restore: str = ""
    """The id of the restore that is all that it needs."""
    test: str = ""
    """The id of the test that is due, without a target."""
    node: str = ""
    """The node that must be lost."""


@dataclass(frozen=True)
class _Job:
    status: Status
    site: Evidence
    selected: dict[str, str]
    """The selected tests: their ids in the record, and in this session."""
    emptied: Collection[str]
    loses_each: bool = False
    """Whether the run would take down exactly the nodes in ``emptied``, as an acceptance does."""

    @cached_property
    def _attempts(self) -> dict[str, list[SourceRun]]:
        """Each selected test without its target → the runs that selected it, and disturbed the site."""
        attempts: dict[str, list[SourceRun]] = {name: [] for name in sorted(map(without_target, self.selected))}
        for run in self.site.runs:
            if run.has_disturbed:
                for name in attempts.keys() & map(without_target, _attempted(run)):
                    attempts[name].append(run)
        return attempts

    @cached_property
    def _tries(self) -> list[SourceRun]:
        """The runs that disturbed the site, and that another run would only repeat."""
        return [run for run in self.site.runs if run.has_disturbed and self._would_repeat(run)]

    @cached_property
    def killed(self) -> list[SourceRun]:
        """The same of the runs that were killed since one came to its end. Their last fault isn't known."""
        ended = max((run.folder for run in self.site.runs if run.has_disturbed), default="")
        runs = [gap.killed for gap in self.site.gaps if gap.killed is not None and gap.name > ended]
        return [run for run in runs if (run.has_disturbed or run.is_preset) and self._would_repeat(run)]

    def _would_repeat(self, run: SourceRun) -> bool:
        is_same_inventory = run.entry.inventory == self.site.inventory.sha256
        return is_same_inventory and not self.site.expires_soon(run) and not self.site.has_changed_since(run)

    # --- the selected tests

    def tests(self) -> Iterator[_Reason]:
        for name, attempts in self._attempts.items():
            if why := self._why_repeat(name):
                in_vain = [run for run in attempts[-TRIES:] if run in self._tries and not self._has_proven(run, name)]
                restore = self._only_restore(name)
                if len(in_vain) == TRIES:
                    text = f"The last {TRIES} runs didn't prove “{scenario(name)}”."
                    yield _Reason(text, is_given_up=True, restore=restore)
                else:
                    yield _Reason(why, restore=restore, test=name)

    def _only_restore(self, name: str) -> str:
        """Return the id of that test if it restores a single guest; empty if it does anything else."""
        selected = [test for test in self.selected if without_target(test) == name]
        return selected[0] if name == without_target(restore_test("")) and len(selected) == 1 else ""

    def _has_proven(self, run: SourceRun, name: str) -> bool:
        if run.outcome not in (Outcome.ACCEPTED, Outcome.NOT_PROVEN):
            return False
        results = [result for result in run.results if without_target(result.id) == name and result.id in run.selected]
        return all(result.is_pass and not self.site.why_stale(result) for result in results)

    def _why_repeat(self, name: str) -> str:
        """Return why a test must run; empty if it needn't. Its targets take turns, so the newest one counts."""
        counted = [result for result in self.site.tests.counted if without_target(result.id) == name]
        classic = self._classic_of(name)
        if not counted:
            return "" if self._is_ruled_out(name) else "Some of the selected tests have no result yet."
        run = max((result.run for result in counted), key=lambda run: run.folder)
        for result in self.site.fresh:
            is_open = result.run is run and result.outcome not in (Outcome.ACCEPTED, Outcome.NOT_PROVEN)
            if (
                is_open
                and (without_target(result.id) == name or not is_test(result.id))
                and not self.status.is_complete
            ):
                return f"Run {run.id} was {result.outcome}."
        if classic is None:
            return self._why_renew([result for result in counted if result.run is run])
        if classic.state in (State.UNPROVABLE, State.EXCEPTED) and classic.since is None:
            return ""
        if why := self._why_renew([result for result in counted if result.run is run]):
            return why
        if classic.way is not None and self._may_prove(classic, run):
            return joined(f"{classic.label} is not proven yet.", classic.why)
        return ""

    def _classic_of(self, name: str) -> Requirement | None:
        ids = [classic.id for classic in CLASSICS if classic.is_in_preset(name)]
        return next((test for test in self.status.of(Kind.TEST) if test.id in ids), None)

    def _may_prove(self, classic: Requirement, passed_in: SourceRun) -> bool:
        """Return whether this run may add what an open classic test lacked when it last passed."""
        way = classic.way or QUICK
        if way.node:
            return way.node in self.emptied and sum(run.has_tried(way.node) for run in self._tries) < TRIES
        if way.restore and restore_test(way.restore) in self.selected:
            return True
        return not self._would_repeat(passed_in)

    def _why_renew(self, results: Sequence[Result]) -> str:
        run = results[0].run
        for result in results:
            if result in self.site.stale:
                return f"Run {run.id} is stale. {self.site.stale[result]}"
        if self.site.expires_soon(run):
            age = (self.site.now - run.began).days
            return f"Run {run.id} is {age} days old, and tests are repeated within {self.site.interval.days} days."
        return ""

    def _is_ruled_out(self, name: str) -> bool:
        selected = [test for test in self.selected if without_target(test) == name]
        return all(test in self.site.tests.left_out or self.site.obstacle(test.__eq__) for test in selected)

    def steps(self) -> Iterator[_Reason]:
        """Yield what failed on one node, and waits for its next turn. It is given up after one turn of each node."""
        last_round = [run for run in self.site.runs if run.entry.targets][-len(self.site.inventory.model.nodes) :]
        for step in self.site.fresh:
            if step.is_step and not step.is_accepted and step.run in last_round:
                failures = 0
                for run in self._tries:
                    failures += any(other.id == step.id and not other.is_accepted for other in run.results)
                yield _Reason(
                    f"{step.id} was {step.outcome} in run {step.run.id}.",
                    is_given_up=failures >= TRIES,
                    node=target_of(step.id),
                )

    # --- nodes and guests

    @cached_property
    def _last_losses(self) -> set[SourceRun]:
        """The newest run of each of these tests that took a node down."""
        newest = set[SourceRun]()
        for attempts in self._attempts.values():
            newest.update([run for run in attempts if run.tested_nodes][-1:])
        return newest

    def nodes(self) -> Iterator[_Reason]:
        if not (self._last_losses or self.loses_each):  # these tests take no node down, or they are due themselves
            return
        for node in filter(self._reaches, self.status.of(Kind.NODE)):
            tries = self._tries_in_vain(node.id)
            if node.state is State.UNPROVABLE:  # this run has found a way to empty it after all
                if not tries:
                    yield _Reason(f"{node.id} is not proven yet.", node=node.id)
            elif node.is_due or node in self.status.expiring:
                if tries >= TRIES:
                    yield _Reason(f"The last {tries} runs on {node.id} didn't prove it.", is_given_up=True)
                else:
                    yield _Reason(_text(node), node=node.id)

    def _tries_in_vain(self, node: str) -> int:
        tries = 0
        for run in self._tries:
            if run.loss_of(node) is Outcome.ACCEPTED and run in self.site.fresh_runs:
                tries = 0
            elif run.has_tried(node):
                tries += 1
        return tries

    def _reaches(self, node: Requirement) -> bool:
        """Return whether this run would take that node down."""
        if self.emptied or self.loses_each:
            return node.id in self.emptied
        in_turn = node.way == QUICK or node.state is State.PROVEN
        return in_turn and grants(self.site.inventory, target=node.id) and self._rotates

    @cached_property
    def _rotates(self) -> bool:
        """Whether the last run went on to a node that needed it. If it didn't, the next one wouldn't either."""
        proven: set[str] = set()
        went_on = False
        for run in self.site.runs:
            if run in self._last_losses:
                went_on = bool(run.tested_nodes - proven)
            if not self.site.expires_soon(run):
                proven |= {node for node in run.tested_nodes if not self.site.why_loss_is_stale(node, run)}
        return went_on

    def guests(self) -> Iterator[_Reason]:
        expiring = self.status.expiring
        for guest in self.status.of(Kind.GUEST):
            way = guest.retry if guest in expiring else guest.way
            if way is None:
                continue
            if self.site.inventory.model.standby is not None:
                if sum(not self.selected.keys().isdisjoint(run.selected) for run in self._tries) < TRIES:
                    yield _Reason(_text(guest))
            elif way.restore:
                yield from self._restore(guest)
            elif self._would_answer(guest.id, way.node):
                yield _Reason(_text(guest), node=way.node)

    def _restore(self, guest: Requirement) -> Iterator[_Reason]:
        test = restore_test(guest.id)
        if test not in self.selected:
            return
        if sum(test in _attempted(run) and self._has_seen(run, guest.id) for run in self._tries) < TRIES:
            yield _Reason(_text(guest), restore=test)
        else:
            yield _Reason(f"The last {TRIES} restores of {guest.name} didn't prove it.", is_given_up=True, restore=test)

    def _would_answer(self, sid: str, node: str) -> bool:
        """Return whether this run takes that node down, or any without one, and no run like it has seen the guest."""
        if not self._last_losses or (node and node not in self.emptied):
            return False
        alike = [run for run in self._tries if (run.has_tried(node) if node else run.tested_nodes)]
        answer = self.site.answers.get(sid)
        if answer is not None and self.site.is_repaired_since(sid, answer.run):
            # earlier answers are void; but if runs go on finding what a look doesn't, stop trying
            in_vain = [run for run in alike[-TRIES:] if self.site.is_repaired_since(sid, run) and run.forecasts[sid].ha]
            return len(in_vain) < TRIES
        return not any(self._has_seen(run, sid) for run in alike)

    def _has_seen(self, run: SourceRun, sid: str) -> bool:
        """Return whether the run found that guest as it is now. A tag can change its RTO without an edit."""
        if sid not in run.production or self.site.was_different(sid, run):
            return False
        forecast = run.forecasts.get(sid)
        if forecast is None:
            return True
        if self.site.untried(forecast) or self.site.changed_hardware(sid, forecast.settings):
            return False
        return not self.site.waits_too_long(forecast) and self.site.rtos.get(sid) in (None, forecast.rto)


def _attempted(run: SourceRun) -> Collection[str]:
    """Return the run's tests, without those for which its window was too short."""
    for result in run.results:
        if any(finding.code == TOO_LATE.name for finding in result.findings):
            return run.selected.intersection(map(same_id, run.entry.tried))
    return run.selected


def _text(requirement: Requirement) -> str:
    if requirement.state is State.PROVEN:
        return f"The proof of {requirement.name} expires soon."
    return f"{requirement.name} is not proven yet."
