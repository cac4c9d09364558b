"""The fixture ``run``, with which a test watches guests, expects conditions and claims results."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import replace
from typing import Protocol

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import CantTell, EvidenceError, HealFailed, NotMet, NotThere, PreflightRefused, SiteError
from pytest_pveha.base.passes import Pass
from pytest_pveha.faults.fault import Fault
from pytest_pveha.faults.safety.dead_man import GRACE, DeadMen
from pytest_pveha.faults.safety.interlock import SiteSurvey
from pytest_pveha.faults.safety.session import FaultSession, Register
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.handles.layout import RoomConnections
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storage_server import Served
from pytest_pveha.inventory import parse_duration
from pytest_pveha.judge import Measure, violations
from pytest_pveha.judge.registry import UNWATCHED
from pytest_pveha.logbook.kinds import AuditLine, ExpectLine, Note, Played
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.arbiters import MonWitness
from pytest_pveha.observe.audits import Audit, asked, audit
from pytest_pveha.observe.concurrent_waits import Steps
from pytest_pveha.observe.condition import Condition, Met, ask, wait_until
from pytest_pveha.observe.copies import RestoredCopy, keep_apart
from pytest_pveha.observe.logs.bad_log_lines import expected
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.reachable import responding
from pytest_pveha.observe.site_facts.room_latency import measure
from pytest_pveha.observe.state.addresses import Addresses
from pytest_pveha.observe.state.before_a_fault import remember_peoples_changes
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.observe.watchers.canary_writes import CanaryWrites
from pytest_pveha.observe.watchers.ceph_witness import CephWitness
from pytest_pveha.observe.watchers.guest_ends import note_guest_ends
from pytest_pveha.observe.watchers.storage_reads import timed
from pytest_pveha.observe.watchers.witness import Witness
from pytest_pveha.readiness.check import Check
from pytest_pveha.scenario.audits import CANARIES_CLEARED, FinishedScene
from pytest_pveha.scenario.claims import Claims, with_downtime_of_vms
from pytest_pveha.scenario.fence_paths import FencePaths
from pytest_pveha.scenario.injection import FaultRequest, Guarding, Injection
from pytest_pveha.scenario.objectives import Objective, Objectives
from pytest_pveha.scenario.restarted_guests import RestartedGuests
from pytest_pveha.scenario.site_ceph import need_data_without
from pytest_pveha.scenario.unchanged_after_test import Baseline
from pytest_pveha.scenario.wait_limits import TimeLimits
from pytest_pveha.scenario.watch import Watch
from pytest_pveha.staging.healing.guests_without_ha import GuestsWithoutHa
from pytest_pveha.staging.healing.site_as_found import heal_site
from pytest_pveha.terms.finding import Finding, carried_by
from pytest_pveha.terms.handle_arguments import methods_take_handles

HOLD_INTERVAL = 5.0
"""Seconds between two polls of the cluster while a test lets time pass."""

FAULT_HOLD_INTERVAL = 2.0
"""Seconds between two polls while a test holds a fault, whose first seconds count."""


class Meanwhile(Protocol):
    """The run's own work, which may fill a test's last wait. ``run.preparation.early_trials`` implements it."""

    @property
    def seconds(self) -> float:
        """How long the work that could begin now usually takes."""

    def run(self, *, is_watching: bool) -> None:
        """Do the work for which there is time. ``is_watching`` says that a long watch isn't over yet."""


