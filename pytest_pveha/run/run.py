"""A run on one site: open it, run its tests one by one, and close it."""

from __future__ import annotations

import contextlib
import os
import secrets
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from pytest_pveha import __version__
from pytest_pveha.build import build
from pytest_pveha.clock import SECOND, Clock, LiveClock
from pytest_pveha.errors import (
    CantTell,
    HealFailed,
    NotMet,
    PreflightRefused,
    PvehaError,
    SiteDirty,
    SiteError,
    StopAsked,
    Unrecorded,
    UnsafeTarget,
)
from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.handles.change_log import ChangeLog
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.sim_client.process import Embedded, start_or_attach
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.verdict import Verdict
from pytest_pveha.observe.alerts import AlertListener
from pytest_pveha.observe.answer import yes
from pytest_pveha.observe.condition import ask, wait_until
from pytest_pveha.observe.ha import all_known, nobody_moves
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.questions import Contact, Terminal
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.guest_systems import guest_systems, identities
from pytest_pveha.observe.site_facts.renewals import require_lasting_token
from pytest_pveha.observe.site_facts.routes import software_at_opening
from pytest_pveha.observe.state import at_the_end, configuration, software
from pytest_pveha.observe.state.addresses import Addresses
from pytest_pveha.observe.state.snapshot import (
    Snapshot,
    by_others,
    differences,
    take,
    take_with_retries,
    with_settings,
)
from pytest_pveha.observe.watchers.agents import by_process_without_agent
from pytest_pveha.passes import Pass, once_per_pass, one_pass
from pytest_pveha.readiness.again import NOT_AS_READY
from pytest_pveha.readiness.check import CheckResult
from pytest_pveha.readiness.checks import run_checks
from pytest_pveha.readiness.silent import each_node_asked
from pytest_pveha.record.evidence.manifest import digest
from pytest_pveha.record.healer import take as take_lease
from pytest_pveha.record.journal import of_kind
from pytest_pveha.record.kinds import (
    Draw,
    EarlierRuns,
    GateLine,
    HistoryLine,
    LastRestore,
    ListedTest,
    Note,
    Provable,
    Readiness,
    RecordedApproval,
    RunClose,
    RunOpen,
    SnapshotLine,
    TestClose,
    TestOpen,
    UpdatedSoftware,
)
from pytest_pveha.record.lease import Lease
from pytest_pveha.record.open_runs import OpenRuns, awaited_node, open_runs
from pytest_pveha.record.operator_questions import OperatorInbox
from pytest_pveha.results.comparison.changes import updates
from pytest_pveha.results.history import History
from pytest_pveha.results.history.restores import last_restores
from pytest_pveha.results.history.software import software_of
from pytest_pveha.run.assignment import Plan
from pytest_pveha.run.backup_jobs import wait_for_backups
from pytest_pveha.run.cluster_hold import ClusterHold
from pytest_pveha.run.direct_changes import DirectChanges
from pytest_pveha.run.forecast.outlook import outlook
from pytest_pveha.run.found_guests import with_found_guests
from pytest_pveha.run.gate import Gate
from pytest_pveha.run.guard import Guard
from pytest_pveha.run.heal_register import HealRegister
from pytest_pveha.run.permission import Permission
from pytest_pveha.run.ready_checks import other_checks
from pytest_pveha.run.run_journal import RunJournal
from pytest_pveha.run.run_list import ListedRun
from pytest_pveha.run.stage import Stage
from pytest_pveha.run.steering import Steering, without_changes
from pytest_pveha.run.stop_requests import StopRequests
from pytest_pveha.scenario.as_before import Baseline
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.objectives import Objectives, as_json
from pytest_pveha.scenario.played_events import Event, Happening
from pytest_pveha.scenario.roles import NodeChooser
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.staging.healing.site_as_found import heal_site
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.undo import require_undone
from pytest_pveha.terms.finding import Finding, carrying, in_words
from pytest_pveha.terms.found_guests import found_to_json
from pytest_pveha.terms.pasting import shell_word
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.refusals import LEFT_OVER, RUN_ENDED, refusal
from pytest_pveha.terms.sealed import CHANGES
from pytest_pveha.terms.updates import WATCH

ARRIVES = 600.0
"""Seconds to wait before the first destructive test for HA services that are moving or starting."""

