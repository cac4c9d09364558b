"""A standby's drill takes the runbook's steps with copies, and writes each guest's turn into the journal.

The copies that fit on one node run together in a closed network. The others follow alone when those are gone. The judge
adds the turns up in the runbook's order.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import cached_property

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, NoEffect, NotMet, PreflightRefused, SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.faults.backup_restore import Choice, chosen, note_age
from pytest_pveha.faults.closed_network import ClosedNetwork, closed_network
from pytest_pveha.faults.safety.objections.backups import NO_MEMORY, NO_SPACE
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, cause_of
from pytest_pveha.faults.verbs import Faults
from pytest_pveha.handles.backup.closed_network import ClosedBridges, leaks, segments
from pytest_pveha.handles.backup.isolation import configured_memory
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.kinds import Note, TakeoverTurn
from pytest_pveha.observe.answer import Answer, wrong
from pytest_pveha.observe.concurrent_waits import Steps, side_by_side
from pytest_pveha.observe.condition import Condition, ask
from pytest_pveha.observe.copies import (
    RestoredCopy,
    can_respond,
    comes_up,
    plugged_in,
    runs,
)
from pytest_pveha.observe.site_facts.standby import Takeover
from pytest_pveha.readiness.booted_copies import END_UNSEEN, await_boot
from pytest_pveha.readiness.check import Check
from pytest_pveha.readiness.copies import NOT_ISOLATED, apart
from pytest_pveha.readiness.inside_copies import COMMAND_FAILED, command_check
from pytest_pveha.readiness.standby import checks_of_backups, checks_of_room
from pytest_pveha.scenario.copy_groups.one_copy import OneCopy
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.scenario.standby import first_steps
from pytest_pveha.scenario.takeover_steps import TakeoverStep, planned_turn, takeover_steps
from pytest_pveha.terms.expectations import NO_PROGRAMS
from pytest_pveha.terms.finding import Finding, carried_by, define
from pytest_pveha.terms.refusals import NETWORK_OPEN, NO_FREE_ID, SITE_CHANGING, refusal

TRIES = 20
PAUSE = "1 min"
"""How often a restore is tried while a sync, a backup or other work is in its way, and the time between two tries."""
_NO_ROOM = frozenset({NO_MEMORY.name, NO_SPACE.name, NO_FREE_ID.name})

NOT_TRIED = define(
    "standby-guest-untried",
    "the drill couldn't try {subject}",
    "Remove the cause, or restore the guest by hand and accept it by name in the record",
)
STOPPED = define(
    "standby-copy-stopped",
    "the copy of {subject} stopped while the other guests were taken over",
    "Read the node's journal. If the kernel killed the copy, the standby has too little memory",
)
TOO_EARLY = define(
    "standby-order",
    "{subject} worked only after later guests had started",
    "List the guests that it needs in `standby.order`",
    "warning",
)
CROWDED = define(
    "standby-guest-crowded",
    "{subject} ran only alone, and {node} has too little memory for it beside the guests before it",
    "Add memory, or give the guests less at the first site",
    "warning",
)


@dataclass(slots=True)
class _Turn:
    """A step, and how far the drill has come with it."""

    step: TakeoverStep
    guest: Guest
    line: TakeoverTurn
    copy: RestoredCopy | None = None
    """Set while the copy runs in the closed network."""
    command: Answer | None = None
    """What the site's command has answered."""


