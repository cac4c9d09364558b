"""Events: a fault and the site's recovery from it. Each happens once in a run, and several tests judge its record."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

from pytest_pveha.scenario.destructive_marker import Declared

Value = TypeVar("Value")


@dataclass(frozen=True, slots=True)
class Event:
    """An event as its function describes it."""

    name: str
    title: str
    declared: Declared
    fixtures: tuple[str, ...]
    """The fixtures that its function uses. Those that name a target, such as ``victim``, tell two events apart."""

    def id_for(self, params: Mapping[str, Any], step: str = "") -> str:
        """Return the event's id in a run, such as ``power_loss[crm-master]``.

        Args:
            params: the targets of a test that judges it.
            step: the step of a campaign, which repeats events on purpose.
        """
        targets = [str(params[name]) for name in self.fixtures if name in params]
        return f"{self.name}[{'-'.join([*targets, *([step] if step else [])])}]"


EVENTS: Final[dict[str, Event]] = {}
"""Every event by the name of its fixture."""


@dataclass(slots=True)
class Happening:
    """An event of one run: begun, and perhaps over."""

    id: str
    values: dict[str, Any] = field(default_factory=dict)
    """What the fixtures of its tests returned before it began."""
    begun: bool = False
    result: Any = None
    error: BaseException | None = None
    """Why it could not be played to its end. Its other tests fail for the same reason."""

    def once(self, name: str, compute: Callable[[], Value]) -> Value:
        """Return the value that a fixture had before the event: the site is another one afterwards."""
        if name not in self.values:
            self.values[name] = compute()
        value: Value = self.values[name]
        return value
