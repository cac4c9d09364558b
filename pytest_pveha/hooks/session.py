"""One pytest session as a run: planned or opened before the first test, judged, reported and sealed after the last."""

import contextlib
import gc
import os
from collections.abc import Generator, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import pytest

from pytest_pveha.acceptance.advice import about_regression
from pytest_pveha.acceptance.after_a_job import mark_end_of_job
from pytest_pveha.acceptance.folder import ComingRecord
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.next_runs import NextCommands
from pytest_pveha.acceptance.overview import list_site
from pytest_pveha.acceptance.repetition import DueRun, due_run, due_steps, with_new_consent
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import Interrupted, PvehaError, SiteError, Unrecorded
from pytest_pveha.hooks import closing_summary, job
from pytest_pveha.hooks.acceptance_record import FinalRecord, conclude_with_record, foresee_record, lacks
from pytest_pveha.hooks.closed_output import NO_ROOM, ends_with_ssh
from pytest_pveha.hooks.closing_summary import FAILED
from pytest_pveha.hooks.interruptions import Interruptions
from pytest_pveha.hooks.outcomes import Outcomes
from pytest_pveha.hooks.progress import Progress
from pytest_pveha.hooks.selected_tests import SelectedTests, suite_tests
from pytest_pveha.hooks.selection_notices import mistakes_of_own_tests
from pytest_pveha.hooks.status import RunStatus
from pytest_pveha.hooks.terminal_prompt import Prompt
from pytest_pveha.hooks.verdict_entries import VerdictEntries
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.consent import consent_refusal, purpose_refusal
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.observe.site_facts.renewals import expiring, unknown_certificates
from pytest_pveha.results.report import job_words, terminal
from pytest_pveha.results.report.plan import not_granted
from pytest_pveha.results.report.stored_run import Notice, StoredRun
from pytest_pveha.results.report.summary import summarise
from pytest_pveha.results.report.verdict_values import read_verdict
from pytest_pveha.run.assignment import Plan
from pytest_pveha.run.crash_notice import running_notice, type_heal, unhealed_notice
from pytest_pveha.run.current_run import OPEN_RUN
from pytest_pveha.run.evacuations import NOT_GRANTED
from pytest_pveha.run.folder import RunFolder, given_key, reports, signing_key
from pytest_pveha.run.notify import notify_verdict
from pytest_pveha.run.plan import found_scene
from pytest_pveha.run.planning.decision import DecisionFacts
from pytest_pveha.run.planning.estimate import estimate
from pytest_pveha.run.planning.future_test_guests import scene_with
from pytest_pveha.run.planning.key_and_runbook import ask_signature, must_sign
from pytest_pveha.run.planning.live_facts import with_storage_facts
from pytest_pveha.run.planning.next_steps import NextSteps
from pytest_pveha.run.planning.nights import nights_left
from pytest_pveha.run.planning.notices import first_loss_notice
from pytest_pveha.run.planning.pace import read_pace
from pytest_pveha.run.planning.planner import Planner, only_plans
from pytest_pveha.run.planning.preview import Preview
from pytest_pveha.run.planning.unseen_needs import untried_hardware
from pytest_pveha.run.run import Run
from pytest_pveha.run.selection.covering import EVENT
from pytest_pveha.run.selection.due import nodes_to_boot, nodes_to_lose
from pytest_pveha.run.selection.remaining_tests import CONSENT_FILE
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.run.selection.targets import left_out
from pytest_pveha.run.selection.waivers import expired
from pytest_pveha.terms.purposes import ACCEPTANCE, PURPOSES, QUICK
from pytest_pveha.terms.run_plan import Price, RunPlan
from pytest_pveha.terms.words import as_sentence, clean

KEPT = (pytest.ExitCode.INTERRUPTED, pytest.ExitCode.INTERNAL_ERROR, pytest.ExitCode.USAGE_ERROR)
"""pytest's exit codes that a verdict does not replace, unless the site is dirty."""
_ENDS_WITH_SSH = (
    "this run ends when your SSH connection breaks, after healing what is broken then; to keep it running, start it "
    "in tmux or screen"
)


