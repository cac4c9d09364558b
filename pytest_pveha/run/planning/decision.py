"""The one decision about each destructive test, for plans and runs: which nodes suit it, and is it refused?"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import chain, filterfalse

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, cause_of
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.inventory.rooms import rooms_of
from pytest_pveha.logbook.kinds import Foreseen
from pytest_pveha.results.history import History
from pytest_pveha.run.gate import Gate
from pytest_pveha.run.plan import PlanScene, permitted
from pytest_pveha.run.planning.fault_reach import OsdsOn, Way, touched, ways
from pytest_pveha.run.planning.predictions import PredictedFailure, prediction_for
from pytest_pveha.run.selection.cancellations import (
    EarlierResult,
    Sharing,
    hazards,
    restore_required,
    restore_unproven,
    still_failed,
    watchdogs_failed,
    watchdogs_unproven,
)
from pytest_pveha.run.selection.consented_tests import granted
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
    """Why the test can't run."""
    doubts: tuple[Finding, ...] = ()
    """What refuses it if the run chooses a certain node, or if work that is under way doesn't end in time."""
    predicted: tuple[Finding, ...] = ()
    """Why it will fail."""
    skipped: tuple[Finding, ...] = ()
    """Why it will skip itself, as not proven or not applicable."""

    @property
    def runs(self) -> bool:
        """Whether the test may get as far as a fault."""
        return not self.refused and not self.skipped

    def is_refused_only_by(self, gate: Gate) -> bool:
        """Return whether nothing but the readiness checks is known to refuse the test."""
        return bool(self.refused) and all(why in gate.shut or why in gate.narrow for why in self.refused)

    @property
    def verdict(self) -> str:
        """The test's verdict if all that isn't known goes well."""
        if not self.runs:
            return self.skipped[0].verdict if self.skipped else "not proven"
        return "rejected" if self.predicted else "accepted"

    def row(self, test: str) -> Foreseen:
        """Return the journal's row for the test with that id."""
        return Foreseen(test, _codes(self.refused), _codes(self.doubts), _codes(self.predicted), _codes(self.skipped))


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
        """Decide whether a destructive test is refused, skips itself or runs, after these earlier results.

        Args:
            targets: what it hits, or the nodes among which the run will choose.
        """
        # what earlier results have against the test; a reason without a subject holds for the whole site
        stops = self.stops(test, earlier)
        stops_everywhere = tuple(why for why in stops if not why.subject)
        if refused := self.gate.shut or stops_everywhere:
            return Decision(refused)
        skips = [self.skips(test, target) for target in targets]
        if skips and all(skips):
            return Decision(skipped=_each_once(filter(None, skips)))
        if refused := test.pin.refused or self._against_moves(test, stops):
            return Decision(refused)
        return self._decide_about_faults(test, targets, stops)

    def _decide_about_faults(self, test: SuiteTest, targets: Sequence[str], stops: Sequence[Finding]) -> Decision:
        """Decide by the objections to each choice of nodes (a way), and by the faults' own to each target.

        The test is only skipped or refused if that holds for every way, or for every target. If the test is about to
        begin (``running``), its fault asks these questions itself, so we ask only for a test with several faults.
        """
        possible_ways = ways(test, targets, self.scene, self.osds_on, rooms_of(self.inventory).values())
        objections_per_way = [
            self._against(way, stops, asks_interlock=len(way) > 1 or not self.running) for way in possible_ways
        ]
        objections_per_target = []
        asks_faults = test.footprint.losses > 1 or not self.running
        if asks_faults and not _all_refused(objections_per_way):
            objections_per_target = [self.preflights(test, target) for target in targets]

        for choices in (objections_per_way, objections_per_target):
            if _all_ruled_out(choices):
                return Decision(skipped=_each_once(filter(_rules_out, chain(*choices))))
        objections = _each_once(filterfalse(_rules_out, chain(*objections_per_way, *objections_per_target)))
        if _all_refused(objections_per_way) or _all_refused(objections_per_target):
            return Decision(refused=tuple(filter(_is_lasting, objections)))
        return Decision(doubts=objections, predicted=self._predicted(test, possible_ways))

    def fits(self, judging: Sequence[SuiteTest]) -> Fits:
        """Return how well each node suits the role of a test, or of the tests that judge the same event."""
        return cache(lambda node: self._fit(judging, node))

    def _fit(self, judging: Sequence[SuiteTest], node: str) -> Fit:
        """Return how well the node suits these tests, which judge one event. The worst reason decides."""
        test = judging[0]
        if test.barred_from(node):
            return Fit.BARRED
        lacking = [self._lack(judge, node) for judge in judging]
        if all(lacking):
            return Fit.LACKING
        if not grants(self.inventory, target=node):
            return Fit.UNGRANTED
        if self.unsafe(test, node):
            return Fit.UNSAFE
        has_no_guests_to_lose = "lost" in test.fixtures and self.lacks(ha_guests, node)
        return Fit.PARTLY if any(lacking) or has_no_guests_to_lose else Fit.GOOD

    def unsafe(self, test: SuiteTest, node: str) -> tuple[Finding, ...]:
        """Return why the test's faults would be refused on that node; nothing if they may be injected."""
        if test.declared is None:
            return ()
        if self.inventory.model.consent:
            protected = [guest.id for guest in self.scene.guests_on(node) if not permitted(self.inventory, guest.id)]
            if protected:
                return (GUESTS_NOT_GRANTED(node, guests=protected),)
        if failed := tuple(why for why in self._watchdogs_failed(test, ()) if why.subject == node):
            return failed
        possible = ways(test, [node], self.scene, self.osds_on)
        against_ways = [self._against(way, (), asks_interlock=True) for way in possible]
        if _all_refused(against_ways):
            return _each_once(filter(_is_lasting, chain(*against_ways)))
        return ()

    def skips(self, test: SuiteTest, target: str) -> Finding | None:
        """Return why the test skips itself on that target; else None. An unsafe target refuses it instead.

        A role such as ``other-2`` also skips on a node that the consent doesn't grant, if another node suits the test.
        """
        barred = test.barred_from(target) if test.role else None
        unsuited = barred or self._lack(test, target)
        if place_of(test.role) > 1:  # earlier roles of the test have taken the better nodes
            why = unsuited or self._ungranted(target)
            if why and any(self._can_play(test, node) for node in self.inventory.model.nodes):
                return NOT_APPLICABLE(why=f"the nodes that suit the test have other roles in it, and {why.text}")
        if unsuited is None or unsuited.level == "unsafe":
            return None
        return unsuited

    def _can_play(self, test: SuiteTest, node: str) -> bool:
        return not (test.barred_from(node) or self._lack(test, node) or self._ungranted(node))

    def _ungranted(self, node: str) -> Finding | None:
        return None if grants(self.inventory, target=node) else NODE_NOT_GRANTED(node=node)

    def _lack(self, test: SuiteTest, target: str) -> Finding | None:
        """Return the first need that the target lacks. A test of a guest or a storage may hit a node instead."""
        subjects = {
            "cluster": "",
            "guest": str(test.params.get("guest", target)),
            "storage": str(test.params.get("served", target)),
        }
        for need in test.needs:
            if why := self.lacks(need, subjects.get(need.of, target)):
                return why
        return None

    def foresee(self, tests: Iterable[tuple[SuiteTest, Sequence[str]]]) -> dict[str, Decision]:
        """Decide about these tests and their targets in their order, as if all that may run were accepted."""
        decisions: dict[str, Decision] = {}
        earlier: list[EarlierResult] = []
        for test, targets in tests:
            decision = decisions[test.id] = self.decide(test, targets, earlier)
            earlier.append(EarlierResult(test, decision.verdict, nodes=targets))
        return decisions

    def stops(self, test: SuiteTest, earlier: Sequence[EarlierResult]) -> tuple[Finding, ...]:
        """Return why earlier results stop the test. A reason about a guest or node stops it only there.

        Such results are a failed test whose premise this one relies on, a failed or untried watchdog, and a missing
        restore where the site requires one.
        """
        results = [*earlier, *still_failed(earlier, self.history)]
        found = [] if self.keep_going else hazards(test, results, self.sharing)
        if self._guards_watchdogs(test):
            found += self._watchdogs_unproven(earlier, found)
        found += self._watchdogs_failed(test, earlier)
        if restore_required(self.inventory) and (why := restore_unproven(test, earlier, self.history)):
            found.append(why)
        return tuple(found)

    def _guards_watchdogs(self, test: SuiteTest) -> bool:
        """Return whether the test needs watchdogs that work, because it leaves production's guests to them."""
        return test.footprint.waits_for_watchdog and not test.pin.emptied and not self.keep_going

    def _watchdogs_unproven(self, earlier: Sequence[EarlierResult], stops: Sequence[Finding]) -> list[Finding]:
        """Return a finding for each untried watchdog. Only watchdog tests that the consent grants are counted on."""
        of_watchdogs = [result for result in earlier if result.test.footprint.tries_watchdog]
        counted_on = [result for result in of_watchdogs if granted(result.test, self.inventory)]
        if not counted_on:
            return []
        return watchdogs_unproven(counted_on, stops, self._homes, self.history.agenda.tried_watchdogs)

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
        """Return those of the earlier results' ``stops`` that are about guests which must leave the emptied node."""
        if not test.pin.emptied:
            return ()
        leaving = {guest.id for guest in self.scene.guests_on(test.pin.node)}
        return _each_once(why for why in stops if why.subject in leaving - self.inventory.own_ids)

    def _against(self, way: Way, stops: Sequence[Finding], *, asks_interlock: bool) -> list[Finding]:
        """Return what the readiness checks, earlier results and the interlock have against these faults.

        A ``way`` has what each of the test's faults takes away, for one choice of nodes.
        """
        findings: list[Finding] = []
        for reach in way:
            names = touched(reach, self.scene)
            findings += [finding for finding in (*self.gate.narrow, *stops) if finding.subject in names]
            if asks_interlock:
                findings += self.objections(reach)
        return findings

    def _predicted(self, test: SuiteTest, possible: Iterable[Way]) -> tuple[Finding, ...]:
        """Return the failures that are predicted for the whole site, or for a node or guest that the test may hit."""
        prediction = prediction_for(test)
        if prediction is None:
            return ()
        # on an emptied node the test hits no production, so only predictions for the whole site count
        hit: set[str] = set()
        if not test.pin.emptied:
            for reach in chain(*possible):
                hit |= touched(reach, self.scene)
        return tuple(failure for failure in self.predicts(prediction) if not failure.subject or failure.subject in hit)


def _codes(findings: Iterable[Finding]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(finding.code for finding in findings))


def _all_refused(choices: Sequence[Sequence[Finding]]) -> bool:
    """Return whether there are choices, and each has an objection that won't pass by itself."""
    return bool(choices) and all(any(map(_is_lasting, against)) for against in choices)


def _all_ruled_out(choices: Sequence[Sequence[Finding]]) -> bool:
    """Return whether there are choices, and the test applies to none."""
    return bool(choices) and all(any(map(_rules_out, against)) for against in choices)


def _rules_out(finding: Finding) -> bool:
    return finding.verdict == "not applicable"


def _is_lasting(finding: Finding) -> bool:
    return cause_of(finding) is not ObjectionKind.PASSING


def _each_once(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Return the first finding of each code and text, whatever their subjects."""
    first: dict[tuple[str, str], Finding] = {}
    for finding in findings:
        first.setdefault((finding.code, finding.text), finding)
    return tuple(first.values())
