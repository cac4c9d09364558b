"""A run on one site: open it, run its tests one by one, and close it."""

import contextlib
import secrets
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from pytest_pveha.base.clock import SECOND, Clock
from pytest_pveha.base.errors import (
    HealFailed,
    PreflightRefused,
    PvehaError,
    SiteDirty,
    SiteError,
    StopAsked,
    Unrecorded,
    UnsafeTarget,
)
from pytest_pveha.base.passes import Pass
from pytest_pveha.base.sealed_folders import CHANGES
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.handles.change_log import ChangeLog
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.logbook.evidence.manifest import digest
from pytest_pveha.logbook.kinds import GateLine, Note, RunClose, SnapshotLine, TestClose, TestOpen, UpdatedSoftware
from pytest_pveha.logbook.later_heals import read_with_heals
from pytest_pveha.logbook.open_runs import awaited_node, lost_offers
from pytest_pveha.logbook.operator_questions import OperatorInbox
from pytest_pveha.logbook.supervisor_log import take as take_lease
from pytest_pveha.observe.alerts import AlertListener
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.questions import Contact, Terminal
from pytest_pveha.observe.site_facts.guest_systems import guest_systems
from pytest_pveha.observe.site_facts.migration_versions import software_at_opening
from pytest_pveha.observe.site_facts.reachable import try_api_ports
from pytest_pveha.observe.site_facts.renewals import require_lasting_token
from pytest_pveha.observe.state import at_the_end, software
from pytest_pveha.observe.state.snapshot import Snapshot, take_with_retries
from pytest_pveha.readiness.check import CheckResult
from pytest_pveha.readiness.silent_nodes import each_node_asked
from pytest_pveha.results.history import History
from pytest_pveha.run import closing, earlier_offers
from pytest_pveha.run.assignment import Plan
from pytest_pveha.run.backup_jobs import own_job_within, wait_for_backups
from pytest_pveha.run.cluster_hold import ClusterHold
from pytest_pveha.run.direct_changes import DirectChanges
from pytest_pveha.run.forecast.seen_starts import correct_waits
from pytest_pveha.run.found_guests import with_found_guests
from pytest_pveha.run.gate import Gate
from pytest_pveha.run.guard import Guard
from pytest_pveha.run.heal_register import HealRegister
from pytest_pveha.run.opening import history_line, opening_line, read_versions, write_outlook
from pytest_pveha.run.permission import Permission
from pytest_pveha.run.preparation import Stage
from pytest_pveha.run.preparation.cables import Cables
from pytest_pveha.run.ready_checks import ask_readiness
from pytest_pveha.run.run_journal import RunJournal, writing_for
from pytest_pveha.run.run_list import ListedRun
from pytest_pveha.run.site_access import SiteAccess
from pytest_pveha.run.site_states import SiteStates, first_snapshot, shared_snapshot, wait_for_moving_services
from pytest_pveha.run.stop_requests import StopRequests
from pytest_pveha.run.update_steering import Steering, without_changes
from pytest_pveha.scenario.copy_groups.restore_speed import RestoreSpeed
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.played_events import Event, Happening
from pytest_pveha.scenario.roles import NodeChooser
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.staging.healing.lost_services import require_services_back
from pytest_pveha.staging.healing.site_as_found import heal_site
from pytest_pveha.staging.moves.late_comparison import compare_restarted
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.undo import require_undone
from pytest_pveha.terms.estimates import longest
from pytest_pveha.terms.finding import Finding, carrying, in_words, some
from pytest_pveha.terms.guest_os import identities
from pytest_pveha.terms.pasteable_paths import shell_word
from pytest_pveha.terms.refusals import LEFT_OVER, RUN_ENDED, refusal
from pytest_pveha.terms.run_plan import Price
from pytest_pveha.terms.updates import WATCH

FINAL_HEALS = 2
"""How often the end of a run heals a site that differs again at the next look."""


