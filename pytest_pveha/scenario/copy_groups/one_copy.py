"""Restores, starts and removes the copy of one guest. Groups and drills both use these steps."""

from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import replace
from typing import Final

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults.backup_restore import COPY_LASTS, Choice, copy_of
from pytest_pveha.handles.backup.closed_network import ClosedBridges
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe import copies
from pytest_pveha.observe.answer import Answer
from pytest_pveha.observe.concurrent_waits import Steps
from pytest_pveha.observe.condition import Condition, Met
from pytest_pveha.observe.copies import RestoredCopy
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.booted_copies import with_lasting_offer
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.staging.moves.ring_watch import unsteadiness
from pytest_pveha.terms.refusals import RESTORE_SHOOK_RING, refusal

_GUARDS: Final = 30.0
"""Seconds between two calls of the guard during a wait."""
_READS_RING: Final = 15.0
"""Seconds between two looks at corosync during a restore. A node without quorum is reset after about a minute."""

Waiting = Callable[[Condition], Steps[Met]]


class OneCopy:
    """The copy of one guest. ``guard`` raises an error if the copy mustn't go on, and is called during each wait."""

    def __init__(self, run: Scenario, guest: Guest, guard: Callable[[], None]) -> None:
        self._run = run
        self._observer = run.observer
        self._clock = run.site.clock
        self.guest = guest
        self.sid = guest.sid
        self._guard = guard
        self.removal = ExitStack()
        self.is_there = False
        self.restored_at = 0
        """When its restore had ended (mono ns); 0 until then."""
        self.waited_for_ports = False
        """Whether its start had to wait until we knew its original's ports."""
        self._copy: RestoredCopy | None = None

    @property
    def copy(self) -> RestoredCopy:
        assert self._copy is not None
        return self._copy

    def begin_restore(
        self, choice: Choice, beside: Iterable[RestoredCopy], *, connected: bool = False, is_needed: bool = False
    ) -> None:
        """Start the restore's task; ``copy_of`` explains the arguments."""
        restoring = copy_of(self._run, choice, COPY_LASTS, beside=beside, connected=connected, is_needed=is_needed)
        self._copy = self.removal.enter_context(restoring)
        self.is_there = True

    def share(self, network: ClosedBridges | None) -> None:
        """Put the copy on the closed bridges that it shares with other copies."""
        self._copy = replace(self.copy, network=network)

    def end_restore(self, waiting: Waiting) -> Steps[None]:
        """Wait until the copy is restored, and isolate it."""
        yield from waiting(self._sparing_corosync(copies.restored(self.copy)))
        yield from waiting(copies.unlocked(self.copy))
        self._guard()
        self.restored_at = self._clock.now().mono
        if self.copy.search is not None:
            yield from self.copy.search.finish()
            self.waited_for_ports = True
        self._copy = with_lasting_offer(self._observer, self.copy)
        copies.keep_apart(self._observer, self.copy)

    def start(self, waiting: Waiting) -> Steps[Met]:
        """Start the isolated copy, wait for its process, and return the time at which that appeared."""
        task = self._run.site.copies.start(self.copy.sid, self.copy.node, self._clock.deadline(READ))
        return (yield from waiting(copies.started(self.copy, task)))

    def remove(self) -> None:
        self.is_there = False
        self.removal.close()

    def expect(self, condition: Condition, excuse: PreflightRefused | None = None) -> Steps[Met]:
        """Wait for the condition, and record the result for the guest's test. ``Scenario.expecting`` has ``excuse``."""
        return self._run.expecting(self._guarded(condition), self.sid, excuse)

    def wait_for(self, condition: Condition) -> Steps[Met]:
        """Wait for the condition, and record nothing."""
        return (yield self._guarded(condition))

    def _sparing_corosync(self, restored: Condition) -> Condition:
        """Return the condition, which raises PreflightRefused once the running restore has disturbed corosync.

        The restore gets no rate limit of ours, because its time must be that of a real one.
        """
        began = self._clock.now().mono
        due = self._clock.deadline(_READS_RING)

        def ask(observer: Observer) -> Answer:
            nonlocal due
            answer = restored.ask(observer)
            if answer.verdict == "yes" or not due.expired():
                return answer
            due = self._clock.deadline(_READS_RING)
            if line := unsteadiness(observer, self.copy.node, began):
                raise refusal(
                    RESTORE_SHOOK_RING,
                    f"the restore of {self.sid} was stopped, because corosync on {self.copy.node} was disturbed",
                    details=line,
                )
            return answer

        return replace(restored, ask=ask)

    def _guarded(self, condition: Condition) -> Condition:
        due = self._clock.deadline(_GUARDS)

        def ask(observer: Observer) -> Answer:
            nonlocal due
            answer = condition.ask(observer)
            if answer.final or due.expired():  # the guard may know why it has failed
                due = self._clock.deadline(_GUARDS)
                self._guard()
            return answer

        return replace(condition, ask=ask)