class Drill:
    """The fixture ``standby_drill``."""

    def __init__(self, run: Scenario, inventory: InventoryFile) -> None:
        self._run = run
        self._observer = run.observer
        self._clock = run.site.clock
        self._objectives = inventory.model.objectives
        self._takeover = Takeover(run.site)
        self._network: ClosedBridges | None = None
        """The copies' closed network, while it exists."""
        self.procedure = first_steps(inventory.model)
        """What an operator does before the restores. It has no steps unless one takes part."""

    @property
    def saved(self) -> Guests:
        """The guests of which the standby has a backup."""
        return Guests(turn.guest for turn in self._turns if self._takeover.saved(turn.guest.sid).usable)

    @property
    def back(self) -> Guests:
        """The guests that have come back."""
        return Guests(turn.guest for turn in self._turns if turn.line.back is not None)

    def check_backups(self) -> None:
        """Check and record the backups that the standby has now, when the first site counts as lost."""
        takeover = self._takeover
        for tier in takeover.block.tiers:
            self._run.check_each(checks_of_backups(takeover, self._objectives, tier))
        for guest in self.saved:
            note_age(self._observer, takeover.saved(guest.sid).usable[0], *takeover.gaps(guest.sid))

    def take_over(self) -> None:
        """Restore, start and check each guest: first those that fit together, then the others one by one.

        A guest that fails doesn't stop the others. Each guest's turn goes into the journal at the end.
        """
        # asked now, before any copy takes memory or space
        capacity_checks = self._capacity_checks()
        possible = []
        for turn in self._turns:
            if turn.step.hindrance is None:
                possible.append(turn)
            elif turn.step.node:  # otherwise the checks have said why
                self._report(_untried(turn.step.sid, turn.step.hindrance))
        if together := [turn for turn in possible if not turn.line.alone]:
            self._take_together(together)
        alone = [turn for turn in possible if turn.line.alone]
        for turn in alone:
            with ExitStack() as copies:
                self._take_turn(turn, copies)
            self._judge_command(turn)
            if not turn.step.has_memory:
                self._report(CROWDED(turn.step.sid, node=turn.step.node))
        if alone:  # otherwise the drill has seen that the guests fit
            self._run.check_each(capacity_checks)
        for turn in self._turns:
            turn.line.write_to(self._observer.write)

    @cached_property
    def _turns(self) -> list[_Turn]:
        """A turn for each guest, in the runbook's order. Its line says why the guest must run alone, if it must."""
        with one_pass(self._clock):
            steps = takeover_steps(self._takeover, self._objectives)
        turns = []
        for step in steps:
            why_alone = ""
            if not self._run.site.may_connect_copies:
                why_alone = f"the consent doesn't grant {ClosedNetwork.family}"
            elif not step.is_together:
                why_alone = "it doesn't fit on one node with the others"
            line = replace(planned_turn(self._takeover, step), alone=why_alone)
            turns.append(_Turn(step, Guest(step.sid, step.tier, None, ()), line))
        return turns

    def _capacity_checks(self) -> list[Check]:
        """Return the checks of memory and space, with the answers from before the first copy."""
        checks = []
        hindered = [turn.step.sid for turn in self._turns if turn.step.hindrance]
        for tier in self._takeover.block.tiers:
            for check in checks_of_room(self._takeover, self._objectives, tier, hindered):
                checks.append(_answered(check, ask(check.ask, self._observer)))
        return checks

    # --- the closed network

    def _take_together(self, turns: Sequence[_Turn]) -> None:
        """Bring up these guests' copies in one closed network, and check each again while all of them run."""
        node = self._run.site.nodes[turns[0].step.node]
        guests = {turn.step.sid: turn.step.settings for turn in turns}
        with closed_network(Faults(self._run), node, guests) as self._network, ExitStack() as copies:
            for turn in turns:
                self._take_turn(turn, copies)
                self._require_closed_network()
            for turn in turns:
                if turn.copy is not None:
                    self._check_again(turn, replace(turn.copy, network=self._with_copies()))
            for turn in turns:
                self._judge_command(turn)
        self._network = None
        for turn in turns:
            turn.copy = None

    @property
    def _running(self) -> list[RestoredCopy]:
        return [turn.copy for turn in self._turns if turn.copy is not None]

    def _with_copies(self, *more: str) -> ClosedBridges | None:
        """Return the closed network with the copies that may be in it now; None if there is none."""
        if self._network is None:
            return None
        return replace(self._network, copies=frozenset([*(copy.sid for copy in self._running), *more]))

    def _require_closed_network(self, *more: str) -> None:
        """Raise PreflightRefused if something else has joined the closed network, so that the copies are removed."""
        network = self._with_copies(*more)
        if network is not None and (reasons := leaks(self._run.site.nodes[network.node], network)):
            message = f"the copies' network is no longer closed, so the drill ends: {'; '.join(reasons)}"
            raise refusal(NETWORK_OPEN, message)

    def _check_again(self, turn: _Turn, copy: RestoredCopy) -> None:
        """Check that the copy still runs beside all others. Repeat its command if that has failed without them."""
        with self._only_about(turn):
            # a container that reboots has no process for a moment
            if runs(copy).ask(self._observer).verdict != "yes":
                self._run.hold(PAUSE)
            if runs(copy).ask(self._observer).verdict != "yes":
                turn.line = replace(turn.line, back=None)  # it no longer counts as recovered
                self._report(STOPPED(turn.step.sid))
            # the last copy has already run its command beside all others
            elif turn.command is not None and turn.command.verdict != "yes" and copy.sid != self._running[-1].sid:
                self._run_command(turn, copy)
                if turn.line.back is not None:  # it works now, so it needs a guest that starts after it
                    self._report(TOO_EARLY(turn.step.sid))

    # --- one guest

    def _take_turn(self, turn: _Turn, copies: ExitStack) -> None:
        """Try the guest's turn, and repeat it while other work is in the way. Errors become findings.

        The copy stays until ``copies`` is closed. A guest without room beside the others is marked to run alone.
        """
        self._observer.advanced = self._now()  # this counts as progress, so the earlier copies' undo timers restart
        with self._only_about(turn):
            for tries_left in reversed(range(TRIES)):
                try:
                    self._try(turn, copies)
                except PreflightRefused as refused:
                    turn.line = replace(turn.line, began=None, started=None, ended=None)
                    reasons = carried_by(refused)
                    if not reasons:
                        raise
                    # the closed network exists only while several copies run together
                    if self._network is not None and all(why.code in _NO_ROOM for why in reasons):
                        turn.line = replace(turn.line, alone=reasons[0].headline)
                        return
                    if not tries_left or not all(map(_is_temporary, reasons)):
                        raise
                    Note(f"{turn.step.sid} is tried again in {PAUSE}: {refused}").write_to(self._observer.write)
                    self._run.hold(PAUSE)
                else:
                    return

    def _try(self, turn: _Turn, copies: ExitStack) -> None:
        """Restore and start one guest, and note its times. The copy then lives as long as ``copies`` does."""
        began = self._now()
        choice = chosen(self._observer, turn.guest, turn.step.node)
        if self._network is not None and _has_outgrown(choice, turn.step, self._network):
            turn.line = replace(turn.line, alone="a newer backup has arrived, which needs other bridges or more memory")
            return
        one = OneCopy(self._run, turn.guest, lambda: self._require_closed_network(one.copy.sid))
        with one.removal:
            one.begin_restore(choice, self._running)
            one.share(self._with_copies(one.copy.sid))
            copy = one.copy
            turn.line = replace(turn.line, began=began, delay=copy.delay)
            try:
                side_by_side(self._observer, [self._bring_up(turn, one)])
            except NotMet, CantTell:
                # an operator would give up here too, unless we only lost sight of the restore
                if turn.line.started is not None or self._has_ended(copy):
                    turn.line = replace(turn.line, ended=self._now())
                raise
            turn.line = replace(turn.line, ended=turn.line.back or self._now())
            copies.enter_context(one.removal.pop_all())  # it came up, so it outlives this block
        if copy.network is not None:
            turn.copy = copy
            self._await_delay(turn)

    def _has_ended(self, copy: RestoredCopy) -> bool:
        tasks = self._run.site.copies.restores(copy.sid, copy.node, copy.since)
        return bool(tasks) and not tasks[0].running

    def _bring_up(self, turn: _Turn, one: OneCopy) -> Steps[None]:
        """Wait for the restore, start the copy, and check it as far as it can respond. Note the steps in the turn."""
        yield from one.end_restore(one.expect)
        yield from one.start(one.expect)
        copy = one.copy
        turn.line = replace(turn.line, started=self._now())
        self._confirm_isolation(copy)
        if not can_respond(copy.sid, copy.original.saved or {}):
            turn.line = replace(turn.line, back=self._now(), checked=["process started"])
            return
        yield from one.expect(comes_up(copy))
        boot = await_boot(self._observer, copy)
        turn.line = replace(turn.line, checked=[boot.checked or "responds"])
        # if the site has a command for the guest, that decides instead of a boot whose end we didn't see
        if boot.finding is not None and not (copy.command and boot.finding.code == END_UNSEEN.name):
            self._report(boot.finding)
            if boot.finding.counts:
                return
        may_run_programs = boot.finding is None or boot.finding.code != NO_PROGRAMS.name
        if copy.command and may_run_programs:
            self._run_command(turn, copy)
        else:  # we may have waited for further ports since its boot ended
            turn.line = replace(turn.line, back=boot.at or self._now())

    def _confirm_isolation(self, copy: RestoredCopy) -> None:
        """Raise NotMet or CantTell unless the running copy is seen to be isolated, so that it is removed at once."""
        if copy.network is not None:
            self._run.expect(plugged_in(copy))
        isolated = Condition(f"the copy of {copy.of.sid} is isolated", apart(copy).ask, code=NOT_ISOLATED)
        self._run.expect(isolated, within="5 s")

    def _run_command(self, turn: _Turn, copy: RestoredCopy) -> None:
        """Run the site's check command in the copy, and keep the answer. Only a success is reported at once."""
        check = command_check(copy)
        turn.command = ask(check.ask, self._observer)
        if turn.command.verdict == "yes":
            checked = [*turn.line.checked, f"{copy.command[0]} succeeded"]
            turn.line = replace(turn.line, back=self._now(), checked=checked, command_passed=True)
            self._run.check(_answered(check, turn.command))

    def _await_delay(self, turn: _Turn) -> None:
        assert turn.line.started is not None
        left = turn.line.delay - (self._now() - turn.line.started) / SECOND
        if left >= 1:
            self._run.hold(f"{left:.0f} s")

    def _judge_command(self, turn: _Turn) -> None:
        """Report the site's check command if it never succeeded in this guest's copy.

        That fails the guest only if it could reach all other copies. Otherwise we can't tell.
        """
        answer = turn.command
        sid = turn.step.sid
        if answer is None or answer.verdict == "yes":
            return
        unreached = [other.step.sid for other in self._turns if other is not turn and not _reaches(turn, other)]
        if answer.verdict == "no" and not unreached:
            self._report(answer.findings[0].advising(_CHECK_APPLICATION))
        elif answer.verdict == "no":
            headline = f"the command in {sid} failed, but it may need a guest that it couldn't reach"
            why_unreached = turn.line.alone or f"{unreached[0]} was not up in its network"
            details = f"{answer.findings[0].details}; {why_unreached}"
            self._report(COMMAND_FAILED.unknown(headline, sid, details).advising(_CHECK_APPLICATION))
        else:
            self._report(COMMAND_FAILED.unknown(f"we couldn't run the command in {sid}", sid, answer.saw))

    @contextmanager
    def _only_about(self, turn: _Turn) -> Iterator[None]:
        """Turn an error in the block into a finding about that guest, so that the drill goes on.

        The error is raised only if an undo has failed, or if the copies' network is no longer closed.
        """
        sid = turn.step.sid
        try:
            with self._run.about(sid):
                yield
        except (NotMet, CantTell, NoEffect, PreflightRefused, SiteError) as error:
            if self._run.is_dirty or any(reason.code == NETWORK_OPEN.name for reason in carried_by(error)):
                raise
            turn.line = replace(turn.line, back=None)
            cause = next(iter(carried_by(error)), None)
            if cause is not None and isinstance(error, NotMet | CantTell):
                self._report(replace(cause, subject=sid))
            else:
                self._report(_untried(sid, cause or replace(NOT_TRIED(), headline=str(error))))

    def _report(self, finding: Finding) -> None:
        self._run.check(Check(finding.code, finding.headline, finding.remedy, lambda _: wrong(finding)))

    def _now(self) -> int:
        return self._clock.now().mono


