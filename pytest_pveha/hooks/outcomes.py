"""One suite test: on record as begun, run, healed and judged. The judge's verdict is its outcome for pytest."""

from collections.abc import Generator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import TypeGuard

import pytest

from pytest_pveha.base.errors import PreflightRefused, PvehaError, SiteError, UsageError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.hooks.copy_groups import share_event
from pytest_pveha.hooks.html_page import NODE
from pytest_pveha.hooks.interruptions import Interruptions
from pytest_pveha.hooks.progress import Progress
from pytest_pveha.hooks.selected_tests import SelectedTests, suite_tests
from pytest_pveha.hooks.terminal_prompt import Prompt
from pytest_pveha.judge.display_names import target
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.logbook.kinds import PlanLine
from pytest_pveha.results.report.junit import message, properties
from pytest_pveha.results.report.result_texts import for_a_test, of_test, word
from pytest_pveha.results.report.verdict_values import read_test
from pytest_pveha.run.announced_targets import target_nodes
from pytest_pveha.run.current_run import OPEN_RUN
from pytest_pveha.run.first_loss import is_first_loss, refused
from pytest_pveha.run.plan import candidates
from pytest_pveha.run.planning.cables import cables_before
from pytest_pveha.run.planning.decision import Decision, DecisionFacts
from pytest_pveha.run.planning.estimate import Estimate, seconds_of
from pytest_pveha.run.planning.fault_reach import ways
from pytest_pveha.run.planning.gaps import unfit_nodes
from pytest_pveha.run.planning.live_facts import before_a_test, foresee
from pytest_pveha.run.planning.pace import Pace
from pytest_pveha.run.planning.planned_tests import judging_with, subject_of
from pytest_pveha.run.recorded_outcome import Ending, class_name, finish
from pytest_pveha.run.run import Run
from pytest_pveha.run.selection.cancellations import EarlierResult
from pytest_pveha.run.selection.next_step import next_emptied, pass_on_evacuation
from pytest_pveha.run.selection.suite_test import SuiteTest, event_of, suite_test
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.scenario.roles import Fit
from pytest_pveha.scenario.unsuitable_site import skip_for
from pytest_pveha.terms.finding import Finding, carried_by, carrying, in_words, some
from pytest_pveha.terms.refusals import TOO_LATE, lacks_prerequisite


