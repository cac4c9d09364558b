"""A session of ``pveha update``: prove each node after its tests, bring production back, and stop at a failure."""

from collections.abc import Callable, Generator
from functools import cached_property

import pytest

from pytest_pveha.base.errors import PreflightRefused, PvehaError
from pytest_pveha.handles.node import Node
from pytest_pveha.hooks.progress import Progress
from pytest_pveha.hooks.selected_tests import suite_tests
from pytest_pveha.observe.state.at_the_end import WhatDiffers
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.results.report.watched_update import result_of
from pytest_pveha.run.current_run import OPEN_RUN, open_run
from pytest_pveha.run.selection.acceptance import is_own, is_reset, is_update
from pytest_pveha.run.selection.suite_test import SuiteTest, suite_test
from pytest_pveha.run.update import command_check
from pytest_pveha.run.update.node_steps import NodeSteps
from pytest_pveha.run.update.request import UpdateRequest
from pytest_pveha.run.update.rollout import Rollout
from pytest_pveha.run.update.turns import Turns
from pytest_pveha.run.update_steering import Steering, without_scheduling
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.staging.moves import rebalancing
from pytest_pveha.terms import scenarios
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.estimates import longest
from pytest_pveha.terms.finding import carried_by
from pytest_pveha.terms.refusals import TOO_LATE
from pytest_pveha.terms.updates import USUAL_COMMAND

_WINDOW_MARGIN = 120.0
"""Seconds before the window's end at which a wait ends, so that the run isn't stopped."""


def _name_in_proof(test: SuiteTest) -> str | None:
    """Return how a node's row names that test; None if only the acceptance record needs it."""
    if is_reset(test):
        return "the reset by its watchdog"
    return "the fence" if test.scenario == scenarios.POWER_LOSS and not is_own(test) else None