class Run:
    """A run in progress.

    pytest's hooks call ``open`` first and ``close`` last. For each test they call ``begin`` and ``declare``,
    ``refuse_destructive`` if the test breaks something, ``run`` for its scenario, and then ``finish`` and ``end``.
    """

    def __init__(
        self,
        inventory: InventoryFile,
        reports: Path,
        tell: Callable[[str, str], None],
        terminal: Terminal | None = None,
    ) -> None:
        """``tell`` reports progress; see ``Observer``."""
        self.expected = 0.0
        """Seconds that the present test is estimated to take, with its event."""
        self.declared = inventory
        """The inventory. ``open`` adds the guests that its rules select."""
        self.tell = tell
        self._reports = reports
        self._terminal = terminal
        self._access = SiteAccess(inventory)
        self._journal: RunJournal | None = None
        self._change_log: ChangeLog | None = None
        self._register: HealRegister | None = None
        self._cluster_lease: ClusterHold | None = None
        self._cleanups = contextlib.ExitStack()
        self._gate_results: list[CheckResult] | None = None
        self._scenario: Scenario | None = None
        self._alerts: AlertListener | None = None
        self._shared_pass: Pass | None = None
        """The pass of readiness tests that follow each other; None in a test that may break something."""
        self.events: dict[str, Happening] = {}
        """The events of this run by id."""
        self.restore_speed = RestoreSpeed()
        self.cast = NodeChooser()
        """Remembers which nodes have played which roles, so that they take turns."""
        self.steering = Steering()
        """Hooks that do nothing, unless ``pveha update`` replaces them."""
        self._end_reason = ""
        """Why no further destructive test may begin."""
        self._culprit = ""
        """The first test that left the site dirty, or did more harm than it was meant to."""
        self._stop_reason = ""
        """Why the run was told to stop."""
        self.was_asked_to_stop = False
        """Whether the run has noticed a ``pveha stop``, or the end of the consent's window."""
        self._is_listed = False
        """Whether the cluster's list of runs has this run."""
        self.dirty = False
        """Whether a fault of this run may still be active."""

    # --- opening -----------------------------------------------------------------------------------------------

    def open(self, plan: Plan, approval: Mapping[str, str] | None = None) -> None:
        """Take the site's lease, and record the site's state in a new journal.

        After any error, the lease and the connections are released, and the journal is withdrawn.

        Args:
            approval: who signed the plan as a second person, and with which key, for the journal.

        Raises:
            SiteBusy, SiteDirty: another run is on the site, or left it unhealed.
            SiteError: the site does not answer.
            UnsafeTarget: the site is another cluster than the inventory names.
        """
        self.asked = plan
        self.declared = with_found_guests(self.declared)
        take_lease(self._access.lease, self._access.open_runs)
        try:
            self._refuse_dirty()
            self.site: Site = self._access.enter(self.declared)
            self.clock: Clock = self.site.clock
            self._create_folder()
            self._create_observer()
            try_api_ports(self.clock, self.site.nodes)
            cached_reads = self._take_first_snapshot()
            if self._only_watches_update:
                self._take_cluster_lease_or_warn()
            self._guard_direct_changes()
            history = self._history_of_present_guests()
            self.guard = Guard(self.declared, self.observer, self._permission, history)
            self._create_stage()
            with cached_reads.open():
                self.versions = read_versions(self.site)
            self._write_opening(history, approval)
        except BaseException:
            self._leave(stop_simulator=True)
            if self._journal is not None:
                self._journal.withdraw()
            raise

    def _refuse_dirty(self) -> None:
        """Raise SiteDirty if an earlier run is unhealed, except for the stopped update that this run continues."""
        continued = self.asked.staging.taken_over
        for folder in self._access.open_runs.list():
            if continued is None or folder != continued.folder:
                raise SiteDirty(
                    f"{self.declared.name}: the run {folder} left something that is not healed, so nothing new "
                    f"may be broken. Type: pveha heal --inventory {shell_word(self.declared.path)}"
                )

    def _create_folder(self) -> None:
        """Give the run an id, and a folder with its journal and its log of changes."""
        self.id = secrets.token_hex(4)
        self._journal = RunJournal(self._reports / self.declared.name, self.id, self.clock)
        self.folder = self._journal.folder
        self._change_log = ChangeLog(self.site, f"run {self.id}")
        self._change_log.write_to(self.folder / CHANGES)
        self.began = self.clock.now()

    def _create_observer(self) -> None:
        """Create the observer, and the parts through which other processes can stop or heal the run."""
        self._dead_men = DeadMen(self.site, self.id)
        self._stop_requests = StopRequests(self.declared, self._access.lease, self.site, self.id)
        self._register = HealRegister(
            self.declared, self._access.open_runs, self.journal, self._dead_men, self.stop_asked
        )
        contact = Contact(OperatorInbox(self.id), self._terminal, self.stop_asked, self._register.keep_question)
        self.observer = Observer(
            self.site, self.journal.write, self.tell, contact=contact, tested=self.asked.history.ended
        )
        self._cluster_lease = ClusterHold(
            self.declared, self.site, self.id, lambda: self.observer.incident.in_force, self.observer.tolerate
        )
        self.observer.keep_lease = self._cluster_lease.lost

    def _take_first_snapshot(self) -> Pass:
        """Record the site as found, and return the pass that has cached these reads.

        Raises UnsafeTarget if the site is another cluster than the inventory names.
        """
        self.tell("looking at the cluster", "")
        self.deciding = Pass(self.clock)
        """The pass in which the next test's nodes are chosen. Its interlock has a new one."""
        self._shared_pass = Pass(self.clock)
        with self._shared_pass.open():
            self._states = SiteStates(self.declared, self.observer, self.register, first_snapshot(self.observer))
        if self.found.cluster != self.declared.model.cluster.name:
            raise UnsafeTarget(
                f"the API answers for cluster {self.found.cluster!r}, the inventory is for "
                f"{self.declared.model.cluster.name!r}: wrong endpoint, or wrong inventory. Nothing was touched."
            )
        return self._shared_pass

    def _take_cluster_lease_or_warn(self) -> None:
        """Take the cluster's lease, so that nobody injects a fault during a watched update.

        A failure only warns, because the lease needs SSH and watching doesn't.
        """
        assert self._cluster_lease is not None
        try:
            self._cluster_lease.take()
        except SiteError as error:
            self.tell("", f"warning: make sure that nobody tests this cluster during the update: {error}")

    def _guard_direct_changes(self) -> None:
        """Require consent and an undo for the changes that a test makes through a handle instead of a fault."""
        self._permission = Permission(self.declared, self.found)
        self.changes = DirectChanges(self.observer, self._permission, self.register)
        self._cleanups.enter_context(self.changes.guarded())

    def _history_of_present_guests(self) -> History:
        """Return the results of earlier runs, without those of guests whose VMID now belongs to another guest."""
        systems = guest_systems(self.site, self.asked.history.identities)
        return self.asked.history.about(identities(systems))

    def _create_stage(self) -> None:
        """Create the stage, and the list of its changes from which they are undone even if this run dies."""
        self._open_changes = OpenChanges(self.observer, self._dead_men, supervised=self.register.opened)
        self.register.changes = self._open_changes
        self._cleanups.callback(self._open_changes.timers.close)
        self.stage = Stage(
            self.declared,
            self.asked.staging,
            self._open_changes,
            self.journal,
            self.stop_asked,
            on_change=self._states.after_staging,
        )
        self.cables = Cables(
            self.asked.staging, self.stage, self._open_changes, self.guard, self._permission, self.register
        )

    def _write_opening(self, history: History, approval: Mapping[str, str] | None) -> None:
        """Begin the journal with the run's description, the history and the site as found.

        A destructive run also records its test guests, if it has any, and the forecast for a node's loss if HA
        would handle that loss.
        """
        plan = self.asked
        opening = opening_line(
            self.observer,
            self.declared,
            plan,
            run_id=self.id,
            cluster=self.found.cluster,
            versions=self.versions,
            approval=approval,
        )
        self.journal.open(opening)
        if not self.declared.updating:  # `pveha update` changes the versions, so they can't be remembered
            self.observer.found_software = software_at_opening(opening)
        history_line(self.declared, plan, history).write_to(self.journal.write)
        SnapshotLine("found", self.found.to_json()).write_to(self.journal.write)
        if not plan.destructive:
            return
        earlier_offers.take_over(self.observer, self.folder, opening, history)
        if plan.staging.guests:
            production = self.guard.production()
            production.write_to(self.journal.write)
            self.observer.granted_restarts = production.granted_restarts
        fails_over_by_ha = self.site.cluster.proxmox and self.site.standby is None
        if fails_over_by_ha and not self._only_watches_update:
            write_outlook(self.journal, self.observer, self.declared, plan, history)

    # --- the run's state ---------------------------------------------------------------------------------------

    @property
    def _only_watches_update(self) -> bool:
        """Whether this is ``pveha watch``, which measures while somebody else updates the cluster."""
        return self.asked.scope == WATCH

    @property
    def _times_the_site(self) -> bool:
        """Whether the present test does more than look. Only then are the nodes asked whether our clock stood still."""
        return self._shared_pass is None or self._only_watches_update

    @property
    def found(self) -> Snapshot:
        """The state in which the run must leave the site."""
        return self._states.found

    @property
    def found_by_test(self) -> Snapshot:
        """The state in which each test must leave the site."""
        return self._states.found_by_test

    @property
    def journal(self) -> RunJournal:
        """The run's journal, once the run is being opened."""
        assert self._journal is not None
        return self._journal

    @property
    def register(self) -> HealRegister:
        """The register from which others heal the site if this run dies."""
        assert self._register is not None
        return self._register

    @property
    def unrecorded(self) -> str:
        """Why the journal can't be written; empty if it can."""
        return self._journal.unrecorded if self._journal is not None else ""

    @property
    def in_test(self) -> bool:
        """Whether a test is under way: then a signal ends its present wait instead of the process."""
        return self._journal is not None and self._journal.test is not None

    @property
    def over(self) -> str:
        """Why the run may break nothing more; empty while it may. After a failed trial, it still restores."""
        if reason := self._end_reason or self.stage.trials.first_failure:
            return reason
        return "the cluster is dirty" if self.dirty else ""

    @property
    def time_left(self) -> float | None:
        """The seconds until the run must stop because its consent ends; None if the consent has no end."""
        return self._permission.left

    def stop(self, why: str) -> None:
        """End the run between two tests. A stopped run isn't accepted."""
        self._end_reason = why
        self._stop_reason = why

    def stop_asked(self) -> str | None:
        """Return why the run is to end now; None while it may go on."""
        if self.unrecorded:
            return self.unrecorded
        if failure := self._access.simulator_failure():
            return failure
        # Watching needs no consent, so only a person's request counts there, and not the consent's end.
        request = self._stop_requests.typed() if self._only_watches_update else self._stop_requests.reason()
        if request:
            self.was_asked_to_stop = True
            return request
        return self._cluster_lease.lost() if self._cluster_lease is not None else None

    # --- before a destructive test -----------------------------------------------------------------------------

    def announce(self, price: Price) -> None:
        """Hold the run to the plan's price, and refuse every change if that is more than the consent allows."""
        self._permission.priced(price)
        self.stage.limit_downtime(price)

    def refuse_destructive(self, takes: float = 0.0, *, only_restores: bool = False) -> None:
        """Check that a destructive test may begin, after waiting for backup jobs.

        Args:
            takes: the test's estimated duration in seconds, with healing.
            only_restores: the test moves and breaks nothing, so a failed trial doesn't cancel it.

        Raises:
            UnsafeTarget: no consent, or the test does not say what it breaks.
            SiteBusy, SiteDirty: another controller has the cluster, or left something on its nodes.
            PreflightRefused: the gate refuses all, an earlier fault wasn't healed, or the window is too short.
        """
        self.steering.before_test(takes)  # a hook for `pveha update`
        self._permission.refuse_test()
        try:
            self._prepare_site_or_refuse(takes, only_restores=only_restores)
        except PvehaError as error:
            with contextlib.suppress(Unrecorded):  # a journal that can't be written ends the run anyway
                Note(f"left to a later run: {error}", postponed=True).write_to(self.journal.write)
            raise

    def _prepare_site_or_refuse(self, takes: float, *, only_restores: bool) -> None:
        """Get the site ready for a destructive test of ``takes`` seconds, or raise if none may begin now.

        This takes the cluster's lease, checks the consent's remaining time, waits for backups, asks the gate, and
        creates the test guests. The test's own faults are checked later.
        """
        assert self._cluster_lease is not None
        self._cluster_lease.take(self.asked.staging.continued_run)
        if not self._is_listed:  # at once, so that a killed run is known too
            self._list_on_cluster()
        self._refuse_if_ended(only_restores=only_restores)
        self.observer.standstills.check()
        if only_restores:
            self.stage.return_unless_lent()
        self._permission.refuse_late(takes + self.stage.return_seconds)
        self.stage.return_for_backup(takes, self._permission.left)
        self.stage.enforce_downtime(takes)
        self.await_backups(takes)
        self.guard.takes = takes

        gate_is_new = self._gate_results is None
        gate_results = self.gate()
        self.guard.gate = Gate.of(gate_results, self.declared)
        if blockers := self.guard.gate.shut:
            message = f"the cluster isn't ready for faults: {in_words(blockers, len(blockers))}"
            raise carrying(PreflightRefused(message), *blockers)

        is_first_test = self._states.baseline is None
        if is_first_test:
            self._prepare_first_fault(gate_results if gate_is_new else ())
        self.stage.create_guests(only_restores=only_restores)
        self.steering.when_staged()  # a hook for `pveha update`
        self._permission.refuse_late(takes)  # the gate may have taken minutes

    def _refuse_if_ended(self, *, only_restores: bool) -> None:
        """Raise if the run has ended, was asked to stop, or has left the site dirty."""
        culprit = f" (see {self._culprit})" if self._culprit else ""
        failed_trial = "" if only_restores else self.stage.trials.first_failure
        if reason := self._end_reason or failed_trial:
            raise refusal(RUN_ENDED, f"the run has ended before this test{culprit}", details=reason)
        stop_reason = self.stop_asked()
        if stop_reason is not None:
            raise StopAsked(stop_reason)
        if self.dirty:
            raise refusal(LEFT_OVER, f"an earlier test left the cluster dirty{culprit}; type `pveha heal` first")

    def gate(self) -> list[CheckResult]:
        """Return the results of the readiness checks that can block faults.

        The checks run before the first destructive test, and again after a test that left the configuration changed.
        """
        if self._gate_results is not None:
            return self._gate_results
        after_faults = self._states.baseline is not None
        with writing_for(self.journal, None):
            wait_for_moving_services(self.observer)
            # the other checks only describe the site as found, and a drill asks a standby's checks itself
            only_blocking = after_faults or self.declared.model.standby is not None
            with each_node_asked(self.observer):
                results = ask_readiness(
                    self.declared, self.observer, only_blocking=only_blocking, after_faults=after_faults
                ).results
            self._gate_results = [result for result in results if result.check.blocks]
            gate_rows = [result.row for result in self._gate_results]
            other_rows = [result.row for result in results if not result.check.blocks]
            GateLine(gate_rows, other_rows).write_to(self.journal.write)
        return self._gate_results

    def _prepare_first_fault(self, fresh_results: Sequence[CheckResult]) -> None:
        """Do the work that is needed once, when the gate has admitted the first destructive test.

        ``fresh_results`` are those of readiness checks that have just run, which the baseline needn't repeat.
        """
        require_lasting_token(self.declared, self.site)
        self._compare_restarted()
        self._states.before_first_fault(fresh_results)
        self.stage.addresses = self._states.addresses
        self._listen_for_alerts()
        self._take_over_update()
        self.steering.when_ready()  # a hook for `pveha update`

    def _compare_restarted(self) -> None:
        """Make the comparisons that no step of this run or of an earlier one has finished."""
        with writing_for(self.journal, None):
            compare_restarted(self.observer)

    def _list_on_cluster(self, verdict: str = "", journal_sha256: str = "") -> None:
        """Add or update this run's entry in the list of runs that the cluster keeps."""
        assert self._cluster_lease is not None
        self._is_listed = True
        if warning := self._cluster_lease.enter(ListedRun(self.id, self.folder.name, verdict, journal_sha256)):
            self.tell("", warning)

    def _listen_for_alerts(self) -> None:
        """Record the site's alerts until the run ends, if the inventory names their source. A failure only warns."""
        if self.site.monitoring is None:
            return
        self._alerts = AlertListener(self.site.monitoring, self.clock, partial(self.journal.write_for, None))
        if trouble := self._alerts.start():
            self.tell("", f"warning: alerts can't be read, so the run can't tell whether any came: {trouble}")

    def _take_over_update(self) -> None:
        """If this run continues a stopped update, make this run responsible for undoing the update's changes."""
        update = self.asked.staging.taken_over
        if update is None:
            return
        # The site must end up without those changes. Once they are ours, the old run's timers and entry can go.
        self._states.replace_found(without_changes(self.found, update))
        self._open_changes.open(*update.changes)
        for loss in lost_offers(read_with_heals(update.folder)):
            loss.write_to(self.journal.write)
            self.observer.lost_offers.append(loss)
        DeadMen(self.site, update.run).clear()
        self._access.open_runs.remove(update.folder)

    def require_time(self, seconds: float) -> None:
        """Wait for backups, and raise PreflightRefused unless work of that length then fits into the window."""
        self._permission.refuse_late(seconds)
        self.stage.return_for_backup(seconds, self._permission.left)
        self.await_backups(seconds)

    def await_backups(self, takes: float) -> None:
        """Return when no backup runs, and none begins within so many seconds; see ``wait_for_backups``."""
        wait_for_backups(self.observer, takes, self._permission.left, self.stop_asked)

    def await_own_backup(self, node: str, away_for: float) -> None:
        """Wait for a job of that node alone, if it would begin in the seconds for which its guests will be away.

        If the window has no time for that, the tests begin, and the guests return between two of them.
        """
        if own_job_within(self.observer, node, longest(away_for)) is not None:
            with self.observer.tolerating(f"{node} is tested before its backup job", PreflightRefused):
                self.await_backups(away_for)

    # --- one test ----------------------------------------------------------------------------------------------

    def begin(self, test: str, title: str, expected: float, roles: dict[str, str] | None = None) -> None:
        """Open the test in the journal. Called again when its roles are known."""
        if test != self.journal.test:
            self.deciding = Pass(self.clock)  # an error that the last test met must not decide about this one
        self.journal.test = test
        self.expected = expected
        TestOpen(test, title, roles or {}, expected).write_to(self.journal.write)
        if self._only_watches_update:  # its test has no scenario
            self.observer.standstills.begin(test)

    def declare(self, declared: Declared | None) -> None:
        """Allow only the faults that the current test's marker names. None allows no fault.

        Consecutive tests without faults share their cached reads. A destructive test discards that cache.
        """
        self._heal_after_teardown()
        self._permission.declare(declared)
        self.changes.declared = declared
        if declared is not None:
            self._shared_pass = None
        elif self._shared_pass is None:
            self._shared_pass = Pass(self.clock)

    @contextlib.contextmanager
    def happening(self, event: Happening, kind: Event) -> Iterator[None]:
        """Write journal lines under the event's id instead of the test's while the block runs."""
        with writing_for(self.journal, event.id):
            TestOpen(event.id, kind.title, {}, self.expected, event=True).write_to(self.journal.write)
            yield

    def run(self, objectives: Objectives, *, keep_going: bool = False) -> Scenario:
        """Create the scenario of the current test or event, with these objectives.

        Args:
            keep_going: go on after an expectation that is not met.
        """
        if self.journal.test is not None:
            self.observer.standstills.begin(self.journal.test, ask_nodes=self._times_the_site)
        simulator = self.declared.model.simulator
        self._scenario = Scenario(
            self.observer,
            found=self.found_by_test,
            before=self._look_before_test(),
            objectives=objectives,
            register=self.register,
            dead_men=self._dead_men,
            guard=self.guard,
            seed=simulator.seed if simulator else 1,
            as_before=self._states.baseline,
            addresses=self._states.addresses,
            keep_going=keep_going,
            shared=self._shared_pass,
            meanwhile=self.stage.early_trials,
        )
        return self._scenario

    def _look_before_test(self) -> Snapshot:
        """Return the site's current state. Consecutive readiness tests share one snapshot."""
        if self._shared_pass is not None:
            with contextlib.suppress(SiteError), self._shared_pass.open():
                return shared_snapshot(self.observer)
        return take_with_retries(self.observer)

    def finish(self) -> None:
        """End the test's scenario, and undo the changes that the test made directly through handles.

        After such changes the site must return to its state before the test. Otherwise this raises HealFailed, and the
        run stays registered for ``pveha heal``.
        """
        if not self.changes.touched:
            self._finish_scenario()
            return
        self.changes.touched = False
        try:
            try:
                self.changes.undo()
            finally:
                self._finish_scenario()
            heal_site(self.observer, self.found_by_test, self.declared.model.objectives.settle)
        except HealFailed:
            self.register.keep()  # the scenario may have closed the register's entry
            raise
        Note("what the test itself changed is undone", undone=True).write_to(self.journal.write)
        self.register.closed()

    def _finish_scenario(self) -> None:
        """Finish the scenario, if there is one. A configuration that it leaves changed is the next test's start."""
        scenario = self._scenario
        if scenario is None:
            return
        self._scenario = None
        try:
            scenario.finish()
        finally:
            if scenario.left_changed:
                self._gate_results = None  # new checks decide whether further faults are allowed
                self._states.accept_configuration()

    def _heal_after_teardown(self) -> None:
        """Undo the changes that the last test's fixtures made in their teardown."""
        if self.changes.touched:
            with self._dirty_unless_healed():
                self.finish()

    @contextlib.contextmanager
    def _dirty_unless_healed(self) -> Iterator[None]:
        """If healing fails outside a test, forbid further faults, and say so to the judge and on the terminal."""
        try:
            yield
        except HealFailed as error:
            self.dirty = True
            Note(str(error), unhealed=True).write_to(self.journal.write)
            self.tell("", str(error))

    def end(self, test: str, outcome: str, error: str | None, reason: str, findings: Sequence[Finding] = ()) -> None:
        """Close the test in the journal, and note whether its error ends the run."""
        self.observer.standstills.end(test, ask_nodes=self._times_the_site)
        if self.journal.test == test:
            with contextlib.suppress(Unrecorded):  # a journal that can't be written ends the run anyway
                TestClose(outcome, error, reason, findings).write_to(self.journal.write)
            self.journal.test = None
        self._permission.declare(Declared())  # the test's marker no longer applies

        if error == "HealFailed":
            self.dirty = True
            self._culprit = self._culprit or test
        elif error in ("HarmSeen", "WrongMachine"):
            self._end_reason = reason
            self._culprit = self._culprit or test
        elif error == "StopAsked":
            self.stop(reason)
        if not self._end_reason:
            self._end_reason = self.stage.harm_by_moves

    def record_late_failure(self, test: str, error: str, reason: str) -> None:
        """Record that a finished test failed afterwards, as in its teardown. Such a test isn't accepted."""
        with contextlib.suppress(Unrecorded):
            self.journal.write_for(test, TestClose.KIND, TestClose("error", error, reason).to_json())

    def verdict_of(self, test: str) -> dict[str, Any] | None:
        """Judge that test by its own lines; None if it has none."""
        return self.journal.verdict_of(test)

    # --- closing -----------------------------------------------------------------------------------------------

    @property
    def registered(self) -> bool:
        """Whether `pveha heal` has something to do for this run: heal, or complete its record."""
        return self.folder.resolve() in self._access.open_runs.list()

    def close(self, exit_reason: str, not_run: list[str], why: str | None = None) -> Verdict:
        """Compare the site with how it was found, complete the journal, and leave the site.

        Args:
            why: the reason for which tests didn't run, unless ``stop`` has given one.

        Raises:
            Unrecorded: the journal ends early. The site was left all the same.
        """
        with self.observer.tolerating("the cluster wasn't compared at the end", PvehaError), self.clock.shielded():
            self._restore_and_compare(exit_reason)
        self._stop_listening()
        try:
            return self._close_journal(exit_reason, not_run, why)
        finally:  # also if nothing more can be written
            # An unhealed simulated site keeps running for `pveha heal`.
            self._leave(stop_simulator=not (self._access.open_runs.list() or self.unrecorded))

    def _restore_and_compare(self, exit_reason: str) -> None:
        """Undo the run's changes, and record how the site then differs from the state as found."""
        try:
            self.observer.standstills.check(ask_nodes=self._times_the_site)
            self._heal_after_teardown()
            ended_normally = exit_reason == "finished" and not self.over
            checks = closing.final_checks(self._states.baseline, ended_normally=ended_normally)
        finally:
            leftovers = self._clear_stage()
        self.steering.when_cleared()  # a hook for `pveha update`
        if self.declared.updating:
            UpdatedSoftware(read_versions(self.site), software.read(self.observer)).write_to(self.journal.write)

        lines = self.journal.lines
        late_losses: list[Finding] = []
        if self._only_watches_update:
            left, comparison = self._compare(hit=None)
            comparison = closing.as_work_of_update(comparison, closing.software_changes(self.observer, self.journal))
        elif closing.has_changed_site(lines):
            left, comparison = self._compare_until_healed()
            comparison, late_losses = closing.sort_losses(comparison, lines, self.declared.levels)
            self.steering.when_compared(left, comparison)
        else:
            left, comparison = self._compare(hit=None)
            comparison = closing.as_work_of_others(comparison)

        if not self.dirty:  # otherwise people must learn that at once, and their heal compares
            self._compare_restarted()
            self._require_services_back()
            if exit_reason == "finished" and self.asked.staging.reuses_trials:  # an acceptance that spares production
                correct_waits(self.observer, self.journal.lines)

        still_open = [change.told(self.clock.now().utc / SECOND) for change in self._open_changes.lines]
        line = closing.left_line(self.observer, self._states, left, comparison, [*still_open, *leftovers], checks)
        findings = [*late_losses, *closing.final_warnings(comparison, leftovers)]
        replace(line, findings=findings).write_to(self.journal.write)

    def _require_services_back(self) -> None:
        """Leave the run dirty and on the register if a service that our restart has lost is still missing."""
        with writing_for(self.journal, None), self.observer.deferring_journal_errors(), self._dirty_unless_healed():
            try:
                require_services_back(self.observer)
            except HealFailed:
                with self.observer.tolerating("the nodes may not know of the lost service", PreflightRefused):
                    self.register.keep()
                raise

    def _compare(self, hit: Collection[str] | None) -> tuple[Snapshot, at_the_end.WhatDiffers]:
        """Return the site's present state, and how it differs from the state as found."""
        left = take_with_retries(self.observer, settings_too=True)
        found = self.steering.to_compare(self.found)
        unrestored_guests = {change.sid for change in self._open_changes}
        return left, at_the_end.compare(self.observer, found, left, unrestored_guests, hit)

    def _compare_until_healed(self) -> tuple[Snapshot, at_the_end.WhatDiffers]:
        """Compare the site, and heal it up to ``FINAL_HEALS`` times while it differs. Return the last comparison.

        One look decides nothing, because it may meet a colleague's migration or a lost reply.
        """
        hit = closing.blamed_nodes(self.journal.lines)
        left, comparison = self._compare(hit)
        heals = 0
        while comparison.unhealed and not self.dirty and not self._open_changes:
            with self.observer.deferring_journal_errors(), self._dirty_unless_healed():
                with self.observer.tolerating("the nodes may not know that the cluster must be healed", SiteError):
                    self.register.keep()
                if heals == FINAL_HEALS:
                    raise HealFailed(
                        f"the cluster is DIRTY: it doesn't stay as it was found. "
                        f"Last seen: {some(comparison.unhealed)}. Repair it by hand, then type `pveha heal`."
                    )
                heals += 1
                self._heal_to_found()
            left, comparison = self._compare(hit)
        return left, comparison

    def _heal_to_found(self) -> None:
        """Wait until the site is as the run found it, and take the run off the register. Raises HealFailed."""
        heal_site(self.observer, self.found, self.declared.model.objectives.settle)
        self.register.closed()

    def _clear_stage(self) -> list[str]:
        """Try every undo, however the run ends. Return a description of each leftover under the test guests' VMIDs."""
        leftovers: list[str] = []
        if not self._open_changes:
            return leftovers
        with self.observer.deferring_journal_errors(), self._dirty_unless_healed():
            leftovers = self.stage.clear(dirty=self.dirty)
            # A stopped `pveha update` keeps guests off its unchecked node on purpose. That is no failed undo.
            if not awaited_node(self._open_changes.lines):
                require_undone(self._open_changes)
            if not self.dirty and not self._open_changes:
                self._heal_to_found()
        return leftovers

    def _close_journal(self, exit_reason: str, not_run: list[str], why: str | None) -> Verdict:
        """Write the journal's last line, judge the run, and enter the verdict in the cluster's list of runs."""
        stop_reason = ""
        if exit_reason in ("finished", "stopped"):
            stop_reason = self._stop_reason or self._access.simulator_failure() or why or ""
        if stop_reason:
            exit_reason = "stopped"
        last_line = RunClose(exit_reason, not_run, self.observer.waited, self.observer.watched, stop_reason)
        last_line.write_to(self.journal.write)
        self.journal.close()
        if self.unrecorded:
            raise Unrecorded(self.unrecorded)

        verdict = self.journal.judged()
        if self._is_listed:
            self._list_on_cluster(verdict.verdict, digest(self.folder / "journal.jsonl"))
        # the log of changes names each BMC's model and firmware
        if exit_reason == "finished" and self._change_log is not None:
            self._change_log.ask_other_bmcs()
        return verdict

    def _stop_listening(self) -> None:
        """Stop recording the site's alerts. Neither an error nor a signal interrupts the run's cleanup here."""
        if self._alerts is not None:
            with contextlib.suppress(PvehaError), self.clock.shielded():
                self._alerts.stop()

    def _leave(self, *, stop_simulator: bool) -> None:
        """Release everything that the run holds, however far ``open`` has come."""
        self._cleanups.close()
        self._stop_listening()
        if self._register is not None:
            self._register.dismiss()
        if self._cluster_lease is not None and (warning := self._cluster_lease.give_back()):
            self.tell("", warning)
        if self._change_log is not None:
            for warning in self._change_log.close():
                self.tell("", warning)
        self._access.leave(stop_simulator=stop_simulator)
