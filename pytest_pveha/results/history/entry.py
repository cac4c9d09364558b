"""The summary of a run folder: what later runs need from it."""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import field, replace
from itertools import chain
from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.judge import recovery_times
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.proofs import Proof, proofs, provable
from pytest_pveha.judge.records import RunFacts, TestFacts
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.tested_nodes import node_verdicts
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.json_models import Shape, model
from pytest_pveha.logbook.kinds import EventLine, FaultPlan, Note, PlanLine, RecoveryTimes, TestClose, TestOpen, Trial
from pytest_pveha.results.history.figures import Figure, figures
from pytest_pveha.results.history.samples import GUEST_START, Sample, samples
from pytest_pveha.results.history.software import software_of
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.pytest_ids import plain
from pytest_pveha.terms.updates import WATCH
from pytest_pveha.terms.verdicts import GATE

_LOOKS_ONLY = re.compile(r"(^|/)suites/readiness/")
_STOPS = ("StopAsked", "Interrupted", "KeyboardInterrupt", "Unrecorded")


@model
class PastRun(Shape):
    """An earlier run that counts."""

    run: str = ""
    at: str = ""
    """The end of the run (UTC)."""
    verdict: str = ""
    pve: Mapping[str, str] = field(default_factory=dict)
    """Node → version of Proxmox VE."""
    whole: bool = False
    """Whether the run included every fault that the site allows, and all its tests were accepted. Only the readers of
    a journal use it."""


@model
class HistoryEntry(Shape):
    """The summary of a run folder."""

    folder: str = ""
    """The name of the folder, which begins with the run's start."""
    site: str = ""
    cluster: str = ""
    simulated: bool = True
    past: PastRun = field(default_factory=PastRun)
    inventory: str = ""
    """The SHA-256 of the inventory file."""
    proofs: tuple[Proof, ...] = ()
    """What this run proved."""
    provable: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Each kind of fault that the site's tests could inject → its possible targets."""
    seconds: Mapping[str, float] = field(default_factory=dict)
    """Test → seconds of the site's time that it took, if it was accepted or not applicable."""
    accepted: tuple[str, ...] = ()
    """The accepted tests."""
    samples: tuple[Sample, ...] = ()
    """What the run measured."""
    figures: tuple[Figure, ...] = ()
    """What it measured of that which an update can slow."""
    software: Mapping[str, str] = field(default_factory=dict)
    """What the nodes run: part → version, with the nodes if they differ (``software_of``)."""
    tried: tuple[str, ...] = ()
    """The tests that had their turn, whatever their verdict."""
    sealed: bool = True
    """False for a killed run, which has only its journal."""
    forecasts: tuple[bool, ...] = ()
    """For each forecast that the run could check, whether it held."""
    watched: bool = False
    """Whether the run only watched an update."""
    targets: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Test → the nodes and guests that its faults hit."""
    guests: Mapping[str, Any] | None = None
    """The guests that it found on the cluster, as its journal has them."""
    nodes: Mapping[str, str] = field(default_factory=dict)
    """Node → the verdict about its loss (``node_verdicts``)."""
    test_guests: tuple[str, ...] = ()
    times: RecoveryTimes = field(default_factory=RecoveryTimes)
    """The failovers and boots that the run measured."""
    identities: Mapping[str, str] = field(default_factory=dict)
    """Guest → what tells it from other guests that have had its number."""
    not_emptied: tuple[str, ...] = ()
    """The nodes that it tried in vain to empty."""
    unfit_nodes: tuple[Finding, ...] = ()
    """Why it found that the test of their loss can't run on some nodes. Each has its node as the subject."""
    healthy_nodes: tuple[str, ...] = ()
    """The nodes on which a test guest has booted in a trial, and no trial has failed."""
    failed: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    """Test → the findings that made it rejected or invalid."""
    appended: int = 0
    """The number of lines that a heal has appended to its journal after the seal. They don't count."""

    def without(self, sids: Collection[str]) -> HistoryEntry:
        """Return the entry without the proofs and the boots of these guests."""
        boots = {sid: boot for sid, boot in self.times.boots.items() if sid not in sids}
        return replace(
            self,
            proofs=tuple(proof for proof in self.proofs if proof.cell.subject not in sids),
            samples=tuple(sample for sample in self.samples if sample.of != GUEST_START or sample.subject not in sids),
            times=replace(self.times, boots=boots),
        )

    @property
    def is_accepted(self) -> bool:
        """Whether the run was accepted, if only in part."""
        return self.past.verdict.partition(" (")[0] == "accepted"


