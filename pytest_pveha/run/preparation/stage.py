"""Decide when a run creates its test guests, empties the node under test, and brings production home."""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Set
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import pairwise

from pytest_pveha.base.clock import SECOND, heed_interrupt
from pytest_pveha.base.errors import EvidenceError, PreflightRefused, PvehaError, SiteError, StopAsked, Unrecorded
from pytest_pveha.base.passes import one_pass
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.logbook.journal import of_kind
from pytest_pveha.logbook.kinds import ChangeLine, Note, OutlookLine, TestOpen, Trial
from pytest_pveha.logbook.open_runs import open_faults
from pytest_pveha.observe.failover.evacuation import NO_ALLOWANCE, Allowance, Evacuation
from pytest_pveha.observe.observer import View
from pytest_pveha.observe.site_facts.guest_systems import guest_systems
from pytest_pveha.observe.state.addresses import Addresses
from pytest_pveha.observe.state.snapshot import take_with_retries
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.backup_jobs import own_job_before_return, wait_for_backups
from pytest_pveha.run.evacuations import Evacuations
from pytest_pveha.run.preparation.early_trials import EarlyTrials
from pytest_pveha.run.preparation.guests import StageGuests
from pytest_pveha.run.preparation.late_harm import LateHarm
from pytest_pveha.run.preparation.servicing import Servicing
from pytest_pveha.run.preparation.steps import Steps
from pytest_pveha.run.preparation.trials import Trials, nodes_hit
from pytest_pveha.run.run_journal import RunJournal, writing_for
from pytest_pveha.scenario.measured_moves import MeasuredMoves
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.staging.moves import maintenance
from pytest_pveha.staging.moves.changes import Moved, Stopped, Unproven
from pytest_pveha.staging.moves.downtime_limit import DowntimeLimit
from pytest_pveha.staging.moves.emptying import depart, hold_settings, keep_stopped_guests_off, who_brought
from pytest_pveha.staging.moves.guarded_moves import SETTLES, GuardedMoves
from pytest_pveha.staging.moves.held_settings import Held
from pytest_pveha.staging.moves.move_watch import SELDOM
from pytest_pveha.staging.moves.mover import SHOWS
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.undo import recover, require_undone, restore_onboot, restore_production, start_stopped
from pytest_pveha.staging.trials.received_frames import lost_by_move
from pytest_pveha.staging.trials.trial import PlannedTrial
from pytest_pveha.staging.trials.trial_run import CarryAlone
from pytest_pveha.terms.finding import carrying, in_words
from pytest_pveha.terms.guest_os import identities
from pytest_pveha.terms.ha_timers import ROUND
from pytest_pveha.terms.refusals import (
    ALREADY_DOWN,
    DOWNTIME_SPENT,
    NOT_EMPTIED,
    PRODUCTION_THERE,
    RUN_ENDED,
    TOO_LATE,
    refusal,
)
from pytest_pveha.terms.replaced_guests import is_replaced
from pytest_pveha.terms.run_plan import Price

BETWEEN_MOVES = 300.0
"""Seconds between two checks of a moved guest while further guests move."""

WHILE_WAITING = 60.0
"""Seconds between two checks of a moved guest while the run only watches."""

FURTHER_ROUNDS = 3
"""How often an evacuation goes on for guests that others have started on its node meanwhile."""

_DOING = {"evacuation": "emptying", "return": "bringing guests home to", "start": "starting the guests of"}
"""A step's stored name → what people read before its node."""


