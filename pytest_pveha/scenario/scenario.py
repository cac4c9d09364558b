"""The fixture ``run``, with which a test watches guests, expects conditions and claims results."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from dataclasses import replace
from typing import TypeVar

import pytest

from pytest_pveha.clock import READ, SECOND
from pytest_pveha.errors import CantTell, EvidenceError, HealFailed, NotMet, NotThere, SiteError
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
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.arbiters import MonWitness
from pytest_pveha.observe.audits import Audit, asked, audit
from pytest_pveha.observe.condition import Condition, ask, wait_until
from pytest_pveha.observe.copies import RestoredCopy, keep_apart
from pytest_pveha.observe.logs.news import expected
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.fence_paths import CLOSED, is_network_closed, survey
from pytest_pveha.observe.site_facts.identity import BMC
from pytest_pveha.observe.site_facts.reachable import answering
from pytest_pveha.observe.site_facts.room_latency import measure
from pytest_pveha.observe.state.addresses import Addresses
from pytest_pveha.observe.state.before_a_fault import remember_peoples_changes
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.observe.watchers.canary_writes import CanaryWrites
from pytest_pveha.observe.watchers.ceph_witness import CephWitness
from pytest_pveha.observe.watchers.guest_ends import note_guest_ends
from pytest_pveha.observe.watchers.storage_reads import timed
from pytest_pveha.observe.watchers.witness import Witness
from pytest_pveha.passes import Pass
from pytest_pveha.readiness.check import Check
from pytest_pveha.record.kinds import AuditLine, ExpectLine, Note, Played
from pytest_pveha.scenario.as_before import Baseline
from pytest_pveha.scenario.audits import CANARIES_CLEARED, FinishedScene
from pytest_pveha.scenario.claims import Claims
from pytest_pveha.scenario.injection import FaultRequest, Guarding, Injection
from pytest_pveha.scenario.objectives import Default, Objective, Objectives
from pytest_pveha.scenario.patience import TimeLimits
from pytest_pveha.scenario.ruled_out import rule_out
from pytest_pveha.scenario.site_ceph import need_data_without
from pytest_pveha.scenario.watch import Watch
from pytest_pveha.staging.healing.guests_without_ha import GuestsWithoutHa
from pytest_pveha.staging.healing.site_as_found import heal_site
from pytest_pveha.terms.finding import Finding, carried_by

CALMLY, CLOSELY = 5.0, 2.0
"""Seconds between two looks while a test lets time pass; the second in a cut whose first seconds count."""

Thing = TypeVar("Thing")


class Scenario:
    """One test on the site. Everything that it sees, does and claims goes into the journal."""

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
    ) -> None:
        """Begin to watch.

        Args:
            found: the site as it must be again after the test.
            before: the site now.
            objectives: what the inventory promises in this test.
            as_before: what must hold again after the test, if it broke something.
            addresses: those of the guests before the run's first fault.
            keep_going: go on after an expectation that is not met, or can't be told.
            shared: the pass of the readiness tests before this one. The test's first check goes on with it.
        """
        self._shared = shared
        self.seed = seed
        self.before = before
        self._observer = observer
        self._site = observer.site
        self._clock = observer.site.clock
        self._found = found
        self._register = register
        self._objectives = objectives
        self._as_before = as_before
        self._keep_going = keep_going
        self._left_changed = False
        self._subject = ""
        self._session = FaultSession(observer, register, dead_men)
        self._watch = Watch(observer, dead_men.run, before, objectives, addresses)
        self._injection = Injection(
            observer, self._watch, self._session, dead_men, guard, self._examine_guests, self._follow_people
        )
        self._not_the_same: list[Finding] = []
        self._unprovable: dict[str, str] = {}
        """Measure → why this site can't prove it."""
        self._bmcs_closed_during_fault = False
        self._claims = Claims(observer, begin=self.before_claims)
        self._patience = TimeLimits(observer, objectives.rto)
        self._held = ExitStack()
        self._without_ha = GuestsWithoutHa(observer, found)

    @property
    def site(self) -> Site:
        """The site under test."""
        return self._site

    @property
    def reached(self) -> Nodes:
        """The nodes without those that a fault in force has taken down and that do not answer."""
        taken = frozenset[str]().union(*(reach.nodes for reach in self._session.standing))
        nodes = self._site.nodes
        return Nodes(node for node in nodes if node.name not in taken or answering(self._clock, node.addresses))

    @property
    def ledger(self) -> CanaryWrites:
        """What the canaries write."""
        return self._watch.ledger

    @property
    def observer(self) -> Observer:
        """Looks at the site for this test."""
        return self._observer

    @property
    def left_changed(self) -> bool:
        """Whether the site wasn't seen to be as ready, or as configured, as before."""
        return self._left_changed

    @property
    def is_dirty(self) -> bool:
        """Whether a fault of this test wasn't seen to be undone."""
        return bool(self._session.unhealed)

    @contextmanager
    def about(self, subject: str) -> Iterator[None]:
        """While open, an expectation that isn't met is a finding about that guest, unless it names another subject."""
        outer, self._subject = self._subject, subject
        try:
            yield
        finally:
            self._subject = outer

    def need_data_without(self, *nodes: Node) -> None:
        """Skip the test as not applicable if Ceph's pools don't have the copies to lose all these nodes at once."""
        need_data_without(self._observer, *nodes)

    # --- watch -------------------------------------------------------------------------------------------------------

    def watch(self, *subjects: Guests | Guest | Nodes | Node) -> None:
        """Probe these until the test is over, and write into the canaries among them.

        Raises:
            UsageError: a guest has no probe in the inventory.
        """
        self._watch.add(*subjects)

    def witness(self, nodes: Nodes) -> None:
        """Ask each of these nodes itself until the test is over: its quorum, its guests' processes, its boot id."""
        self._watch.add_witness(Witness(self._observer, nodes))

    def watch_ceph(self) -> None:
        """Ask Ceph until the test is over what its placement groups, mons and OSDs do."""
        self._watch.add_witness(CephWitness(self._observer))

    def witness_mons(self, nodes: Nodes) -> None:
        """Ask the mon on each of these nodes itself until the test is over, if there are any."""
        if nodes:
            self._watch.add_witness(MonWitness(self._observer, nodes))

    def timed_reads(self, storage: Served, nodes: Iterable[Node]) -> AbstractContextManager[None]:
        """While open, these nodes time direct reads of the storage. Put one fault inside."""
        return timed(self._observer, storage, nodes)

    def hold(self, duration: str) -> None:
        """Let that much time pass, and watch: some failures come late."""
        self._hold(self._clock.now().mono + round(parse_duration(duration) * SECOND), duration)

    def hold_broken(self, duration: str) -> None:
        """Watch until that much time has passed since the present fault was injected."""
        broken_at = self._observer.incident.broken_at
        self._hold(broken_at + round(parse_duration(duration) * SECOND), duration, CLOSELY)

    def _hold(self, end: int, duration: str, every: float = CALMLY) -> None:
        with self._observer.watching():
            while self._clock.now().mono < end and not self._patience.stranded:
                self._observer.tell(f"watching for {duration}", "")
                self._observer.look()
                self._clock.sleep_until(min(end, self._clock.now().mono + round(every * SECOND)))

    # --- expect ------------------------------------------------------------------------------------------------------

    def expect(self, condition: Condition, *, within: str | None = None, topic: str = "") -> None:
        """Wait until the condition holds. What is about Proxmox VE is not waited for on a site without it.

        While a fault holds guests down, any wait ends soon after their RTO is missed.

        Args:
            within: a fixed limit. By default the condition's own: Proxmox's timers, the guests' RTO, or for as long
                as its work progresses.
            topic: in an event, what the condition is about, such as ``ceph``. Only tests that claim ``unmet(topic)``
                judge it.

        Raises:
            NotMet: it was seen not to hold within that time. An event goes on instead.
            CantTell: nothing usable was seen. An event goes on instead.
        """
        if within is None:
            seconds = self._patience.limit_of(condition)
        else:
            seconds = parse_duration(within)
            condition = replace(condition, limit=seconds, progress=None)
        line = ExpectLine(condition.name, seconds, topic=topic or "", code=condition.code.name)
        try:
            met = wait_until(condition, seconds, self._observer, give_up=self._patience.give_up)
        except NotThere as error:
            replace(line, outcome="not_there", saw=error.last_seen).write_to(self._observer.write)
        except (NotMet, CantTell) as error:
            outcome = "not_met" if isinstance(error, NotMet) else "cant_tell"
            findings = [replace(found, subject=found.subject or self._subject) for found in carried_by(error)]
            replace(line, outcome=outcome, saw=error.last_seen, findings=findings).write_to(self._observer.write)
            if not self._keep_going:
                raise
            if outcome == "not_met" and not topic:
                self._patience.failed(condition)
        else:
            replace(line, outcome="met", saw=met.saw, low=met.low, high=met.high).write_to(self._observer.write)

    def expect_news(self, *headlines: str, on: Iterable[Node] = (), about: Iterable[Node] = ()) -> None:
        """Lines of these kinds in the journals are no harm. What a fault causes is known without this.

        Args:
            on: the nodes whose journals may have them; none: any.
            about: the nodes that such a line may name; none: any.
        """
        self._injection.explained.add(expected(headlines, [node.name for node in on], [node.name for node in about]))

    # --- act ---------------------------------------------------------------------------------------------------------

    def in_turn(self, nodes: Nodes, step: Callable[[Node], None]) -> None:
        """Take the step for one node after the other, the CRM master last, so that the master changes only once.

        Raises:
            SiteError: who the master is cannot be told.
        """
        view = self._observer.look()
        if view.manager is None:
            raise SiteError(f"who the CRM master is cannot be told, so no order can be chosen: {view.trouble}")
        master = view.manager.master
        order = sorted(nodes, key=lambda node: node.name == master)
        Note(f"in turn: {', '.join(node.name for node in order)}").write_to(self._observer.write)
        self.one_by_one(order, step)

    def one_by_one(self, things: Iterable[Thing], step: Callable[[Thing], None]) -> None:
        """Take the step for one thing after the other, and probe fast until the last one is done."""
        with self._watch.fast():
            self._watch.take_baseline()
            for thing in things:
                step(thing)

    def hand_over(self, to: Nodes) -> None:
        """Make one of these nodes CRM master: stop each CRM that leads before, and start it again.

        Raises:
            UnsafeTarget: the test does not say that it may, or the consent does not grant it.
            PreflightRefused: it cannot be done now.
            NotMet, CantTell: no other node became master.
        """
        self._injection.hand_over(to)

    def start(self, copy: RestoredCopy) -> str:
        """Make sure that the restored copy is kept apart, and start it. Return the id of the task."""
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
        """While open, the fault is in force; ``FaultRequest`` explains the arguments.

        It ends with the test at the latest: pytest closes a fixture's ``with`` only after ``finish``.
        """
        with ExitStack() as fault:
            self._held.callback(fault.close)
            fault.enter_context(self._injection.broken(FaultRequest(make, kind, victims, at_most, dies, grace, trial)))
            if self._without_ha.nodes:
                self._observer.add_listener(self._without_ha.after_return)
            fault.enter_context(self._patience.broken(at_most))
            yield

    # --- ask and claim -----------------------------------------------------------------------------------------------

    def try_fence_paths(self, *, within: float) -> None:
        """Ask every node's BMC from every other node, and write each answer. No power is switched.

        Claims that fence agents can't support are then listed as not proven. If nodes lack the agent and no fault is
        active, the test doesn't apply. Nor does it if no node reaches any BMC, unless the inventory sets the limit.

        Args:
            within: seconds in which a BMC is to answer, such as ``objectives.fence_path``.
        """
        is_demanded = not isinstance(within, Default)
        gaps = survey(self._observer, within if is_demanded else max(within, BMC))
        if gaps.closed and not is_demanded:
            if not self._session.standing:
                rule_out(self._warn_of_closed_bmcs())
            self._bmcs_closed_during_fault = True
        if gaps.time and not self._session.standing:
            pytest.skip(f"not applicable: {gaps.time}")
        self._unprovable = {"broken_paths": gaps.rights, "fence_path_time": gaps.time, "wrong_machines": gaps.identity}

    def _warn_of_closed_bmcs(self) -> str:
        """Write the warning, and return its text."""
        warning = CLOSED()
        AuditLine(CLOSED.name, "no", warning.text, (warning,)).write_to(self._observer.write)
        return warning.text

    def measure(self, ways: RoomConnections) -> None:
        """Measure each of these ways from the node's own shell, and write the results."""
        measure(self._observer, ways)

    def audit(self, one: Audit) -> None:
        """Ask that audit about the time since the test began, and write its answer."""
        self._write_audit(one, asked(one, self._scene()))

    def check(self, check: Check) -> None:
        """Ask the readiness check, write its answer, and claim that it is yes.

        If the site gives it nothing to look at, it is listed as not proven and decides nothing.
        """
        looking, self._shared = self._shared or Pass(self._clock), None
        with looking.open():
            answer = ask(check.ask, self._observer)
        if answer.verdict == "not_there":
            ExpectLine.not_there(check.title, answer.saw).write_to(self._observer.write)
            return
        self._write_audit(check, answer)
        self.claim(violations([check]), none=True)

    def check_each(self, checks: Iterable[Check]) -> None:
        """Ask these checks one after the other, like ``check``. There may be none."""
        for check in checks:
            self.check(check)

    def confirm(self, what: str, found: object, wanted: object = True) -> None:
        """Write what a test has found out by itself, and claim that it is what is wanted.

        Args:
            what: names it in the report, such as ``"chrony runs"``.
        """
        answer = yes(f"it is {found!r}") if found == wanted else no(f"it is {found!r}, not {wanted!r}")
        self.check(Check(what, what, "", lambda observer: answer))

    def outage_limit(self, rto: Objective, *, without_quorum: bool = False) -> Objective:
        """Return how long guests may be away after a fault that reset some nodes, or all. Needs ``witness``.

        That is their RTO if the other nodes are a quorum, counting one vote for each node. Otherwise HA can't act until
        nodes have booted, so that time is added.

        Args:
            without_quorum: the fault itself kept quorum away until the nodes had booted.
        """
        nodes, broken_at = self._site.nodes, self._observer.incident.broken_at
        changes = (self._observer.change(f"boot_id/{node.name}") for node in nodes)
        boots = [change for change in changes if change is not None and change[1] >= broken_at]
        votes = corosync.quorum(next(iter(nodes)))
        if not boots or (votes.expected - len(boots) >= votes.quorum and not without_quorum):
            return rto
        booting = (max(back for _, back in boots) - max(broken_at, min(gone for gone, _ in boots))) // SECOND
        return rto.plus(booting)

    def claim(
        self,
        measure: Measure,
        *,
        at_most: Objective | float | str | None = None,
        at_least: Objective | float | str | None = None,
        none: bool = False,
    ) -> None:
        """Claim that the measure meets the objective, for each of its guests. The judge decides when the test ends."""
        if self._bmcs_closed_during_fault and measure.measure in self._unprovable and not self._session.standing:
            self._bmcs_closed_during_fault = False
            if is_network_closed(self._observer):  # so the fault isn't the cause
                self._unprovable = dict.fromkeys(self._unprovable, self._warn_of_closed_bmcs())
        if why := self._unprovable.get(measure.measure):
            measure = replace(measure, params={**measure.params, UNWATCHED: why})
        self._claims.claim(measure, at_most=at_most, at_least=at_least, none=none)

    def before_claims(self) -> None:
        """End the time of which claims compare the guests' answers, once there are enough of them."""
        self._watch.time_enough_answers(judged=True)

    def _write_audit(self, asked: Audit | Check, answer: Answer) -> None:
        AuditLine(asked.name, answer.verdict, answer.saw, answer.found(asked.code, asked.title)).write_to(
            self._observer.write
        )

    def _scene(self) -> FinishedScene:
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
            remembered=self._as_before,
            meanwhile=self._not_the_same,
        )

    # --- finish ------------------------------------------------------------------------------------------------------

    def finish(self) -> None:
        """End all faults, heal the site, ask the audits, and stop watching.

        Raises:
            HealFailed: a fault was not seen undone, or the site is not as it was found within its settling time.
        """
        if self._keep_going:  # what the site does later belongs to its restoration
            self._watch.mark()
            Played().write_to(self._observer.write)
        try:
            self._held.close()
        finally:
            try:
                self._heal()
            finally:
                with self._clock.shielded():
                    if (answer := asked(CANARIES_CLEARED, self._scene())).verdict != "yes":
                        self._write_audit(CANARIES_CLEARED, answer)

    def _examine_guests(self) -> None:
        """Remember what is wrong with guests that HA has moved. It may not show once they are home again.

        Asks nothing if none has moved, so that a cut of seconds doesn't last longer.
        """
        if self._as_before is not None and (moved := self._as_before.moved(self.before)):
            self._watch.failed_requests()
            reported = {finding.subject for finding in self._not_the_same if finding.counts}
            unasked = {sid: node for sid, node in moved.items() if sid not in reported}
            self._not_the_same += self._as_before.elsewhere(unasked)

    def _follow_people(self, survey: SiteSurvey) -> None:
        if not self._site.cluster.proxmox:
            return
        with self._observer.tolerating("healing may not know what other people have just done to guests", SiteError):
            remember_peoples_changes(self._observer, self._found, survey.guests)
        self._without_ha.follow_people()

    def _audit(self) -> None:
        scene = self._scene()
        answers = audit(scene)
        note_guest_ends(scene)
        for one, answer in answers:
            self._write_audit(one, answer)
        found = {one.name: answer.found(one.code, one.title) for one, answer in answers}
        # a change that only warns must be recorded too, or every later test would report it
        self._left_changed = bool(found["configuration"]) or any(one.counts for one in found.get("ready", ()))

    def _heal(self) -> None:
        try:
            with self._clock.shielded(), self._observer.undeterred():
                self._observer.remove_listener(self._without_ha.after_return)
                self._watch.ledger.stop()
                if self._session.touched:  # else every difference is the work of others
                    self._examine_guests()
                    away = self._as_before is not None and self._as_before.moved(self.before)
                    with self._watch.fast() if away else nullcontext():  # a migration home pauses for under a second
                        # a live migration whose undo failed must not end in a restart that nobody announced
                        settle, undone = self._objectives.settle, not self._session.unhealed
                        heal_site(self._observer, self._found, settle, self._without_ha, may_relocate=undone)
                    if unhealed := self._session.unhealed:
                        raise HealFailed(
                            f"the site is DIRTY: it looks as it was found, but {', '.join(unhealed)} was not seen "
                            f"undone; see the messages about it, then type `pveha heal`"
                        )
                    self._observer.questions.clear()
                    self._register.closed()
                    self._audit()
        finally:
            with self._clock.shielded():
                if self._session.touched:
                    with suppress(EvidenceError):  # the run ends for that anyway
                        self._watch.note_tasks(self._injection.victims)
                self._watch.stop()
            self._injection.explained.stop()
            self._session.close()