def entry(folder: str, lines: list[Line], verdict: Verdict, facts: RunFacts | None = None) -> HistoryEntry:
    """Return the run's summary.

    Args:
        folder: the name of its folder.
        lines: its journal.
        verdict: its verdict.json.
        facts: those of ``lines``, if the caller has gathered them.
    """
    facts = facts or gather(lines)
    opened = facts.opened
    tests = verdict.tests
    measured = tuple(samples(facts, lines, tests))
    return HistoryEntry(
        folder=folder,
        site=opened.site,
        cluster=opened.cluster,
        simulated=opened.simulated,
        past=PastRun(verdict.run, verdict.finished or "", verdict.verdict, opened.pve, _is_whole(facts, verdict)),
        inventory=opened.inventory_sha256,
        proofs=tuple(proofs(tests, facts)),
        provable=provable(facts),
        seconds=_seconds(lines, tests),
        accepted=tuple(plain(test.id) for test in tests if test.is_accepted),
        samples=measured,
        figures=tuple(figures(facts, measured, verdict.production.test_guests)),
        software=software_of((facts.updated_software or opened).to_json()),
        tried=_tried(lines),
        forecasts=_forecasts(facts, tests),
        watched=opened.scope == WATCH,
        guests=opened.guests,
        targets={name: hit for name, test in facts.tests.items() if (hit := _targets(test))},
        nodes=node_verdicts(tests, facts),
        test_guests=tuple(verdict.production.test_guests),
        times=recovery_times.measured(facts),
        identities=_identities(facts),
        not_emptied=tuple(note.not_emptied for _, note in of_kind(lines, Note) if note.not_emptied),
        unfit_nodes=tuple(chain.from_iterable(plan.unfit_nodes for _, plan in of_kind(lines, PlanLine))),
        healthy_nodes=_healthy_nodes(lines),
        failed=_failed(tests),
    )


def _healthy_nodes(lines: list[Line]) -> tuple[str, ...]:
    """Return the nodes that test guests have found healthy. If the run has updated one, only later trials count."""
    booted = set[str]()
    failed = set[str]()
    for line in lines:
        if line.kind == FaultPlan.KIND and (about := FaultPlan.from_json(line.data).about) and about.proves == "update":
            booted.difference_update(about.of)
        elif line.kind == Trial.KIND:
            trial = Trial.from_json(line.data)
            if trial.outcome == Trial.FAILED:
                failed.add(trial.node)
            elif (trial.what, trial.outcome) == ("hardware", Trial.PASSED):
                booted.add(trial.node)
    return tuple(sorted(booted - failed))


def _failed(tests: Iterable[JudgedTest]) -> dict[str, tuple[Finding, ...]]:
    """Return test → the findings that made it rejected or invalid."""
    failed = {}
    for test in tests:
        counting = [finding for finding in test.findings if finding.counts]
        if failures := tuple(finding for finding in counting if finding.verdict in ("rejected", "invalid")):
            failed[plain(test.id)] = failures
    return failed


def _identities(facts: RunFacts) -> dict[str, str]:
    guests = facts.outlook.guests if facts.outlook else {}
    return {sid: guest.identity for sid, guest in guests.items() if guest.identity}


def _targets(test: TestFacts) -> tuple[str, ...]:
    targets: set[str] = set()
    for fault in test.faults:
        if "fault.inject" in fault.kinds and not fault.trial:
            targets.update(fault.of)
    return tuple(sorted(targets))