class Stage:
    """Keeps production off the node under test, one node at a time. ``staging/moves/`` carries the moves out."""

    def __init__(
        self,
        inventory: InventoryFile,
        staging: Staging,
        changes: OpenChanges,
        journal: RunJournal,
        stop_asked: Callable[[], str | None],
        on_change: Callable[..., None],
    ) -> None:
        """``on_change`` is called after guests were created or moved, so that tests expect the site's new state.

        It may get the moment (mono ns) of the last change that the cluster's list shows late. A trial makes no such
        change: its guests leave that list as soon as they are removed.
        """
        self._inventory = inventory
        self._staging = staging
        self._changes = changes
        self._journal = journal
        self._stop_asked = stop_asked
        self._on_change = on_change
        self._observer = changes.observer
        self._site = changes.observer.site

        rto = Objectives(inventory, "evacuation").rto
        rto_of_guest = {guest.sid: rto.of(guest) for guest in self._site.guests}
        self._moves = GuardedMoves(changes, rto_of_guest)
        self._late_harm = LateHarm(inventory, changes, journal, self._moves)
        self.steps = Steps(self._observer, journal)
        self._guests = StageGuests(inventory, staging, changes, self.steps)
        self.trials = Trials(inventory, staging, changes, journal, self.steps)
        self.early_trials = EarlyTrials(self.trials, self.steps, changes, self._may_go_on)
        self.servicing = Servicing(changes, journal, self._guests, self.require_unharmed, on_change)

        self._creation_begun = False
        self._creation_error: PreflightRefused | None = None
        self._evacuation: Evacuation | None = None
        """The evacuation in force; None while no node is emptied."""
        self._refusals: dict[str, PreflightRefused] = {}
        """Node → why it couldn't be emptied. No node gets a second attempt."""
        self._intrusions = Counter[tuple[str, str]]()
        """Guest and its identity → how often it has turned up on an emptied node."""
        self._allowed = {planned.node: Allowance.of(planned) for planned in staging.emptied}
        """Node → the stops that the plan has announced for it, without the restarts that have had their turn."""
        self._routes_checked_at = 0
        """The journal's length when we last looked for faults that may have changed a route."""
        self._boot_ids: Mapping[str, str] = {}
        """As they were before the last moves."""
        self._accepted_at = 0
        """The journal's length when the last test was accepted."""
        self._has_failed_test = False
        self._moves_ended: int | None = None
        """When the moves of the latest evacuation or return ended (mono ns); None unless they were measured."""
        self.addresses: Addresses | None = None
        self.downtime = DowntimeLimit(self._site.clock, {})
        self.return_seconds = 0.0
        """Estimated seconds to bring production home: as long as the evacuation took."""

    # --- test guests and trials ------------------------------------------------------------------------------------

    def create_guests(self, *, only_restores: bool = False) -> None:
        """Create the test guests and run the trials at the first call. Every call checks the moved guests.

        Raises:
            PreflightRefused: the creation, a move, or a trial on which the test relies has failed, now or earlier.
                A test that only restores relies on none.
        """
        if self._staging.creates_guests and not self._creation_begun:
            self._creation_begun = True
            with writing_for(self._journal, None):
                try:
                    self._create_guests_and_run_trials()
                except PreflightRefused as error:
                    self._creation_error = error
        if self._creation_error is not None:
            raise self._creation_error
        self._check_moved_guests()
        if self.harm_by_moves or not only_restores:
            self._refuse_after_harm()

    def require_backup(self, sid: str) -> None:
        """Raise PreflightRefused if that is a test guest whose backup has failed."""
        if error := self._guests.not_backed_up.get(sid):
            raise error

    def run_late_trials(self) -> bool:
        """Run the trials that have waited for the restores. Return whether there were any. Raises as ``run_trials``."""
        began = self._site.clock.now().mono
        with writing_for(self._journal, None):
            if not self.trials.run_late(self._checkpoint):
                return False
            self._on_change(began)
        return True

    def _create_guests_and_run_trials(self) -> None:
        """Create the test guests, and check the nodes with them before any production guest moves.

        A run that continues a stopped ``pveha update`` has two exceptions. The node that is still in maintenance gets
        no test guest yet. And if a node awaits its repair, the trials are left out here, because they would fail.
        """
        node_in_maintenance = self._site.kept_out
        guests = [guest for guest in self._staging.guests if guest.node != node_in_maintenance]
        self._guests.create(guests)
        created = self._site.clock.now().mono
        if not self._staging.awaits_repair:
            self.run_trials()
        self._on_change(created)

    def run_trials(self, node: str | None = None) -> list[Trial]:
        """Run the granted trials on the node, by default on all nodes, and return their results.

        If a trial fails on which faults rely, ``harm`` names the failure, and no production guest moves any more.

        Raises:
            StopAsked: the run is to end.
            HealFailed: a trial's guests couldn't be removed.
        """
        self.servicing.awaits_reboot = False  # `pveha update` runs the trials after the reboot
        return self.trials.run_all(node, self._checkpoint)

    def run_on_empty_node(self, trial: PlannedTrial, node: str, carry_alone: CarryAlone) -> None:
        """Run a trial that needs a node without production. Raises as ``run_trials`` does, and HarmSeen."""
        with writing_for(self._journal, None):
            self.trials.run_on_empty_node(trial, node, self._checkpoint, carry_alone)
            self._on_change()

    def repeat_trials(self, node: str | None) -> None:
        """Repeat the trials that must pass before a move, if they aborted or a fault may have changed their result.

        None means all nodes. Raises PvehaError if they can't be completed.
        """
        self.trials.repeat_due(node, self._checkpoint)
        self.trials.mark_up_to_date()

    # --- reasons to stop -------------------------------------------------------------------------------------------

    @property
    def harm(self) -> str:
        """A description of all harmful moves and failed trials; empty if the run may go on."""
        return in_words([*self._moves.harm, *self.trials.failures])

    @property
    def harm_by_moves(self) -> str:
        return in_words(self._moves.harm)

    @property
    def harmed_on(self) -> set[str]:
        """The nodes on which a trial has failed, or a production guest was harmed that we had moved there."""
        nodes = set()
        for harm in self._moves.harm:
            if harm.subject not in self._inventory.own_ids:
                nodes.add(str(harm.fields["target"]))
        for failure in self.trials.failures:
            nodes.add(failure.subject)
        return nodes

    @property
    def watched_nodes(self) -> set[str]:
        """The nodes with a production guest that ``watch`` checks."""
        return self._moves.moved.nodes

    def note_verdict(self, verdict: str) -> None:
        """Remember how a destructive test has ended. A trial beside a test counts only if all have passed."""
        if verdict == "accepted":
            self._accepted_at = len(self._journal.lines)
        elif verdict not in ("not applicable", "not proven"):
            self._has_failed_test = True

    @property
    def _tests_have_passed(self) -> bool:
        """Whether no test has failed, and each fault belongs to an accepted one."""
        unjudged = nodes_hit(self._journal.lines[self._accepted_at :], self._site.nodes.names)
        return not (self._has_failed_test or unjudged)

    def _may_go_on(self) -> bool:
        return not (self._has_failed_test or self.harm) and self._stop_asked() is None

    def require_unharmed(self, *, older_than: float = SELDOM) -> None:
        """Check each moved guest whose last response is older than so many seconds.

        Raises:
            PreflightRefused: a guest was harmed or can't be checked, or a trial has failed.
        """
        unchecked = self._check_moved_guests(older_than)
        self._refuse_after_harm()
        if unchecked:
            raise refusal(
                RUN_ENDED, "we stopped, because a guest that we moved may have been harmed", details=unchecked[0]
            )

    def watch(self, seconds: float) -> None:
        """Keep checking the moved guests for so many seconds. Raises StopAsked, and as ``require_unharmed`` does."""
        end = self._site.clock.deadline(seconds)
        with self._observer.watching():
            while not end.expired():
                self._obey_stop()
                self._observer.pause(min(SELDOM, end.remaining()))
                self._observer.keep_looking()
                self.require_unharmed(older_than=WHILE_WAITING)
        self.require_unharmed()

    def _check_moved_guests(self, older_than: float = SELDOM) -> list[str]:
        """Record harm to the guests that we moved. Return a message for each guest that couldn't be checked.

        Guests that have responded in the last ``older_than`` seconds are skipped.
        """
        emptied_node = self._evacuation.node if self._evacuation else ""
        return self._late_harm.check(emptied_node, older_than)

    def _refuse_after_harm(self) -> None:
        if self.harm:
            in_short = self.harm_by_moves or self.trials.first_failure  # the trial's own result has the details
            raise refusal(RUN_ENDED, "we stopped, because a trial or a move has failed", details=in_short)

    def _obey_stop(self) -> None:
        """Raise if a signal has arrived, or the run was asked to stop."""
        heed_interrupt(self._site.clock)
        reason = self._stop_asked()
        if reason is not None:
            raise StopAsked(reason)

    def _checkpoint(self) -> None:
        """Raise if trials and evacuations must end: the run is to stop, or a node is offline."""
        self._obey_stop()
        offline = sorted(set(self._site.nodes.names) - set(self._site.cluster.online_nodes()))
        if offline:
            raise refusal(ALREADY_DOWN, f"{', '.join(offline)} is offline, so no further guest leaves its node")

    def _check_before_move(self) -> None:
        """Raise if no further production guest may leave its node."""
        self._checkpoint()
        self.require_unharmed(older_than=BETWEEN_MOVES)
        self._refuse_if_shaken()

    def _refuse_if_shaken(self) -> None:
        if self._moves.shaken:
            why = "no further guest leaves its node, because migrations have disturbed corosync"
            raise refusal(NOT_EMPTIED, why, details=in_words(self._moves.shaken))

    # --- emptying a node -------------------------------------------------------------------------------------------

    def empty(self, node: str | None, approve: Callable[[float], None] = lambda seconds: None) -> None:
        """Move production off the node, after bringing the previous node's guests home. None only brings them home.

        Args:
            approve: is called before any guest leaves, with the seconds for which guests will be shut down.

        Raises:
            PreflightRefused: the node can't be emptied. Its guests are at home.
            HealFailed: guests couldn't be brought home.
        """
        if node in self._refusals:
            raise self._refusals[node]
        if self._evacuation is not None and self._evacuation.node != node:
            self._return_between_tests()
        self._refuse_after_harm()
        if node is None:
            return
        if self._evacuation is not None and not self._production_on(node):
            return  # the node is still empty from the last test

        approve(self._planned_downtime(node))
        try:
            self._evacuate(node)
            self._evacuate_newcomers(node)
        except StopAsked:
            raise
        except PreflightRefused as error:
            self._abandon_evacuation(node, error)
        except (PvehaError, AssertionError) as error:
            self._abandon_evacuation(node, refusal(NOT_EMPTIED, f"{node} couldn't be emptied", details=str(error)))
        if node in self._refusals:
            with suppress(Unrecorded):  # a journal that can't be written ends the run anyway
                Note(f"{node} wasn't emptied, so other nodes are next", not_emptied=node).write_to(self._observer.write)
            raise self._refusals[node]
        self._on_change(self._moves_ended)

    def before_boot(self, nodes: Collection[str]) -> None:
        """Keep the stopped guests of these nodes from starting with them. Raises PreflightRefused if that fails."""
        if not self._site.cluster.proxmox:
            return
        try:
            has_changed = keep_stopped_guests_off(self._changes, set(nodes) - self._inventory.never_touch)
        except SiteError as error:
            reason = replace(PRODUCTION_THERE, remedy="Switch `onboot` off for that guest, and repeat the test")
            raise refusal(reason, "a stopped guest may start with its node", details=str(error)) from error
        if has_changed:
            self._on_change()

    @property
    def not_emptied(self) -> Set[str]:
        """The nodes that this run has given up emptying."""
        return self._refusals.keys()

    def _production_on(self, node: str) -> set[str]:
        """Return the production guests that have a process on the node."""
        processes = self._observer.processes(self._site.nodes[node])
        return processes.ages.keys() - self._inventory.own_ids

    def _evacuate(self, node: str) -> None:
        """Move or shut down the production guests that now run on the node.

        Outdated trials are repeated first. Guests that are shut down get their downtime counted, and tests don't see
        them.
        """
        began = self._site.clock.now().mono
        self._moves_ended = None
        self._checkpoint()
        if self._production_on(node):
            self._refuse_if_shaken()
            self.repeat_trials(None)  # on all nodes, because the guests may go to any
            self.require_unharmed()

        leaving = self._plan_evacuation(node)
        # a guest restarts only once, even if its node is emptied again
        if allowed := self._allowed.get(node):
            self._allowed[node] = replace(allowed, restarts=allowed.restarts.difference(leaving.restarts))
        whole_evacuation = self._merge_evacuation(replace(leaving, restarts=()))  # restarted VMs return live
        hold_settings(self._changes, leaving)  # so that HA doesn't move the guests back
        if leaving.guests:
            with self._measured("evacuation", f"The production guests leave {node}, and work on other nodes.", leaving):
                self._forget_changed_routes()
                depart(self._moves, leaving, self._check_before_move)

        for stopped in self._changes.of(Stopped):
            self.downtime.stopped(stopped.sid, stopped.since)
            self._observer.add_listener(self._start_overdue_guests)
        self._guests.set_shut_down(whole_evacuation.shutdowns)
        self.return_seconds += (self._site.clock.now().mono - began) / SECOND

    def _evacuate_newcomers(self, node: str) -> None:
        """Move the guests away that others have started on the node during its evacuation, such as a new CI runner.

        A locked guest is left to the interlock, which waits for its task: a backup also starts a VM that is off.
        """
        for _ in range(FURTHER_ROUNDS):
            newcomers = self._production_on(node)
            if newcomers:
                self._observer.pause(SHOWS)  # the evacuation is planned by the cluster's list, which lags
                rows = self._site.cluster.guests()
                newcomers = {sid for sid in newcomers & rows.keys() if not rows[sid].lock}
            if not newcomers:
                return
            self._evacuate(node)

    def _plan_evacuation(self, node: str) -> Evacuation:
        """Return the moves and shutdowns that empty the node now. Raises PreflightRefused if they aren't allowed."""
        if not grants(self._inventory, target=node):
            raise refusal(NOT_EMPTIED, f"{node} isn't emptied, because the consent grants no fault there")
        software = self._observer.found_software
        allowed = self._allowed.get(node, NO_ALLOWANCE)
        with one_pass(self._site.clock):
            evacuations = Evacuations(
                self._inventory,
                self._site,
                self._staging.guests,
                at_once=True,
                found=software,
                allowed=allowed,
                preferred=self._cheap_targets(node),
            )
            if reasons := evacuations.refusals(node):
                raise carrying(PreflightRefused(in_words(reasons, len(reasons))), *reasons)
            evacuation = evacuations.of(node)

        trial_results = self.trials.results()
        for sid, target in evacuation.moves.items():
            networks = ", ".join(lost_by_move(trial_results, sid, node, target))
            if networks:
                raise refusal(NOT_EMPTIED, f"{node} isn't emptied, because {sid} would lose {networks} on {target}")
        if strangers := self._replaced_since_opening(evacuation.stops):
            raise refusal(NOT_EMPTIED, f"{node} isn't emptied, because {strangers[0]} has become another guest")
        was_emptied_before = self._evacuation is not None
        if was_emptied_before and (staying := self._intruders_that_stay(evacuation)):
            raise refusal(PRODUCTION_THERE, f"{node} doesn't stay empty: {who_brought(self._observer, staying)}")
        if self.downtime.allows(evacuation.shutdowns) <= 0:
            raise _downtime_spent(evacuation)
        return evacuation

    def _cheap_targets(self, node: str) -> set[str]:
        """Return the nodes whose route to this one has passed, or else the next node, which can then reuse it."""
        tried = {other for other in self._site.nodes.names if frozenset({node, other}) in self._moves.passed_routes}
        if tried or not self.trials.reuses_results:
            return tried
        turns = [evacuation.node for evacuation in self._staging.emptied if evacuation.moves]
        return {following for emptied, following in pairwise(turns) if emptied == node}

    def _replaced_since_opening(self, sids: Collection[str]) -> list[str]:
        """Return the ids that belong to other guests than when the run began. Nobody has allowed to stop those."""
        at_opening: dict[str, str] = {}
        for _, outlook in of_kind(self._journal.lines, OutlookLine):
            at_opening |= {sid: guest.identity for sid, guest in outlook.guests.items() if sid in sids}
        now = identities(guest_systems(self._site, at_opening))
        return [sid for sid, identity in sorted(now.items()) if is_replaced(at_opening[sid], identity)]

    def _intruders_that_stay(self, evacuation: Evacuation) -> list[str]:
        """Count the guests that have turned up on the emptied node, and return those that we won't remove.

        We move such a guest away only once, and never shut it down. A new guest under an old number is another guest.
        """
        identity_of = identities(guest_systems(self._site, evacuation.guests))
        staying = []
        for sid in evacuation.guests:
            intruder = (sid, identity_of.get(sid, ""))
            self._intrusions[intruder] += 1
            if self._intrusions[intruder] > 1 or sid in evacuation.shutdowns:
                staying.append(sid)
        return staying

    def _merge_evacuation(self, leaving: Evacuation) -> Evacuation:
        """Make ``leaving`` the current evacuation, merged with all earlier moves off its node, and return the result.

        A node is emptied again if guests have turned up there. The return must cover the guests of each time.
        """
        node = leaving.node
        earlier = self._evacuation
        if earlier is None:
            self._evacuation = leaving
        else:
            self._evacuation = replace(earlier, moves={**earlier.moves, **leaving.moves})
            self._observer.tell("", f"{node} is emptied again: {who_brought(self._observer, leaving.guests)}")
            # Somebody else has brought these guests here, so any open move of ours needs no undo. ``close`` finds a
            # move by its guest alone, so the nodes and the time are placeholders.
            newcomers = leaving.moves.keys() - earlier.moves.keys()
            foreign_moves = [Moved(sid, home=node, target=node, since=0.0) for sid in newcomers]
            self._changes.close(*foreign_moves, state=ChangeLine.THEIRS)

        moves = {}  # guests that an earlier run has left away from this node must return too
        for move in self._changes.of(Moved):
            if move.home == node:
                moves[move.sid] = move.target
        moves.update(self._evacuation.moves)
        self._evacuation = replace(self._evacuation, moves=moves)
        return self._evacuation

    def _forget_changed_routes(self) -> None:
        """Forget the routes of each node that a fault has hit. Only runs that reuse trial results keep the others."""
        nodes = self._site.nodes.names
        hit = nodes_hit(self._journal.lines[self._routes_checked_at :], nodes)
        self._routes_checked_at = len(self._journal.lines)
        self._moves.forget_routes(hit if self.trials.reuses_results else nodes)

    def _forget_routes_of_rebooted(self, boot_ids: Mapping[str, str]) -> None:
        """Forget the routes of each node that isn't known to have the same boot as before the last moves."""
        same = {node for node, _ in boot_ids.items() & self._boot_ids.items()}
        self._moves.forget_routes(set(self._site.nodes.names) - same)
        self._boot_ids = boot_ids

    def _abandon_evacuation(self, node: str, reason: PreflightRefused) -> None:
        """Refuse to empty the node for the rest of the run, and bring its guests home.

        The guests stay away if ``pveha update`` has changed a node that hasn't passed its checks since.
        """
        self._refusals[node] = reason
        has_unchecked_update = bool(self._changes.of(Unproven))
        if has_unchecked_update:
            return
        if self._evacuation is not None:
            self._return_between_tests()

    @contextmanager
    def _measured(self, kind: str, title: str, evacuation: Evacuation) -> Iterator[None]:
        """Measure the evacuation's guests during the block, and record the block as a test named ``kind[node]``.

        The watch ends one of HA's rounds after the moves, so that it reads the nodes' processes once more.
        """
        step_id = self.steps.unique_id(f"{kind}[{evacuation.node}]")
        self._late_harm.begin_step(step_id, evacuation.moves)
        description = f"{_DOING[kind]} {evacuation.node}: {', '.join(evacuation.guests)}"
        opening = TestOpen(step_id, title, {}, self.return_seconds, moves=True)
        with self.steps.announced(description), self.steps.recorded_as_test(opening):
            before = take_with_retries(self._observer)
            self._forget_routes_of_rebooted(before.boot_ids)
            objectives = Objectives(self._inventory, kind)
            run_id = self._changes.dead_men.run
            only_moves = not evacuation.shutdowns and not self._changes.of(Held)
            with MeasuredMoves(self._observer, run_id, evacuation, before, objectives, self.addresses).watched():
                yield
                now = self._site.clock.now()
                self._moves_ended = now.mono
                if only_moves:  # a guest that was watched for longer, as a route's first is, has had that round
                    since_arrival = now.utc / SECOND - self._moves.last_arrival
                    since_last_service = (now.mono - self._moves.restarts.last_advance) / SECOND
                    extra_watch = min(since_arrival, since_last_service) - SETTLES
                    self._moves_ended -= round(min(max(0.0, extra_watch), ROUND) * SECOND)
                self._site.clock.sleep_until(self._moves_ended + round(ROUND * SECOND))

    # --- the announced downtime ------------------------------------------------------------------------------------

    def limit_downtime(self, price: Price) -> None:
        """Limit the downtime of each guest that will be shut down to the figure in the plan's price."""
        shutdowns: set[str] = set()
        for evacuation in self._staging.emptied:
            shutdowns.update(evacuation.shutdowns)
        limits = {guest.id: guest.downtime for guest in price.guests if guest.id in shutdowns}
        self.downtime = DowntimeLimit(self._site.clock, limits)

    def _planned_downtime(self, node: str) -> float:
        """Return the seconds for which emptying the node may shut guests down; 0 if no further guest is shut down.

        It is also 0 while an evacuation is in force, because emptying a node again shuts no guest down.
        """
        if self._evacuation is not None:
            return 0.0
        shutdowns: set[str] = set()
        for evacuation in self._staging.emptied:
            if evacuation.node == node:
                shutdowns.update(evacuation.shutdowns)
        return self.downtime.allows(shutdowns) if shutdowns else 0.0

    def enforce_downtime(self, takes: float) -> None:
        """End the evacuation if the next test would keep a guest down for longer than announced.

        Args:
            takes: the test's seconds. The wait for backup jobs before the test comes on top.
        """
        evacuation = self._evacuation
        if evacuation is None or not evacuation.shutdowns:
            return
        if evacuation.elsewhere:  # guests that make room on other nodes start only after production's return
            takes += self._staging.seconds_before_return(evacuation.node) + self.return_seconds
        are_still_down = bool(self._changes.of(Stopped))
        if are_still_down and takes <= self.downtime.left:
            with self._observer.tolerating(f"{evacuation.node} gets its guests back", PreflightRefused):
                wait_for_backups(self._observer, takes, self.downtime.left, self._stop_asked)
                return  # reached only if the test still fits after the backups
        self._abandon_evacuation(evacuation.node, _downtime_spent(evacuation))

    def _start_overdue_guests(self, view: View) -> None:
        """Start the guests whose announced downtime is over, also within a test, as soon as no fault is in force.

        The observer calls this with each new view of the cluster. The guests stay down while their node is offline, or
        while ``pveha update`` is about to reboot it.
        """
        if self.downtime.left > 0 or self.servicing.awaits_reboot:
            return
        if self._evacuation is None or view.membership is None:
            return
        node_is_online = view.membership.online.get(self._evacuation.node)
        if node_is_online and not open_faults(self._journal.lines):
            self._observer.remove_listener(self._start_overdue_guests)
            self._observer.tell("", "the announced downtime is over, so the guests that we shut down are started")
            with self._changes.undoing():
                start_stopped(self._changes)

    # --- bringing production home ----------------------------------------------------------------------------------

    def return_unless_lent(self) -> None:
        """Before a restore that was planned for an empty node, bring production home unless all has gone as planned."""
        evacuation = self._evacuation
        if evacuation is None or not self._staging.lent_node:
            return
        is_as_planned = evacuation.node == self._staging.lent_node and not evacuation.shutdowns
        if not (is_as_planned and self._tests_have_passed) or self.harm or self._moves.shaken:
            self._return_between_tests()

    def return_for_backup(self, takes: float, left: float | None) -> None:
        """Bring production home if a backup job of the emptied node alone would miss it during the next test.

        The node is emptied again after that job, unless this would stop a guest more often than the plan has said.

        Args:
            takes: the test's seconds.
            left: seconds until the consent ends; None if it doesn't.
        """
        evacuation = self._evacuation
        if evacuation is None or not evacuation.moves:
            return
        if self._changes.of(Unproven) or open_faults(self._journal.lines):  # the node isn't safe for production
            return
        node = evacuation.node
        returns_in = takes + self._staging.seconds_before_return(node) + self.return_seconds
        if (job := own_job_before_return(self._observer, node, returns_in, left)) is None:
            return
        self._observer.tell("", f"the guests of {node} go home for backup job {job}")
        if evacuation.stops:
            why = f"{node} isn't emptied again after backup job {job}, because that would stop its guests again"
            self._abandon_evacuation(node, refusal(TOO_LATE, f"{why}; run its other tests in the next window"))
        else:
            self._return_between_tests()

    def clear(self, *, dirty: bool) -> list[str]:
        """Bring production home and delete the test guests. Return a description of each leftover under their VMIDs.

        Args:
            dirty: healing has already waited in vain, so no node is waited for again.
        """
        try:
            within = 0.0 if dirty else self._inventory.model.objectives.settle
            if self._evacuation is None:
                restore_onboot(self._changes, within)
            self._return_production(within)
            self._final_check()
        finally:
            leftovers = self._guests.remove_all()
            # Only in `pveha update`: a node that hasn't passed its checks goes back into maintenance.
            maintenance.keep_unproven_out(self._changes)
        return leftovers

    def _final_check(self) -> None:
        """Check the moved guests once more, and wait for those that we have restarted.

        A guest that is down or doesn't respond stays on the list of changes that still need an undo.
        """
        with self._changes.undoing():
            self._check_moved_guests()
            with writing_for(self._journal, self._late_harm.latest_step):
                recover(self._moves)

    def _return_between_tests(self) -> None:
        """Bring production home. Raises HealFailed if any change other than the test guests remains."""
        self._return_production(within=self._inventory.model.objectives.settle)
        require_undone(self._changes, but_test_guests=True)
        self._on_change(self._moves_ended)

    def _return_production(self, within: float) -> None:
        """Undo the evacuation in force, waiting up to ``within`` seconds for a node that is offline.

        If the node isn't safe for production, ``obstacle`` says why, and the moved guests stay where they are.
        """
        evacuation = self._evacuation
        if evacuation is None:
            return
        self._observer.remove_listener(self._start_overdue_guests)
        self._forget_changed_routes()
        self._moves.forget_routes([evacuation.node])  # whatever its tests have done to it
        self.trials.conclude_early(counts=self._tests_have_passed)
        self.downtime.started()  # the guests that we shut down start now, which ends their downtime
        self._guests.set_shut_down(())
        obstacle = self._prepare_return(evacuation)
        restore = partial(restore_production, self._moves, within, barred=obstacle, ask_moved=self._check_moved_guests)
        with self._changes.undoing():
            self._end_evacuation(evacuation, restore)

    def _end_evacuation(self, evacuation: Evacuation, restore: Callable[[], object]) -> None:
        """Call ``restore`` exactly once to undo the evacuation, and then forget the evacuation.

        If guests return, their downtime is measured. ``restore`` runs unmeasured if no guest is away, if the
        measurement can't begin, or if ``pveha update`` keeps the guests off a node that hasn't passed its checks
        (``Unproven``).
        """
        has_displaced_guests = bool(self._changes.of(Moved) or self._changes.of(Stopped))
        restore_begun = False
        self._moves_ended = None
        try:
            if has_displaced_guests and not self._changes.of(Unproven):
                title = f"The production guests return to {evacuation.node}, and work there."
                with (
                    self._observer.tolerating("what is left stays open", PvehaError, AssertionError),
                    self._measured("return", title, evacuation),
                ):
                    restore_begun = True
                    restore()
                    require_undone(self._changes, but_test_guests=True)
        finally:
            if not restore_begun:
                # Harm on the way home still counts, for the latest step.
                step_id = self._late_harm.latest_step if has_displaced_guests else None
                with writing_for(self._journal, step_id):
                    restore()
            self._evacuation = None
            self.return_seconds = 0.0

    def _prepare_return(self, evacuation: Evacuation) -> str:
        """Return why production must stay off the emptied node; empty if it may return.

        A fault may have damaged the node, so outdated trials are repeated there first. Production guests that we shut
        down are restarted before that, so that the trials don't prolong their downtime.
        """
        node = evacuation.node
        if open_faults(self._journal.lines):
            return "a fault isn't healed"
        if Unproven(node) in self._changes:  # `pveha update` has changed the node, which hasn't passed its checks
            self._restart_stopped_production(evacuation)  # whatever the result, the moved guests stay away
            return str(Unproven(node))
        if self.trials.failures:
            return in_words(self.trials.failures)
        if not self._changes.of(Moved) or not self.trials.due():
            return ""

        danger = self._restart_stopped_production(evacuation)  # empty unless a restarted guest doesn't work
        try:
            danger = self.trials.repeat_before_return(node) or danger
        except EvidenceError:
            pass  # the trials have finished, but the journal can't be written, which ends the run anyway
        except PvehaError as error:
            self._observer.tolerate(f"production stays away from {node}", error)
            danger = f"we couldn't try {node} with test guests: {error}"
        return in_words(self.trials.failures) or danger

    def _restart_stopped_production(self, evacuation: Evacuation) -> str:
        """Start the guests that we shut down, because their announced downtime includes no trial.

        Returns a message if a started guest doesn't work, otherwise an empty string. After an error the starts count as
        unconfirmed, and the return checks them again before any guest moves.
        """
        # a guest that makes room on another node can start only after the return
        if all(stopped.makes_room for stopped in self._changes.of(Stopped)):
            return ""
        danger = ""
        title = f"The guests that were shut down on {evacuation.node} work again."
        starting = {sid: evacuation.shutdowns[sid] for sid in evacuation.staying}
        with (
            self._observer.tolerating("the return starts the guests", PvehaError, AssertionError),
            self._changes.undoing(),
            self._measured("start", title, replace(evacuation, moves={}, shutdowns=starting)),
        ):
            start_stopped(self._changes)
            danger = self._moves.confirm_starts().danger
            self._moves.restarts.await_boots()
        return danger


def _downtime_spent(evacuation: Evacuation) -> PreflightRefused:
    guests = ", ".join(sorted(evacuation.shutdowns))
    return refusal(
        DOWNTIME_SPENT, f"the tests of {evacuation.node} would keep {guests} down for longer than the plan says"
    )
