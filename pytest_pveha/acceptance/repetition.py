"""Decides whether a selection of tests is due, so that a job runs exactly when the acceptance needs it."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property
from pathlib import Path
from typing import Final, NamedTuple

from pytest_pveha.acceptance import standby
from pytest_pveha.acceptance.completeness import needs_of
from pytest_pveha.acceptance.needed_guests import restore_test
from pytest_pveha.acceptance.needs import QUICK, NeededProof, obstacle
from pytest_pveha.acceptance.results import ResultInRun, function, results_of, same_id
from pytest_pveha.acceptance.situation import SiteRuns
from pytest_pveha.acceptance.sources import SourceRun, read_sources
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.inventory.people import QUARTER
from pytest_pveha.results.overview.site import DeclaredSite
from pytest_pveha.results.report.words import role, scenario, word
from pytest_pveha.run.present import PresentSite
from pytest_pveha.terms.completeness import GUEST, MISSING, NODE, PROVEN, UNPROVABLE
from pytest_pveha.terms.verdicts import UNCOUNTED

EARLY: Final = 0.9
"""The part of the interval after which a test is due. A weekly job then renews a quarter's result before it expires."""
TRIES: Final = 2
"""How many runs a job spends on something in vain, as long as the inventory and the nodes' software stay the same."""


@dataclass(frozen=True, slots=True)
class DueRun:
    """What a job finds. Without ``reasons``, it starts no run."""

    reasons: list[str] = field(default_factory=list)
    only: list[str] = field(default_factory=list)
    """The selected restores, if nothing else is due. No node need go down for them."""
    given_up: list[str] = field(default_factory=list)
    """A sentence for each thing that it has tried in vain."""
    is_finished: bool = True
    """False if the acceptance lacks something that only another command can add."""


def why_due(
    reports: Path,
    inventory: InventoryFile,
    present: PresentSite,
    now: datetime,
    tests: Collection[str],
    emptied: Collection[str],
) -> DueRun:
    """Return the reasons to run these tests now.

    Only what this run can remedy is a reason. Anything else would let the job break the site in every window.

    Args:
        tests: the ids of the selected tests.
        emptied: the nodes that the run would empty for them; none if it chooses its nodes later.
    """
    runs, gaps = read_sources(reports, DeclaredSite.by(inventory), present.runs)
    if not runs:
        return DueRun(["The site has no run yet."])
    job = _Job(SiteRuns(inventory, runs, gaps, present, now), {same_id(test): test for test in tests}, emptied)
    found = [*job.tests(), *job.steps(), *job.nodes()]
    # a run for a new guest would repeat all that the job has given up, unless it only restores
    is_stuck = any(reason.is_given_up and not reason.restore for reason in found)
    found += [reason for reason in job.guests() if reason.restore or not is_stuck]
    if found and len(job.killed) >= TRIES:
        found = [_Reason(f"The last {len(job.killed)} runs were killed before their end.", is_given_up=True)]
    reasons = [reason for reason in found if not reason.is_given_up]
    restores = {reason.restore for reason in reasons}
    return DueRun(
        reasons=list(dict.fromkeys(reason.text for reason in reasons)),
        only=[] if "" in restores else sorted(job.selected[name] for name in restores),
        given_up=list(dict.fromkeys(reason.text for reason in found if reason.is_given_up)),
        is_finished=all(need.way is None for need in job.needs),
    )


class _Reason(NamedTuple):
    text: str
    is_given_up: bool = False
    restore: str = ""
    """The id of the restore that is all that it needs."""