@methods_take_handles
class Scenario:
    """One test on the site. The test's observations, actions and claims all go into the journal."""

    def __init__(
        self,
        observer: Observer,
        *,
        found: Snapshot,
        before: Snapshot,
        objectives: Objectives,
        register: Register,
        dead_men: DeadMen,
        guard: Guarding,
        seed: int,
        as_before: Baseline | None = None,
        addresses: Addresses | None = None,
        keep_going: bool = False,
        shared: Pass | None = None,
        meanwhile: Meanwhile | None = None,
    ) -> None:
        """Set up the test's probes, faults and claims.

        Args:
            found: the state to which the site must return after the test.
            before: the site's present state.
            objectives: the inventory's objectives for this test.
            as_before: the baseline that must hold again if the test injects a fault.
            addresses: the guests' addresses before the run's first fault.
            keep_going: continue after an expectation that fails or is inconclusive.
            shared: the cached reads of the preceding readiness tests, which this test's first check reuses.
        """
        self._shared_pass = shared
        self._meanwhile = meanwhile
        self._watches_until = 0
        """When the test may end at the earliest (mono ns)."""
        self._has_claims = False
        """Whether the test has come as far as its claims."""
        self.seed = seed
        self.before = before
        self._observer = observer
        self._site = observer.site
        self._clock = observer.site.clock
        self._found = found
        self._register = register
        self._objectives = objectives
        self._baseline = as_before
        self._keep_going = keep_going
        self._left_changed = False
        self._subject = ""
        """The guest that failed expectations are about, inside of ``about``."""
        self._session = FaultSession(observer, register, dead_men)
        self._watch = Watch(observer, dead_men.run, before, objectives, addresses)
        self._restarted = RestartedGuests(observer, objectives.rto)
        self._injection = Injection(
            observer,
            self._watch,
            self._session,
            dead_men,
            guard,
            self._restarted,
            self._examine_moved_guests,
            self._note_changes_by_others,
        )
        self._moved_guest_findings: list[Finding] = []
        self._fence_paths = FencePaths(observer, self._session)
        self._claims = Claims(observer, begin=self.before_claims)
        self._time_limits = TimeLimits(observer, objectives.rto)
        self._open_faults = ExitStack()
        self._without_ha = GuestsWithoutHa(observer, found)

    @property
    def site(self) -> Site:
        """The site under test."""
        return self._site

    @property
    def reached(self) -> Nodes:
        """All nodes, except those that an active fault has taken down and that don't respond."""
        taken_down: set[str] = set()
        for reach in self._session.active_faults:
            taken_down.update(reach.nodes)

        return Nodes(node for node in self._site.nodes if node.name not in taken_down or responding(self._clock, node))

    @property
    def ledger(self) -> CanaryWrites:
        """The record of the canaries' writes."""
        return self._watch.ledger

    @property
    def observer(self) -> Observer:
        """The observer that polls the site for this test."""
        return self._observer

    @property
    def left_changed(self) -> bool:
        """Whether the audits couldn't confirm that the site's readiness and configuration are unchanged."""
        return self._left_changed

    @property
    def is_dirty(self) -> bool:
        """Whether this test has a fault whose heal couldn't be confirmed."""
        return bool(self._session.unhealed)

    @contextmanager
    def about(self, subject: str) -> Iterator[None]:
        """Attribute failed expectations in this block to the guest ``subject``, unless they name their own subject."""
        outer_subject = self._subject
        self._subject = subject
        try:
            yield
        finally:
            self._subject = outer_subject

    @contextmanager
    def only_for(self, sid: str) -> Iterator[None]:
        """In an event, leave the checks of this block to the test of that guest."""
        self._claims.only_for = sid
        try:
            yield
        finally:
            self._claims.only_for = ""

    def need_data_without(self, *nodes: Node) -> None:
        """Skip the test as not applicable if Ceph's pools don't have the copies to lose all these nodes at once."""
        need_data_without(self._observer, *nodes)

    # --- watch -------------------------------------------------------------------------------------------------------

    def watch(self, *subjects: Guests | Guest | Nodes | Node) -> None:
        """Probe these guests and nodes until the test ends, and start writing in the guests that are canaries.

        Raises:
            UsageError: a guest has no probe in the inventory.
        """
        self._watch.add(*subjects)

    def witness(self, nodes: Nodes) -> None:
        """Poll each of these nodes directly for quorum, guest processes and boot id, until the test ends."""
        self._watch.add_witness(Witness(self._observer, nodes))

    def watch_ceph(self) -> None:
        """Poll the state of Ceph's placement groups, mons and OSDs until the test ends."""
        self._watch.add_witness(CephWitness(self._observer))

    def witness_mons(self, nodes: Nodes) -> None:
        """Poll the Ceph mon on each of these nodes directly until the test ends. ``nodes`` may be empty."""
        if nodes:
            self._watch.add_witness(MonWitness(self._observer, nodes))

    def timed_reads(self, storage: Served, nodes: Iterable[Node]) -> AbstractContextManager[None]:
        """Time direct reads of the storage from these nodes during the block. Put one fault inside."""
        return timed(self._observer, storage, nodes)

    def hold(self, duration: str) -> None:
        """Keep watching the site for ``duration``, because some failures come late."""
        self._hold(duration, since=self._clock.now().mono, interval=HOLD_INTERVAL)

    def hold_to_the_end(self, duration: str, *, at_least: str) -> None:
        """Like ``hold``, but the time after ``at_least`` may pass after the claims, beside the run's trials.

        The rules that every test must meet still apply then. A trial's load thus never counts as a slowdown.
        """
        now = self._clock.now().mono
        seconds = parse_duration(duration)
        for_trials = self._meanwhile.seconds if self._meanwhile else 0.0
        self.hold(f"{max(parse_duration(at_least), seconds - for_trials):.0f} s")
        self._watches_until = now + round(seconds * SECOND)

    def hold_broken(self, duration: str) -> None:
        """Keep watching the site until the active fault has lasted for ``duration``."""
        self._hold(duration, since=self._observer.incident.broken_at, interval=FAULT_HOLD_INTERVAL)

    def _hold(self, duration: str, *, since: int, interval: float) -> None:
        """Poll the cluster until ``duration`` after ``since`` (mono ns), unless a failed test has left guests down."""
        end = since + round(parse_duration(duration) * SECOND)
        with self._observer.watching():
            while self._clock.now().mono < end and not self._time_limits.guests_still_down:
                self._observer.tell(f"watching for {duration}", "")
                self._observer.look()
                next_poll = self._clock.now().mono + round(interval * SECOND)
                self._clock.sleep_until(min(end, next_poll))

    # --- expect ------------------------------------------------------------------------------------------------------

    def expect(self, condition: Condition, *, within: str | None = None, topic: str = "") -> None:
        """Wait until the condition holds. A condition about Proxmox VE is skipped on a site without Proxmox VE.

        While a fault holds guests down, any wait ends soon after their RTO is missed. That guests respond, or that a
        node is online, must hold again after a move or shutdown that the test has begun.

        Args:
            within: a fixed limit. The default is the condition's own: Proxmox's timers, the guests' RTO, or for as long
                as the awaited work progresses.
            topic: in an event, the condition's topic, such as ``ceph``. Only tests that claim ``unmet(topic)`` judge
                the condition.

        Raises:
            NotMet: the condition didn't hold within the limit. An event continues instead.
            CantTell: nothing usable was observed. An event continues instead.
        """
        if within is None:
            seconds = self._time_limits.limit_of(condition)
        else:
            seconds = parse_duration(within)
            condition = replace(condition, limit=seconds, progress=None)

        line = ExpectLine(condition.name, seconds, topic=topic or "", code=condition.code.name)
        give_up = self._time_limits.give_up
        try:
            met = wait_until(condition, seconds, self._observer, give_up=give_up)
            # such a condition may hold only because a move or shutdown has barely begun, so ask again after that
            if condition.held_before and self._injection.wait_for_begun_faults(give_up):
                met = wait_until(condition, seconds, self._observer, give_up=give_up)
        except NotThere as error:
            replace(line, outcome="not_there", saw=error.last_seen).write_to(self._observer.write)
        except (NotMet, CantTell) as error:
            self._write_failed_expectation(line, error)
            if not self._keep_going:
                raise
            if isinstance(error, NotMet) and not topic:  # all tests of the event fail, so later waits may end early
                self._time_limits.failed(condition)
        else:
            replace(line, outcome="met", saw=met.saw, low=met.low, high=met.high).write_to(self._observer.write)

    def expecting(self, condition: Condition, sid: str, excuse: PreflightRefused | None = None) -> Steps[Met]:
        """Return the step for ``side_by_side`` that expects a condition of this guest's copy. It raises if unmet.

        Args:
            excuse: is raised in that case, and nothing is recorded against the guest.
        """
        line = ExpectLine(condition.name, self._time_limits.limit_of(condition), code=condition.code.name, only_for=sid)
        try:
            met = yield condition
        except (NotMet, CantTell) as error:
            if excuse is not None:
                raise excuse from error
            self._write_failed_expectation(line, error)
            raise
        replace(line, outcome="met", saw=met.saw, low=met.low, high=met.high).write_to(self._observer.write)
        return met

    def _write_failed_expectation(self, line: ExpectLine, error: NotMet | CantTell) -> None:
        """Record the expectation as not met, or as can't tell, with the error's findings.

        A finding without a subject gets the guest that the test has named with ``run.about``.
        """
        findings = [replace(finding, subject=finding.subject or self._subject) for finding in carried_by(error)]
        outcome = "not_met" if isinstance(error, NotMet) else "cant_tell"
        replace(line, outcome=outcome, saw=error.last_seen, findings=findings).write_to(self._observer.write)

    def expect_news(self, *headlines: str, on: Iterable[Node] = (), about: Iterable[Node] = ()) -> None:
        """Declare these kinds of lines in the nodes' logs harmless. Each fault already declares its own lines.

        Args:
            on: the nodes that may log such lines; by default all.
            about: the nodes that such a line may name; by default all.
        """
        logging_nodes = [node.name for node in on]
        named_nodes = [node.name for node in about]
        self._injection.explained.add(expected(headlines, logging_nodes, named_nodes))

    # --- act ---------------------------------------------------------------------------------------------------------

    def in_turn(self, nodes: Nodes, step: Callable[[Node], None]) -> None:
        """Call ``step`` for each node, the CRM master last, so that the master changes only once.

        Raises:
            SiteError: the CRM master is unknown.
        """
        view = self._observer.look()
        if view.manager is None:
            raise SiteError(f"who the CRM master is cannot be told, so no order can be chosen: {view.trouble}")
        master = view.manager.master
        order = sorted(nodes, key=lambda node: node.name == master)
        Note(f"in turn: {', '.join(node.name for node in order)}").write_to(self._observer.write)
        self.one_by_one(order, step)

    def one_by_one[Thing](self, things: Iterable[Thing], step: Callable[[Thing], None]) -> None:
        """Call ``step`` for each item, and keep the probes at their fast rate until the last call returns."""
        with self._watch.fast():
            self._watch.take_baseline()
            for thing in things:
                step(thing)

    def hand_over(self, to: Nodes) -> None:
        """Make one of these nodes CRM master, by stopping and restarting the CRM of each other node that is master.

        Raises:
            UnsafeTarget: the test doesn't declare a handover, or the consent doesn't grant one.
            PreflightRefused: a handover isn't possible now.
            NotMet, CantTell: no other node became master.
        """
        self._injection.hand_over(to)

    def start(self, copy: RestoredCopy) -> str:
        """Make sure that the restored copy is isolated, and start the copy. Return the id of the start task."""
        keep_apart(self._observer, copy)
        return self._site.copies.start(copy.sid, copy.node, self._clock.deadline(READ))

    @contextmanager
    def break_with(
        self,
        make: Callable[[str], Fault],
        kind: str,
        victims: tuple[str, ...],
        at_most: float,
        *,
        dies: bool = True,
        grace: float = GRACE,
        trial: Callable[[str], Fault] | None = None,
    ) -> Iterator[None]:
        """Keep a fault active during the block; ``FaultRequest`` explains the arguments.

        ``finish`` ends a fault that is still active, because pytest closes a fixture's ``with`` only after ``finish``.
        """
        request = FaultRequest(make, kind, victims, at_most, dies, grace, trial)
        is_outermost = not self._session.active_faults
        with ExitStack() as active_fault:
            self._open_faults.callback(active_fault.close)
            active_fault.enter_context(self._injection.broken(request))
            if self._without_ha.nodes:  # guests without HA are restored as soon as their node returns
                self._observer.add_listener(self._without_ha.after_return)
            active_fault.enter_context(self._time_limits.broken(at_most))
            yield
            if is_outermost:
                self._restarted.await_services_during_fault(self._time_limits.give_up)

    # --- ask and claim -----------------------------------------------------------------------------------------------

    def try_fence_paths(self, *, within: float) -> None:
        """Ask every node's BMC from every other node, and write each answer. No power is switched.

        Claims that fence agents can't support are then listed as not proven. If nodes lack the agent and no fault is
        active, the test doesn't apply. Nor does it if no node reaches any BMC, unless the inventory sets the limit.

        Args:
            within: seconds in which a BMC is to answer, such as ``objectives.fence_path``.
        """
        self._fence_paths.try_all(within)

    def measure(self, ways: RoomConnections) -> None:
        """Measure each connection between rooms from its node's own shell, and record the results."""
        measure(self._observer, ways)

    def audit(self, one: Audit) -> None:
        """Run an audit over the time since the test began, and record the answer."""
        self._write_audit(one, asked(one, self._facts_for_audits()))

    def check(self, check: Check) -> None:
        """Run a readiness check, record the answer, and claim that the check passes.

        A check of something that the site doesn't have is listed as not proven, and doesn't affect the verdict.
        """
        cached_reads = self._shared_pass or Pass(self._clock)
        self._shared_pass = None  # only the test's first check may reuse earlier reads
        with cached_reads.open():
            answer = ask(check.ask, self._observer)
        if answer.verdict == "not_there":
            line = ExpectLine.not_there(check.title, answer.saw)
            replace(line, only_for=self._claims.only_for).write_to(self._observer.write)
            return
        self._write_audit(check, answer)
        self.claim(violations([check]), none=True)

    def check_each(self, checks: Iterable[Check]) -> None:
        """Call ``check`` for each of these checks. There may be none."""
        for check in checks:
            self.check(check)

    def confirm(self, what: str, found: object, wanted: object = True) -> None:
        """Record a value that the test has determined itself, and claim that ``found`` equals ``wanted``.

        Args:
            what: the claim's name in the report, such as ``"chrony runs"``.
        """
        answer = yes(f"it is {found!r}") if found == wanted else no(f"it is {found!r}, not {wanted!r}")
        self.check(Check(what, what, "", lambda observer: answer))

    def outage_limit(self, rto: Objective, *, without_quorum: bool = False) -> Objective:
        """Return how long guests may be down after a fault that reset some nodes, or all. Needs ``witness``.

        The limit is the RTO if the other nodes are a quorum, counting one vote for each node. Otherwise HA can't act
        until nodes have booted, so the boot time is added.

        Args:
            without_quorum: the fault itself prevented a quorum until the nodes had booted.
        """
        broken_at = self._observer.incident.broken_at
        went_down = []
        came_back = []
        for node in self._site.nodes:
            reboot = self._observer.change(f"boot_id/{node.name}")
            if reboot is None:
                continue
            old_boot_last_seen, new_boot_first_seen = reboot
            if new_boot_first_seen >= broken_at:
                went_down.append(old_boot_last_seen)
                came_back.append(new_boot_first_seen)

        any_node = next(iter(self._site.nodes))
        votes = corosync.quorum(any_node)
        if not went_down:
            return rto
        surviving_votes = votes.expected - len(went_down)
        if surviving_votes >= votes.quorum and not without_quorum:
            return rto
        first_reset = max(broken_at, min(went_down))
        boot_seconds = (max(came_back) - first_reset) // SECOND
        return rto.plus(boot_seconds)

    def claim(
        self,
        measure: Measure,
        *,
        at_most: Objective | float | str | None = None,
        at_least: Objective | float | str | None = None,
        none: bool = False,
    ) -> None:
        """Claim that the measure meets the objective, for each of its guests. The judge decides when the test ends."""
        self._watch.read_after_waits()
        why_unprovable = self._fence_paths.why_unprovable(measure.measure)
        if why_unprovable:  # the judge then reports the claim as not proven, with this reason
            measure = replace(measure, params={**measure.params, UNWATCHED: why_unprovable})
        for part in with_downtime_of_vms(measure) if self._session.only_migrates_vms else [measure]:
            self._claims.claim(part, at_most=at_most, at_least=at_least, none=none)

    def before_claims(self) -> None:
        """Bring the readings up to date, collect enough response times, and end the measuring period."""
        if not self._session.active_faults:
            self._restarted.await_services(self._time_limits.give_up)
        self._watch.read_after_waits()
        self._watch.collect_response_times(judged=True)
        self._has_claims = True

    def _write_audit(self, check: Audit | Check, answer: Answer) -> None:
        """Write the answer of an audit or readiness check to the journal, with its findings."""
        findings = answer.found(check.code, check.title)
        AuditLine(check.name, answer.verdict, answer.saw, findings, self._claims.only_for).write_to(
            self._observer.write
        )

    def _facts_for_audits(self) -> FinishedScene:
        """Return the facts about this test that the audits need."""
        injection = self._injection
        return FinishedScene(
            self._observer,
            self._found,
            self.before,
            frozenset(injection.victims),
            injection.journals,
            lambda: injection.explained.news,
            watch=self._watch,
            objectives=self._objectives,
            remembered=self._baseline,
            meanwhile=self._moved_guest_findings,
        )

    # --- finish ------------------------------------------------------------------------------------------------------

    def finish(self) -> None:
        """End all faults, heal the site, run the audits, and stop watching.

        Raises:
            HealFailed: a fault's heal wasn't confirmed, or the site isn't as found after the settling time.
        """
        if self._keep_going:  # an event ends here, and later observations belong to the site's restoration
            self._watch.mark()
            Played().write_to(self._observer.write)
        try:
            self._open_faults.close()
        finally:
            try:
                self._heal_and_stop_watching()
            finally:
                self._audit_canary_cleanup()

    def _audit_canary_cleanup(self) -> None:
        """Remove our test writer from the canary guests, and record the result unless that has succeeded."""
        with self._clock.shielded():
            answer = asked(CANARIES_CLEARED, self._facts_for_audits())
            if answer.verdict != "yes":
                self._write_audit(CANARIES_CLEARED, answer)

    def _examine_moved_guests(self) -> None:
        """Compare each guest that HA has moved with its state before the fault, and keep the findings.

        A defect may no longer show once the guest is back on its original node. Sends no request if no guest has moved,
        so that a cut of a few seconds isn't prolonged.
        """
        if self._baseline is None:
            return
        moved = self._baseline.moved(self.before)
        if not moved:
            return

        self._watch.failed_requests()  # reads the VMs' error counters while the VMs are still on their new nodes
        reported = {finding.subject for finding in self._moved_guest_findings if finding.counts}
        to_examine = {sid: node for sid, node in moved.items() if sid not in reported}
        self._moved_guest_findings += self._baseline.elsewhere(to_examine)

    def _note_changes_by_others(self, survey: SiteSurvey) -> None:
        """Record other people's changes to guests just before a fault, so that healing doesn't revert them."""
        if not self._site.cluster.proxmox:
            return
        with self._observer.tolerating("healing may not know what other people have just done to guests", SiteError):
            remember_peoples_changes(self._observer, self._found, survey.guests)
        self._without_ha.follow_people()  # does the same for the guests that HA doesn't manage

    def _run_audits(self) -> None:
        """Run and record all audits, and note whether the test has left the site changed."""
        scene = self._facts_for_audits()
        answers = audit(scene)
        note_guest_ends(scene)
        findings = {}
        for check, answer in answers:
            self._write_audit(check, answer)
            findings[check.name] = answer.found(check.code, check.title)

        # a change that only warns counts too, or every later test would report the same change
        is_reconfigured = bool(findings["configuration"])
        is_less_ready = any(finding.counts for finding in findings.get("ready", ()))
        self._left_changed = is_reconfigured or is_less_ready

    def _use_last_wait(self) -> None:
        """Let the run do its own work if the test has come to its end, and watch for the rest of a long hold.

        That work needs a healed site, but not the lock for which the LRM of a fenced node may still wait.
        """
        if not self._has_claims:
            return
        if self._meanwhile and self._meanwhile.seconds:
            self._restore_site(replace(self._found, guarded={}))
            self._meanwhile.run(is_watching=self._clock.now().mono < self._watches_until)
        if (seconds_left := (self._watches_until - self._clock.now().mono) // SECOND) > 0:
            self.hold(f"{seconds_left} s")

    def _heal_and_stop_watching(self) -> None:
        """Restore and audit the site if the test injected a fault. Signals and journal errors wait until the end."""
        try:
            with self._clock.shielded(), self._observer.deferring_journal_errors():
                self._observer.remove_listener(self._without_ha.after_return)
                self._watch.ledger.stop()
                if self._session.touched:  # without a fault, every difference is the work of others
                    self._examine_moved_guests()
                    self._use_last_wait()
                    self._restore_site(self._found)
                    self._observer.questions.clear()  # withdraws all requests to operators
                    self._register.closed()  # this test leaves nothing for `pveha heal`
                    self._run_audits()
                    self._restarted.compare()
        finally:
            self._stop_watching()

    def _restore_site(self, found: Snapshot) -> None:
        """Return the site to that state. Raises HealFailed if that fails, or if a fault is unhealed."""
        with ExitStack() as probing:
            if self._baseline is not None and self._baseline.moved(self.before):
                probing.enter_context(self._watch.fast())  # a migration home pauses a guest for under a second
            # a live migration whose undo failed must not end in a restart that nobody announced
            may_relocate = not self._session.unhealed
            heal_site(
                self._observer,
                found,
                self._objectives.settle,
                self._without_ha,
                may_relocate=may_relocate,
                keeps_migrations=not self._session.may_have_moved_guests,
            )

        if self._session.unhealed:
            raise HealFailed(
                f"the cluster is DIRTY: it looks as it was found, but {', '.join(self._session.unhealed)} was not seen "
                f"undone; see the messages about it, then type `pveha heal`"
            )

    def _stop_watching(self) -> None:
        """Record the cluster's tasks if the test injected a fault, and stop all probes and listeners."""
        with self._clock.shielded():
            if self._session.touched:
                with suppress(EvidenceError):  # an unwritable journal ends the run anyway
                    self._watch.note_tasks(self._injection.victims)
            try:
                self._restarted.stop()
            finally:
                self._watch.stop()
        self._injection.explained.stop()
        self._session.close()
