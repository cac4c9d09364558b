"""An event is a fault and the site's recovery. It happens once on each target, and several tests judge its record."""

import inspect
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.terms.signatures import signature

EVENT_ATTRIBUTE: Final = "pveha_event"
"""The attribute in which an event's fixture function keeps its ``Event``."""

_NOT_FIXTURES: Final = ("run", "faults", "repeated")
"""The arguments that we pass to an event's function ourselves. Its ``run`` ends before its tests begin to claim."""


@dataclass(frozen=True, slots=True)
class Event:
    """The definition of an event."""

    name: str
    """The name in plans and journals."""
    steps: Callable[..., Any]
    """The function that ``@event`` decorates."""
    declared: Declared

    @property
    def title(self) -> str:
        """The first line of the function's docstring."""
        description = self.steps.__doc__ or self.steps.__name__
        return description.strip().splitlines()[0]

    @property
    def fixtures(self) -> tuple[str, ...]:
        """The names of the fixtures that the function uses."""
        parameters = signature(self.steps).parameters
        return tuple(name for name in parameters if name not in _NOT_FIXTURES)

    def id_for(self, params: Mapping[str, Any], step: str = "") -> str:
        """Return an id such as ``power_loss[crm-master]``. Tests that get the same id share one fault.

        Args:
            params: a test's parameters, such as the role of its ``victim``.
            step: the step of a campaign, which repeats events on purpose.
        """
        targets = [str(params[name]) for name in self.fixtures if name in params]
        if step:
            targets.append(step)
        return f"{self.name}[{'-'.join(targets)}]"


EVENTS: Final[dict[str, Event]] = {}
"""Every event by its name."""


def register_event(steps: Callable[..., Any], declared: Declared) -> Event:
    """Add the event to ``EVENTS`` under its function's name, and return it.

    If a different event has that name, this one gets a number, as in ``power_loss_2``. Otherwise the tests of a site's
    edited copy would judge the original's record, and the added steps would never run.
    """
    name = steps.__name__
    number = 1
    while name in EVENTS:
        known = EVENTS[name]
        if known.declared == declared and _are_same_steps(known.steps, steps):
            break
        number += 1
        name = f"{steps.__name__}_{number}"
    event = Event(name, steps, declared)
    EVENTS.setdefault(name, event)
    return event


def _are_same_steps(first: Callable[..., Any], second: Callable[..., Any]) -> bool:
    """Return whether two functions are one definition that was loaded twice, or an original and its unchanged copy."""
    if inspect.getsource(first) != inspect.getsource(second):
        return False
    if inspect.getfile(first) == inspect.getfile(second):
        return True
    # the same text may refer to other constants or helpers in another file
    return inspect.getclosurevars(first) == inspect.getclosurevars(second)


@dataclass(slots=True)
class Happening:
    """The state of one event on one target during a run."""

    id: str
    values: dict[str, Any] = field(default_factory=dict)
    """The values that fixtures such as ``lost`` had before the fault."""
    begun: bool = False
    result: Any = None
    """The return value of the event's function."""
    error: BaseException | None = None
    """The error that ended the event early. All tests of the event fail with it."""

    def once[Value](self, name: str, compute: Callable[[], Value]) -> Value:
        """Compute a fixture's value for the event's first test, and give the later tests the same value.

        They can't compute it themselves, because the fault has moved guests and roles by then.
        """
        if name not in self.values:
            self.values[name] = compute()
        value: Value = self.values[name]
        return value