class Outcomes:
    """Turns what happens in a test into lines of the journal, and their verdict into pytest's report."""

    def __init__(
        self,
        config: pytest.Config,
        progress: Progress,
        selected: SelectedTests,
        interruptions: Interruptions,
        prompt: Prompt,
    ) -> None:
        self._config = config
        self._prompt = prompt
        self._progress = progress
        self._selected = selected
        self._interruptions = interruptions
        self.begun: set[str] = set()
        """The ids of the suite tests that ran, to their end or not."""
        self._judged: list[EarlierResult] = []
        """The tests of this run that were judged, with their verdicts."""
        self._cancelled: set[str] = set()
        """The ids of the later tests that their results stop."""
        self._has_asked_operator = False
        """Whether a person was asked after the first loss of a node."""
        self._decisions: Mapping[str, Decision] | None = None
        """What the plan says about the destructive tests, once the gate was asked."""
        self._guests: Sequence[object] = ()
        """The site's guests when the fixture ``guests`` was last made anew."""
        self.pace = Pace()
        """How long boots and migrations take on the site."""
        self.estimate = Estimate()
        """How long the destructive tests take."""
        self.others_failed = False
        """Whether something failed that has no verdict: another project's test, or the teardown of a fixture."""

    @property
    def _run(self) -> Run | None:
        return self._config.stash.get(OPEN_RUN, None)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(
        self, item: pytest.Item, nextitem: pytest.Item | None
    ) -> Generator[None, object, object]:
        """End the session after a test during which the journal could not be written, or if a person says so."""
        try:
            result = yield
        finally:
            if (run := self._run) is not None and run.unrecorded:
                item.session.shouldstop = "nothing more can be written down"
        if run is not None and nextitem is not None and not run.unrecorded:
            if (test := suite_test(item)) is not None:
                self._tell_cancelled(run, test)
            self._ask_after_first_loss(run, item, nextitem)
        return result

    def _ask_after_first_loss(self, run: Run, item: pytest.Item, nextitem: pytest.Item) -> None:
        """After the site's first loss of a node, ask the operator whether to go on, and stop the session if not."""
        this = suite_test(item)
        following = suite_test(nextitem)
        if self._has_asked_operator or this is None or following is None or following.declared is None:
            return
        same_event_follows = following.event is not None and following.event == this.event
        if same_event_follows or not is_first_loss(run, {this.id, this.event}):
            return
        self._has_asked_operator = True
        remaining_items = item.session.items[item.session.items.index(nextitem) :]
        destructive_left = sum(
            test is not None and test.declared is not None for test in map(suite_test, remaining_items)
        )
        verdicts = [
            f"{_word(run, result)}: {result.test.title}"
            for result in self._judged
            if result.test is this or (result.test.event is not None and result.test.event == this.event)
        ]
        if (why := refused(run, self._prompt, verdicts, destructive_left)) is not None:
            item.session.shouldfail = why

    @pytest.hookimpl(wrapper=True, trylast=True)  # inside pytest's own wrappers, which must see every setup begin
    def pytest_runtest_setup(self, item: pytest.Item) -> Generator[None]:
        """Open the test in the journal; refuse a destructive one unless consent and readiness checks allow it."""
        run = self._run
        test = suite_test(item)
        if run is not None:
            # the last test's permission for direct changes ends here
            run.changes.declared = None
        if run is None or test is None:
            return (yield)
        declared = test.declared
        self.begun.add(test.id)
        # several tests may judge one event, and only the first of them injects its faults
        event_has_begun = test.event in run.events and run.events[test.event].begun
        played = [] if event_has_begun else self._with_rest_of_group(test)
        expected_seconds = sum((seconds_of(each, run.asked.history.seconds, self.pace) for each in played), 0.0)
        self._show_beginning(run, test, sum(map(self._planned_seconds, played), 0.0))
        try:
            run.begin(test.id, test.title, expected_seconds)
            run.declare(declared)
            run.guard.begin_test(
                test.footprint,
                lambda: target_nodes(test.footprint, run.cast.of_test.get(test.id, ()), run.found_by_test),
            )
            if test.typos:
                raise UsageError(f"{'. '.join(test.typos)}. Nothing was broken for this test")
            if declared is not None and not event_has_begun:
                self._prepare_on_any_node(run, test, expected_seconds)
                share_event(run, self._with_rest_of_group(test))  # by now the plan has decided about them
            return (yield)
        except BaseException as caught:
            # ``finish`` heals the site, which may fail with a worse error
            error = finish(run, self._interruptions.or_timeout(caught)) or caught
            if isinstance(error, KeyboardInterrupt):  # pytest makes no report of it
                self._close(run, test, error)
            if error is caught:
                raise
            raise error from None

    def _with_rest_of_group(self, test: SuiteTest) -> list[SuiteTest]:
        """Return the test, and the later ones whose copies boot with its own."""
        later = test.group[test.group.index(test) + 1 :] if test.group else ()
        return [test, *filter(self._runs, later)]

    def _show_beginning(self, run: Run, test: SuiteTest, planned_seconds: float) -> None:
        pinned_node = "" if test.footprint.node else test.pin.node
        target_name = ", ".join(filter(None, [target(test.id), pinned_node]))
        title = f"{test.title} [{target_name}]" if target_name else test.title
        now = run.clock.now().mono / 1e9
        self._progress.begin(now, planned_seconds, title, only_looks=test.only_looks, test=test.id, event=test.event)

    def _planned_seconds(self, test: SuiteTest) -> float:
        return self.estimate.each.get(test.event or test.id, 0.0)

    def _planned_decision(self, test: SuiteTest) -> Decision:
        return (self._decisions or {}).get(test.id, Decision())

    def _runs(self, test: SuiteTest) -> bool:
        return self._planned_decision(test).runs

    def _keeps_going(self, run: Run) -> bool:
        return run.declared.simulated and bool(self._config.getoption("--pveha-keep-going"))

    def _plan_remaining_tests(self, run: Run, first: SuiteTest) -> None:
        """Plan the remaining tests on the live site, once a run. Journal the decisions, and correct the estimate."""
        if self._decisions is not None:
            return
        self._decisions = {}
        items = first.item.session.items
        tests = suite_tests(items[items.index(first.item) :])
        try:
            self._decisions, estimate = foresee(run, tests, self.pace, keep_going=self._keeps_going(run))
            unfit = self._unfit_nodes(run, tests)
        except SiteError as error:
            run.observer.tolerate("each test finds out for itself whether it may run", error)
            return
        line = PlanLine([decision.row(test) for test, decision in self._decisions.items()], unfit)
        run.journal.write_for(None, line.KIND, line.to_json())
        self.estimate = estimate
        self._progress.correct(estimate.seconds, self._planned_seconds(first))

        destructive = [test.id for test in tests if test.declared is not None]
        for name in destructive:
            if name not in self._decisions or self._decisions[name].verdict == "not applicable":
                self._progress.leave_out(name)
        if not_running := len(destructive) - estimate.tests:
            rest = f"; new estimate: {estimate}" if estimate.tests else ""
            noun = "tests" if not_running > 1 else "test"
            self._progress.prose(f"{not_running} {noun} will be refused or skipped{rest}")

    def _unfit_nodes(self, run: Run, tests: Sequence[SuiteTest]) -> list[Finding]:
        """Return what the record must know about the nodes whose loss can't be tested. A shut gate hides that."""
        if run.guard.gate.shut or run.declared.updating:
            return []
        with run.deciding.open():
            return list(unfit_nodes(replace(self._decision_facts(run), running=False), tests))

    def _prepare_on_any_node(self, run: Run, test: SuiteTest, takes: float) -> None:
        """Get the site ready for a destructive test. If it is refused, try again on the next node, or else raise."""
        try:
            self._permit_and_stage(run, test, takes)
        except PreflightRefused:
            if not self._take_next_node(run, test):
                raise
            self._prepare_on_any_node(run, test, seconds_of(test, run.asked.history.seconds, self.pace))

    def _take_next_node(self, run: Run, test: SuiteTest) -> bool:
        """Pin a test whose node couldn't be emptied to the next node, if that suits it. Return whether it did.

        The tests that judge the same fault move with it.
        """
        later = _tests_after(test)
        old_pin = test.pin
        same_fault = judging_with(test, later)
        pin = next_emptied(same_fault, later, run.stage.not_emptied)
        if pin is None or run.over:
            return False
        for evacuation in run.asked.staging.emptied:
            if evacuation.node == pin.node and evacuation.shutdowns:
                return False  # those guests would be down for longer than the plan has said
        for moving_test in same_fault:
            moving_test.pin = pin
        with run.deciding.open():
            # GOOD or PARTLY: the node has what at least some of these tests need, and the fault is allowed there
            suits = self._decision_facts(run).fits(same_fault)(pin.node) <= Fit.PARTLY
        if suits:
            self._progress.prose(f"  {old_pin.node} couldn't be emptied, so this test takes {pin.node}")
            return True
        for moving_test in same_fault:
            moving_test.pin = old_pin
        return False

    def _permit_and_stage(self, run: Run, test: SuiteTest, takes: float) -> None:
        """Check that the test may run, tell the guard what it may harm, and move production off its node.

        Raises PreflightRefused or skips the test if it may not. ``takes`` is its expected length in seconds.
        """
        run.guard.endangered = ()
        with_cables = cables_before(test, run.asked.staging)
        takes += run.cables.seconds(with_cables)
        # this test hits no node, so production first returns to the emptied one
        if test.pin.all_at_home and not run.over:
            run.stage.empty(None)
        try:
            run.refuse_destructive(takes, only_restores=test.footprint.risk is Risk.RESTORE)
        except PreflightRefused as error:
            if run.guard.gate.shut:  # the journal still gets the plan's decisions
                self._plan_remaining_tests(run, test)
            # the window has no time for it, so the node's next test must move the guests
            if any(why.code == TOO_LATE.name for why in carried_by(error)):
                pass_on_evacuation(test, _tests_after(test))
            raise
        finally:
            self._progress.tell_gate(run.journal.lines)
        self._plan_remaining_tests(run, test)
        if test.pin.all_at_home and run.stage.run_late_trials():
            run.require_time(takes)
        if "restore" in test.footprint.families:
            run.stage.require_backup(test.footprint.guest)
        planned = self._planned_decision(test)
        test.planned_refusal = planned.refused
        if lacks_prerequisite(planned.refused):  # the fault would notice that only when it is armed
            _obey(planned)

        facts = self._decision_facts(run)
        targets = candidates(run.declared, facts.scene, subject_of(test))
        with run.deciding.open():
            decision = facts.decide(test, targets, self._judged)
        _obey(decision)

        # earlier results may forbid this test to take single guests down
        run.guard.endangered = facts.stops(test, self._judged)
        # a pinned node that isn't emptied has the one power loss that ``production: once`` allows
        run.guard.may_crash = bool(test.pin.node) and not test.pin.emptied
        run.guard.emptied = test.pin.node if test.pin.emptied else ""
        if test.pin.node:
            run.stage.empty(run.guard.emptied or None, partial(self._approve_moves, run, test))
        if test.footprint.may_boot:
            is_on_one_node = test.pin.node and not test.footprint.site_reset
            run.stage.before_boot([test.pin.node] if is_on_one_node else run.site.nodes.names)
        run.cables.try_on(with_cables)
        run.stage.early_trials.returning_to = run.guard.emptied if self._is_last_on_its_node(test) else ""
        # if test guests have come or gone, pytest must forget its cached fixture ``guests``
        if run.site.guests != self._guests and run.declared.own:
            self._guests = run.site.guests
            _forget("guests", test.item)

    def _is_last_on_its_node(self, test: SuiteTest) -> bool:
        """Return whether the next test that breaks something, if there is one, makes production return."""
        for later in _tests_after(test):
            if later.declared is not None and self._runs(later) and event_of(later) != event_of(test):
                return later.pin.all_at_home or later.pin.node not in ("", test.pin.node)
        return True

    def _approve_moves(self, run: Run, test: SuiteTest, down_for: float) -> None:
        """Raise if the test's faults would be refused, so that production doesn't leave its node in vain.

        Args:
            down_for: seconds for which guests will be shut down. No backup may hold the tests up meanwhile.
        """
        run.await_own_backup(test.pin.node, self._seconds_away(run, test))
        if down_for:
            run.await_backups(down_for)
        # decide as a plan does, which also asks the safety checks that otherwise come right before the fault
        facts = replace(self._decision_facts(run), running=False)
        targets = candidates(run.declared, facts.scene, subject_of(test))
        with one_pass(run.clock):
            decision = facts.decide(test, targets, self._judged)
        _obey(decision)
        if decision.doubts:  # temporary work is in the way: the interlock waits for it, or raises
            # ``ways`` has, for each possible choice of nodes, what each of the test's faults takes away
            losses, *_ = ways(test, targets, facts.scene, facts.osds_on)
            run.guard.interlock(losses[0], ())

    def _seconds_away(self, run: Run, test: SuiteTest) -> float:
        """Return for how long production stays off the test's node: for all its tests, and for the trials there."""
        node = test.pin.node
        staging = run.asked.staging
        seconds_by_event: dict[str, float] = {}
        for each in (test, *_tests_after(test)):
            if each.pin.node == node and each.pin.emptied and self._runs(each):
                seconds_by_event.setdefault(event_of(each), seconds_of(each, run.asked.history.seconds, self.pace))
        return sum(seconds_by_event.values()) + staging.seconds_while_empty(node) + staging.seconds_before_return(node)

    def _decision_facts(self, run: Run) -> DecisionFacts:
        return replace(before_a_test(run), keep_going=self._keeps_going(run))

    def _tell_cancelled(self, run: Run, test: SuiteTest) -> None:
        """Say which later tests the result of this one stops, and why."""
        if not self._judged or self._judged[-1].test is not test or self._judged[-1].verdict == "accepted":
            return
        facts = self._decision_facts(run)
        stopped: dict[str, list[Finding]] = {}
        for later in _tests_after(test):
            reasons = [why for why in facts.stops(later, self._judged) if why.fields.get("test") == test.id]
            if reasons and self._runs(later) and later.id not in self._cancelled:
                stopped[later.id] = reasons
        self._cancel(stopped)

    def _cancel(self, stopped: Mapping[str, list[Finding]]) -> None:
        """Note and print which later tests are cancelled. ``stopped`` has the reasons by test id.

        A reason with a subject cancels only the faults that take this guest down.
        """
        cancelled_tests: dict[str, Finding] = {}
        why_by_guest: dict[str, str] = {}
        for name, reasons in stopped.items():
            if general := [why for why in reasons if not why.subject]:
                cancelled_tests[name] = general[-1]
            else:
                why_by_guest |= {why.subject: why.text for why in reasons}
        self._cancelled.update(cancelled_tests)
        if cancelled_tests:
            count = len(cancelled_tests)
            why = next(iter(cancelled_tests.values()))
            self._progress.prose(
                f"  {count} later test{'s are' if count > 1 else ' is'} cancelled: {why.headline}", "red"
            )
        for text in dict.fromkeys(why_by_guest.values()):
            names = some([guest for guest in why_by_guest if why_by_guest[guest] == text]).replace(";", ",")
            self._progress.prose(f"  later tests that take down {names} are cancelled: {text}", "red")

    @pytest.hookimpl(tryfirst=True)
    def pytest_pyfunc_call(self, pyfuncitem: pytest.Function) -> None:
        """Fail a test whose event could not be played to its end, instead of calling it."""
        run = self._run
        test = suite_test(pyfuncitem)
        event = run.events.get(test.event or "") if run is not None and test is not None else None
        if event is not None and event.error is not None:
            raise event.error

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None]:
        """After the test's body heal and audit the site, close the test in the journal, and raise its verdict."""
        run = self._run
        test = suite_test(item)
        if run is None or test is None:
            return (yield)
        error: BaseException | None = None
        try:
            yield
        except BaseException as caught:
            error = self._interruptions.or_timeout(caught)
        error = finish(run, error)
        self._close(run, test, error)
        if isinstance(error, KeyboardInterrupt):
            raise error
        if run.unrecorded:
            pytest.fail(f"not proven: {run.unrecorded}", pytrace=False)
        verdict = _verdict_of(run, test.id)
        self._end_campaign(run, test, verdict)
        if verdict is None:
            self._judged.append(EarlierResult(test, "inconclusive"))
            pytest.fail("inconclusive: the journal says nothing of this test", pytrace=False)
        self._progress.result(verdict)
        self._judged.append(_result(run, test, verdict))
        if test.declared is not None:
            run.stage.note_verdict(verdict.verdict)
        item.user_properties += _properties(run, test, verdict)
        if _is_bug(error):
            raise error
        if self._config.option.usepdb and isinstance(error, AssertionError | PvehaError):
            raise error  # the debugger opens where the error was raised
        if isinstance(error, pytest.skip.Exception) and verdict.verdict in ("not applicable", "not proven"):
            raise error
        if verdict.verdict != "accepted":
            pytest.fail(message(verdict), pytrace=False)

    def _end_campaign(self, run: Run, test: SuiteTest, verdict: JudgedTest | None) -> None:
        """End a campaign with the first test after which the site is dirty or was harmed."""
        why = run.over or (verdict is not None and verdict.verdict == "dirty" and "the cluster is dirty")
        if self._selected.campaign is not None and why:
            step = self._selected.steps.get(test.id, 0)
            test.item.session.shouldstop = f"the campaign ends at step {step}: {why}"

    def _close(self, run: Run, test: SuiteTest, error: BaseException | None) -> None:
        """Write into the journal how the test ended."""
        ending = Ending.of(error, self._interruptions.stop)
        run.end(test.id, ending.outcome, ending.error, ending.reason, ending.findings)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Close and judge a test whose setup failed, in one line without a traceback. Journal a failed teardown."""
        run = self._run
        test = suite_test(item)
        excinfo = call.excinfo
        if run is None or test is None or excinfo is None:
            return (yield)
        if call.when == "teardown":
            run.record_late_failure(test.id, class_name(excinfo.value), f"when it was over: {excinfo.value}")
        if call.when != "setup":
            return (yield)
        short_text = self._close_failed_setup(run, test, excinfo)
        report = yield
        if short_text is not None:
            report.longrepr = short_text
        return report

    def _close_failed_setup(
        self, run: Run, test: SuiteTest, excinfo: pytest.ExceptionInfo[BaseException]
    ) -> str | None:
        """Close and judge a test whose setup failed. Return the text for pytest's report; None keeps pytest's own."""
        self._close(run, test, excinfo.value)
        is_our_error = isinstance(excinfo.value, PvehaError)
        if is_our_error:
            excinfo.traceback = excinfo.traceback[:0]  # drop it, or pytest would parse our source to show it
        if run.unrecorded:
            return f"not proven: {run.unrecorded}"
        verdict = _verdict_of(run, test.id)
        if verdict is None:
            return None
        did_harm = verdict.verdict in ("rejected", "invalid", "dirty")  # a fixture may inject faults too
        # only harm, a watchdog's test, and the repetition of an earlier failure decide whether later tests may run
        if did_harm or test.footprint.tries_watchdog or test.id in run.asked.history.failed:
            self._judged.append(_result(run, test, verdict))
        if did_harm:
            run.stage.note_verdict(verdict.verdict)
        self._progress.result(verdict)
        test.item.user_properties += _properties(run, test, verdict)
        return message(verdict) if is_our_error else None

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Note failures that the judge does not know of: of other tests, in a teardown, or found by other plugins."""
        if not report.failed:
            return
        run = self._run
        if report.nodeid not in self.begun or report.when == "teardown":
            self.others_failed = True
        elif report.when == "call" and run is not None and _is_unknown_to_judge(run, report.nodeid):
            crash = getattr(report.longrepr, "reprcrash", None)
            why = crash.message if crash is not None else report.longreprtext
            run.record_late_failure(report.nodeid, "", f"pytest calls it failed: {why}")


