"""The one decision about each destructive test, for plans and runs: which nodes suit it, and is it refused?"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import chain, filterfalse

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, cause_of
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.logbook.kinds import Foreseen
from pytest_pveha.results.history import History
from pytest_pveha.run.gate import Gate
from pytest_pveha.run.plan import PlanScene, permitted, rooms_of
from pytest_pveha.run.planning.predictions import PredictedFailure, prediction_for
from pytest_pveha.run.planning.reaches import OsdsOn, Way, touched, ways
from pytest_pveha.run.selection.granted import granted
from pytest_pveha.run.selection.hazards import (
    EarlierResult,
    Sharing,
    hazards,
    restore_required,
    restore_unproven,
    still_failed,
    watchdogs_failed,
    watchdogs_unproven,
)
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.run.selection.waivers import waiver_of
from pytest_pveha.scenario.roles import Fit, Fits, place_of
from pytest_pveha.scenario.target_needs import Need, ha_guests
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.left_out import NODE_NOT_GRANTED, NOT_APPLICABLE

GUESTS_NOT_GRANTED = define(
    "guests-not-granted",
    "the consent doesn't let {guests} go down with {subject}",
    "List them under `guests` or `consent.bystanders`, and not under `consent.never_touch`",
    "unsafe",
)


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
class DecisionFacts:
    """What decisions rest on."""

    inventory: InventoryFile
    history: History
    scene: PlanScene
    gate: Gate = field(default_factory=Gate)
    objections: Callable[[Reach], Sequence[Finding]] = lambda reach: ()
    osds_on: OsdsOn = lambda node: ()
    predicts: Callable[[PredictedFailure], Sequence[Finding]] = lambda prediction: ()
    lacks: Callable[[Need, str], Finding | None] = lambda need, target: None
    """Says why that target doesn't have what is needed."""
    preflights: Callable[[SuiteTest, str], Sequence[Finding]] = lambda test, target: ()
    """Says why the test's fault itself refuses that target."""
    sharing: Sharing = lambda guest: ()
    hardware_in_backup: Callable[[SuiteTest], Mapping[str, str]] = lambda test: {}
    """Says which virtual hardware the copy of that restore test would have."""
    running: bool = False
    """Whether the test is about to begin. The interlock and the fault are then asked right before the injection, so
    they are asked here only about a test with several faults, which must not be refused half-way."""
    keep_going: bool = False
    """Whether riskier tests run after a failure."""

    @property
    def node_turns(self) -> dict[str, int]:
        """Each node of the inventory → how many nodes need their test more urgently."""
        return {node: self.history.agenda.node_turns.get(node, 0) for node in self.inventory.model.nodes}

    def decide(self, test: SuiteTest, targets: Sequence[str], earlier: Sequence[EarlierResult]) -> Decision:
        """Decide about a destructive test.

        Args:
            targets: what it hits, or the nodes among which the run will choose.
        """
        stops = self.stops(test, earlier)
        if refused := self.gate.shut or tuple(why for why in stops if not why.subject):
            return Decision(refused)
        skips = [self.skips(test, target) for target in targets]
        if skips and all(skips):
            return Decision(skipped=_each_once(filter(None, skips)))
        if refused := test.pin.refused or self._against_moves(test, stops):
            return Decision(refused)
        possible = ways(test, targets, self.scene, self.osds_on, rooms_of(self.inventory).values())
        against = [list(self._against(way, stops, asks=len(way) > 1 or not self.running)) for way in possible]
        asks_faults = test.footprint.losses > 1 or not self.running
        own = [self.preflights(test, target) for target in targets if asks_faults and not _all_refused(against)]
        for choices in (against, own):
            if choices and all(any(map(_rules_out, findings)) for findings in choices):
                return Decision(skipped=_each_once(filter(_rules_out, chain(*choices))))
        found = _each_once(filterfalse(_rules_out, chain(*against, *own)))
        if _all_refused(against) or _all_refused(own):
            return Decision(tuple(filter(_lasts, found)))
        hit = {""}.union(*(touched(reach, self.scene) for way in possible for reach in way))
        hit = {""} if test.pin.emptied else hit
        return Decision(doubts=found, predicted=tuple(one for one in self._predicted(test) if one.subject in hit))

    def fits(self, judging: Sequence[SuiteTest]) -> Fits:
        """Return how well each node suits the role of a test, or of the tests that judge the same event."""
        return cache(lambda node: self._fit(judging, node))

    def _fit(self, judging: Sequence[SuiteTest], node: str) -> Fit:
        test = judging[0]
        if test.barred_from(node):
            return Fit.BARRED
        lacking = [self._lack(one, node) for one in judging]
        if all(lacking):
            return Fit.LACKING
        if not grants(self.inventory, target=node):
            return Fit.UNGRANTED
        if self.unsafe(test, node):
            return Fit.UNSAFE
        without_guests = "lost" in test.fixtures and self.lacks(ha_guests, node)
        return Fit.PARTLY if any(lacking) or without_guests else Fit.GOOD

    def unsafe(self, test: SuiteTest, node: str) -> tuple[Finding, ...]:
        """Return why the test's faults would be refused on that node; nothing if they may be injected."""
        if test.declared is None:
            return ()
        there = [guest.id for guest in self.scene.guests_on(node)]
        if self.inventory.model.consent and (spared := [sid for sid in there if not permitted(self.inventory, sid)]):
            return (GUESTS_NOT_GRANTED(node, guests=spared),)
        if failed := tuple(why for why in self._watchdogs_failed(test, ()) if why.subject == node):
            return failed
        against = [list(self._against(way, (), asks=True)) for way in ways(test, [node], self.scene, self.osds_on)]
        return _each_once(filter(_lasts, chain(*against))) if _all_refused(against) else ()

    def skips(self, test: SuiteTest, target: str) -> Finding | None:
        """Return why the test skips itself on that target; None if it doesn't. What refuses it is no such reason."""
        found = (test.barred_from(target) if test.role else None) or self._lack(test, target)
        if place_of(test.role) > 1 and (why := found or self._ungranted(target)):
            others = self.inventory.model.nodes
            if any(not (test.barred_from(node) or self._lack(test, node) or self._ungranted(node)) for node in others):
                return NOT_APPLICABLE(why=f"the nodes that suit the test have other roles in it, and {why.text}")
        return found if found is not None and found.level != "unsafe" else None

    def _ungranted(self, node: str) -> Finding | None:
        return None if grants(self.inventory, target=node) else NODE_NOT_GRANTED(node=node)

    def _lack(self, test: SuiteTest, target: str) -> Finding | None:
        """Return the first need that the target lacks. A test of a guest or a storage may hit a node instead."""
        guest, storage = (str(test.params.get(name, target)) for name in ("guest", "served"))
        asked = {"cluster": "", "guest": guest, "storage": storage}
        return next(filter(None, (self.lacks(need, asked.get(need.of, target)) for need in test.needs)), None)

    def foresee(self, tests: Iterable[tuple[SuiteTest, Sequence[str]]]) -> dict[str, Decision]:
        """Decide about these tests and their targets in their order, as if all that may run were accepted."""
        decisions: dict[str, Decision] = {}
        earlier: list[EarlierResult] = []
        for test, targets in tests:
            decision = decisions[test.id] = self.decide(test, targets, earlier)
            earlier.append(EarlierResult(test, decision.verdict, nodes=targets))
        return decisions

    def stops(self, test: SuiteTest, earlier: Sequence[EarlierResult]) -> tuple[Finding, ...]:
        """Return why earlier results stop the test. A reason about a guest or node stops it only there."""
        results = [*earlier, *still_failed(earlier, self.history)]
        found = [] if self.keep_going else hazards(test, results, self.sharing)
        if self._guards_watchdogs(test):
            found += self._watchdogs_unproven(earlier, found)
        found += self._watchdogs_failed(test, earlier)
        if restore_required(self.inventory):
            found += filter(None, [restore_unproven(test, earlier, self.history)])
        return tuple(found)

    def _guards_watchdogs(self, test: SuiteTest) -> bool:
        """Return whether the test needs watchdogs that work, because it leaves production's guests to them."""
        return test.footprint.waits_for_watchdog and not test.pin.emptied and not self.keep_going

    def _watchdogs_unproven(self, earlier: Sequence[EarlierResult], stops: Sequence[Finding]) -> list[Finding]:
        """Return the watchdogs that no test may rely on. A plan counts on no test of them that the consent lacks."""
        tests = [one for one in earlier if one.test.footprint.tries_watchdog and granted(one.test, self.inventory)]
        return watchdogs_unproven(tests, stops, self._homes, self.history.agenda.tried_watchdogs) if tests else []

    def _watchdogs_failed(self, test: SuiteTest, earlier: Sequence[EarlierResult]) -> list[Finding]:
        """Return the watchdogs that earlier runs have disproved, where production depends on them without a waiver."""
        if not self._guards_watchdogs(test):
            return []
        failed = [why for why in watchdogs_failed(test, earlier, self.history) if why.subject in self._homes.values()]
        return [why for why in failed if not waiver_of(self.inventory, why.fields["test"])]

    @property
    def _homes(self) -> dict[str, str]:
        """Production's HA guests → their nodes."""
        production = [guest for guest in self.scene.guests if guest.ha and guest.id not in self.inventory.own_ids]
        return {guest.id: guest.node for guest in production if guest.node}

    def _against_moves(self, test: SuiteTest, stops: Sequence[Finding]) -> tuple[Finding, ...]:
        """Return the reasons about guests that would have to leave their node for the test."""
        if not test.pin.emptied:
            return ()
        leaving = {guest.id for guest in self.scene.guests_on(test.pin.node)}
        return _each_once(why for why in stops if why.subject in leaving - self.inventory.own_ids)

    def _against(self, way: Way, stops: Sequence[Finding], *, asks: bool) -> Iterator[Finding]:
        for reach in way:
            names = touched(reach, self.scene)
            yield from (finding for finding in (*self.gate.narrow, *stops) if finding.subject in names)
            if asks:
                yield from self.objections(reach)

    def _predicted(self, test: SuiteTest) -> Sequence[Finding]:
        prediction = prediction_for(test)
        return () if prediction is None else self.predicts(prediction)


def _all_refused(choices: Sequence[Sequence[Finding]]) -> bool:
    return bool(choices) and all(any(map(_lasts, against)) for against in choices)


def _rules_out(finding: Finding) -> bool:
    return finding.verdict == "not applicable"


def _lasts(finding: Finding) -> bool:
    return cause_of(finding) is not ObjectionKind.PASSING


def _each_once(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Return the findings without those that only repeat another one's words about a further subject."""
    first: dict[tuple[str, str], Finding] = {}
    for finding in findings:
        first.setdefault((finding.code, finding.text), finding)
    return tuple(first.values())
