"""A sealed run and its results as values. ``source_runs.py`` reads them from their folders."""

import builtins
import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from pathlib import Path
from typing import Final

from pytest_pveha.acceptance.changes import SiteState, Versions
from pytest_pveha.acceptance.stored_ids_and_settings import FoundSite, Json, ListedTest, Setting, same_id, settings_of
from pytest_pveha.judge import trials
from pytest_pveha.judge.caveats import Caveat, caveats_of
from pytest_pveha.judge.classic import lacks_its_fault
from pytest_pveha.judge.endings import DIRTY, ERROR, INTERRUPTED
from pytest_pveha.judge.one_test import verdict_on
from pytest_pveha.judge.outages import OUTAGE_MEASURES
from pytest_pveha.judge.proofs import Cell
from pytest_pveha.judge.recovery import GuestRecovery, recoveries_of
from pytest_pveha.judge.stand_ins import is_own
from pytest_pveha.judge.stored_tests import Claim, JudgedTest
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.judge.tested_nodes import NO_TURN
from pytest_pveha.judge.verdict import CUT_OFF, UNFINISHED
from pytest_pveha.logbook.kinds import RecoveryTimes, RunOpen, TakeoverTurn
from pytest_pveha.results.history.entry import HistoryEntry
from pytest_pveha.results.history.present_site import CheckAnswer
from pytest_pveha.terms.finding import Code, Finding
from pytest_pveha.terms.left_out import NOT_DUE, OTHER_NODE, OUTSIDE_PRESET
from pytest_pveha.terms.production import never_crashes
from pytest_pveha.terms.pytest_ids import file_of, target_of, without_target
from pytest_pveha.terms.refusals import NOT_SHUT_DOWN
from pytest_pveha.terms.updates import FINISHED
from pytest_pveha.terms.verdicts import END, Outcome

_STAMP: Final = re.compile(r"\d{8}T\d{6}Z(?=-)")


