"""What the site's acceptance asks of the next run. ``acceptance/whose_turn.py`` reads it from the record's model."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.pytest_ids import target_of


@dataclass(frozen=True, slots=True)
class Agenda:
    """The default is that of a site without runs. Tests have the ids that they have in a clone."""

    node_turns: Mapping[str, int] = field(default_factory=dict)
    """Node → how many nodes need their test more urgently."""
    due_tests: frozenset[str] = frozenset()
    """The tests, with their targets, whose pass would change the record."""
    last_turns: Mapping[str, str] = field(default_factory=dict)
    """Test → the folder of the newest run in which it had its turn. Folders sort by age."""
    tried_watchdogs: frozenset[str] = frozenset()
    """The nodes that their watchdog has reset in a test that still counts."""
    timed_boots: frozenset[str] = frozenset()
    """The VMs that may restart, but whose boot the record has."""
    proven_guests: frozenset[str] = frozenset()
    failed_shutdowns: Mapping[str, Finding] = field(default_factory=dict)
    """Node → the finding that one of its guests didn't shut down when a run last tried to empty it."""
    is_begun: bool = False
    """Whether any run has injected a fault."""
    lacking: Sequence[str] = ()
    """The names of the requirements that have failed, or aren't proven."""
    why_lacking: str = ""
    """The first of their reasons, in whole sentences."""
    is_late: bool = False
    """Whether even the last run with a fault is too old to count."""
    unchecked: Sequence[str] = ()
    """A sentence for each thing that couldn't be read from the site."""
    accepted_runs: Sequence[str] = ()
    """The folders of the runs after which the signer has accepted the worse figures."""

    def without(self, sids: Collection[str]) -> Agenda:
        """Return the agenda in which these guests have never had a turn."""
        turns = {test: folder for test, folder in self.last_turns.items() if target_of(test) not in sids}
        return replace(self, last_turns=turns)
