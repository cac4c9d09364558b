"""What a kind of trial is. Each is a subclass in a file of this package, and ``trials.catalogue`` finds it."""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from typing import ClassVar, Self

from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.staging.trials.survey import TrialSurvey
from pytest_pveha.staging.trials.trial_run import TrialRun


class PlannedTrial(ABC):
    """A trial as the plan announces it. It is a value: it keeps no handle of the site, and can run many times."""

    name: ClassVar[str]
    """The ``what`` of its results."""
    title: ClassVar[str]
    """What it shows, as a sentence."""
    consent: ClassVar[str]
    """The word in ``consent.faults`` that grants it."""
    rank: ClassVar[int]
    """The lowest runs first."""
    guards_faults: ClassVar[bool] = True
    """Whether moves and faults rely on it. Otherwise it runs with the restores, and its failure cancels nothing."""
    guards_moves: ClassVar[bool] = False
    """Whether it is repeated for a node before production leaves it, and before production returns to it."""
    needs_empty_node: ClassVar[bool] = False
    """Whether it runs only on a node without production, once, before a test takes that node down."""

    @classmethod
    @abstractmethod
    def plan(cls, survey: TrialSurvey) -> Self | None:
        """Return the trial for this site; None if there is nothing to show. Only reads, and may raise SiteError."""

    @property
    @abstractmethod
    def announcement(self) -> list[str]:
        """Its lines in the plan."""

    @property
    def risks(self) -> list[str]:
        """What even a short plan must say about it, as sentences."""
        return []

    @property
    @abstractmethod
    def vmids(self) -> int:
        """How many free VMIDs it needs at least. Its nodes also need the programs that build a test guest's disk."""

    @abstractmethod
    def seconds(self, node: str | None = None) -> float:
        """Return how long ``run`` usually takes to create, try and remove its guests, or 0 if it has no work."""

    def is_shown_by(self, results: Sequence[Trial]) -> bool:
        """Return whether these results of an earlier run have all that it would show today."""
        return all(result.outcome == Trial.PASSED for result in results)

    @abstractmethod
    def run(self, trial_run: TrialRun, node: str | None) -> Iterator[Trial]:
        """Yield each result as soon as it is known; with a node, only those that concern it.

        The caller removes the guests afterwards, and records any of ``trial_run.TROUBLES`` as "unknown".
        """

    @property
    def steps(self) -> list[str]:
        """The names under which a run has it."""
        return [self.step()]

    @classmethod
    def step(cls, node: str | None = None) -> str:
        """Return its name as a test."""
        return f"{cls.name}_trial[{node or 'all'}]"
