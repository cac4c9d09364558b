"""What a run was asked to prove."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.results.history import History
from pytest_pveha.staging.moves.changes import Change
from pytest_pveha.staging.provision.layout import OwnGuest
from pytest_pveha.staging.trials.trial import PlannedTrial
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.purposes import NIGHT, Purpose


@dataclass(frozen=True, slots=True)
class TakenOver:
    """What keeps production off the node at which an update stopped. The run that continues it undoes that."""

    node: str
    changes: tuple[Change, ...]
    found: Snapshot
    """The site before that update."""
    run: str
    folder: Path
    """That update's id and folder. It stays on the register until the gate lets this run begin."""


@dataclass(frozen=True, slots=True)
class Staging:
    """What a run will set up for its tests."""

    guests: tuple[OwnGuest, ...] = ()
    to_back_up: frozenset[str] = frozenset()
    """Those of them that a test restores."""
    to_move: frozenset[str] = frozenset()
    """Those that a test moves."""
    emptied: tuple[Evacuation, ...] = ()
    """Each time that a node is emptied, in order."""
    trials: tuple[PlannedTrial, ...] = ()
    """Those that the consent grants."""
    ungranted_trials: tuple[PlannedTrial, ...] = ()
    passed_trials: tuple[PlannedTrial, ...] = ()
    """Those that the run leaves out, because their earlier results still count."""
    bonded_nodes: tuple[str, ...] | None = None
    """The nodes that have cables to try, in this run or in another; None if no trials were planned."""
    restores_last: bool = False
    """Whether restores follow the nodes' tests. The trials on which no fault relies then wait for them."""
    lent_node: str = ""
    """The last emptied node, if it stays empty for copies that fit nowhere else."""
    update: tuple[str, ...] = ()
    """What the plan says about the update that the run steers; nothing in any other run."""
    taken_over: TakenOver | None = None
    tried_before: tuple[Trial, ...] = ()
    """The baseline of the update that the run continues."""
    awaits_repair: bool = False
    """Whether that update has a bad node. Trials on all nodes would fail, although the command may repair it."""
    wait: float = 0.0
    """Seconds for which the update watches production on its first node."""
    any_order: bool = False
    """Whether the plan is also for later updates, in which another node comes last and gets the classic tests."""
    later_faults: frozenset[str] = frozenset()
    """The families of the faults that the update leaves to the run which finishes it."""
    later_turns: tuple[Evacuation, ...] = ()
    """How later runs will empty the other nodes, if a consent is being asked for."""
    without_turn: tuple[Finding, ...] = ()
    """Why other nodes can't be emptied."""
    reuses_trials: bool = False
    """Whether the trials before one node's return also count for the next evacuation, if no fault lies between."""

    @property
    def creates_guests(self) -> bool:
        """Whether the run has test guests, for its tests or only in a trial."""
        return bool(self.guests or self.trials)

    @property
    def lendable_node(self) -> str:
        """The last emptied node, unless a guest is shut down for it, or must join another member of its service."""
        last = self.emptied[-1] if self.emptied and not self.update else None
        return last.node if last and last.moves and not (last.shutdowns or last.crowded) else ""

    @property
    def continued_run(self) -> str | None:
        return self.taken_over.run if self.taken_over else None

    @property
    def trial_seconds(self) -> float:
        """How long the trials take: each once, and some around each evacuation.

        None run at the beginning if a continued update ``awaits_repair`` of a node, because they would fail there.
        """
        at_first = 0.0 if self.awaits_repair else sum(trial.seconds() for trial in self.trials)
        # `pveha update` tries each node once after its update, and watches the first one for ``wait`` seconds
        if self.update:
            return at_first + self.wait + sum(self.proof_seconds(evacuation.node) for evacuation in self.emptied)
        # one round of trials comes before production returns to each node
        node_of_each_round = [evacuation.node for evacuation in self.emptied if evacuation.guests]
        if not self.reuses_trials:  # they run again before each evacuation but the first
            node_of_each_round += node_of_each_round[1:]
        return at_first + sum(map(self.seconds_before_return, node_of_each_round))

    def seconds_before_return(self, node: str) -> float:
        """Return how long the trials take that must pass again before production returns to the node."""
        return sum(trial.seconds(node) for trial in self.trials if trial.guards_moves)

    def proof_seconds(self, node: str) -> float:
        """Return how long the trials on that node take after its update."""
        return sum(trial.seconds(node) for trial in self.trials if not trial.needs_empty_node)

    def seconds_while_empty(self, node: str) -> float:
        """Return how long the trials take that need that node to be empty."""
        return sum(trial.seconds(node) for trial in self.trials if trial.needs_empty_node)


@dataclass(frozen=True, slots=True)
class Plan:
    """The tests by id and title, selected or left out, with the reason."""

    scope: str
    selected: list[dict[str, Any]]
    not_selected: list[dict[str, Any]] = field(default_factory=list)
    not_applicable: list[dict[str, Any]] = field(default_factory=list)
    waived: list[dict[str, Any]] = field(default_factory=list)
    unprovable: list[dict[str, Any]] = field(default_factory=list)
    """Selected tests that the site can't pass, because it lacks the redundancy that they put to the test."""
    not_asked: list[dict[str, Any]] = field(default_factory=list)
    """Tests that only look and were not selected. A run without them is still whole, but leaves questions open."""
    not_granted: list[dict[str, Any]] = field(default_factory=list)
    """Tests that need a consent of their own, and don't have it. A run without them is still whole, too."""
    scenarios: Mapping[str, str] = field(default_factory=dict)
    """Each test's id without its target → what its mark ``scenario`` names."""
    wanted: list[dict[str, Any]] = field(default_factory=list)
    """What there is to prove: by which fault, in which role, of which node or guest."""
    history: History = field(default_factory=History)
    """What earlier runs proved."""
    destructive: bool = True
    """Whether any selected test breaks something."""
    draw: dict[str, Any] | None = None
    """Seed and steps, where the tests were drawn at random."""
    staging: Staging = field(default_factory=Staging)
    purpose: Purpose = NIGHT
    """The narrowest purpose of a consent that allows the run."""

    @property
    def whole(self) -> bool:
        """Whether every test that breaks something was selected."""
        return self.destructive and not self.not_selected
