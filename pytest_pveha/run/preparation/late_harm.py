"""Find harm that shows only some time after a move, and record it for the step that moved the guest."""

from collections.abc import Iterable

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.journal import of_kind
from pytest_pveha.logbook.kinds import FaultPlan, Note
from pytest_pveha.run.run_journal import RunJournal, writing_for
from pytest_pveha.staging.moves.guarded_moves import GuardedMoves
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.moves.undo import start_stopped


class LateHarm:
    """Checks on the guests that a run has moved."""

    def __init__(
        self, inventory: InventoryFile, changes: OpenChanges, journal: RunJournal, moves: GuardedMoves
    ) -> None:
        self._inventory = inventory
        self._changes = changes
        self._journal = journal
        self._moves = moves
        self.latest_step: str | None = None
        """The journal id of the latest evacuation or return."""
        self._step_of_guest: dict[str, str] = {}
        """Guest → the step that moved it last."""
        self._checked_at = 0
        """The journal's length at the last check."""

    def begin_step(self, step_id: str, sids: Iterable[str]) -> None:
        """From now on, record harm to these guests for this step."""
        self.latest_step = step_id
        for sid in sids:
            self._step_of_guest[sid] = step_id

    def check(self, emptied_node: str, older_than: float) -> list[str]:
        """Record new harm, and start crashed guests. Return a message for each guest that couldn't be checked.

        This covers the guests that we have moved. Harm counts for the evacuation or return that moved the guest last,
        unless a test's fault has hit production meanwhile.

        Args:
            older_than: skip the guests that have responded within so many seconds.
        """
        excused = self._fault_hit_production(emptied_node)
        answers = self._moves.moved.ask(older_than=older_than, emptied=emptied_node, excused=excused)
        self._checked_at = len(self._journal.lines)

        harmed_guests = set()
        for harm in answers.harmed:
            harmed_guests.add(harm.move.sid)
            step_id = self._step_of_guest.get(harm.move.sid, self.latest_step)
            with writing_for(self._journal, step_id):
                self._moves.record_late(harm)
        if harmed_guests:
            with self._changes.undoing():
                start_stopped(self._changes, only=harmed_guests)

        for message in answers.unseen:
            Note(message).write_to(self._changes.observer.write)
        return answers.unseen

    def _fault_hit_production(self, emptied_node: str) -> bool:
        """Return whether a fault since the last check was aimed at more than the emptied node and test guests."""
        if self._inventory.updating:  # in `pveha update`, no fault excuses harm to a moved guest
            return False
        targets: set[str] = set()
        for _, plan in of_kind(self._journal.lines[self._checked_at :], FaultPlan):
            fault = plan.about
            if fault and not fault.restores:  # a backup's restore is recorded as a fault, but takes nothing down
                targets.update(fault.of, fault.down or (), fault.hung)
        expendable = {emptied_node, *self._inventory.own_ids}
        return not targets.issubset(expendable)