@dataclass(frozen=True, eq=False)
class SourceRun:
    """A sealed and verified run. Its properties read no file."""

    path: Path
    entry: HistoryEntry
    stored: Json
    """Its verdict.json as it was written. A record copies rows from it, and the rules read ``verdict``."""
    opened: RunOpen
    found: FoundSite
    as_sealed: SourceRun | None = None
    """The same run with its sealed verdict, if this one was judged by corrected limits."""
    is_healed: bool = False
    """Whether it left the site dirty, and a heal has repaired that since."""
    manifest_sha256: str = ""
    """Empty until it is sealed."""
    key: str | None = None
    """The fingerprint of the key that signed it."""
    environment: Json = field(default_factory=dict)
    """Its environment.json."""

    @cached_property
    def verdict(self) -> Verdict:
        """Its verdict, which may be of any version. A part that is missing or damaged proves nothing."""
        return Verdict.from_json(self.stored)

    @property
    def id(self) -> str:
        return self.entry.past.run

    @property
    def folder(self) -> str:
        """The name of its folder. Names sort by age."""
        return self.entry.folder

    @cached_property
    def began(self) -> datetime:
        """When the run began, from its folder's name, because a simulated site's journal has virtual times."""
        stamp = _STAMP.match(self.folder)
        return datetime.fromisoformat(stamp[0] if stamp else self.entry.past.at)

    @cached_property
    def finished(self) -> datetime:
        """When the run ended, by the clock that the site's tasks and logs follow."""
        return datetime.fromisoformat(self.verdict.finished or self.entry.past.at)

    @property
    def outcome(self) -> Outcome:
        """The run's verdict; dirty if it was accepted although it left a difference that no result reports."""
        outcome = Outcome.of(self.entry.past.verdict)
        if outcome is Outcome.ACCEPTED and self.entry.targets and self.verdict.left.differences:
            # Earlier versions accepted a run without a word about a difference that appeared after its last test.
            return outcome if any(result.id == END for result in self.results) else Outcome.DIRTY
        return outcome

    @property
    def watched(self) -> bool:
        return self.verdict.is_watched

    @property
    def lacks_new_versions(self) -> bool:
        """Whether it watched an update, or was killed in one. Then it has only the versions from before."""
        is_killed_update = bool(self.updated_nodes) and "sealed_by" in self.environment
        return self.watched or (is_killed_update and self.verdict.updated_software is None)

    @property
    def spared(self) -> bool:
        """Whether test guests were measured instead of production."""
        return never_crashes(self.verdict.production.mode)

    @cached_property
    def versions(self) -> Versions:
        """What the nodes ran when it began; after ``pveha update``, when it ended."""
        read = self.verdict.updated_software or self.opened
        return Versions(read.pve or {}, read.software or {})

    # --- the site as the run found it

    @cached_property
    def nodes(self) -> frozenset[str]:
        return frozenset(self.found.nodes)

    @cached_property
    def test_guests(self) -> frozenset[str]:
        return frozenset(self.verdict.production.test_guests)

    @cached_property
    def production(self) -> frozenset[str]:
        """The site's own guests."""
        return frozenset(self.found.guests) - self.test_guests

    @cached_property
    def homes(self) -> dict[str, str]:
        """Guest → the node on which the run found it."""
        return {sid: state.partition("@")[2] for sid, state in self.found.guests.items()}

    @cached_property
    def state(self) -> SiteState:
        ours = {f"HA resource {guest}" for guest in self.test_guests}
        settings = {name: value for name, value in self.found.settings.items() if name not in ours}
        return SiteState(self.found.configuration, settings)

    @cached_property
    def settings(self) -> dict[Setting, str]:
        return settings_of(self.state.settings, self.state.configuration)

    @property
    def objectives(self) -> Json:
        return self.opened.objectives

    @cached_property
    def checks(self) -> tuple[CheckAnswer, ...]:
        """The readiness checks before its first fault; none if it only read."""
        return tuple(map(CheckAnswer.of, self.verdict.gate.checks))

    # --- its selection

    @cached_property
    def selected(self) -> frozenset[str]:
        return frozenset(same_id(test.id) for test in self.opened.selected)

    @cached_property
    def not_selected(self) -> list[ListedTest]:
        return list(map(ListedTest.of, self.opened.not_selected))

    @cached_property
    def not_asked(self) -> list[ListedTest]:
        """The tests whose absence makes no run partial."""
        return list(map(ListedTest.of, self.opened.not_asked))

    @cached_property
    def ungranted_trials(self) -> frozenset[str]:
        """The words that its consent lacked for a trial."""
        return frozenset(why.fields["kind"] for _, why in trials.ungranted(self.opened))

    @cached_property
    def not_applicable(self) -> list[ListedTest]:
        return list(map(ListedTest.of, self.opened.not_applicable))

    @cached_property
    def applicable(self) -> list[ListedTest]:
        selected = map(ListedTest.of, self.opened.selected)
        excused = map(ListedTest.of, (*self.opened.waived, *(self.opened.unprovable or ())))
        return [*selected, *self.not_selected, *self.not_asked, *excused]

    @cached_property
    def titles(self) -> dict[str, str]:
        """Id without its target → title of every test that existed for this run, selected or not."""
        return {without_target(test.id): test.title for test in (*self.applicable, *self.not_applicable)}

    @cached_property
    def scenarios(self) -> dict[str, str]:
        """Id without its target → what the test's mark ``scenario`` names."""
        return {same_id(test): scenario for test, scenario in self.opened.scenarios.items()}

    def has_test(self, test: str) -> bool:
        """Return whether the test may still have existed. A file is listed if it couldn't be collected."""
        return without_target(test) in self.titles or file_of(test) in self.titles

    @property
    def is_preset(self) -> bool:
        return any(test.code == OUTSIDE_PRESET.name for test in self.not_selected)

    @property
    def is_for_one_node(self) -> bool:
        return any(test.code == OTHER_NODE.name for test in self.not_selected)

    def could_choose(self, node: str) -> bool:
        """Return whether it took a node down, and neither its options nor its consent kept it from this one."""
        for test in self.not_selected:
            if test.code in (OTHER_NODE.name, NOT_DUE.name) or test.id == f"consent: node {node}":
                return False
        return bool(self.tested_nodes)

    # --- what it did

    @cached_property
    def results(self) -> list[Result]:
        return [Result.of(self, test) for test in self.verdict.tests]

    @cached_property
    def forecasts(self) -> dict[str, GuestRecovery]:
        return {forecast.sid: forecast for forecast in recoveries_of(self.verdict.come_back)}

    @cached_property
    def obstacles(self) -> dict[str, Finding]:
        """Node → why the run found that it can't be emptied, or that its loss can't be tested."""
        found = list(self.entry.unfit_nodes)
        for result in self.results:
            found += [why for why in result.findings if why.code == NOT_SHUT_DOWN.name]
        found += [row.finding for row in self.verdict.not_proven if row.id == NO_TURN and row.finding]
        return {why.subject: why for why in found}

    @property
    def has_seen_an_alert(self) -> bool:
        alerts = self.verdict.alerts
        return alerts is not None and any(fault.verdict == Outcome.ACCEPTED for fault in alerts.faults)

    def loss_of(self, node: str) -> Outcome:
        """Return the verdict about that node's sudden loss.

        If it is inconclusive only by mistakes in the code of the site's own tests, the other tests decide.
        """
        outcome = Outcome.of(self.entry.nodes.get(node, Outcome.NOT_PROVEN))
        if outcome is not Outcome.INCONCLUSIVE:
            return outcome
        hitting = [result for result in self.results if node in result.targets]
        unclear = [result for result in hitting if result.outcome is Outcome.INCONCLUSIVE]
        if not unclear or not all(result.has_a_slip for result in unclear):
            return outcome
        # only a passed power cut proves the loss
        was_cut = any(result.is_accepted and "power-cut" in result.faults for result in hitting)
        return Outcome.ACCEPTED if was_cut else Outcome.NOT_PROVEN

    @cached_property
    def tested_nodes(self) -> frozenset[str]:
        return frozenset(node for node in self.entry.nodes if self.loss_of(node) is not Outcome.NOT_PROVEN)

    @cached_property
    def has_disturbed(self) -> bool:
        """Whether it injected a fault, began to empty a node, or made a trial."""
        steps = [result for result in self.results if result.is_step and result.outcome is not Outcome.NOT_PROVEN]
        return bool(self.entry.targets or self._emptied or steps)

    @cached_property
    def was_aborted(self) -> bool:
        """Whether a signal or a crash ended it, while nothing had failed or was unclear."""
        if self.outcome is not Outcome.NOT_PROVEN:
            return False
        for row in self.verdict.not_proven:
            if row.finding is None:
                continue
            is_interrupted = row.finding.code == UNFINISHED.name and row.finding.fields.get("why") == "interrupted"
            if is_interrupted or row.finding.code in (INTERRUPTED.name, CUT_OFF.name):
                return True
        return False

    def has_tried(self, node: str) -> bool:
        """Return whether it hit that node, or began to empty it."""
        return node in self._emptied or any(node in hit for hit in self.entry.targets.values())

    @cached_property
    def _emptied(self) -> set[str]:
        evacuated = [target_of(result.id) for result in self.results if without_target(result.id) == "evacuation"]
        return {*self.entry.not_emptied, *evacuated}

    @cached_property
    def updated_nodes(self) -> dict[str, bool]:
        """Node → whether its update was done when the run ended; empty unless the run steered an update."""
        return {row.node: row.state in FINISHED for row in self.verdict.updated_nodes}


