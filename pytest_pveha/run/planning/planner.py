"""Build the plan's document with its price, and check the papers that a run needs."""

import tempfile
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import UnsafeTarget
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.results.history import History
from pytest_pveha.run.approval import Approved, approved, needed
from pytest_pveha.run.assignment import Plan, Staging
from pytest_pveha.run.folder import signing_key
from pytest_pveha.run.forecast.track_record import measured
from pytest_pveha.run.plan import PlanScene, declared_scene, plan
from pytest_pveha.run.planning.answer import PreflightAnswer
from pytest_pveha.run.planning.decision import Decision, DecisionFacts
from pytest_pveha.run.planning.estimate import seconds_of, seconds_of_moves
from pytest_pveha.run.planning.key_and_runbook import ask_papers
from pytest_pveha.run.planning.pace import Pace
from pytest_pveha.run.planning.pins import pin_with_moves
from pytest_pveha.run.planning.planned_tests import (
    any_destructive,
    injecting_tests,
    judging_with,
    running_tests,
    subject_of,
    subjects_of,
)
from pytest_pveha.run.planning.possible_victims import Strikes
from pytest_pveha.run.planning.price import Rates, price
from pytest_pveha.run.selection.suite_test import Pin, SuiteTest
from pytest_pveha.terms.estimates import longest
from pytest_pveha.terms.production import empties_nodes
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.run_plan import AnnouncedTrial, ComingGuest, EmptiedNode, LeftOutTest, Price, RunPlan
from pytest_pveha.terms.shutdown_policies import POLICIES
from pytest_pveha.terms.updates import USUAL_COMMAND


def only_plans(config: pytest.Config) -> bool:
    """Return whether pytest shall only plan the run (``--pveha-plan``)."""
    return bool(config.getoption("--pveha-plan"))