def _why_stopped(session: pytest.Session) -> str | None:
    """Return why pytest left the remaining tests out; None if it names no reason."""
    most = session.config.getoption("maxfail")
    if most and session.testsfailed >= most:
        return "pytest's option -x or --maxfail ended it after a failure"
    why = session.shouldfail or session.shouldstop
    return why if isinstance(why, str) else None


def _store_approval(run: Run, run_folder: RunFolder) -> None:
    """Keep the signed plan, if there is one, with the run's evidence. End the session if it can't be written."""
    if run_folder.approved is None:
        return
    try:
        run_folder.approved.store(run.folder)
    except OSError as error:
        pytest.exit(
            f"not proven: {run.folder}: the approval cannot be kept: {error.strerror}", closing_summary.UNRECORDED
        )


class RunSession:
    """Opens the run, and closes it."""

    def __init__(
        self,
        config: pytest.Config,
        inventory: InventoryFile | None,
        progress: Progress,
        selected: SelectedTests,
        interruptions: Interruptions,
        outcomes: Outcomes,
        entries: VerdictEntries,
        prompt: Prompt,
        unfound: str = "",
    ) -> None:
        """``unfound`` says why the guests that the inventory's rules select aren't known."""
        self._why_no_guests = unfound
        self._config = config
        self._inventory = inventory
        self._progress = progress
        self._selected = selected
        self._interruptions = interruptions
        self._outcomes = outcomes
        self._entries = entries
        self._prompt = prompt
        self._plan_refused = False
        self._renewals: list[str] = []
        """Warnings about the token, the consent and certificates."""
        self._end = config.stash.setdefault(job.SESSION_END, job.SessionEnd())
        self._exit_reason = "finished"
        """Why pytest's loop has ended: finished, interrupted or internal error."""
        self._tests_began = False
        self._verdict: Verdict | None = None
        self._environment: dict[str, Any] = {}
        """The content of environment.json, once the run is closed."""
        self._coming_record: ComingRecord | None = None
        """The acceptance record to write after the seal, if the run ends with one."""
        self._run_folder: RunFolder | None = None
        if inventory is not None and not config.option.collectonly:
            self._run_folder = RunFolder(config, inventory)

    @property
    def _run(self) -> Run | None:
        return self._config.stash.get(OPEN_RUN, None)

    @property
    def _fails_on(self) -> list[str]:
        return self._config.getoption("--pveha-fail-on") or []

    # --- before the first test ---------------------------------------------------------------------------------

    @pytest.hookimpl(wrapper=True)
    def pytest_collection_finish(self, session: pytest.Session) -> Generator[None]:
        """Print a plan without pytest's tree of the collected tests, and let pytest count as the run does."""
        option = self._config.option
        # a plan only collects, but pytest must not print its tree meanwhile
        option.collectonly = option.collectonly and not only_plans(self._config)
        if self._inventory is not None and suite_tests(session.items):
            self._progress.count_only(session.items)
        try:
            return (yield)
        finally:
            option.collectonly = option.collectonly or only_plans(self._config)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self, session: pytest.Session) -> Generator[None, object, object]:
        """Before pytest's loop, refuse the session, print the plan, or open the run on the site."""
        option = session.config.option
        tests = suite_tests(session.items)
        inventory = self._inventory
        is_planning = only_plans(session.config)
        runs_tests = not option.collectonly
        collection_failed = session.testsfailed and not option.continue_on_collection_errors
        if inventory is not None:
            if runs_tests and (tests or self._why_no_guests):
                self._refuse_after_crash(inventory)
            self._end_if_hindered(session, tests, inventory)
        if is_planning or not runs_tests:  # a run warns only once it is permitted, so that a refusal stays short
            self._warn(mistakes_of_own_tests(tests))
        if tests and (is_planning or runs_tests):
            self._warn(self._selected.own_tests_left_out(tests))

        no_node_to_update = not tests and inventory is not None and inventory.updating
        if collection_failed:
            pass  # pytest's own loop reports that, and runs no test
        elif is_planning and inventory is not None and not no_node_to_update:
            self._warn(expired(inventory))
            self._tell_plan(session, tests, inventory)
            session.items.clear()  # another plugin may have a test loop of its own
            return (yield)
        elif tests or self._selected.lacks_redundancy:  # a lack of redundancy gets a verdict even without tests
            if inventory is not None and self._run_folder is not None:
                self._selected.refuse_unasked(tests)
                self._refuse_unsigned(inventory)
                self._open_if_due(session, tests, inventory, self._run_folder)
        elif no_node_to_update or runs_tests:
            self._selected.explain_empty(self._progress)
        self._tests_began = True
        return (yield)

    def _open_if_due(
        self, session: pytest.Session, tests: list[SuiteTest], inventory: InventoryFile, run_folder: RunFolder
    ) -> None:
        """Plan the tests, and open the run if the consent allows it. With ``--pveha-if-due``, keep only what is due."""
        asked = self._selected.plan(session, tests)
        if session.config.option.pveha_if_due:
            self._tell_blocked_nodes(asked)
            due = self._due(asked, tests, inventory)
            if not due.reasons:
                session.items.clear()
                return
            if due.only or due.nodes:
                self._selected.keep_due(session.items, due.only, due.nodes)
                tests = suite_tests(session.items)
                asked = self._selected.plan(session, tests)
        self._end_if_a_kernel_waits(tests, inventory)
        self._refuse_without_consent(asked, tests, inventory)
        self._refuse_wider(asked, inventory)
        self._open(asked, tests, inventory, run_folder)

    def _refuse_after_crash(self, inventory: InventoryFile) -> None:
        """Refuse before the site's state gives a misleading reason. ``pveha update --continue`` takes its run over."""
        if not inventory.updating and (notice := unhealed_notice(inventory)):
            summary = [f"not proven: {clean(notice)}"]
            self._notify(inventory, "not proven", pytest.ExitCode.USAGE_ERROR, summary)
            raise pytest.UsageError(f"nothing was started, because the cluster must be healed. {type_heal(inventory)}")

    def _end_if_hindered(self, session: pytest.Session, tests: list[SuiteTest], inventory: InventoryFile) -> None:
        """End the session with exit code 6 if no test can begin. A run also notifies of that, but a plan doesn't."""
        why = self._hindrance(session, tests)
        if not why:
            return
        why = running_notice(inventory) or why  # its fault may be why a node doesn't respond
        if not only_plans(session.config):
            self._notify_not_proven(inventory, why)
        self._progress.prose(f"No test can begin: {clean(why)}.", "red")  # pytest's banner would hide the remedy
        pytest.exit("not proven. Nothing was touched.", returncode=6)

    def _hindrance(self, session: pytest.Session, tests: list[SuiteTest]) -> str:
        """Return why these tests can neither be planned nor run; empty if they can."""
        only_other_tests = session.items and not tests
        if self._why_no_guests and not only_other_tests:
            return self._why_no_guests
        return self._selected.unstaged if any(test.declared for test in tests) else ""

    def _refuse_unsigned(self, inventory: InventoryFile) -> None:
        """Raise pytest.UsageError, and notify, if the evidence must be signed and the key can't do that."""
        if not must_sign(inventory):
            return
        test_signature = ask_signature(inventory, partial(signing_key, self._config, inventory))
        if test_signature is not None and test_signature.verdict != "yes":
            why = f"nothing was started, because the evidence can't be signed: {clean(test_signature.saw)}"
            self._notify(inventory, "not proven", pytest.ExitCode.USAGE_ERROR, [f"{inventory.name}: {why}"])
            raise pytest.UsageError(why)

    def _refuse_without_consent(self, asked: Plan, tests: list[SuiteTest], inventory: InventoryFile) -> None:
        """End the session if no consent is in force, instead of opening a run that would refuse each test."""
        if inventory.simulated or not asked.destructive:
            return
        follows_record = self._selected.preset.follows_record
        consent = inventory.model.consent
        if not follows_record and any(test.only_looks for test in tests):  # those were asked for, and need none
            return
        steps = NextSteps(self._config, inventory, asked.purpose)
        now = LiveClock().utc()
        if consent is None:
            why = f"{self._progress.path(inventory.path)} has no consent, so nothing may be broken on this cluster."
            self._refuse(inventory, why, "next: Read the plan, and have it approved:", f"  {steps.first_consent()}")
        refused = consent_refusal(inventory, now=now, cluster_name=None, node_names=None, fault=None, target=None)
        if refused and follows_record:
            advice = steps.after_refusal([refused], now, unsigned=False, hindered=False)
            self._refuse(inventory, refused, f"next: {advice}")

    def _refuse(self, inventory: InventoryFile, why: str, *advice: str) -> NoReturn:
        self._progress.prose(why, "red")  # pytest would put exclamation marks after a command
        for line in advice:
            self._progress.line(line, bold=True)
        self._notify_not_proven(inventory, why, *advice)
        pytest.exit("not proven: no consent grants this. Nothing was touched.", returncode=6)

    def _refuse_wider(self, asked: Plan, inventory: InventoryFile) -> None:
        """Refuse a run that is wider than the consent's purpose."""
        if not asked.destructive:
            return
        if why := purpose_refusal(inventory, asked.purpose, asked.scope):
            refusal = f"{why}. {NextSteps(self._config, inventory, asked.purpose).ask_for_consent()}"
            consent = inventory.model.consent
            advice = []
            if consent is not None and consent.purpose == QUICK and not inventory.updating:
                advice.append(f"To keep to the present consent, select the tests only with --pveha-preset {QUICK}")
            self._refuse(inventory, refusal, *advice)

    def _tell_blocked_nodes(self, asked: Plan) -> None:
        """Warn of guests that the consent lacks. Otherwise a job would only name them once their node is due."""
        for why in asked.staging.without_turn:
            if why.code in NOT_GRANTED:
                self._progress.prose(clean(f"warning: {why.text}. {why.remedy}."), "yellow")

    def _due(self, asked: Plan, tests: list[SuiteTest], inventory: InventoryFile) -> DueRun:
        """Return what is due, and print why. If nothing is, exit as not proven unless the site is known to be fine."""
        due = self._tell_due(self._selected.look.status, asked, tests)
        if not due.reasons:
            self._end_without_run(due, inventory)
        return due

    def _tell_due(self, status: Status, asked: Plan, tests: list[SuiteTest]) -> DueRun:
        """Return what these tests would add to that status, and print why it is due."""
        nodes = nodes_to_lose(tests, self._selected.given)
        ids = [test.id for test in tests]
        refused = [test.id for test in tests if test.pin.refused]
        if self._selected.preset.ends_with_record:
            losses = [test.id for test in tests if EVENT in test.fixtures]
            untried = untried_hardware(asked.staging)
            due = due_steps(status, ids, losses, nodes, refused, self._selected.tried_nodes, untried)
        else:
            due = due_run(status, ids, nodes, refused)
        for reason in due.reasons:
            self._progress.prose(f"due: {reason}")
        return due

    def _end_if_a_kernel_waits(self, tests: list[SuiteTest], inventory: InventoryFile) -> None:
        """End an acceptance if it may boot a node into another kernel, which would void its own proofs."""
        if not self._selected.preset.ends_with_record or inventory.updating:  # an update boots it before its proofs
            return
        booted = nodes_to_boot(tests, inventory.model.nodes)
        if not booted:
            return
        waiting = self._selected.look.with_waiting_kernel
        if not booted.isdisjoint(waiting):
            self._end_unproven(
                inventory,
                "nothing was touched, because a test would boot a new kernel, and no proof would count then. "
                f"Reboot {', '.join(waiting)} first, one node at a time, or let `pveha update` do that",
            )

    def _end_without_run(self, due: DueRun, inventory: InventoryFile) -> None:
        """Say that nothing is due. Exit as not proven if the site lacks a proof that no run can give now."""
        present = self._selected.look.status.evidence.present
        # earlier runs have tried it in vain
        if due.given_up:
            self._end_unproven(
                inventory,
                f"nothing was touched, because another run would only repeat the last ones. {due.given_up[0]} Correct "
                "the cause that `pveha acceptance` names, and run once without --if-due",
            )
        if due.waiting:  # a person must act first
            self._end_unproven(inventory, f"nothing was touched, because this run can't help. {due.waiting[0]}")
        if present.unchecked:
            self._not_proven(inventory, f"can't tell whether a run is due. {' '.join(present.unchecked)}")
        incomplete_note = "This job can't add what the acceptance still lacks; `pveha acceptance` says what does."
        # a smaller job answers only for its own tests
        if self._selected.preset.ends_with_record:
            if not due.is_finished:
                self._end_unproven(inventory, f"nothing was touched. {incomplete_note}")
            if gaps := lacks(self._selected.look.status):
                self._end_unproven(inventory, f"nothing was touched. {' '.join(gaps)}")
        self._progress.prose(f"cluster {inventory.name}: nothing is due, and nothing was touched")
        mark_end_of_job(reports(self._config) / inventory.name)
        if not due.is_finished:
            self._progress.prose(incomplete_note)
        # no run opens, so warn here of worse figures, and of an expiring token, consent or certificate
        commands = NextCommands(inventory, reports(self._config), given_key(self._config))
        regression = about_regression(self._selected.look.status, commands)
        notices = self._end.notices = job_words.notices(self._fails_on, present.renewals, regression=regression)
        self._entries.add_notices(notices)
        if warnings := terminal.notices(notices):
            self._progress.show(warnings)
            word = Notice.RENEWAL if present.renewals else Notice.REGRESSION
            self._notify(inventory, word, job_words.exit_code_of(notices), [line.text for line in warnings])

    def _end_unproven(self, inventory: InventoryFile, why: str) -> NoReturn:
        """End the session without a run. If it answers for the record, JUnit has that as a failure."""
        if self._selected.preset.ends_with_record:
            self._entries.add_open_record(clean(why))
        self._not_proven(inventory, why)

    def _not_proven(self, inventory: InventoryFile, why: str) -> NoReturn:
        self._notify_not_proven(inventory, why)
        pytest.exit(f"not proven: {clean(why)}", returncode=6)

    def _notify_not_proven(self, inventory: InventoryFile, why: str, *advice: str) -> None:
        """Tell the job and the site's own command why no run was opened."""
        self._end.why = "\n".join([as_sentence(why), *advice])
        self._notify(inventory, "not proven", 6, [f"{inventory.name}: not proven: {clean(why)}", *map(clean, advice)])

    def _tell_plan(self, session: pytest.Session, tests: list[SuiteTest], inventory: InventoryFile) -> None:
        """Print what the tests would break, and note for the exit code whether the plan would be refused."""
        gaps = partial(foresee_record, self._selected.look.status, tried=self._selected.tried_nodes)
        with self._progress.busy("running the readiness checks, and the safety check of each test"):
            asked = self._selected.plan(session, tests)
            preview = Preview(self._config, inventory, asked, tests)
        if self._config.option.pveha_if_due and preview.may_narrow:
            self._narrow_to_due(preview, session, asked, tests)
        with self._progress.busy("working out what the record will lack"):
            told = preview.tell(self._progress.width, gaps)
        self._plan_refused = not told.can_run
        lines = [clean(line) for line in told.lines]
        if told.handover:
            Path(os.environ[CONSENT_FILE]).write_text(replace(told.handover, plan=lines).dumps(), encoding="utf-8")
            return
        self._progress.section("plan" if self._progress.verbose else "plan (-v has all details)")
        for line in lines:
            self._progress.line(line)

    def _narrow_to_due(self, preview: Preview, session: pytest.Session, asked: Plan, tests: list[SuiteTest]) -> None:
        """Let the plan show only the tests that a run with ``--pveha-if-due`` would keep."""
        status = self._selected.look.status
        if self._config.option.pveha_plan_consent:
            status = with_new_consent(status)
        due = self._tell_due(status, asked, tests)
        if not due.reasons:
            self._progress.prose("Nothing is due now. The plan shows the whole acceptance.")
        elif due.only or due.nodes:
            self._selected.keep_due(session.items, due.only, due.nodes)
            tests = suite_tests(session.items)
            with self._progress.busy("planning the tests that are due"):
                preview.narrow(self._selected.plan(session, tests), tests)

    def _open(self, asked: Plan, tests: list[SuiteTest], inventory: InventoryFile, run_folder: RunFolder) -> None:
        """Open the run: take the site's lock, begin the journal, store plan and approval, and print the estimate."""
        planner = Planner(self._config, inventory)
        run = Run(inventory, run_folder.root, self._tell, self._prompt)
        self._interruptions.catch()
        if self._selected.preset.ends_with_record and not inventory.updating:
            self._progress.prose(f"preset {ACCEPTANCE}: {PURPOSES[ACCEPTANCE]}; then the record", "bold")
        self._warn(expired(inventory))
        if not inventory.simulated and ends_with_ssh(os.environ):
            self._warn([_ENDS_WITH_SSH])
        self._warn(mistakes_of_own_tests(tests))
        with self._exiting_on_error(inventory):
            run_folder.choose_baseline(asked.history, destructive=asked.destructive)
            run_folder.approved = planner.approval(asked, tests)
            job.before_the_run(self._config)
            run.open(asked, run_folder.approval)
        self._config.stash[OPEN_RUN] = run
        self._end.folder = run.folder
        self._progress.follow(RunStatus(run))
        self._renewals = expiring(inventory, run.site)
        gc.freeze()  # modules and collected tests stay to the end, and searching them for garbage takes long

        scene = scene_with(found_scene(inventory, run.found), asked.staging.guests)
        scene = with_storage_facts(scene, run.observer, tests)
        run_folder.plan = planned = planner.document(asked, tests, scene)
        if asked.destructive:
            self._outcomes.pace = read_pace(run.site, asked.staging.guests, asked.staging.trial_seconds)
            facts = DecisionFacts(inventory, asked.history, scene)
            run_folder.plan = planner.priced(planned, tests, facts, self._outcomes.pace, {}, asked.staging)
            run.announce(run_folder.plan.price or Price())
        run_estimate = estimate(tests, asked.history.seconds, self._outcomes.pace, scene, run_folder.plan)
        self._outcomes.estimate = run_estimate
        _store_approval(run, run_folder)
        arguments = [str(word) for word in self._config.invocation_params.args]
        closing_summary.register_unsealed(self._progress, run, run_folder, arguments)

        if missing := planner.missing_papers():
            self._progress.prose("The sealed report will lack the following:", "yellow")
            for answer in missing:
                self._progress.prose(f"  {'' if answer.warns else 'NO  '}{answer}", "yellow")
        self._progress.prose(f"cluster {inventory.name}: run {run.id}, evidence in {self._progress.path(run.folder)}")
        self._progress.expect([test.id for test in tests], run_estimate.seconds)
        if run_estimate.tests:
            self._progress.prose(f"estimate: {run_estimate}")
            self._progress.line(f"To stop safely, press Ctrl-C, or type: {self._progress.stop_command(inventory.path)}")
            self._tell_limits(asked, tests, inventory, planned)

    @contextlib.contextmanager
    def _exiting_on_error(self, inventory: InventoryFile) -> Iterator[None]:
        """End the session with the fitting exit code if the block can't open the run."""
        try:
            yield
        except SiteError as error:
            self._not_proven(inventory, str(error))
        except Unrecorded as error:
            why = (
                f"{error}. Nothing is broken that cannot be written down first, and nothing was: make room there, or "
                "name another place with --pveha-reports"
            )
            self._end.why = as_sentence(why)
            pytest.exit(f"not proven: {why}", returncode=closing_summary.UNRECORDED)
        except PvehaError as error:
            raise pytest.UsageError(str(error)) from None

    def _tell_limits(self, asked: Plan, tests: list[SuiteTest], inventory: InventoryFile, planned: RunPlan) -> None:
        """Say whether nobody can answer the run's question, what is left out, and what the consent doesn't grant."""
        if not self._prompt.listens and (notice := first_loss_notice(inventory, asked.history, tests)):
            self._progress.prose(f"warning: {notice}", "yellow")
        if left_out(inventory, self._selected.given.scope) and not self._selected.preset.name:
            self._progress.prose(
                "This run doesn't repeat every test for every node and guest; guests take turns from run to run. "
                "To repeat them all, add --pveha-scope all."
            )
        self._progress.await_gate(not_granted(planned.not_granted))

    def _warn(self, warnings: Iterable[str]) -> None:
        for warning in warnings:
            self._progress.prose(f"warning: {warning}", "yellow")

    def _tell(self, waiting_for: str, saw: str) -> None:
        if (run := self._run) is not None:
            self._progress.tell_gate(run.journal.lines)
            self._progress.tell(run.clock.now().mono / 1e9, waiting_for, saw)

    # --- after the last test -----------------------------------------------------------------------------------

    def pytest_keyboard_interrupt(self, excinfo: pytest.ExceptionInfo[BaseException]) -> None:
        """Note that a person or a signal ended the run. pytest also calls this when it ends a session itself."""
        self._exit_reason = "interrupted"
        by_signal = excinfo.type in (KeyboardInterrupt, Interrupted)
        if not by_signal or self._inventory is None or self._config.option.fulltrace:
            return
        if self._run is not None:
            self._progress.tell_interruption("the run was interrupted")
        elif not self._tests_began:
            self._progress.tell_interruption("interrupted before the first test; nothing was broken")

    def pytest_internalerror(self) -> None:
        """Note that an error in pytest or a plugin ended the run."""
        self._exit_reason = "internal error"

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> Generator[None]:
        """Judge the run, let other plugins write their reports, and seal them all."""
        run = self._run
        run_folder = self._run_folder
        if self._plan_refused and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = FAILED
        if run is None or run_folder is None:
            session.exitstatus = session.exitstatus or job_words.exit_code_of(self._end.notices)
            self._interruptions.release()
            if run_folder is not None:
                run_folder.withdraw()
            return (yield)
        self._interruptions.sealing = True
        try:
            try:
                verdict = self._close(session, run, run_folder)
            except Unrecorded:
                run_folder.withdraw()
                with contextlib.suppress(Unrecorded):  # the first file that could not be written is reported
                    yield from self._write_other_reports(session, run, run_folder)
                raise
            yield from self._write_other_reports(session, run, run_folder)
            sealed = run_folder.seal(run)
            sealed += list_site(run_folder.root, run.declared)
            self._conclude(session, run, verdict, sealed)
        except Unrecorded as error:
            session.exitstatus = closing_summary.conclude_incomplete(
                self._progress, run, self._verdict, str(error), heal_seals=run_folder.is_registered
            )
            self._end.why = f"The run's evidence is incomplete: {error}. Make room, and then run `pveha heal`."
            word = "dirty" if session.exitstatus == closing_summary.DIRTY else "not proven"
            summary = [f"{run.declared.name}: {word}, and the record is incomplete: {clean(str(error))}"]
            self._notify(run.declared, word, session.exitstatus, summary, run.folder)
        finally:
            self._interruptions.release()
        return None

    def _conclude(self, session: pytest.Session, run: Run, verdict: Verdict, sealed: list[str]) -> None:
        """Write the acceptance record if one follows, send the notification, and print the summary."""
        progress = self._progress
        estimate = self._outcomes.estimate
        record = None
        word = verdict.verdict
        gaps: list[str] = []
        if self._coming_record is not None:
            record = self._end.record = FinalRecord.write(self._config, self._coming_record, progress)
            # the run was accepted, so the record decides
            if session.exitstatus in job_words.ACCEPTED:
                session.exitstatus = record.exit_code or session.exitstatus
                if record.written is not None and record.exit_code:
                    word = record.written.status.verdict
                    gaps = lacks(record.written.status)
        stored = StoredRun.read(verdict.to_json(), self._environment)
        summary = [*map(clean, gaps), *terminal.summary_lines(stored)]
        self._notify(run.declared, word, session.exitstatus, summary, run.folder)
        if record is not None and record.written is not None:
            if progress.verbose:
                closing_summary.tell_notes(progress, stored, estimate)
            conclude_with_record(progress, run, stored, sealed, record.written)
            return
        closing_summary.conclude(progress, run, verdict, estimate, sealed, stored)
        if record is not None:
            record.tell_trouble(progress)

    def _ends_with_record(self, run: Run, verdict: Verdict) -> bool:
        """Return whether the record follows the run. It must not hide how to heal the site or to finish an update."""
        if run.declared.updating and not closing_summary.has_finished_update(run, verdict):
            return False
        is_orderly = self._exit_reason == "finished" and verdict.exit_code != closing_summary.DIRTY
        return is_orderly and self._selected.preset.ends_with_record

    def _notify(
        self, inventory: InventoryFile, verdict: str, exit_code: int, summary: list[str], folder: Path | None = None
    ) -> None:
        if trouble := notify_verdict(inventory, verdict, exit_code, summary, folder):
            self._progress.prose(f"warning: the verdict wasn't passed on: {trouble}", "yellow")

    def _write_other_reports(self, session: pytest.Session, run: Run, run_folder: RunFolder) -> Generator[None]:
        """Yield inside pytest's hook, so that the other plugins write their reports, and handle their errors.

        Raises:
            Unrecorded: the disk is full or read-only.
        """
        try:
            yield
        except Exception as error:  # another plugin's report went wrong
            if isinstance(error, OSError) and error.errno in NO_ROOM:
                torn = ", ".join(run_folder.remove_torn(run.folder))
                what = error.filename or f"{run.folder}: {torn or 'a report'}"
                raise Unrecorded(f"{what}: cannot be written: {error.strerror}") from error
            self._config.notify_exception(pytest.ExceptionInfo.from_current())
            session.exitstatus = pytest.ExitCode.INTERNAL_ERROR

    def _close(self, session: pytest.Session, run: Run, run_folder: RunFolder) -> Verdict:
        """End the journal, write the verdict and our reports, and set the exit code."""
        not_run = [test.id for test in suite_tests(session.items) if test.id not in self._outcomes.begun]
        reason = "stopped" if not_run and self._exit_reason == "finished" else self._exit_reason
        why = (run.over or _why_stopped(session)) if reason == "stopped" else None
        with self._progress.ending():
            verdict = self._verdict = run.close(reason, not_run, why)
        self._renewals += unknown_certificates(run.site)
        arguments = [str(word) for word in self._config.invocation_params.args]
        if self._ends_with_record(run, verdict):
            self._coming_record = ComingRecord(run.declared.path, given_key(self._config))
        nights = 0
        if self._selected.preset.ends_with_record and not run.declared.updating:
            has_closed = (run.time_left or 0) < 0 and self._exit_reason == "finished"
            tests = suite_tests(session.items)
            planned = self._outcomes.estimate.each
            nights = nights_left(verdict, tests, planned, has_closed=has_closed)
        outlook = partial(closing_summary.outlook, self._progress, run, verdict, arguments, self._coming_record, nights)
        self._entries.add_verdict(read_verdict(verdict.to_json()))  # first, because the disk may be full
        self._environment = run_folder.write(
            run, verdict, LiveClock().now().iso(), lambda: self._with_notices(outlook(), verdict, run_folder)
        )
        stored = self._end.run = StoredRun.read(verdict.to_json(), self._environment)
        self._end.notices = stored.environment.notices
        self._entries.add_notices(stored.environment.notices)
        if self._coming_record is not None and stored.completeness is not None:
            self._entries.add_record(stored.verdict, stored.completeness)
        summary = self._config.stash[closing_summary.SUMMARY] = summarise(stored)
        self._entries.add_summary(summary)
        # pytest's codes for an interruption or an error stay, unless the site is dirty
        if verdict.exit_code == closing_summary.DIRTY or session.exitstatus not in KEPT:
            session.exitstatus = self._exit_code(verdict, stored.environment.notices)
        return verdict

    def _with_notices(self, outlook: dict[str, Any], verdict: Verdict, run_folder: RunFolder) -> dict[str, Any]:
        """Return these keys of environment.json, and the notices that follow from them."""
        run = StoredRun.read(verdict.to_json(), outlook | {"comparison": run_folder.comparison})
        notices = job_words.notices(self._fails_on, self._renewals, run)
        return outlook | {"notices": [notice.to_json() for notice in notices]}

    def _exit_code(self, verdict: Verdict, notices: Sequence[Notice]) -> int:
        """Return the verdict's exit code, unless other tests have failed or a notice must reach somebody."""
        if verdict.exit_code == closing_summary.DIRTY:
            return verdict.exit_code
        if self._outcomes.others_failed or self._selected.not_all_collected:
            return FAILED
        if verdict.exit_code == 0 and verdict.unheard:  # we can't tell whether our restart has left a VM down
            return closing_summary.CANT_TELL
        return verdict.exit_code or job_words.exit_code_of(notices)

    @pytest.hookimpl(tryfirst=True)
    def pytest_unconfigure(self) -> None:
        """Close the terminal, and let withdrawn reporters end like the others."""
        self._prompt.close()
        if self._run_folder is not None:
            self._run_folder.restore()
