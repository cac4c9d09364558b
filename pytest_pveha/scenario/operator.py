"""The fixture ``operator``: ask for what no machine can do."""

from collections.abc import Iterable
from dataclasses import dataclass

from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.inventory import parse_duration
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.operator import NOBODY, ask_operator


@dataclass(frozen=True, slots=True)
class Step:
    """A step of the runbook that the operator takes."""

    name: str
    text: str
    within: float
    """Seconds for it."""


@dataclass(frozen=True, slots=True)
class Procedure:
    """A failover by hand: the steps there, and the steps back."""

    runbook: str
    """The file that describes it."""
    there: tuple[Step, ...]
    back: tuple[Step, ...]

    @property
    def names(self) -> tuple[str, ...]:
        """Every step's name, in order."""
        return tuple(step.name for step in (*self.there, *self.back))


class Operator:
    """Asks the operator, at the rack or at the terminal."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer

    def follow(self, steps: Iterable[Step], runbook: str, *, at: Nodes) -> None:
        """Ask the operator for each step in turn, and wait until they say that it is done.

        Args:
            at: the nodes that are left. The operator of the first of them that has one in the inventory is called.

        Raises:
            PreflightRefused: the operator refuses, or gave no answer in time. The test is *not proven*.
        """
        operator = next((node.operator for node in at if node.operator is not None), NOBODY)
        for step in steps:
            self._observer.look()
            ask_operator(self._observer, step.name, f"{step.text}\n(from {runbook})", operator, step.within)

    def ask(self, step: str, text: str, *, at: Node | None = None, within: str | None = None) -> None:
        """Return when the operator has done it: typed ``done`` on the terminal, or ``pveha answer RUN STEP`` in another
        one.

        Args:
            step: the question's name for ``pveha answer``: small letters, digits and hyphens.
            at: the node where it is to be done. Its operator in the inventory is called, and has the time given there.
            within: the time for it; ``15 min`` if the inventory gives none either.

        Raises:
            PreflightRefused: the operator refuses, or gave no answer in time. The test is *not proven*.
        """
        operator = (at.operator if at is not None else None) or NOBODY
        seconds = parse_duration(within) if within is not None else None
        ask_operator(self._observer, step, text, operator, seconds)