def _forecasts(facts: RunFacts, tests: Iterable[JudgedTest]) -> tuple[bool, ...]:
    """Return whether each checked forecast held. One that several tests share counts once."""
    results = {}
    for judged in tests:
        test = facts.tests.get(judged.id)
        if test is None:
            continue
        for forecast in judged.forecasts:
            results[test.event or test.id, forecast.fault] = forecast.result
    return tuple(result == "held" for result in results.values() if result in ("held", "missed"))


def _tried(lines: list[Line]) -> tuple[str, ...]:
    """Return the tests that had their turn: they ended, and were neither postponed nor interrupted."""
    closes = list(of_kind(lines, TestClose))
    without_turn = _postponed(lines)
    without_turn |= {line.test for line, close in closes if close.error in _STOPS}
    return tuple(dict.fromkeys(plain(line.test) for line, _ in closes if line.test and line.test not in without_turn))


def _postponed(lines: list[Line]) -> set[str | None]:
    return {line.test for line, note in of_kind(lines, Note) if note.postponed}


def _is_whole(facts: RunFacts, verdict: Verdict) -> bool:
    """Return whether the run left no test out, injected a fault, passed its gate and tests, and came to its end."""
    if facts.close is None or facts.close.exit_reason != "finished":
        return False
    if facts.opened.partial or facts.opened.not_selected:
        return False
    if verdict.gate.verdict != "accepted":
        return False
    for test in verdict.tests:
        counts = test.counts and test.id != GATE and not _LOOKS_ONLY.search(test.id)
        if counts and not test.is_accepted:
            return False
    return any("fault.inject" in fault.kinds for fault in facts.faults)


def _with_further_copies(lines: list[Line]) -> set[str]:
    """Return the restore tests for which, or for whose group, another guest's copy was restored."""
    steps = {line.test for line, fault in of_kind(lines, FaultPlan) if line.test and fault.params.get("is_needed")}
    return steps | {line.test for line, judged in of_kind(lines, EventLine) if line.test and judged.event in steps}


def _seconds(lines: list[Line], tests: Iterable[JudgedTest]) -> dict[str, float]:
    """Return the seconds that each accepted or not applicable test took, from its first line to its last.

    An event, which is a fault that several tests share, gets an entry too if the first of those tests qualifies. Moves
    and trials that ran meanwhile are subtracted, because a plan adds their time itself.

    A restore that had to restore further guests counts with any verdict. No plan foresees those, so the next window
    would end too early again.
    """
    # a restore that was postponed has only skipped itself, which says nothing about its length
    qualifying = {test.id for test in tests if test.verdict in ("accepted", "not applicable")} - _postponed(lines)
    qualifying |= _with_further_copies(lines)
    start_by_test: dict[str, int] = {}
    seconds: dict[str, float] = {}
    first_test_of_event: dict[str, str] = {}
    moves_and_trials: set[str] = set()
    groups: dict[str, list[str]] = {}
    for line in lines:
        if line.test is None:
            continue
        begin = start_by_test.setdefault(line.test, line.mono)
        if line.kind == EventLine.KIND:
            judged = EventLine.from_json(line.data)
            first_test_of_event.setdefault(judged.event, line.test)
            if judged.guest:
                groups.setdefault(judged.event, []).append(plain(line.test))
        elif line.kind == TestOpen.KIND:
            opened = TestOpen.from_json(line.data)
            if opened.moves or opened.trial:
                moves_and_trials.add(line.test)
        elif line.kind == TestClose.KIND:
            took = line.mono - begin
            if line.test in moves_and_trials:  # subtract its time, by letting each begun test start that much later
                start_by_test = {test: start + took for test, start in start_by_test.items()}
            elif first_test_of_event.get(line.test, line.test) in qualifying:
                seconds[plain(line.test)] = took / SECOND
    for event, restores in groups.items():  # the copies of a group share its time
        seconds.pop(plain(event), None)
        share = sum(seconds.get(test, 0.0) for test in restores) / len(restores)
        seconds |= {test: share for test in restores if test in seconds}
    return seconds
