"""Set the site up for a run's faults: create its test guests, and keep production off the node under test."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Any

from pytest_pveha.clock import SECOND, heed_interrupt
from pytest_pveha.errors import (
    EvidenceError,
    HealFailed,
    PreflightRefused,
    PvehaError,
    SiteError,
    StopAsked,
    Unreachable,
    Unrecorded,
)
from pytest_pveha.handles.connect import guest_of
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.judge import trials
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.observe.observer import View
from pytest_pveha.observe.state.addresses import Addresses
from pytest_pveha.observe.state.snapshot import take_with_retries
from pytest_pveha.passes import one_pass
from pytest_pveha.record.journal import of_kind
from pytest_pveha.record.kinds import ChangeLine, FaultInject, FaultPlan, Note, TestClose, TestOpen, Trial
from pytest_pveha.record.open_runs import open_faults
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.backup_jobs import wait_for_backups
from pytest_pveha.run.ending import Ending
from pytest_pveha.run.evacuations import Evacuations
from pytest_pveha.run.run_journal import RunJournal
from pytest_pveha.scenario.measured_moves import MeasuredMoves
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.staging.moves import maintenance, rebalancing
from pytest_pveha.staging.moves.changes import Created, Moved, Stopped, Unproven
from pytest_pveha.staging.moves.departure import depart, hold_settings, who_brought
from pytest_pveha.staging.moves.downtime_limit import DowntimeLimit
from pytest_pveha.staging.moves.failback import barred_from_home, keep_ha_away
from pytest_pveha.staging.moves.guarded_moves import GuardedMoves
from pytest_pveha.staging.moves.move_watch import SELDOM
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.undo import (
    recover,
    remove_test_guests,
    require_undone,
    restore_production,
    start_stopped,
)
from pytest_pveha.staging.provision.creation import back_up, create
from pytest_pveha.staging.provision.own_guest import CONTENT_FILE, OwnGuest
from pytest_pveha.staging.provision.removal import remove
from pytest_pveha.staging.trials.received_frames import lost_by_move
from pytest_pveha.staging.trials.trial import PlannedTrial
from pytest_pveha.staging.trials.trial_run import TROUBLES, TrialRun, told
from pytest_pveha.terms.finding import Finding, carrying, in_words
from pytest_pveha.terms.refusals import ALREADY_DOWN, DOWNTIME_SPENT, NOT_EMPTIED, PRODUCTION_THERE, RUN_ENDED, refusal

BETWEEN_MOVES = 300.0
"""Seconds after which the guests that have moved are asked again while further guests move."""

WHILE_WAITING = 60.0
"""Seconds between two questions to them while the run only watches."""


class Stage:
    """When a run makes its changes and undoes them. How it does so is in ``staging/moves/``.

    It keeps ``site.guests`` up to date: with test guests, and without those that it has shut down.
    """

    def __init__(
        self,
        inventory: InventoryFile,
        staging: Staging,
        changes: OpenChanges,
        journal: RunJournal,
        stop_asked: Callable[[], str | None],
        changed: Callable[[], None],
    ) -> None:
        """``changed`` is called when tests must leave the site in another state than before."""
        self._inventory, self._staging, self._changes = inventory, staging, changes
        self._journal, self._stop_asked, self._changed = journal, stop_asked, changed
        self._observer, self._run = changes.observer, changes.dead_men.run
        self._site = site = changes.observer.site
        self._listed = site.guests, site.without_ha, site.services
        rto = Objectives(inventory, "evacuation").rto
        self._guarded_moves = GuardedMoves(
            changes, {guest.sid: rto.of(guest) for guest in (*site.guests, *site.without_ha)}
        )
        self._emptied: Evacuation | None = None
        self._shut_down = frozenset[str]()
        self._has_begun = False
        self._awaits_reboot = False
        self._not_created: PreflightRefused | None = None
        self._refused: dict[str, PreflightRefused] = {}
        """Node → why it couldn't be emptied. Nothing is tried twice."""
        self._moved_again = Counter[str]()
        self._steps = Counter[str]()
        self._step: str | None = None
        """The journal's name of the latest evacuation or return."""
        self._moved_in: dict[str, str] = {}
        """Guest → the step that moved it last."""
        self._asked_at = 0
        """How many lines the journal had when the moved guests were last asked."""
        self._failed_trials: list[Finding] = []
        self._first_failure = ""
        self._broken_off: dict[str, Exception] = {}
        """Trial → the error that ended its last try."""
        self._tried_at = 0
        """How many lines the journal had after the last ``prove``."""
        self._returned_at = 0
        """How many lines the journal had when the last return began."""
        self._confirmed: set[str] = set()
        """The trials whose last try for one node also found all other nodes as before."""
        self.doing = ""
        """The present trial or move in words, for the progress line."""
        self.addresses: Addresses | None = None
        self.downtime = DowntimeLimit(site.clock, {})
        self.way_home = 0.0
        """Seconds that it will take to bring production home, going by its way out."""

    @property
    def harm(self) -> str:
        """What a move has done to a guest, and which trials have failed; empty if the run may go on."""
        return in_words([*self._guarded_moves.harm, *self._failed_trials])

    @property
    def harm_in_short(self) -> str:
        """The same for the tests that no longer run. The trial's own result has the details."""
        return in_words(self._guarded_moves.harm) or self._first_failure

    @property
    def harmed_on(self) -> set[str]:
        """The nodes on which a trial has failed, or a production guest was harmed that we had moved there."""
        suffered = [harm for harm in self._guarded_moves.harm if harm.subject not in self._inventory.own_ids]
        return {str(harm.fields["target"]) for harm in suffered} | {one.subject for one in self._failed_trials}

    @property
    def watched_nodes(self) -> set[str]:
        """The nodes with a production guest that ``watch`` asks."""
        return self._guarded_moves.moved.nodes

    def announced(self, price: Mapping[str, Any]) -> None:
        """Hold the guests that the plan shuts down to the downtime in its price."""
        planned = {sid for evacuation in self._staging.emptied for sid in evacuation.shutdowns}
        limits = {row["id"]: row["downtime"] for row in price.get("guests", ()) if row["id"] in planned}
        self.downtime = DowntimeLimit(self._site.clock, limits)

    def create_guests(self) -> None:
        """Create the test guests and run the trials, once.

        Raises:
            PreflightRefused: that failed, now or before.
        """
        if self._staging.guests and not self._has_begun:
            self._has_begun = True
            with self._as(None):
                try:
                    self._create()
                except PreflightRefused as error:
                    self._not_created = error
        if self._not_created is not None:
            raise self._not_created
        self._ask_moved_guests()
        self._refuse_after_harm()

    def prove(self, node: str | None = None) -> list[Trial]:
        """Run the granted trials, or what concerns one node of them, and return their results.

        After a failed one, ``harm`` names it, and no production guest moves any more.

        Raises:
            StopAsked: the run is to end.
            HealFailed: a trial's guests couldn't be removed.
        """
        self._awaits_reboot = False
        results = [result for trial in self._staging.trials for result in self._try(trial, node, self._may_go)]
        self._tried_at = len(self._journal.lines)
        return results

    def prove_again(self, node: str) -> None:
        """Repeat the node's trials that guard moves, if a fault has hit the site since ``prove``. Raises PvehaError."""
        self._try_before_moves(node, self._may_go)
        self._tried_at = len(self._journal.lines)

    def empty(self, node: str | None, approve: Callable[[float], None] = lambda seconds: None) -> None:
        """Have production everywhere but on that node; with None, have all of it at home.

        Args:
            approve: is asked before anything leaves, with the seconds for which guests will be shut down.

        Raises:
            PreflightRefused: the node can't be emptied. Its guests are at home.
            HealFailed: guests couldn't be brought home.
        """
        if node in self._refused:
            raise self._refused[node]
        if self._emptied is not None and self._emptied.node != node:
            self._return_between_tests()
        self._refuse_after_harm()
        if node is None or (self._emptied is not None and not self._production_on(node)):
            return
        stops = {sid for planned in self._staging.emptied if planned.node == node for sid in planned.shutdowns}
        approve(self.downtime.allows(stops) if stops and self._emptied is None else 0.0)
        try:
            self._leave(node)
        except StopAsked:
            raise
        except PreflightRefused as error:
            self._give_up(node, error)
        except (PvehaError, AssertionError) as error:
            self._give_up(node, refusal(NOT_EMPTIED, f"{node} couldn't be emptied", details=str(error)))
        if node in self._refused:
            with suppress(Unrecorded):  # the run ends for it
                Note(f"{node} wasn't emptied, so other nodes are next", not_emptied=node).write_to(self._observer.write)
            raise self._refused[node]
        self._changed()

    def require_unharmed(self, *, older_than: float = SELDOM) -> None:
        """Ask the guests that this run has moved, unless they have responded within so many seconds.

        Raises:
            PreflightRefused: a guest was harmed or can't be asked, or a trial has failed.
        """
        unseen = self._ask_moved_guests(older_than)
        self._refuse_after_harm()
        if unseen:
            raise refusal(
                RUN_ENDED, "we stopped, because a guest that we moved may have been harmed", details=unseen[0]
            )

    def watch(self, seconds: float) -> None:
        """Let that time pass, and keep asking the moved guests. Raises StopAsked, and as ``require_unharmed`` does."""
        end = self._site.clock.deadline(seconds)
        with self._observer.watching():
            while not end.expired():
                self._obey_stop()
                self._observer.pause(min(SELDOM, end.remaining()))
                self._observer.keep_looking()
                self.require_unharmed(older_than=WHILE_WAITING)
        self.require_unharmed()

    def way_home_barred(self, node: str) -> str:
        """Return why the versions keep the node's guests from returning to it; empty if they don't."""
        return next(iter(barred_from_home(self._changes, node).values()), "")

    def distrust(self, node: str) -> None:
        """Keep production off the emptied node until ``trust``, also if this run dies.

        Raises:
            PreflightRefused, SiteError: that isn't assured, so the node must not be updated. If it was trusted, it
                still is.
        """
        self.require_unharmed()
        heed_interrupt(self._site.clock)
        was_trusted = Unproven(node) not in self._changes
        try:
            self._changes.open(Unproven(node))
            keep_ha_away(self._changes, node, protects=True)
            rebalancing.keep_off(self._changes, node, self._journal.lines)
        except (PreflightRefused, SiteError):
            if was_trusted:
                with self._changes.undoing():
                    self.trust(node)
            raise

    def trust(self, node: str) -> None:
        """Let production return to the node."""
        keep_ha_away(self._changes, node, protects=False)
        self._changes.close(Unproven(node))

    @property
    def distrusted(self) -> list[str]:
        """The nodes from which production is kept away."""
        return [change.node for change in self._changes.of(Unproven)]

    def take_out(self, node: str) -> None:
        """Leave the emptied node without a test guest, in maintenance, and with its watchdog disarmed.

        Until its trials begin, no guest starts there, because that would forbid its reboot.

        Raises:
            PreflightRefused: that failed.
        """
        self._observer.tell("", f"{node} loses its test guests, and goes into maintenance")
        self._awaits_reboot = True
        ours = [created for created in self._changes.of(Created) if created.guest.node == node]
        with self._as(None):
            try:
                remove(self._observer, [created.guest for created in ours], self._run)
                self._changes.close(*ours)
                maintenance.enter(self._changes, node)
                maintenance.disarm(self._observer, node)
            except (SiteError, HealFailed) as error:
                why = f"{node} couldn't be taken out of service"
                raise refusal(maintenance.STILL_IN_SERVICE, why, details=str(error)) from error
            finally:
                self._list_guests()
        self._changed()

    def keep_out(self, node: str) -> None:
        """Put the node into maintenance again if the update's command has ended that. Raises SiteError."""
        with self._changes.undoing():
            self._observer.pause(maintenance.SHOWS)
            maintenance.enter(self._changes, node)

    def put_back(self, node: str) -> bool:
        """End the node's maintenance, and let HA start new test guests there. Return whether the node has any.

        Raises:
            PreflightRefused, SiteError: that failed.
        """
        guests = [guest for guest in self._staging.guests if guest.node == node]
        with self._as(None):
            maintenance.leave(self._changes, node)
            self._make(guests, by_ha=True)
        self._changed()
        return bool(guests)

    def keep_downtime(self, takes: float) -> None:
        """Give the emptied node back if a guest would otherwise be down for longer than announced.

        Args:
            takes: seconds of the next test, which waits for backups.
        """
        if self._emptied is None or not self._emptied.shutdowns:
            return
        if self._changes.of(Stopped) and takes <= self.downtime.left:
            with self._observer.tolerating(f"{self._emptied.node} gets its guests back", PreflightRefused):
                wait_for_backups(self._observer, takes, self.downtime.left, self._stop_asked)
                return
        self._give_up(self._emptied.node, _too_long(self._emptied))

    def clear(self, *, dirty: bool) -> list[str]:
        """Try every undo. Return what stays under the test guests' numbers, in words.

        Args:
            dirty: healing has already waited in vain, so no node is waited for again.
        """
        try:
            self._return(0.0 if dirty else self._inventory.model.objectives.settle)
            self._ask_for_the_last_time()
        finally:
            left = remove_test_guests(self._changes)
            self._site.guests = self._listed[0]
            maintenance.keep_unproven_out(self._changes)
        return left

    def _create(self) -> None:
        self._make([guest for guest in self._staging.guests if guest.node != self._site.kept_out])
        if not self._staging.awaits_repair:
            self.prove()
        self._changed()

    def _make(self, guests: Sequence[OwnGuest], *, by_ha: bool = False) -> None:
        def record(made: Sequence[OwnGuest]) -> None:
            self._changes.open(*map(Created, made))

        if not guests:
            return
        observer = self._observer
        heed_interrupt(self._site.clock)
        record(guests)
        with self._announced(f"creating test guests: {', '.join(guest.sid for guest in guests)}"):
            create(observer, guests, self._run, self._staging.to_move, record, by_ha=by_ha)
        for guest in (guest for guest in guests if guest.sid in self._staging.to_back_up):
            assert self._inventory.model.backup is not None
            back_up(observer, guest, self._inventory.model.backup.storage, self._run)
        self._list_guests()

    def _ask_moved_guests(self, older_than: float = SELDOM) -> list[str]:
        """Record what the moved guests have suffered since, and start crashed ones. Return whom we couldn't ask."""
        emptied = self._emptied.node if self._emptied else ""
        seen = self._guarded_moves.moved.ask(
            older_than=older_than, emptied=emptied, excused=self._hit_production(emptied)
        )
        self._asked_at = len(self._journal.lines)
        for harm in seen.harmed:
            with self._as(self._moved_in.get(harm.move.sid, self._step)):
                self._guarded_moves.record_late(harm)
        if seen.harmed:
            with self._changes.undoing():
                start_stopped(self._changes, only={harm.move.sid for harm in seen.harmed})
        for text in seen.unseen:
            Note(text).write_to(self._observer.write)
        return seen.unseen

    def _hit_production(self, emptied: str) -> bool:
        """Return whether a fault since the last question was aimed at more than the emptied node and test guests."""
        if self._inventory.updating:
            return False
        faults = [plan.about for _, plan in of_kind(self._journal.lines[self._asked_at :], FaultPlan) if plan.about]
        hit = {name for fault in faults if not fault.restores for name in (*fault.of, *(fault.down or ()), *fault.hung)}
        return bool(hit - {emptied, *self._inventory.own_ids})

    def _ask_for_the_last_time(self) -> None:
        """Ask the moved guests once more. One that is down or silent stays among the open changes."""
        with self._changes.undoing():
            self._ask_moved_guests()
            with self._as(self._step):
                recover(self._guarded_moves)

    def _refuse_after_harm(self) -> None:
        if self.harm:
            raise refusal(RUN_ENDED, "we stopped, because a trial or a move has failed", details=self.harm_in_short)

    def _try(self, trial: PlannedTrial, node: str | None, may_go: Callable[[], None]) -> list[Trial]:
        """Run the trial, and remember if it breaks off. A refusal, such as for lack of a VMID, doesn't count."""
        results: list[Trial] = []

        def record(result: Trial) -> None:
            results.append(result)
            self._failed_trials += [one for one in self._inventory.levels.of(trials.findings([result])) if one.counts]
            if self._failed_trials and not self._first_failure:
                self._first_failure = f"the {trial.name} trial failed on {result.node} ({result.subject})"
            result.write_to(self._observer.write)

        if node is not None and not trial.seconds(node):
            return results
        heed_interrupt(self._site.clock)
        self._broken_off.pop(trial.name, None)
        trial_run = TrialRun(self._changes, self._inventory.never_touch, may_go, self._tried())
        name = self._numbered(trial.step(node))
        opening = TestOpen(name, trial.title, {}, trial.seconds(node), trial=True)
        with self._announced(f"{trial.name} trial on {node or 'all nodes'}"), self._as_test(opening):
            try:
                for result in self._results(trial, trial_run, node):
                    record(result)
            except TROUBLES as error:
                record(Trial(trial.name, "all that was planned", node or "", Trial.UNKNOWN, (), told(error)))
                if not isinstance(error, PreflightRefused):
                    self._broken_off[trial.name] = error
                    self._observer.tolerate(f"the {trial.name} trial broke off", error)
            trial_run.clear()  # after any other error, production comes first, and the run's end removes them
        return results

    def _results(self, trial: PlannedTrial, trial_run: TrialRun, node: str | None) -> Iterator[Trial]:
        """Yield the trial's results. One that guards moves involves all nodes anyway, so it can confirm the others."""
        if node is None or not (trial.guards_moves and self._staging.reuses_trials):
            yield from trial.run(trial_run, node)
            return
        self._confirmed.discard(trial.name)
        before = {(old.subject, old.node): (old.outcome, old.peer) for old in self._tried() if old.what == trial.name}
        now = {}
        for result in trial.run(trial_run, None):
            now[result.subject, result.node] = (result.outcome, result.peer)
            if result.node == node:
                yield result
        if now == before:
            self._confirmed.add(trial.name)

    def _just_tried(self, node: str) -> set[str]:
        """Return the nodes whose routes to this one the last return has tried, unless a fault came since."""
        if not self._staging.reuses_trials or any(of_kind(self._journal.lines[self._returned_at :], FaultInject)):
            return set()
        return {other for other in self._site.nodes.names if {node, other} in self._guarded_moves.passed_routes}

    def _try_before_moves(self, node: str | None, may_go: Callable[[], None]) -> None:
        """Repeat the trials that guard moves. One that breaks off gets a second try.

        Raises:
            PvehaError: it broke off again, so no production guest may move. A trial that has never worked on this site
                only counts if the site didn't respond.
        """
        for trial in self._trials_due():
            has_passed = any(one.what == trial.name and one.outcome == Trial.PASSED for one in self._tried())
            if trial.name not in self._broken_off:
                self._try(trial, node, may_go)
            if trial.name in self._broken_off:
                self._try(trial, node, may_go)
            error = self._broken_off.get(trial.name)
            if error is not None and (has_passed or isinstance(error, Unreachable)):
                raise SiteError(told(error)) from error
            self._broken_off.pop(trial.name, None)

    def _tried(self) -> list[Trial]:
        return [*self._staging.tried_before, *(result for _, result in of_kind(self._journal.lines, Trial))]

    def _trials_due(self) -> list[PlannedTrial]:
        """Return the trials that guard moves, unless the last ``prove`` finished them and no fault came since."""
        since = self._journal.lines[self._tried_at :]
        restores = {plan.fault for _, plan in of_kind(since, FaultPlan) if plan.about and plan.about.restores}
        guarding = [trial for trial in self._staging.trials if trial.guards_moves]
        if all(injected.fault in restores for _, injected in of_kind(since, FaultInject)):
            return [trial for trial in guarding if trial.name in self._broken_off]
        return guarding

    def _bars_return(self, emptied: Evacuation) -> str:
        """Return why production must stay away from the node; empty if it may return."""
        if open_faults(self._journal.lines):
            return "a fault isn't healed"
        if Unproven(emptied.node) in self._changes:
            self._start_before_trials(emptied)
            return str(Unproven(emptied.node))
        danger = ""
        if self._changes.of(Moved) and not self._failed_trials and self._trials_due():
            danger = self._start_before_trials(emptied)
            try:
                with self._changes.undoing():
                    self._try_before_moves(emptied.node, lambda: None)
                if self._confirmed.issuperset(trial.name for trial in self._trials_due()):
                    self._tried_at = len(self._journal.lines)
            except EvidenceError:  # ``undoing`` raises it when the trials are over, and the run ends for it
                pass
            except PvehaError as error:
                self._observer.tolerate(f"production stays away from {emptied.node}", error)
                danger = f"we couldn't try {emptied.node} with test guests: {error}"
        return in_words(self._failed_trials) or danger

    def _start_before_trials(self, emptied: Evacuation) -> str:
        """Start the guests that we shut down, because their downtime includes no trial. Say if one doesn't work.

        After an error they count as unconfirmed, and the return asks them again before any guest moves.
        """
        danger = ""
        if self._changes.of(Stopped):
            title = f"The guests that were shut down on {emptied.node} work again."
            tolerated = self._observer.tolerating("the return starts the guests", PvehaError, AssertionError)
            with tolerated, self._changes.undoing(), self._measured("start", title, replace(emptied, moves={})):
                start_stopped(self._changes)
                danger = self._guarded_moves.confirm_starts().danger
        return danger

    def _production_on(self, node: str) -> set[str]:
        return self._observer.processes(self._site.nodes[node]).ages.keys() - self._inventory.own_ids

    def _obey_stop(self) -> None:
        heed_interrupt(self._site.clock)
        if (why := self._stop_asked()) is not None:
            raise StopAsked(why)

    def _may_leave(self) -> None:
        """Raise if no further production guest may leave its node."""
        self._may_go()
        self.require_unharmed(older_than=BETWEEN_MOVES)

    def _may_go(self) -> None:
        self._obey_stop()
        if lost := sorted({*self._site.nodes.names} - {*self._site.cluster.online_nodes()}):
            raise refusal(ALREADY_DOWN, f"{', '.join(lost)} is offline, so no further guest leaves its node")

    def _decide(self, node: str) -> Evacuation:
        """Return how the node is emptied now. Raises PreflightRefused if that is more than the run may do."""
        if not grants(self._inventory, target=node):
            raise refusal(NOT_EMPTIED, f"{node} isn't emptied, because the consent grants no fault there")
        found = self._observer.found_software
        with one_pass(self._site.clock):
            evacuations = Evacuations(self._inventory, self._site, self._staging.guests, at_once=True, found=found)
            if reasons := evacuations.refusals(node):
                raise carrying(PreflightRefused(in_words(reasons, len(reasons))), *reasons)
            evacuation = evacuations.of(node)
        tried = self._tried()
        for sid, target in evacuation.moves.items():
            if lost := ", ".join(lost_by_move(tried, sid, node, target)):
                raise refusal(NOT_EMPTIED, f"{node} isn't emptied, because {sid} would lose {lost} on {target}")
        if self._emptied is not None:
            self._moved_again.update(evacuation.guests)
            stubborn = [sid for sid in evacuation.guests if self._moved_again[sid] > 1 or sid in evacuation.shutdowns]
            if stubborn:
                raise refusal(PRODUCTION_THERE, f"{node} doesn't stay empty: {who_brought(self._observer, stubborn)}")
        if self.downtime.allows(evacuation.shutdowns) <= 0:
            raise _too_long(evacuation)
        return evacuation

    def _leave(self, node: str) -> None:
        began = self._site.clock.now().mono
        self._may_go()
        if self._production_on(node):
            self._try_before_moves(None, self._may_go)  # its guests may go to any node
            self.require_unharmed()
        leaving, earlier = self._decide(node), self._emptied
        self._emptied = leaving if earlier is None else replace(earlier, moves={**earlier.moves, **leaving.moves})
        if earlier is not None:
            self._observer.tell("", f"{node} is emptied again: {who_brought(self._observer, leaving.guests)}")
            strangers = leaving.moves.keys() - earlier.moves.keys()
            self._changes.close(*(Moved(sid, node, node, 0.0) for sid in strangers), state=ChangeLine.THEIRS)
        left_before = {move.sid: move.target for move in self._changes.of(Moved) if move.home == node}
        self._emptied = replace(self._emptied, moves={**left_before, **self._emptied.moves})
        hold_settings(self._changes, leaving)
        if leaving.guests:
            with self._measured("evacuation", f"The production guests leave {node}, and work on other nodes.", leaving):
                depart(self._guarded_moves, leaving, self._may_leave, self._just_tried(node))
        for stopped in self._changes.of(Stopped):
            self.downtime.stopped(stopped.sid, stopped.since)
            self._observer.add_listener(self._start_when_due)
        self._shut_down = frozenset(self._emptied.shutdowns)
        self._list_guests()
        self.way_home += (self._site.clock.now().mono - began) / SECOND

    def _start_when_due(self, view: View) -> None:
        """Start the guests whose announced downtime is over, also within a test, as soon as no fault is in force."""
        if self.downtime.left > 0 or self._awaits_reboot or self._emptied is None or view.membership is None:
            return
        if view.membership.online.get(self._emptied.node) and not open_faults(self._journal.lines):
            self._observer.remove_listener(self._start_when_due)
            self._observer.tell("", "the announced downtime is over, so the guests that we shut down are started")
            with self._changes.undoing():
                start_stopped(self._changes)

    def _give_up(self, node: str, why: PreflightRefused) -> None:
        self._refused[node] = why
        if self._emptied is not None and not self._changes.of(Unproven):  # an update decides that itself
            self._return_between_tests()

    def _return_between_tests(self) -> None:
        self._return(self._inventory.model.objectives.settle)
        require_undone(self._changes, but_test_guests=True)
        self._changed()

    def _return(self, within: float) -> None:
        """Undo what was done to production. A measurement that can't begin doesn't hold that up."""
        if (emptied := self._emptied) is None:
            return
        self._observer.remove_listener(self._start_when_due)
        self._returned_at = len(self._journal.lines)
        self._guarded_moves.passed_routes.clear()
        self.downtime.started()
        self._shut_down = frozenset()
        self._list_guests()
        restore = partial(
            restore_production,
            self._guarded_moves,
            within,
            barred=self._bars_return(emptied),
            ask_moved=self._ask_moved_guests,
        )
        touched = {change.sid for change in self._changes if isinstance(change, Moved | Stopped)}
        title, tried = f"The production guests return to {emptied.node}, and work there.", False
        with self._changes.undoing():
            try:
                if touched and not self._changes.of(Unproven):
                    tolerated = self._observer.tolerating("what is left stays open", PvehaError, AssertionError)
                    with tolerated, self._measured("return", title, emptied):
                        tried = True
                        restore()
                        require_undone(self._changes, but_test_guests=True)
            finally:
                if not tried:
                    with self._as(self._step if touched else None):  # harm on the way still counts for that step
                        restore()
                self._emptied, self.way_home = None, 0.0

    @contextmanager
    def _measured(self, kind: str, title: str, emptied: Evacuation) -> Iterator[None]:
        """While open, guests move. The journal has that as a test of its own."""
        observer = self._observer
        self._step = name = self._numbered(f"{kind}[{emptied.node}]")
        self._moved_in |= dict.fromkeys(emptied.moves, name)
        step = f"{kind} of the production guests of {emptied.node}: {', '.join(emptied.guests)}"
        with self._announced(step), self._as_test(TestOpen(name, title, {}, self.way_home, moves=True)):
            before, objectives = take_with_retries(observer), Objectives(self._inventory, kind)
            with MeasuredMoves(observer, self._run, emptied, before, objectives, self.addresses).watched():
                yield

    @contextmanager
    def _announced(self, step: str) -> Iterator[None]:
        outer, self.doing = self.doing, step
        try:
            self._observer.tell("", step)
            yield
        finally:
            self.doing = outer

    def _numbered(self, step: str) -> str:
        """Return the journal's name for this time of a step: ``return[pve1]``, then ``return[pve1-2]``."""
        self._steps[step] += 1
        return step if self._steps[step] == 1 else f"{step.removesuffix(']')}-{self._steps[step]}]"

    @contextmanager
    def _as_test(self, opening: TestOpen) -> Iterator[None]:
        observer, error = self._observer, None
        with self._as(opening.id):
            opening.write_to(observer.write)
            try:
                yield
            except BaseException as caught:
                error = caught
                raise
            finally:
                ending = Ending.of(error)
                with suppress(PvehaError):  # a full disk ends the run
                    TestClose(ending.outcome, ending.error, ending.reason, ending.findings).write_to(observer.write)

    @contextmanager
    def _as(self, name: str | None) -> Iterator[None]:
        test, self._journal.test = self._journal.test, name
        try:
            yield
        finally:
            self._journal.test = test

    def _list_guests(self) -> None:
        (guests, others, services), site, without = self._listed, self._site, self._shut_down
        existing = {created.sid for created in self._changes.of(Created)}
        own = [
            replace(guest_of(self._inventory, entry, site.cluster), test_guest=True, content_file=CONTENT_FILE)
            for entry in self._inventory.own
            if entry.id in existing
        ]
        site.guests = Guests([*own, *(guest for guest in guests if guest.sid not in without)])
        site.without_ha = tuple(guest for guest in others if guest.sid not in without)
        site.services = tuple(one for one in services if len({*one.members} - without) >= one.needs)


def _too_long(emptied: Evacuation) -> PreflightRefused:
    guests = ", ".join(sorted(emptied.shutdowns))
    return refusal(
        DOWNTIME_SPENT, f"the tests of {emptied.node} would keep {guests} down for longer than the plan says"
    )