class Planner:
    """The part of planning that ``pveha plan`` and a real run share."""

    def __init__(self, config: pytest.Config, inventory: InventoryFile) -> None:
        self._config = config
        self._inventory = inventory

    def document(
        self, asked: Plan, tests: Sequence[SuiteTest], scene: PlanScene, known: DecisionFacts | None = None
    ) -> RunPlan:
        """Return the plan of these tests for a site in that state.

        Args:
            known: says which nodes suit the tests. By default only the inventory and the scene do.
        """
        facts = known or DecisionFacts(self._inventory, asked.history, scene)
        planned = replace(
            plan(self._inventory, scene, asked.scope, subjects_of(tests, facts)),
            not_selected=_left_out(asked.not_selected),
            not_applicable=_left_out(asked.not_applicable),
            waived=_left_out(asked.waived),
            unprovable=_left_out(asked.unprovable),
            not_granted=_left_out(asked.not_granted),
        )
        return _with_staging(planned, self._inventory, asked.staging)

    def priced(
        self,
        document: RunPlan,
        tests: Sequence[SuiteTest],
        known: DecisionFacts,
        pace: Pace,
        decisions: Mapping[str, Decision],
        staging: Staging,
    ) -> RunPlan:
        """Return the plan with its price.

        A plan that empties nodes gets no price without a connection, because only the site knows the moves.
        """
        if empties_nodes(self._inventory.production) and not known.scene.connected:
            return document
        # the run will choose its nodes anew, unless they are an update's
        nodes_may_change = only_plans(self._config) and (staging.any_order or not staging.update)
        its_price = self.price(tests, known, pace, decisions, staging, nodes_may_change=nodes_may_change)
        priced = replace(document, price=its_price)
        if not self._proposes_consent or not staging.later_turns:
            return priced
        # The proposed consent must also cover the nodes that later runs will empty.
        injecting = injecting_tests(tests, known.scene)
        rates = rates_of(known.scene, pace, known.history)
        later_turns = []
        for turn in staging.later_turns:
            seconds = longest_evacuation(turn, staging, injecting, known.history.seconds, pace)
            later_turns.append(_later_turn(turn, seconds, rates))
        return replace(priced, later_turns=tuple(later_turns))

    def price(
        self,
        tests: Sequence[SuiteTest],
        known: DecisionFacts,
        pace: Pace,
        decisions: Mapping[str, Decision],
        staging: Staging,
        *,
        nodes_may_change: bool = False,
    ) -> Price:
        """Return the crashes, moves and downtime that the running tests cost each guest.

        Args:
            nodes_may_change: count for each emptied node all tests that it may get, and not only those that it has.
        """
        injecting = injecting_tests(running_tests(tests, decisions), known.scene)
        tests_with_subjects = [(test, subject_of(test, known.fits(judging_with(test, tests)))) for test in injecting]

        production = tuple(guest for guest in known.scene.guests if guest.id not in self._inventory.own_ids)
        scene = replace(known.scene, guests=production)
        hits = Strikes(self._inventory, scene, self._proposes_consent).of(tests_with_subjects)
        evacuations = _evacuation_times(staging, injecting, known.history.seconds, pace)
        if nodes_may_change:
            possible = injecting_tests(tests, known.scene)
            times_emptied = Counter(evacuation.node for evacuation, _ in evacuations)
            for place, (evacuation, seconds) in enumerate(evacuations):
                at_worst = longest_evacuation(evacuation, staging, possible, known.history.seconds, pace)
                evacuations[place] = evacuation, max(seconds, at_worst / times_emptied[evacuation.node])
        without_limit = sorted({without_target(test.id) for test in injecting if test.has_no_limit})
        priced = price(hits, rates_of(scene, pace, known.history), evacuations)
        return replace(priced, without_limit=tuple(without_limit))

    @property
    def _proposes_consent(self) -> bool:
        return only_plans(self._config) and bool(self._config.getoption("--pveha-plan-consent"))

    def approval(self, asked: Plan, tests: Sequence[SuiteTest]) -> Approved | None:
        """Return the second person's signature for these tests; None if they need no signature.

        Raises:
            UnsafeTarget: the signature is missing, or doesn't cover these tests.
        """
        if not needed(self._inventory) or not any_destructive(tests):
            return None
        document = self.document(asked, tests, declared_scene(self._inventory))
        return self._approval(document, LiveClock().utc())

    def approval_problem(self, document: RunPlan) -> str | None:
        """Return what is wrong with the second signature; empty if it is valid, None if none is needed.

        People sign before the window opens, so the signature counts as it will then.
        """
        consent = self._inventory.model.consent
        if consent is None or not needed(self._inventory):
            return None
        try:
            self._approval(document, max(LiveClock().utc(), consent.not_before))
        except UnsafeTarget as error:
            return str(error)
        return ""

    def _approval(self, document: RunPlan, now: datetime) -> Approved:
        """Verify and return the second person's signature for the plan's tests at that time. Raises UnsafeTarget."""
        with tempfile.TemporaryDirectory(prefix="pveha-") as place:
            return approved(
                self._inventory,
                document.tests,
                now=now,
                sealing_key=lambda: self._signing_key(Path(place)),
            )

    def missing_papers(self) -> list[PreflightAnswer]:
        """Return what the sealed report will lack: a signing key."""
        answers = ask_papers(self._inventory, self._signing_key, unnamed=True)
        return [answer for answer in answers if answer.verdict != "yes"]

    def _signing_key(self, place: Path) -> Path | None:
        """Return the file of the key that seals the report, if any. ``place`` is a folder for a temporary key file."""
        return signing_key(self._config, self._inventory, place)


def _left_out(rows: Iterable[Mapping[str, Any]]) -> tuple[LeftOutTest, ...]:
    return tuple(LeftOutTest(**row) for row in rows)


def _with_staging(planned: RunPlan, inventory: InventoryFile, staging: Staging) -> RunPlan:
    """Return the plan with its test guests, trials and moves."""
    if not staging.creates_guests:
        return planned
    return replace(
        planned,
        production=inventory.production,
        test_guests=tuple(ComingGuest(guest.sid, guest.node, guest.storage) for guest in staging.guests),
        emptied=tuple(map(_emptied_node, staging.emptied)),
        trials=tuple(
            AnnouncedTrial(trial.step(), trial.consent, tuple(trial.announcement)) for trial in staging.trials
        ),
        update=staging.update,
    )


