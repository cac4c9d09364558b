"""The changes that a run has yet to undo. Like a fault, each is in the journal and on the nodes before it is made."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.logbook.kinds import ChangeLine
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.moves.changes import Change, line_of, name_of
from pytest_pveha.staging.moves.undo_timers import Timers
from pytest_pveha.terms.refusals import NO_UNDO, refusal


class OpenChanges:
    """One run's open changes.

    Args:
        left: those that a killed run has left.
        supervised: raises unless somebody would heal the site if this process died.
    """

    def __init__(
        self,
        observer: Observer,
        dead_men: DeadMen,
        left: Sequence[Change] = (),
        supervised: Callable[[], None] = lambda: None,
    ) -> None:
        # ``supervised`` raises unless somebody would heal the site if this process died
        self.observer = observer
        self.dead_men = dead_men
        self._require_supervisor = supervised
        self.timers = Timers(observer, dead_men, left)
        self._open = {name_of(change): change for change in left}
        """The changes to undo, by name; at first those that a killed run has ``left``."""
        self._why: dict[str, str] = {}
        """Name of a change → why its undo has failed."""
        self._undoing = False
        """Whether we are undoing, when a record that can't be stored mustn't stop the work."""

    def __iter__(self) -> Iterator[Change]:
        return iter(list(self._open.values()))

    def __len__(self) -> int:
        return len(self._open)

    def of[Kind](self, kind: type[Kind], sid: str | None = None) -> list[Kind]:
        """Return the changes of that kind, of one guest or of all."""
        return [change for change in self if sid in (None, change.sid) and isinstance(change, kind)]

    @property
    def lines(self) -> list[ChangeLine]:
        """All of them as the journal has them."""
        return [line_of(change, self._why.get(name, "")) for name, change in self._open.items()]

    def open(self, *changes: Change) -> None:
        """Record changes that are about to be made.

        Raises:
            PreflightRefused, Unrecorded: nobody would undo them if we died, so they must not be made.
        """
        if not changes:
            return
        if not self._undoing:
            self._require_supervisor()
        for change in changes:
            self._open[name_of(change)] = change
            self._why.pop(name_of(change), None)
            line_of(change).write_to(self.observer.write)
        try:
            self._copy_to_nodes()
        except PreflightRefused as error:
            if not self._undoing:
                raise
            self.observer.tolerate("we go on undoing without the nodes' help", error)

    def close(self, *changes: Change, state: str = ChangeLine.UNDONE) -> None:
        """Record that these changes need no undo any more. With the state ``THEIRS``, healing leaves their guests."""
        for change in changes:
            self._open.pop(name_of(change), None)
            if state == ChangeLine.THEIRS:
                self.observer.left_to_others.add(change.sid)
            ChangeLine(name_of(change), state, guest=change.sid).write_to(self.observer.write)
        if changes:
            with self.observer.tolerating("the nodes may repeat an undo, which does no harm", PreflightRefused):
                self._copy_to_nodes()

    def failed(self, change: Change, why: str) -> None:
        """Record why the change is still open."""
        self._why[name_of(change)] = why
        line_of(change, why).write_to(self.observer.write)

    @contextmanager
    def undoing(self) -> Iterator[None]:
        """While open, neither a signal nor a record that can't be written stops the work."""
        before = self._undoing
        self._undoing = True
        try:
            with self.observer.site.clock.shielded(), self.observer.deferring_journal_errors():
                yield
        finally:
            self._undoing = before

    def _copy_to_nodes(self) -> None:
        """Store the open changes on the nodes, and arm their undo timers. Raises PreflightRefused if either fails."""
        try:
            self.dead_men.keep_changes([line.to_json() for line in self.lines])
        finally:
            troubles = self.timers.cover(list(self))
        if troubles:
            raise refusal(NO_UNDO, "; ".join(troubles))