@dataclass(frozen=True)
class _Job:
    site: SiteRuns
    selected: dict[str, str]
    """The selected tests: their ids in the record, and in this session."""
    emptied: Collection[str]

    @cached_property
    def needs(self) -> list[NeededProof]:
        return needs_of(self.site)

    @cached_property
    def _functions(self) -> list[str]:
        return sorted(set(map(function, self.selected)))

    @cached_property
    def _results(self) -> dict[str, list[list[ResultInRun]]]:
        """Each selected test's results, run by run. Its targets take turns, so any of them counts."""
        found: dict[str, dict[SourceRun, list[ResultInRun]]] = {name: {} for name in self._functions}
        for run in self.site.runs:
            for result in results_of(run):
                if result.test["id"] in run.selected and function(result.id) in found:
                    found[function(result.id)].setdefault(run, []).append(result)
        return {name: list(by_run.values()) for name, by_run in found.items() if by_run}

    @property
    def _every(self) -> float:
        return DeclaredSite.by(self.site.inventory).every or QUARTER

    def _is_old(self, run: SourceRun) -> bool:
        return self.site.now - run.began >= timedelta(seconds=self._every * EARLY)

    @cached_property
    def _tries(self) -> list[SourceRun]:
        """The runs that disturbed the site, and that another run would only repeat."""
        return [run for run in self.site.runs if run.has_disturbed and self._would_repeat(run)]

    @cached_property
    def killed(self) -> list[SourceRun]:
        """The same of the runs that were killed since one came to its end. Their last fault isn't known."""
        ended = max((run.path.name for run in self.site.runs if run.has_disturbed), default="")
        runs = [gap.killed for gap in self.site.gaps if gap.killed is not None and gap.name > ended]
        return [run for run in runs if (run.has_disturbed or run.is_preset) and self._would_repeat(run)]

    def _would_repeat(self, run: SourceRun) -> bool:
        is_same_inventory = run.opened.get("inventory_sha256") == self.site.inventory.sha256
        return is_same_inventory and not self._is_old(run) and not self.site.staleness.has_changed_since(run)

    # --- the selected tests ------------------------------------------------------------------------------------

    def tests(self) -> Iterator[_Reason]:
        if never := [name for name in self._functions if name not in self._results]:
            yield _Reason(f"{len(never)} of {len(self._functions)} tests have no result yet.")
        for name, by_run in self._results.items():
            if why := self._why_repeat(by_run[-1]):
                tried = [results for results in by_run if results[0].run.has_disturbed][-TRIES:]
                in_vain = [results for results in tried if results[0].run in self._tries and self._why_repeat(results)]
                restore = self._only_restore(name)
                if len(in_vain) == TRIES:
                    text = f"The last {TRIES} runs didn't prove “{scenario(name)}”."
                    yield _Reason(text, is_given_up=True, restore=restore)
                else:
                    yield _Reason(why, restore=restore)

    def _only_restore(self, name: str) -> str:
        """Return the id of that test if it restores a single guest; empty if it does anything else."""
        selected = [test for test in self.selected if function(test) == name]
        return selected[0] if name == function(restore_test("")) and len(selected) == 1 else ""

    def _why_repeat(self, results: Sequence[ResultInRun]) -> str:
        """Return why one run's results of a test don't suffice; empty if they do."""
        run = results[0].run
        if word(run.past.verdict) not in ("accepted", "not proven"):
            return f"Run {run.past.run} was {word(run.past.verdict)}."
        for result in results:
            if result.verdict not in ("accepted", *UNCOUNTED) and not self._is_ruled_out(result):
                return f"Run {run.past.run} didn't prove all tests."
            if why := self.site.staleness.of(result):
                return f"Run {run.past.run} is stale. {why}"
        if self._is_old(run):
            age, every = (self.site.now - run.began).days, self._every / 86400
            return f"Run {run.past.run} is {age} days old, and tests are repeated within {every:g} days."
        return ""

    def _is_ruled_out(self, result: ResultInRun) -> bool:
        is_same_inventory = result.run.opened.get("inventory_sha256") == self.site.inventory.sha256
        return is_same_inventory and obstacle([result.run], lambda name: name == result.id) is not None

    def steps(self) -> Iterator[_Reason]:
        """Yield what failed on one node, and waits for its next turn. It is given up after one turn of each node."""
        last_round = [run for run in self.site.runs if run.targets][-len(self.site.inventory.model.nodes) :]
        for result in self.site.fresh:
            is_step = "::" not in result.id and role(result.id)  # such as return[pve1]
            if is_step and result.verdict != "accepted" and result.run in last_round:
                failures = [
                    run
                    for run in self._tries
                    if any(other.id == result.id and other.verdict != "accepted" for other in results_of(run))
                ]
                text = f"{result.id} was {result.verdict} in run {result.run.past.run}."
                yield _Reason(text, is_given_up=len(failures) >= TRIES)

    # --- the rest of the acceptance ----------------------------------------------------------------------------

    @cached_property
    def _last_losses(self) -> set[SourceRun]:
        """The newest runs of these tests, if they took a node down."""
        return {by_run[-1][0].run for by_run in self._results.values() if by_run[-1][0].run.tested_nodes}

    def nodes(self) -> Iterator[_Reason]:
        if not self._last_losses:  # these tests take no node down, or they are due themselves
            return
        for need in (need for need in self.needs if need.requirement.kind == NODE):
            node, state = need.requirement.id, need.requirement.state
            if not self._reaches(need):
                continue
            if state == PROVEN:
                if need.since is not None and self.site.inventory.model.organisation and self._is_old(need.since):
                    yield from self._turn(node, f"The proof of {node} expires soon.", TRIES)
            elif state == UNPROVABLE:  # this run has found a way to empty it after all
                yield from (one for one in self._turn(node, f"{node} is not proven yet.", 1) if not one.is_given_up)
            else:
                yield from self._turn(node, f"{node} is not proven yet.", TRIES)

    def _turn(self, node: str, text: str, most: int) -> Iterator[_Reason]:
        tries = 0
        for run in (run for run in self._tries if run.has_tried(node)):
            tries = 0 if run.node_verdicts.get(node) == "accepted" and run in self.site.fresh_runs else tries + 1
        if tries >= most:
            yield _Reason(f"The last {tries} runs on {node} didn't prove it.", is_given_up=True)
        else:
            yield _Reason(text)

    def _reaches(self, need: NeededProof) -> bool:
        """Return whether this run would take that node down."""
        node = need.requirement.id
        if self.emptied:
            return node in self.emptied
        in_turn = need.way == QUICK or need.requirement.state == PROVEN
        return in_turn and grants(self.site.inventory, target=node) and self._rotates

    @cached_property
    def _rotates(self) -> bool:
        """Whether the last run went on to a node that needed it. If it didn't, the next one wouldn't either."""
        proven: set[str] = set()
        went_on = False
        for run in self.site.runs:
            if run in self._last_losses:
                went_on = bool(run.tested_nodes - proven)
            if run in self.site.fresh_runs and not self._is_old(run):
                proven |= run.tested_nodes
        return went_on

    def guests(self) -> Iterator[_Reason]:
        for need in self.needs:
            guest, way = need.requirement, need.way
            if guest.kind == GUEST and need.since and self._is_old(need.since) and self._would_take_over(guest.id):
                yield _Reason("The last drill of a tier expires soon.")
            if guest.kind != GUEST or guest.state != MISSING or way is None:
                continue
            text = f"{guest.name} is not proven to come back yet."
            if way.restore:
                test = restore_test(guest.id)
                restores = [run for run in self._tries if test in map(same_id, run.selected)]
                tries = [run for run in restores if self._has_seen(run, guest.id)]
                if test in self.selected and len(tries) < TRIES:
                    yield _Reason(text, restore=test)
                elif test in self.selected:
                    text = f"The last {TRIES} restores of {guest.name} didn't time its boot."
                    yield _Reason(text, is_given_up=True, restore=test)
            elif self._would_answer(guest.id, way.node) or self._would_take_over(guest.id):
                yield _Reason(text)

    def _would_take_over(self, sid: str) -> bool:
        """Return whether this run has the drill of that guest of a standby, and hasn't been tried in vain."""
        if (block := self.site.inventory.model.standby) is None:
            return False
        test = standby.drill(block.guests[sid].tier)
        return test in self.selected and sum(test in map(same_id, run.selected) for run in self._tries) < TRIES

    def _would_answer(self, sid: str, node: str) -> bool:
        """Return whether this run takes that node down, or any without one, and no run like it has seen the guest."""
        if not self._last_losses or (node and node not in self.emptied):
            return False
        alike = [run for run in self._tries if (run.has_tried(node) if node else run.tested_nodes)]
        return not any(self._has_seen(run, sid) for run in alike)

    def _has_seen(self, run: SourceRun, sid: str) -> bool:
        """Return whether the run found that guest as it is now. A tag can change its RTO without an edit."""
        if sid not in run.production or self.site.was_different(sid, run):
            return False
        answer = run.answer(sid)
        if answer is not None and self.site.untried(sid, answer):
            return False
        return answer is None or not answer["ha"] or self.site.rtos.get(sid) in (None, answer["rto"])
