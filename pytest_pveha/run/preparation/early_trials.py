"""Run an acceptance's trials early, while a test that is over only waits for its node."""

from collections.abc import Callable

from pytest_pveha.base.errors import SiteError
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.site_facts.agent_locks import nodes_can_start
from pytest_pveha.run.preparation.steps import Steps
from pytest_pveha.run.preparation.trials import Trials
from pytest_pveha.staging.moves.changes import Moved, Stopped
from pytest_pveha.staging.moves.open_changes import OpenChanges

ROOM = 2 * 2**30
"""Bytes of free memory in which the backup trial's guests fit, with the reserve that test guests must leave."""


class EarlyTrials:
    """The trials that the run must make anyway, and that touch no production.

    Args:
        may_go_on: whether all tests have passed so far, and nothing has ended the run.
    """

    def __init__(self, trials: Trials, steps: Steps, changes: OpenChanges, may_go_on: Callable[[], bool]) -> None:
        self._trials = trials
        self._steps = steps
        self._changes = changes
        self._may_go_on = may_go_on
        self.returning_to = ""
        """The node to which production returns after the present test; empty if it gets another test first."""

    @property
    def seconds(self) -> float:
        """How long those that could begin now usually take."""
        if not self._are_allowed:
            return 0.0
        seconds = sum(trial.seconds() for trial in self._trials.late)
        return seconds + sum(trial.seconds(self.returning_to) for trial in self._trials.due() if self._precede_return)

    def run(self, *, is_watching: bool) -> None:
        """Run those for which there is time: all during a long watch, and the return's while an LRM lacks its lock."""
        if not self._are_allowed:
            return
        observer = self._changes.observer
        with self._steps.beside_a_test():
            if self._precede_return and (is_watching or ask(nodes_can_start().ask, observer).verdict == "no"):
                with observer.tolerating("the trial is repeated before production returns", SiteError):
                    self._trials.repeat_early(self.returning_to)
            if is_watching and self._trials.late and self._are_allowed and self._all_nodes_have_room():
                self._trials.run_late_early()

    def _all_nodes_have_room(self) -> bool:
        """Return whether a trial can take any node, although some carry the emptied node's guests."""
        with self._changes.observer.tolerating("the trial waits for the restores", SiteError):
            return all(total - used >= ROOM for total, used in self._changes.observer.site.memory().values())
        return False

    @property
    def _are_allowed(self) -> bool:
        """A trial may take longer than the wait, so none begins while a guest is shut down."""
        return self._trials.reuses_results and not self._changes.of(Stopped) and self._may_go_on()

    @property
    def _precede_return(self) -> bool:
        return any(move.home == self.returning_to for move in self._changes.of(Moved))