_CHECK_APPLICATION = (
    "Check the application and its backup. If it needs a router, the Internet or a machine that isn't among the "
    "copies, name another command in `backup.restore.guests`"
)


def _untried(sid: str, cause: Finding) -> Finding:
    return NOT_TRIED.unknown(NOT_TRIED(sid).headline, sid, cause.text, cause=cause.code).advising(cause.remedy)


def _answered(check: Check, answer: Answer) -> Check:
    return replace(check, ask=lambda _: answer)


def _is_temporary(reason: Finding) -> bool:
    return reason.code == SITE_CHANGING.name or cause_of(reason) is ObjectionKind.PASSING


def _has_outgrown(choice: Choice, step: TakeoverStep, network: ClosedBridges) -> bool:
    """Return whether a backup that a sync has brought during the drill needs more than was planned for it."""
    settings = choice.contents.settings
    bridges = {bridge for bridge, _ in segments(settings)}
    return choice.node != step.node or configured_memory(settings) > step.memory or not bridges <= network.names.keys()


def _reaches(turn: _Turn, other: _Turn) -> bool:
    """Return whether both copies run in the same VLAN of the closed network."""
    if turn.copy is None or other.copy is None:
        return False
    return not segments(turn.step.settings).isdisjoint(segments(other.step.settings))
