"""The one decision about each destructive test, for plans, rehearsals and runs: will it be refused, and why?"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain, filterfalse

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.codes import Cause, cause_of
from pytest_pveha.history import History
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.planning.predictions import Prediction, name_of, prediction_for
from pytest_pveha.planning.reaches import OsdsOn, Way, touched, ways
from pytest_pveha.record.kinds import Foreseen
from pytest_pveha.run.gate import Gate
from pytest_pveha.run.plan import PlanScene
from pytest_pveha.selection.hazards import Result, hazards
from pytest_pveha.selection.order import restore_unproven
from pytest_pveha.selection.suite_test import SuiteTest
from pytest_pveha.terms.finding import Finding


@dataclass(frozen=True, slots=True)
class Decision:
    """What is known about a test before it begins."""

    refused: tuple[Finding, ...] = ()
    """Why it can't run."""
    doubts: tuple[Finding, ...] = ()
    """What refuses it if the run chooses a certain node, or if work that is under way doesn't end in time."""
    predicted: tuple[Finding, ...] = ()
    """Why it will fail."""
    skipped: tuple[Finding, ...] = ()
    """Why it will skip itself, as not proven or not applicable."""

    @property
    def runs(self) -> bool:
        """Whether it may come to a fault."""
        return not self.refused and not self.skipped

    @property
    def verdict(self) -> str:
        """Its verdict if all that isn't known goes well."""
        if not self.runs:
            return self.skipped[0].verdict if self.skipped else "not proven"
        return "rejected" if self.predicted else "accepted"

    def row(self, test: str) -> Foreseen:
        """Return it as the journal has it for the test with that id."""
        reasons = (self.refused, self.doubts, self.predicted, self.skipped)
        return Foreseen(test, *(tuple(dict.fromkeys(one.code for one in findings)) for findings in reasons))


@dataclass(frozen=True, slots=True)
class Knowledge:
    """What decisions rest on."""

    inventory: InventoryFile
    history: History
    scene: PlanScene
    gate: Gate = field(default_factory=Gate)
    objections: Callable[[Reach], Sequence[Finding]] = lambda reach: ()
    osds_on: OsdsOn = lambda node: ()
    predicts: Callable[[Prediction], Sequence[Finding]] = lambda prediction: ()
    skips: Callable[[str, str], Finding | None] = lambda test, target: None
    """Says why the test with that name will skip itself on that target."""
    preflights: Callable[[SuiteTest, str], Sequence[Finding]] = lambda test, target: ()
    """Says why the test's fault itself refuses that target."""
    running: bool = False
    """Whether the test is about to begin. The interlock and the fault are then asked right before the injection, so
    they are asked here only about a test with several faults, which must not be refused half-way."""
    keep_going: bool = False
    """Whether riskier tests run after a failure."""

    def decide(self, test: SuiteTest, targets: Sequence[str], earlier: Sequence[Result]) -> Decision:
        """Decide about a destructive test.

        Args:
            targets: what it hits, or the nodes among which the run will choose.
        """
        stops = self.stops(test, earlier)
        if refused := self.gate.shut or tuple(why for why in stops if not why.subject):
            return Decision(refused)
        skips = [self.skips(name_of(test), target) for target in targets]
        if skips and all(skips):
            return Decision(skipped=_each_once(filter(None, skips)))
        possible = ways(test, targets, self.scene, self.osds_on)
        against = [list(self._against(way, stops)) for way in possible]
        asks_faults = test.losses > 1 or not self.running
        own = [self.preflights(test, target) for target in targets if asks_faults and not _all_refused(against)]
        for choices in (against, own):
            if choices and all(any(map(_rules_out, findings)) for findings in choices):
                return Decision(skipped=_each_once(filter(_rules_out, chain(*choices))))
        found = _each_once(filterfalse(_rules_out, chain(*against, *own)))
        if _all_refused(against) or _all_refused(own):
            return Decision(tuple(filter(_lasts, found)))
        hit = {""}.union(*(touched(reach, self.scene) for way in possible for reach in way))
        return Decision(doubts=found, predicted=tuple(one for one in self._predicted(test) if one.subject in hit))

    def foresee(self, tests: Iterable[tuple[SuiteTest, Sequence[str]]]) -> dict[str, Decision]:
        """Decide about these tests and their targets in their order, as if all that may run were accepted."""
        decisions: dict[str, Decision] = {}
        earlier: list[Result] = []
        for test, targets in tests:
            decision = decisions[test.id] = self.decide(test, targets, earlier)
            earlier.append(Result(test, decision.verdict))
        return decisions

    def stops(self, test: SuiteTest, earlier: Sequence[Result]) -> tuple[Finding, ...]:
        """Return why the run's earlier results stop the test. A reason about a guest stops it only on that guest."""
        backup = self.inventory.model.backup
        found = [] if self.keep_going else hazards(test, earlier)
        if backup is not None and backup.restore is not None and backup.restore.required:
            found += filter(None, [restore_unproven(test, [(one.test, one.verdict) for one in earlier], self.history)])
        return tuple(found)

    def _against(self, way: Way, stops: Sequence[Finding]) -> Iterator[Finding]:
        for reach in way:
            names = touched(reach, self.scene)
            yield from (finding for finding in (*self.gate.narrow, *stops) if finding.subject in names)
            if len(way) > 1 or not self.running:
                yield from self.objections(reach)

    def _predicted(self, test: SuiteTest) -> Sequence[Finding]:
        prediction = prediction_for(test)
        return () if prediction is None else self.predicts(prediction)


def _all_refused(choices: Sequence[Sequence[Finding]]) -> bool:
    return bool(choices) and all(any(map(_lasts, against)) for against in choices)


def _rules_out(finding: Finding) -> bool:
    return finding.verdict == "not applicable"


def _lasts(finding: Finding) -> bool:
    return cause_of(finding) is not Cause.PASSING


def _each_once(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    return tuple(dict.fromkeys(findings))