class UpdateSession(Steering):
    """Does what lies between an update's tests. ``turns`` is known once the tests are arranged."""

    def __init__(
        self, config: pytest.Config, progress: Progress, request: UpdateRequest, turns: Callable[[], Turns]
    ) -> None:
        self._config = config
        self._progress = progress
        self._request = request
        self._turns = turns
        self._tests: list[SuiteTest] = []
        self._present: SuiteTest | None = None
        self._steps: list[NodeSteps] = []
        """The steps of each node whose update has begun."""
        self._turn_takes = 0.0
        """The most seconds that the present node is expected to take."""
        self._has_baseline = False
        self._has_watched = False
        """Whether the pause for watching production on the first updated node has begun."""
        self._window_is_over = False
        """Whether the consent's window has no time for another node."""

    @cached_property
    def _rollout(self) -> Rollout:
        return Rollout(open_run(self._config), self._request.earlier)

    @pytest.fixture
    def update(self, run: Scenario, node: Node) -> NodeSteps:
        """The steps that update ``node``."""
        self._steps.append(NodeSteps(self._rollout, run, node))
        return self._steps[-1]

    # --- called by the run ---------------------------------------------------------------------------------------

    def before_test(self, takes: float) -> None:
        """Skip the rest of the update if the window has no time for the next node. ``takes`` is the test's seconds."""
        test = self._present
        if test is not None and is_update(test) and not self._window_is_over:
            command_seconds = max([USUAL_COMMAND, *(steps.command_seconds for steps in self._steps)])
            proof_seconds = self._rollout.run.asked.staging.proof_seconds(test.pin.node)
            self._turn_takes = longest(takes + proof_seconds) + command_seconds
            # there are no steps before the first node, whose time ``when_staged`` checks
            self._window_is_over = bool(self._steps) and not self._fits(self._turn_takes)
        if self._window_is_over:
            pytest.skip("not applicable: the window has no time for another node, so it is left for --continue")

    def _fits(self, seconds: float) -> bool:
        """Return whether the consent's window has so many seconds left. Any other refusal is raised."""
        try:
            self._rollout.run.require_time(seconds)
        except PreflightRefused as error:
            if any(why.code == TOO_LATE.name for why in carried_by(error)):
                return False
            raise
        return True

    def when_ready(self) -> None:
        """Begin the update's record, and check that the user's command can reach each node."""
        turns = self._turns()
        site = self._rollout.run.site
        self._rollout.inherit_rebalancing()
        self._rollout.begin(turns.current)
        command_check.require_usable([site.nodes[node] for node in turns.nodes])

    def when_staged(self) -> None:
        """Before the first node is emptied, fix the baseline, and refuse a window that has no time for that node."""
        if not self._has_baseline:
            self._rollout.fix_baseline(self._turns().nodes)
            self._rollout.run.require_time(self._turn_takes)
            self._has_baseline = True

    def when_cleared(self) -> None:
        self._rollout.note_harm()

    def when_compared(self, left: Snapshot, comparison: WhatDiffers) -> None:
        self._rollout.note_losses(left, comparison)

    def to_compare(self, found: Snapshot) -> Snapshot:
        return without_scheduling(found) if rebalancing.last_state(self._rollout.run.journal.lines) else found

    # --- called by pytest ----------------------------------------------------------------------------------------

    @pytest.hookimpl(tryfirst=True)  # after production has left, and before the test's fixtures look at the site
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        test = suite_test(item)
        if test is not None and is_update(test) and OPEN_RUN in self._config.stash:
            self._rollout.run.stage.servicing.take_out(test.pin.node)

    @pytest.hookimpl(wrapper=True, trylast=True)  # inside the wrapper that lets a signal end only a wait
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Announce the update before its first test. After each test, go on with the update or stop the session."""
        test = self._present = suite_test(item)
        if test is None or OPEN_RUN not in self._config.stash:
            return (yield)
        if not self._tests:
            self._tests = suite_tests(item.session.items)
            self._rollout.run.steering = self
            for line in self._rollout.run.asked.staging.update:
                self._progress.prose(line)
        result = yield
        if self._window_is_over or not test.pin.node:  # a test without a node follows the last node's update
            return result
        try:
            why = self._failure(test) or self._go_on(test)
        except PvehaError as error:
            why = str(error)
        if why:
            item.session.shouldfail = f"the update stops at {test.pin.node}"
            self._rollout.run.stop(f"{item.session.shouldfail}: {why}")
        return result

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Succeed if nothing was due. Keep pytest from counting tests, because an update reports nodes."""
        turns = self._turns()
        if turns.current and not turns.nodes and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK
        if (reporter := self._config.pluginmanager.get_plugin("terminalreporter")) is not None:
            reporter.summary_stats = lambda: None

    # --- after a test --------------------------------------------------------------------------------------------

    def _failure(self, test: SuiteTest) -> str:
        """Return why that test ends the update; empty if it doesn't. Other tests may be refused or skipped."""
        run = self._rollout.run
        verdict = run.verdict_of(test.id) or {"verdict": "inconclusive", "reason": "its test has no result"}
        harmless = ("accepted",) if is_update(test) else ("accepted", "not proven", "not applicable")
        return "" if verdict["verdict"] in harmless and not run.dirty else str(verdict["reason"])

    def _go_on(self, test: SuiteTest) -> str:
        """Record the test's proof, and after a node's last test bring production back. Return why to stop, or empty."""
        rollout = self._rollout
        node = test.pin.node
        if is_update(test):
            rollout.prove(node)
        elif name := _name_in_proof(test):
            verdict = rollout.run.verdict_of(test.id) or {}
            rollout.add_result(node, name, has_passed=verdict.get("verdict") == "accepted")
        tests_of_node = [other for other in self._tests if other.pin.node == node]
        if test is tests_of_node[-1] or rollout.run.over:
            rollout.bring_back(node)
            self._progress.line(f"{node}: {result_of(rollout.record.nodes[node])}", green=True)
            if not self._has_watched and node in rollout.run.stage.watched_nodes and not rollout.run.over:
                self._watch_first(node)
        return rollout.run.over

    def _watch_first(self, node: str) -> None:
        """Watch production on the first updated node before the others follow, as far as the window allows."""
        self._has_watched = True
        run = self._rollout.run
        seconds = run.asked.staging.wait
        time_left = run.time_left
        if seconds and time_left is not None and time_left - _WINDOW_MARGIN < seconds:
            seconds = max(0.0, time_left - _WINDOW_MARGIN)
            self._window_is_over = True
        if seconds:
            self._progress.line(f"watching the guests of {node} for {length(seconds)}")
            run.stage.watch(seconds)
            if not self._window_is_over:
                self._rollout.note_watched(node)