TAKES_IN = 45.0
"""Seconds to wait for HA to pick up a new resource. The master needs one round for that, and another one to stop it if
it is to be stopped (10 s each, measured). For the first resource, a master must be elected first."""

BROADCAST = 12.0
"""Seconds in which the cluster learns of a guest's start or stop: pvestatd tells it every 10 s."""


def _running(site: Snapshot) -> dict[str, str]:
    places = {sid: Placement.of(place) for sid, place in sorted(site.guests.items())}
    return {sid: place.node for sid, place in places.items() if place.state == "running"}


class Run:
    """A run in progress: the site, its journal, and the gate before anything destructive."""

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
        self.tell = tell
        self._reports = reports
        self._terminal = terminal
        self._lease = Lease(inventory.key)
        self._runs: OpenRuns = open_runs(inventory.key, os.environ)
        self._embedded: Embedded | None = None
        self._journal: RunJournal | None = None
        self._change_log: ChangeLog | None = None
        self._register: HealRegister | None = None
        self._hold: ClusterHold | None = None
        self._guarded = contextlib.ExitStack()
        self._gate: list[CheckResult] | None = None
        self._addresses: Addresses | None = None
        self._as_before: Baseline | None = None
        self._scenario: Scenario | None = None
        self._alerts: AlertListener | None = None
        self._shared: Pass | None = None
        """The pass of readiness tests that follow each other; None in a test that may break something."""
        self.events: dict[str, Happening] = {}
        """The events of this run by id."""
        self.cast = NodeChooser()
        self.steering = Steering()
        self._over = ""
        self._culprit = ""
        """The first test that left the site dirty, or did more harm than it was meant to."""
        self._stopped = ""
        self._listed = False
        self.dirty = False
        """Whether a fault of this run may still be active."""

    # --- opening -----------------------------------------------------------------------------------------------

    def open(self, plan: Plan, approval: Mapping[str, str] | None = None) -> None:
        """Take the site's lease, and record the site's state in a new journal.

        Args:
            approval: who signed the plan as a second person, and with which key, for the journal.

        Raises:
            SiteBusy, SiteDirty: another run is on the site, or left it unhealed.
            SiteError: the site does not answer.
        """
        self.asked = plan
        self.declared = with_found_guests(self.declared)
        take_lease(self._lease, self._runs)
        try:
            self._refuse_dirty()
            self.clock, bound = self._enter()
            self.site: Site = connect(bound, self.clock)
            self.site = by_process_without_agent(self.site)
            self._begin(plan, approval)
        except BaseException:
            self._leave(stop_site=True)
            if self._journal is not None:
                self._journal.withdraw()
            raise

    def _refuse_dirty(self) -> None:
        left = self._runs.list()
        if (continued := self.asked.staging.taken_over) is not None:
            left = [folder for folder in left if folder != continued.folder]
        if left:
            raise SiteDirty(
                f"site {self.declared.name}: the run {left[0]} left something that is not healed, so nothing new may "
                f"be broken. Type: pveha heal --inventory {shell_word(self.declared.path)}"
            )

    def _enter(self) -> tuple[Clock, InventoryFile]:
        if not self.declared.simulated:
            return LiveClock(), self.declared
        self._embedded = start_or_attach(self.declared)
        return self._embedded.clock(), self._embedded.inventory

    def _begin(self, plan: Plan, approval: Mapping[str, str] | None) -> None:
        self.id = secrets.token_hex(4)
        self._journal = journal = RunJournal(self._reports / self.declared.name, self.id, self.clock)
        self.folder = journal.folder
        self._change_log = ChangeLog(self.site, f"run {self.id}")
        self._change_log.write_to(self.folder / CHANGES)
        self.began = self.clock.now()
        self._dead_men = DeadMen(self.site, self.id)
        self._stop_requests = StopRequests(self.declared, self._lease, self.site, self.id)
        self._register = HealRegister(self.declared, self._runs, journal, self._dead_men, self.stop_asked)
        contact = Contact(OperatorInbox(self.id), self._terminal, self.stop_asked, self._register.keep_question)
        self.observer = Observer(self.site, journal.write, self.tell, contact=contact, tested=plan.history.ended)
        self._hold = ClusterHold(
            self.declared, self.site, self.id, lambda: self.observer.incident.in_force, self.observer.tolerate
        )
        self.observer.keep_lease = self._hold.lost
        self.tell("looking at the site", "")
        self.deciding = Pass(self.clock)
        """The pass in which the next test's nodes are chosen. Its interlock has a new one."""
        self._shared = Pass(self.clock)
        with self._shared.open():
            self._wait_for_new_resources()
            self._see(with_settings(self.observer, once_per_pass(take, partial(take, self.observer))))
        if self.found.cluster != self.declared.model.cluster.name:
            raise UnsafeTarget(
                f"the site answers for cluster {self.found.cluster!r}, the inventory is for "
                f"{self.declared.model.cluster.name!r}: wrong endpoint, or wrong inventory. Nothing was touched."
            )
        if plan.scope == WATCH:
            self._hold_for_update()
        self._permission = Permission(self.declared, self.found)
        self.changes = DirectChanges(self.observer, self._permission, self._register)
        self._guarded.enter_context(self.changes.guarded())
        history = plan.history.about(identities(guest_systems(self.site, plan.history.identities)))
        self.guard = Guard(self.declared, self.observer, self._permission, history)
        self._open_changes = changes = OpenChanges(self.observer, self._dead_men, supervised=self._register.opened)
        self._register.changes = changes
        self._guarded.callback(changes.timers.close)
        self.stage = Stage(self.declared, plan.staging, changes, journal, self.stop_asked, self._staged)
        with self._shared.open():
            self.versions = self._read_versions()
        journal.open(
            opening := RunOpen(
                run=self.id,
                site=self.declared.name,
                simulated=self.declared.simulated,
                proxmox=self.site.cluster.proxmox,
                cluster=self.found.cluster,
                pveha=__version__,
                build=build(),
                pve=self.versions,
                software=software.read(self.observer),
                inventory_sha256=self.declared.sha256,
                scope=plan.scope,
                partial=bool(plan.not_selected),
                selected=ListedTest.each(plan.selected),
                not_selected=ListedTest.each(plan.not_selected),
                not_applicable=ListedTest.each(plan.not_applicable),
                waived=ListedTest.each(plan.waived),
                unprovable=ListedTest.each(plan.unprovable),
                not_asked=ListedTest.each([*plan.not_asked, *plan.not_granted]),
                without_turn=plan.staging.without_turn,
                objectives=as_json(self.declared),
                guests=found_to_json(self.declared.found),
                guests_before=found_to_json(plan.history.guests(when_tested=True)),
                levels=self.declared.levels.to_json(),
                approval=None if approval is None else RecordedApproval.from_json(approval),
                campaign=None if plan.draw is None else Draw.from_json(plan.draw),
            )
        )
        if not self.declared.updating:
            self.observer.found_software = software_at_opening(opening)
        earlier, restores = EarlierRuns.from_json(history.to_json()), _proven_restores(self.declared, history)
        HistoryLine(earlier, Provable.each(plan.wanted), restores).write_to(journal.write)
        SnapshotLine("found", self.found.to_json()).write_to(journal.write)
        if plan.destructive and plan.staging.guests:
            self.guard.production().write_to(journal.write)
        if plan.destructive and plan.scope != WATCH and self.site.cluster.proxmox and self.site.standby is None:
            self._write_outlook(plan, history)

    def _write_outlook(self, plan: Plan, history: History) -> None:
        rto = Objectives(self.declared, "power_loss_of_one_node").rto
        rtos = {guest.sid: rto.of(guest) for guest in self.site.guests}
        test_guests = {guest.sid: guest.storage for guest in plan.staging.guests}
        with self.observer.tolerating("the run has no outlook", SiteError), one_pass(self.clock):
            outlook(ClusterState(self.site), rtos, test_guests, history.times).write_to(self.journal.write)

    def _hold_for_update(self) -> None:
        """Keep an update and the faults of other users apart. A watch needs no SSH, so it can do without the lease."""
        assert self._hold is not None
        try:
            self._hold.take()
        except SiteError as error:
            self.tell("", f"warning: make sure that nobody tests this site during the update: {error}")

    def _read_versions(self) -> dict[str, str]:
        site = self.site
        versions = site.versions()
        return {name: versions.get(name, "unknown") for name in site.nodes.names}

    def _wait_for_new_resources(self) -> None:
        """Wait until HA manages all new resources. Otherwise they would count as changes during the run."""
        known = all_known()
        if ask(known.ask, self.observer).verdict == "no":
            with contextlib.suppress(NotMet, CantTell):  # the gate says why
                wait_until(known, TAKES_IN, self.observer)

    def _see(self, found: Snapshot) -> None:
        """Remember the state in which each test must leave the site."""
        self.found = self.found_by_test = found
        self.register.found(found)

    # --- the record ----------------------------------------------------------------------------------------------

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

    # --- tests -------------------------------------------------------------------------------------------------

    def gate(self) -> list[CheckResult]:
        """Run the readiness checks, once a run, before the first destructive test; return those that block."""
        if self._gate is None:
            journal = self.journal
            test, journal.test = journal.test, None
            try:
                with contextlib.suppress(NotMet, CantTell):  # the checks say why
                    wait_until(nobody_moves(), ARRIVES, self.observer)
                looking, others = Pass(self.clock), []
                self._gate = run_checks(self.observer, after_faults=self._as_before is not None, looking=looking)
                if self._as_before is None:  # only of the site as it was found
                    with each_node_asked(self.observer, looking):
                        others = other_checks(self.declared, self.observer)
                GateLine([one.row for one in self._gate], [one.row for one in others]).write_to(journal.write)
            finally:
                journal.test = test
        return self._gate

    @property
    def over(self) -> str:
        """Why nothing more may be broken in this run; empty while it may."""
        return self._over or ("the site is dirty" if self.dirty else "")

    def announce(self, price: Mapping[str, Any]) -> None:
        """Hold the run to the plan's price, and refuse every change if that is more than the consent allows."""
        self._permission.priced(price)
        self.stage.announced(price)

    def declare(self, declared: Declared | None) -> None:
        """Allow only the faults that the current test's marker names. None allows no fault."""
        self._heal_after_teardown()
        self._permission.declare(declared)
        self.changes.declared = declared
        self._shared = None if declared is not None else self._shared or Pass(self.clock)

    def refuse_destructive(self, takes: float = 0.0) -> None:
        """Check that a destructive test may begin, after waiting for backup jobs.

        Args:
            takes: the test's estimated duration in seconds, with healing.

        Raises:
            UnsafeTarget: no consent, or the test does not say what it breaks.
            SiteBusy, SiteDirty: another controller has the cluster, or left something on its nodes.
            PreflightRefused: the gate refuses all, an earlier fault wasn't healed, or the window is too short.
        """
        self.steering.before_test(takes)
        self._permission.refuse_test()
        try:
            self._refuse_now(takes)
        except PvehaError as error:
            with contextlib.suppress(Unrecorded):  # the run ends for it
                Note(f"left to a later run: {error}", postponed=True).write_to(self.journal.write)
            raise

    def _refuse_now(self, takes: float) -> None:
        """Check what doesn't depend on the test's faults: the state of the run and of the site, and the time."""
        assert self._hold is not None
        self._hold.take(self.asked.staging.continued_run)
        if not self._listed:  # at once, so that a killed run is known too
            self._list()
        culprit = f" (see {self._culprit})" if self._culprit else ""
        if self._over:
            raise refusal(RUN_ENDED, f"the run has ended before this test{culprit}", details=self._over)
        if (why := self.stop_asked()) is not None:
            raise StopAsked(why)
        if self.dirty:
            raise refusal(LEFT_OVER, f"an earlier test left the site dirty{culprit}; type `pveha heal` first")
        self._permission.refuse_late(takes + self.stage.way_home)
        self.stage.keep_downtime(takes)
        self.await_backups(takes)
        self.guard.takes = takes
        first, gate_is_new = self._as_before is None, self._gate is None
        self.guard.gate = Gate.of(self.gate(), self.declared)
        if shut := self.guard.gate.shut:
            raise carrying(PreflightRefused(f"the site isn't ready for faults: {in_words(shut, len(shut))}"), *shut)
        if first:
            require_lasting_token(self.declared, self.site)
            self._look_again()
            running = _running(self.found)
            just_asked = self.gate() if gate_is_new else ()
            self._as_before = Baseline(self.observer, running, self.declared.levels, just_asked)
            self._addresses = self.stage.addresses = Addresses(self.observer, running)
            self._listen_for_alerts()
            self._take_over()
            self.steering.when_ready()
        self.stage.create_guests()
        self.steering.when_staged()
        self._permission.refuse_late(takes)  # the gate may have taken minutes

    def _list(self, verdict: str = "", journal_sha256: str = "") -> None:
        assert self._hold is not None
        self._listed = True
        if warning := self._hold.enter(ListedRun(self.id, self.folder.name, verdict, journal_sha256)):
            self.tell("", warning)

    def _take_over(self) -> None:
        """Make it this run's job to undo what a stopped update has left."""
        if (left := self.asked.staging.taken_over) is not None:
            self._see(without_changes(self.found, left))
            SnapshotLine("found", self.found.to_json()).write_to(self.journal.write)
            self._open_changes.open(*left.changes)
            DeadMen(self.site, left.run).clear()
            self._runs.remove(left.folder)

    def stop(self, why: str) -> None:
        """End the run between two tests. It then isn't accepted."""
        self._over = self._stopped = why

    @property
    def time_left(self) -> float | None:
        """The seconds until the run must stop for the consent's end; None if that has no end."""
        return self._permission.left

    def require_time(self, seconds: float) -> None:
        """Wait for backups, and raise PreflightRefused unless work of that length then fits into the window."""
        self._permission.refuse_late(seconds)
        self.await_backups(seconds)

    def await_backups(self, takes: float) -> None:
        """Return when no backup runs, and none begins within so many seconds; see ``wait_for_backups``."""
        wait_for_backups(self.observer, takes, self._permission.left, self.stop_asked)

    def _staged(self) -> None:
        """From now on, tests must leave the site as it is with the test guests, and with production where it is."""
        with contextlib.suppress(NotMet, CantTell):  # the interlock says why
            wait_until(nobody_moves(), ARRIVES, self.observer)
        self.clock.sleep(BROADCAST)
        self.found_by_test = take_with_retries(self.observer, settings_too=True)
        self._as_before = Baseline(self.observer, _running(self.found_by_test), self.declared.levels)
        if self.declared.updating:
            self._as_before.checks.leave_out("versions")

    def _clear_stage(self) -> list[str]:
        """Try every undo, however the run ends. Return what had to be left, in words."""
        if not self._open_changes:
            return []
        with self.observer.undeterred():
            remains = self.stage.clear(dirty=self.dirty)
            try:
                if not awaited_node(self._open_changes.lines):
                    require_undone(self._open_changes)
                if not self.dirty and not self._open_changes:
                    heal_site(self.observer, self.found, self.declared.model.objectives.settle)
                    self.register.closed()
            except HealFailed as error:
                self.dirty = True
                Note(str(error)).write_to(self.journal.write)
                self.tell("", str(error))
        return [*(line.told(self.clock.now().utc / SECOND) for line in self._open_changes.lines), *remains]

    def _listen_for_alerts(self) -> None:
        """Read the site's alerts until the run ends, if the inventory says where. That refuses no fault."""
        if self.site.monitoring is not None:
            self._alerts = AlertListener(self.site.monitoring, self.clock, partial(self.journal.write_for, None))
            if trouble := self._alerts.start():
                self.tell("", f"warning: alerts can't be read, so the run can't tell whether any came: {trouble}")

    def _stop_listening(self) -> None:
        if self._alerts is not None:
            with contextlib.suppress(PvehaError), self.clock.shielded():
                self._alerts.stop()

    def _look_again(self) -> None:
        """If others have moved anything since the run began, the site counts as found as it is now."""
        now = take_with_retries(self.observer)
        if differences(self.found, now) or by_others(self.found, now):
            self._see(with_settings(self.observer, now))
            SnapshotLine("found", self.found.to_json()).write_to(self.journal.write)

    def begin(self, test: str, title: str, expected: float, roles: dict[str, str] | None = None) -> None:
        """Open the test in the journal. Called again when its roles are known."""
        if test != self.journal.test:
            self.deciding = Pass(self.clock)  # an error that the last test met must not decide about this one
        self.journal.test, self.expected = test, expected
        TestOpen(test, title, roles or {}, expected).write_to(self.journal.write)

    @contextlib.contextmanager
    def happening(self, event: Happening, kind: Event) -> Iterator[None]:
        """Write journal lines under the event's id instead of the test's while the block runs."""
        journal = self.journal
        test, journal.test = journal.test, event.id
        TestOpen(event.id, kind.title, {}, self.expected, event=True).write_to(journal.write)
        try:
            yield
        finally:
            journal.test = test

    def run(self, objectives: Objectives, *, keep_going: bool = False) -> Scenario:
        """Create the scenario of the current test or event, with these objectives.

        Args:
            keep_going: go on after an expectation that is not met.
        """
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
            as_before=self._as_before,
            addresses=self._addresses,
            keep_going=keep_going,
            shared=self._shared,
        )
        return self._scenario

    def _look_before_test(self) -> Snapshot:
        if self._shared is not None:
            with contextlib.suppress(SiteError), self._shared.open():
                return once_per_pass(take, partial(take, self.observer))
        return take_with_retries(self.observer)

    def finish(self) -> None:
        """Undo the present test's own changes, and finish its scenario if it has one; see ``Scenario.finish``."""
        touched, self.changes.touched = self.changes.touched, False
        if not touched:
            self._finish_scenario()
            return
        try:
            try:
                self.changes.undo()
            finally:
                self._finish_scenario()
            heal_site(self.observer, self.found_by_test, self.declared.model.objectives.settle)
        except HealFailed:
            self.register.keep()  # the scenario may have closed it
            raise
        Note("what the test itself changed is undone", undone=True).write_to(self.journal.write)
        self.register.closed()

    def _heal_after_teardown(self) -> None:
        """Undo what the last test's fixtures changed after its end."""
        if self.changes.touched:
            try:
                self.finish()
            except HealFailed as error:
                self.dirty = True
                Note(str(error)).write_to(self.journal.write)
                self.tell("", str(error))

    def _finish_scenario(self) -> None:
        scenario, self._scenario = self._scenario, None
        if scenario is not None:
            try:
                scenario.finish()
            finally:
                if scenario.left_changed:
                    self._gate = None  # the checks decide whether anything more may be broken
                    found, now = self.found_by_test, configuration.read(self.observer, self.site.nodes.names)
                    left, at = (
                        configuration.for_next_test(found.configuration, now),
                        configuration.present(self.observer),
                    )
                    self.found_by_test = replace(found, configuration=left, configured_at=at)

    def end(self, test: str, outcome: str, error: str | None, reason: str, findings: Sequence[Finding] = ()) -> None:
        """Close the test in the journal, and note whether its error ends the run."""
        if self.journal.test == test:
            with contextlib.suppress(Unrecorded):  # the run ends for it
                TestClose(outcome, error, reason, findings).write_to(self.journal.write)
            self.journal.test = None
        self._permission.declare(Declared())
        if error in ("HealFailed", "HarmSeen", "WrongMachine"):
            self._culprit = self._culprit or test
        if error == "HealFailed":
            self.dirty = True
        if error in ("HarmSeen", "StopAsked", "WrongMachine"):
            self._over = reason
        self._over = self._over or self.stage.harm_in_short
        if error == "StopAsked":
            self._stopped = reason

    def spoilt(self, test: str, error: str, reason: str) -> None:
        """Record that a finished test failed afterwards, as in its teardown. It then isn't accepted."""
        with contextlib.suppress(Unrecorded):
            self.journal.write_for(test, TestClose.KIND, TestClose("error", error, reason).to_json())

    def verdict_of(self, test: str) -> dict[str, Any] | None:
        """Judge that test by its own lines; None if it has none."""
        return self.journal.verdict_of(test)

    def stop_asked(self) -> str | None:
        """Return why the run is to end now; None while it may go on."""
        hold = self._hold
        return (
            self.unrecorded
            or self._simulator_fails()
            or (self._stop_requests.typed() if self.asked.scope == WATCH else self._stop_requests.reason())
            or (hold.lost() if hold is not None else None)
        )

    def _simulator_fails(self) -> str | None:
        trouble = "" if self._embedded is None else self._embedded.trouble
        return f"a planted defect failed: {trouble}" if trouble else None

    # --- closing -----------------------------------------------------------------------------------------------

    @property
    def registered(self) -> bool:
        """Whether `pveha heal` has something to do for this run: heal, or complete its record."""
        return self.folder.resolve() in self._runs.list()

    def close(self, exit_reason: str, not_run: list[str]) -> Verdict:
        """Compare the site with how it was found, complete the journal, and leave the site.

        Raises:
            Unrecorded: the journal ends early. The site was left all the same.
        """
        journal = self.journal
        with self.observer.tolerating("the site wasn't compared at the end", PvehaError), self.clock.shielded():
            try:
                self._heal_after_teardown()
                in_order = self._as_before is not None and exit_reason == "finished" and not self.over
                ready, news = self._as_before.checks.at_the_end(patient=in_order) if self._as_before else [yes("")] * 2
            finally:
                remains = self._clear_stage()
            self.steering.when_cleared()
            if self.declared.updating:
                UpdatedSoftware(self._read_versions(), software.read(self.observer)).write_to(journal.write)
            left = take_with_retries(self.observer, settings_too=True)
            found = self.steering.to_compare(self.found)
            compared = at_the_end.compare(self.observer, found, left, {one.sid for one in self._open_changes})
            if self.asked.scope == WATCH:  # all of it is the update's work
                changes = [*self._updated(), *compared.differences, *compared.by_others]
                compared = replace(compared, differences=changes, by_others=[])
            SnapshotLine(
                "left",
                left.to_json(),
                differences=[*compared.differences, *remains, *[ready.saw] * (ready.verdict == "no")],
                surroundings=[
                    *(f"by somebody else: {row}" for row in compared.by_others),
                    *compared.unexplained,
                    *(self._addresses.changes if self._addresses else ()),
                ],
                ready=Readiness(news.verdict, news.saw, news.found(NOT_AS_READY, "")) if in_order else None,
                by_others=compared.by_others,
                unwatched_ends=self._unwatched_ends() or None,
            ).write_to(journal.write)
        self._stop_listening()
        waited, watched, why = self.observer.waited, self.observer.watched, ""
        try:
            if exit_reason in ("finished", "stopped") and (why := self._stopped or self._simulator_fails() or ""):
                exit_reason = "stopped"
            RunClose(exit_reason, not_run, waited, watched, why).write_to(journal.write)
            journal.close()
            if journal.unrecorded:
                raise Unrecorded(journal.unrecorded)
            verdict = journal.judged()
            if self._listed:
                self._list(verdict.verdict, digest(self.folder / "journal.jsonl"))
            if exit_reason == "finished" and self._change_log is not None:
                self._change_log.ask_other_bmcs()
            return verdict
        finally:  # also if nothing more can be written
            self._leave(stop_site=not self._runs.list())

    def _unwatched_ends(self) -> list[str]:
        running = {sid for sid, place in self.found.guests.items() if Placement.of(place).state == "running"}
        return sorted(running & self.observer.unwatched_ends.until_now())

    def _updated(self) -> list[str]:
        """Return which software differs since the run began, on the nodes that told theirs both times."""
        _, opened = next(of_kind(self.journal.lines, RunOpen))
        versions, installed = self._read_versions(), software.read(self.observer)
        told = installed.keys() & (opened.software or {}).keys()
        known = {name for name, version in versions.items() if "unknown" not in (version, opened.pve.get(name))}
        before, after = (
            software_of({"pve": {name: pve[name] for name in known}, "software": {name: parts[name] for name in told}})
            for pve, parts in ((opened.pve, opened.software or {}), (versions, installed))
        )
        return updates(before, after)

    def _leave(self, *, stop_site: bool) -> None:
        self._guarded.close()
        self._stop_listening()
        if self._register is not None:
            self._register.dismiss()
        if self._hold is not None and (warning := self._hold.give_back()):
            self.tell("", warning)
        if self._change_log is not None:
            for warning in self._change_log.close():
                self.tell("", warning)
        if hasattr(self, "site"):
            self.site.close()
        if self._embedded is not None:
            clock = getattr(self, "clock", None)
            with contextlib.suppress(PvehaError):
                if clock is not None:
                    clock.close()
            others = clock is None and self._embedded.found  # another run is on the simulated site
            if stop_site and not self._embedded.paced and not others:
                self._embedded.stop()
        self._lease.give_back()


def _proven_restores(inventory: InventoryFile, history: History) -> list[LastRestore] | None:
    """Return a row for each guest that needs a backup; None unless the inventory asks for complete restores."""
    backup = inventory.model.backup
    if backup is None or backup.restore is None or not (backup.restore.budget or backup.restore.whole_tiers):
        return None
    known = {row.guest: row for row in last_restores(history, GuestRestored.kind)}
    due = (guest.id for guest in inventory.model.ha_guests if not backup.tiers or guest.tier in backup.tiers)
    return [known.get(sid, LastRestore(sid)) for sid in due]