def _tests_after(test: SuiteTest) -> list[SuiteTest]:
    items = test.item.session.items
    return suite_tests(items[items.index(test.item) + 1 :])


def _verdict_of(run: Run, test: str) -> JudgedTest | None:
    stored = run.verdict_of(test)
    return None if stored is None else read_test(stored)


def _properties(run: Run, test: SuiteTest, verdict: JudgedTest) -> list[tuple[str, str]]:
    """Return the test's properties for JUnit, with its nodes. Its id has only their role."""
    values = properties(verdict, simulated=run.declared.simulated)
    footprint = test.footprint
    names = ", ".join(run.cast.of_test.get(test.id, ())) or footprint.node or test.pin.node
    if not names and test.cuts_home:
        names = ", ".join(target_nodes(footprint, (), run.found_by_test))
    if names:
        values.append((NODE, names))
    return values


def _result(run: Run, test: SuiteTest, verdict: JudgedTest) -> EarlierResult:
    return EarlierResult(test, verdict.verdict, verdict.findings, run.cast.of_test.get(test.id, ()))


def _word(run: Run, result: EarlierResult) -> str:
    verdict = _verdict_of(run, result.test.id)
    return for_a_test(word(result.verdict) if verdict is None else of_test(verdict).word)


def _obey(decision: Decision) -> None:
    """Skip or refuse the test if the decision says so."""
    if decision.skipped:
        raise skip_for(*decision.skipped)
    if why := decision.refused:
        raise carrying(PreflightRefused(in_words(why, len(why))), *why)


def _forget(fixture: str, item: pytest.Item) -> None:
    """Have pytest make a fixture of the session anew, with those that use it. It has no public way for that."""
    for definition in item.session._fixturemanager.getfixturedefs(fixture, item) or ():
        definition.finish(item._request)  # type: ignore[attr-defined]


def _is_unknown_to_judge(run: Run, test: str) -> bool:
    """Return whether the judge does not know of this failure: a subtest, soft assertion or other hook reported it."""
    verdict = _verdict_of(run, test)
    return run.in_test or (verdict is not None and verdict.verdict == "accepted")


def _is_bug(error: BaseException | None) -> TypeGuard[BaseException]:
    """Return whether pytest should show this error with its traceback: it is no verdict, outcome or error of ours."""
    expected = (PvehaError, AssertionError, pytest.skip.Exception, pytest.fail.Exception)
    return error is not None and not isinstance(error, expected)