@dataclass(frozen=True, eq=False)
class Result:
    """A test, a step or a check of the whole run, in one run."""

    run: SourceRun
    id: str
    outcome: Outcome
    test: JudgedTest
    """As its run's verdict has it, with the id that it had there."""

    @classmethod
    def of(cls, run: SourceRun, test: JudgedTest) -> Result:
        return cls(run, same_id(test.id), Outcome.of(test.verdict), test)

    @classmethod
    def implied(cls, run: SourceRun, test: str, outcome: Outcome, reason: str = "", scenario: str = "") -> Result:
        """Return a result that verdict.json doesn't list."""
        return cls.of(run, JudgedTest(test, verdict=outcome.value, reason=reason, scenario=scenario))

    @property
    def scenario(self) -> str:
        return self.test.scenario

    @property
    def title(self) -> str:
        return self.test.title

    @property
    def is_accepted(self) -> bool:
        return self.outcome is Outcome.ACCEPTED

    @property
    def is_pass(self) -> bool:
        """Whether it was accepted, and had the fault of the classic test that its mark names."""
        return self.is_accepted and not lacks_its_fault(self.test, self.faults)

    @property
    def has_a_slip(self) -> bool:
        """Whether it is a site's own test that is unclear only because Python has found a mistake in its code."""
        if self.outcome is not Outcome.INCONCLUSIVE or "::" not in self.id or not is_own(self.id):
            return False
        causes = [finding for finding in self.findings if finding.counts and finding.verdict == self.outcome]
        return bool(causes) and all(map(_is_mistake_in_code, causes))

    @property
    def is_step(self) -> bool:
        """Whether it is a trial or a move, such as ``return[pve1]``."""
        return "::" not in self.id and self.id.endswith("]")

    @property
    def had_its_turn(self) -> bool:
        return self.test.id in self.run.entry.tried

    @property
    def findings(self) -> Sequence[Finding]:
        return self.test.findings

    def has_found(self, code: Code) -> bool:
        return any(finding.code == code.name for finding in self.findings)

    @property
    def takeovers(self) -> Sequence[TakeoverTurn]:
        """The guests' turns, if it is a standby's drill that came to its end."""
        return self.test.takeovers

    @property
    def claims(self) -> Sequence[Claim]:
        return self.test.claims

    @property
    def cause(self) -> Finding | None:
        """The finding that gives it its verdict."""
        return self.test.cause

    @property
    def explanation(self) -> str:
        """The judge's sentence, with all causes and their details."""
        return self.test.reason

    @property
    def reason(self) -> str | None:
        """Why it wasn't accepted, in short; None if it was."""
        if self.is_accepted:
            return None
        return self.cause.headline if self.cause else self.explanation

    @cached_property
    def caveats(self) -> tuple[Caveat, ...]:
        return caveats_of(self.test)

    @cached_property
    def targets(self) -> frozenset[str]:
        """The nodes and guests that its faults hit."""
        return frozenset(self.run.entry.targets.get(self.test.id, ()))

    @cached_property
    def _proven_cells(self) -> list[Cell]:
        test = without_target(self.test.id)
        proofs = self.run.entry.proofs
        return [proof.cell for proof in proofs if proof.test == test and proof.cell.subject in self.targets]

    @cached_property
    def faults(self) -> frozenset[str]:
        """The kinds of fault that took effect, if it was accepted."""
        return frozenset(cell.fault for cell in self._proven_cells)

    @cached_property
    def hit_master(self) -> bool:
        """Whether its fault hit the node that was the CRM master at that moment."""
        roles = {cell.role for cell in self._proven_cells}
        if len(roles) > 1:  # the run hit this node in both roles
            return target_of(self.id).startswith(RecoveryTimes.MASTER)
        return roles == {RecoveryTimes.MASTER}

    @property
    def is_stand_in(self) -> bool:
        """Whether it is a site's own test that measured something else than an application's recovery."""
        return bool(self.test.stand_in or self.test.notes)

    @property
    def on_test_guests(self) -> bool:
        """Whether test guests stood in for production. The restore of a production guest needs none."""
        return self.run.spared and bool(self.targets) and self.targets.isdisjoint(self.run.production)

    def once_healed(self) -> Result | None:
        """Return a dirty result as it counts after the site's repair; None if nothing of it counts.

        A step keeps its other findings. A test is rejected if it had injected its fault, and inconclusive otherwise.
        A built-in test changes nothing before its fault, so without one it merely hasn't run.
        """
        if self.test.without_fault and not is_own(self.id):
            reason = "the cluster needed a repair before its fault"
            return Result.implied(self.run, self.id, Outcome.NOT_PROVEN, reason, self.scenario)
        findings = [finding for finding in self.findings if finding.verdict != Outcome.DIRTY]
        # a test, and not a step such as ``return[pve1]``
        if "::" in self.id:
            headline = "the cluster needed a repair after this test"
            finding = replace(DIRTY(message=headline), remedy="Read its run's report, and repeat the test")
            if self.targets:  # its fault has hit something
                findings.append(replace(finding, verdict=Outcome.REJECTED.value))
            else:
                findings.append(replace(finding, level="unknown", verdict=Outcome.INCONCLUSIVE.value))
        if not any(finding.counts for finding in findings):
            return None
        verdict = verdict_on(self.id, self.title, findings)
        return Result.of(
            self.run, replace(self.test, verdict=verdict.verdict, reason=verdict.reason, findings=findings)
        )

    def timed(self, *outcomes: Outcome) -> set[str]:
        """Return the guests whose downtime has one of these verdicts."""
        return {
            claim.subject for claim in self.claims if claim.measure in OUTAGE_MEASURES and claim.verdict in outcomes
        }

    def longest(self, measures: Sequence[str]) -> Claim | None:
        """Return the greatest figure of the first of these measures that it has measured."""
        for measure in measures:
            claims = [claim for claim in self.claims if claim.measure == measure and claim.low is not None]
            if claims:
                return max(claims, key=lambda claim: claim.at_worst)
        return None

    @property
    def failed_subjects(self) -> set[str]:
        """The subjects of the findings that fail the test."""
        return {finding.subject for finding in self.findings if finding.level == "fail"}

    @property
    def harmed(self) -> set[str]:
        """The production guests that its failures name."""
        rejected = {claim.subject for claim in self.claims if claim.verdict == Outcome.REJECTED}
        return (rejected | self.failed_subjects) & self.run.production


def _is_mistake_in_code(finding: Finding) -> bool:
    """Return whether the test raised one of Python's own errors. Ours and an OSError may come from the site."""
    error = getattr(builtins, str(finding.fields.get("error")), None)
    return finding.code == ERROR.name and isinstance(error, type) and not issubclass(error, OSError)


@dataclass(frozen=True, slots=True)
class MissingRun:
    """A run that is missing or can't be used."""

    name: str
    why: str
    verdict: str = ""
    """Its verdict, as far as it is remembered."""
    doubts: str = ""
    """It may have rejected the tests of the folders that sort before this name."""
    killed: SourceRun | None = None
    """What its journal tells, if it was killed. That proves nothing, but it may have disturbed the site."""