def _emptied_node(evacuation: Evacuation) -> EmptiedNode:
    return EmptiedNode(
        evacuation.node,
        dict(evacuation.moves),
        evacuation.stops,
        kept=evacuation.kept,
        crowded=evacuation.crowded,
        for_memory=evacuation.for_memory,
        elsewhere=tuple(evacuation.elsewhere),
        restarts=evacuation.restarts,
    )


def rates_of(scene: PlanScene, pace: Pace, history: History) -> Rates:
    """Return the rates for a price: each guest's slowest measured boot, and the shutdown policies that may apply."""
    guest_boots = {sid: slowest for sid, (_, slowest) in measured(history).boots.items()}
    policies = [pace.policy] if scene.connected else POLICIES
    return Rates(scene, policies, pace.boots, guest_boots, history.times.boots)


def _later_turn(evacuation: Evacuation, seconds: float, rates: Rates) -> EmptiedNode:
    """Return the row for a later run's evacuation of that length, with the downtime of each guest that stops."""
    downtime = {}
    stops = evacuation.stops
    for guest in rates.scene.guests:
        if guest.id in stops:
            downtime[guest.id] = rates.of_evacuation(guest, evacuation, seconds).downtime
    return replace(_emptied_node(evacuation), downtime=downtime)


def _evacuation_times(
    staging: Staging, tests: Sequence[SuiteTest], known: Mapping[str, float], pace: Pace
) -> list[tuple[Evacuation, float]]:
    """Return each evacuation that the tests cause, in order, with the most seconds until its guests return.

    Consecutive tests on the same emptied node share one evacuation, so their times add up.
    """
    evacuation_of = {evacuation.node: evacuation for evacuation in staging.emptied}
    evacuations: list[Evacuation] = []
    seconds: list[float] = []
    current = None
    for test in tests:
        if test.pin.all_at_home:  # production returns before this test
            current = None
        if test.pin.node:  # any other test leaves the current evacuation in force
            wanted = evacuation_of.get(test.pin.node) if test.pin.emptied else None
            if wanted is not None and wanted is not current:
                evacuations.append(wanted)
                seconds.append(_seconds_besides_tests(staging, wanted))
            current = wanted
        if current is not None:
            seconds[-1] += longest(seconds_of(test, known, pace))
    return list(zip(evacuations, seconds, strict=True))


def longest_evacuation(
    evacuation: Evacuation, staging: Staging, tests: Sequence[SuiteTest], known: Mapping[str, float], pace: Pace
) -> float:
    """Return the most seconds until the node's guests return, if it gets every test that it can.

    That happens if no other node can be emptied by the time of the run. A node plays only one of a test's roles
    ``other-N``, but it may also play the CRM master.
    """
    seconds: dict[tuple[str, bool], float] = {}
    for test in tests:
        runs_meanwhile = bool(seconds) and not test.pin.node and not test.pin.all_at_home
        if runs_meanwhile or (test.pin.emptied and test.footprint.node in ("", evacuation.node)):
            turn = test.of_all_roles, test.role == "crm-master"
            seconds[turn] = max(seconds.get(turn, 0), seconds_of(test, known, pace) - seconds_of_moves(test.pin, pace))
    moves = seconds_of_moves(pin_with_moves(Pin(), evacuation), pace)
    return longest(sum(seconds.values()) + moves) + _seconds_besides_tests(staging, evacuation)


def _seconds_besides_tests(staging: Staging, evacuation: Evacuation) -> float:
    """Return the most seconds for which an update's command, and trials, keep guests down."""
    while_empty = staging.seconds_while_empty(evacuation.node)
    if staging.update:
        return USUAL_COMMAND + longest(while_empty + staging.proof_seconds(evacuation.node))
    before_return = staging.seconds_before_return(evacuation.node) if evacuation.elsewhere else 0.0
    return longest(while_empty + before_return)
